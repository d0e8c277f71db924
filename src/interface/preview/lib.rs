//! Converts the planner's explanations, dry runs, convergence and scaling advice to the API's types.

mod drain;

use swarmr_api_types::planning::{
    DryRun, Explanation, FilterFailure, NodeVerdict, Step, StillWaiting, WaitingTasks,
};
use swarmr_api_types::service::Assessment;
use swarmr_spec::{Nanos, NodeId, ServiceId, Timestamp};
use swarmr_state::objects::task::{Slot, Waiting};
use swarmr_state::{Op, Rejected, Service, State};

pub use self::drain::dry_run_drain;

/// Explains why a service's tasks are pending, and what would let them run.
pub fn explain(state: &State, service: &Service, now: Timestamp) -> Explanation {
    let result = swarmr_plan::explain(state, service.id, now);
    let waiting = result.waiting.into_iter().map(|tasks| WaitingTasks {
        tasks: tasks
            .slots
            .iter()
            .map(|slot| task_name(state, service.name(), *slot))
            .collect(),
        image: service
            .spec_at(tasks.spec_version)
            .map_or_else(String::new, |spec| {
                spec.task_template.container_spec.image.clone()
            }),
        reason: reason(state, &tasks.reason),
        nodes: tasks
            .nodes
            .iter()
            .map(|verdict| node_verdict(state, verdict))
            .collect(),
        remedies: tasks
            .remedies
            .iter()
            .map(swarmr_plan::Suggestion::text)
            .collect(),
    });
    Explanation {
        service: service.name().to_owned(),
        waiting: waiting.collect(),
        rollout: result.rollout.iter().map(ToString::to_string).collect(),
        scaling: Vec::new(),
    }
}

/// Assesses a service for a client that waits for it.
pub fn assess(state: &State, service: &Service, now: Timestamp) -> Option<Assessment> {
    swarmr_plan::assess(state, service.id, now).map(Assessment::from)
}

/// Describes the autoscaler's current evaluation of a service and its recent decisions.
pub fn scaling(
    state: &State,
    service: &Service,
    measured: &swarmr_plan::Measured,
    now: Timestamp,
) -> Vec<String> {
    let Some(advice) = swarmr_plan::autoscale(state, service.id, measured, now) else {
        return Vec::new();
    };
    let steps = service.scaling.steps.iter().rev().map(|step| {
        let ago = Nanos::from_secs((now - step.at).0 / 1_000_000_000);
        format!("{ago} ago: {} to {}, {}", step.from, step.to, step.why)
    });
    let mut lines = advice.lines();
    if state.tasks_of(service.id).any(|task| task.is_paused()) {
        lines.push("the last task is paused until a client connects".to_owned());
    }
    lines.extend(steps);
    lines
}

/// Simulates a change to a service (a dry run).
pub fn dry_run(
    state: &State,
    op: Op,
    (id, name): (ServiceId, &str),
    now: Timestamp,
) -> Result<DryRun, Rejected> {
    let result = swarmr_plan::dry_run(state, op, id, now)?;
    let task = |slot: Slot| task_name(state, name, slot);
    let steps = result.steps.into_iter().map(|(after, step)| {
        let (action, slot, image, node, message) = match step {
            swarmr_plan::Step::Stop { slot, image, node } => {
                ("stop", Some(slot), image, node, String::new())
            }
            swarmr_plan::Step::Make { slot, image } => {
                ("make", Some(slot), image, String::new(), String::new())
            }
            swarmr_plan::Step::Place { slot, image, node } => {
                ("place", Some(slot), image, node, String::new())
            }
            swarmr_plan::Step::Run { slot, image, node } => {
                ("run", Some(slot), image, node, String::new())
            }
            swarmr_plan::Step::Wait { slot, why } => (
                "wait",
                Some(slot),
                String::new(),
                String::new(),
                reason(state, &why),
            ),
            swarmr_plan::Step::Preempt { victim, node } => {
                ("preempt", None, String::new(), node, victim)
            }
            swarmr_plan::Step::Rollout { message, .. } => {
                ("rollout", None, String::new(), String::new(), message)
            }
        };
        Step {
            after,
            action: action.to_owned(),
            task: slot.map_or_else(String::new, task),
            image,
            node,
            message,
        }
    });
    Ok(DryRun {
        steps: steps.collect(),
        cut_short: result.cut_short,
        waiting: result
            .waiting
            .iter()
            .map(|(slot, why)| StillWaiting {
                task: task(*slot),
                reason: reason(state, why),
            })
            .collect(),
        warnings: Vec::new(),
    })
}

/// Describes why a task waits, with the name of the node on which it preempts.
fn reason(state: &State, waiting: &Waiting) -> String {
    let text = waiting.to_string();
    match waiting {
        Waiting::Preempting { node } => text.replace(&node.to_string(), &node_name(state, *node)),
        _ => text,
    }
}

fn node_verdict(state: &State, verdict: &swarmr_plan::Verdict) -> NodeVerdict {
    let failures = verdict.obstacles.iter().map(|failure| FilterFailure {
        filter: failure.rejection().to_string(),
        reason: failure.to_string(),
    });
    NodeVerdict {
        id: verdict.node.to_string(),
        node: node_name(state, verdict.node),
        obstacles: failures.collect(),
    }
}

fn task_name(state: &State, service: &str, slot: Slot) -> String {
    match slot {
        Slot::Node(node) => format!("{service}.{}", node_name(state, node)),
        slot => format!("{service}.{slot}"),
    }
}

fn node_name(state: &State, node: NodeId) -> String {
    state.node(node).map_or_else(
        || node.to_string(),
        |node| node.description.hostname.clone(),
    )
}
