//! The readiness of a task and the states of its containers. Unlike the task's state, they can
//! change in both directions.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_spec::extension::ContainerRole;
use swarmr_spec::nullable::is_default;

use super::container::ContainerId;

/// The part of a task's status that only tasks with probes or several containers report.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskDetail {
    /// Orders the reports of one task state. It rises with every change, also across restarts of
    /// the agent.
    pub sequence: u64,
    pub ready: bool,
    /// Why the task is not ready.
    #[serde(skip_serializing_if = "is_default")]
    pub reason: String,
    /// In start order.
    pub containers: Vec<ContainerReport>,
    /// Stored from format level 4.
    #[serde(skip_serializing_if = "is_default")]
    pub ephemeral_containers: Vec<ContainerReport>,
}

impl TaskDetail {
    /// Returns the containers of the spec, and then the ephemeral ones.
    pub fn all_containers(&self) -> impl Iterator<Item = &ContainerReport> + Clone {
        self.containers.iter().chain(&self.ephemeral_containers)
    }

    /// Removes the fields that managers below format level 4 drop.
    pub(crate) fn clear_messages_and_ephemeral_containers(&mut self) {
        self.ephemeral_containers.clear();
        for container in &mut self.containers {
            container.message.clear();
            if let Some(previous) = &mut container.previous {
                previous.message.clear();
            }
        }
    }
}

/// The status of one container of a task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerReport {
    pub name: String,
    pub role: ContainerRole,
    /// Empty until the container exists.
    pub id: ContainerId,
    pub phase: ContainerPhase,
    pub ready: bool,
    /// Why it waits, is not ready or has exited.
    #[serde(skip_serializing_if = "is_default")]
    pub reason: String,
    #[serde(skip_serializing_if = "is_default")]
    pub restarts: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous: Option<PreviousContainer>,
    /// Kubernetes' word for `reason`, such as `CrashLoopBackOff`.
    #[serde(skip_serializing_if = "is_default")]
    pub code: String,
    /// Whether it runs and has passed its startup probe.
    #[serde(skip_serializing_if = "is_default")]
    pub started: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "is_default")]
    pub image_id: String,
    /// The termination message of a Kubernetes container. Stored from format level 4.
    #[serde(skip_serializing_if = "is_default")]
    pub message: String,
}

/// The state of one container of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ContainerPhase {
    #[default]
    Waiting,
    Running,
    Exited,
}

/// The container that the last in-place restart replaced. It is kept for its logs.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PreviousContainer {
    pub id: ContainerId,
    pub exit_code: i64,
    pub reason: String,
    pub finished_at: Timestamp,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// As in [`ContainerReport::code`].
    #[serde(skip_serializing_if = "is_default")]
    pub code: String,
    /// As in [`ContainerReport::message`].
    #[serde(skip_serializing_if = "is_default")]
    pub message: String,
}
