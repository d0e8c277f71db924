//! Explanations of pending tasks, and dry runs: `GET /swarmr/v1/services/NAME/explain`, `POST
//! /swarmr/v1/services/NAME/plan` and `POST /swarmr/v1/nodes/NAME/plan`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Nanos;

/// Everything that a service is waiting for.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Explanation {
    /// The service's name.
    pub service: String,
    /// Waiting tasks, grouped by reason.
    pub waiting: Vec<WaitingTasks>,
    /// What the rollout is waiting for.
    pub rollout: Vec<String>,
    /// Autoscaling details: the tasks' current load, the replica count that this load requires, and
    /// recent scaling steps. Empty if the service does not autoscale.
    pub scaling: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct WaitingTasks {
    /// Task names: `web.1`, or `web.NODE` for a global service.
    pub tasks: Vec<String>,
    pub image: String,
    pub reason: String,
    /// The result for each node, if the tasks are waiting for a node.
    pub nodes: Vec<NodeVerdict>,
    /// Changes that would each let one of the tasks run, smallest first. Each was tested on a copy
    /// of the state.
    pub remedies: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeVerdict {
    #[serde(rename = "ID")]
    pub id: String,
    pub node: String,
    /// Empty if the node can run the task.
    pub obstacles: Vec<FilterFailure>,
}

/// One reason why a node cannot run a task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
#[schemars(rename = "Obstacle")]
pub struct FilterFailure {
    /// The filter that rejected the node, as `service ps` names it.
    pub filter: String,
    pub reason: String,
}

/// The result of a dry run, step by step.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
#[schemars(rename = "Rehearsal")]
pub struct DryRun {
    pub steps: Vec<Step>,
    /// Whether further steps were omitted.
    pub cut_short: bool,
    /// Tasks that would still be waiting at the end.
    pub waiting: Vec<StillWaiting>,
    /// Warnings that the real change would return.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Step {
    /// Time since the change, assuming that every container starts and stops within a second.
    pub after: Nanos,
    /// `stop`, `make`, `place`, `run`, `wait`, `rollout`, or `preempt` with the victim in `Message`.
    pub action: String,
    pub task: String,
    pub image: String,
    pub node: String,
    /// The reason for waiting, or the state of the rollout.
    pub message: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct StillWaiting {
    pub task: String,
    pub reason: String,
}

/// The result of a drain's dry run.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct DrainPlan {
    /// The node's tasks, by outcome and name.
    pub tasks: Vec<DrainedTask>,
    /// Whether the dry run ended early, so that tasks that stay may still leave.
    pub cut_short: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct DrainedTask {
    pub task: String,
    pub outcome: DrainOutcome,
    /// The node to which it moves.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// Why it stays, or why nothing takes its place.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum DrainOutcome {
    Stays,
    Stops,
    Moves,
    /// It is a job's task, which is left to finish.
    Finishes,
}
