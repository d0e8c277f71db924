//! Converts the API's service, tasks and nodes into the snapshot that `tracker` evaluates.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmr_api_types::format::word;
use swarmr_api_types::service::{HoldReason, UpdateStatus};
use swarmr_api_types::task_reason::TaskReason;
use swarmr_api_types::{Node, Service, Task};
use swarmr_spec::Mode;
use swarmr_state::encoding::messages::ReportedReason;

use super::tracker::{Goal, RunView, Snapshot, TaskView, Update};
use super::{Operation, update_start_time};

/// Returns a task's error, or else the reason why it is not ready. Empty if there is neither.
pub fn task_error(task: &Task) -> &str {
    let is_live = matches!(word(&task.status.state).as_str(), "starting" | "running");
    match task.not_ready_reason() {
        Some(reason) if task.status.err.is_empty() && is_live && !task.is_ready() => reason,
        _ => &task.status.err,
    }
}

/// Returns the meaning of [`task_error`].
fn task_reason(task: &Task) -> Option<TaskReason> {
    let reported = || ReportedReason::decode(task_error(task)).map(TaskReason::from);
    task.reason().or_else(reported)
}

fn is_unready(task: &Task) -> bool {
    word(&task.status.state) == "running" && !task.is_ready()
}

/// Returns the job run being waited for.
fn run_view(service: &Service, number: Option<u64>) -> Option<RunView> {
    let status = service.job_status.as_ref()?;
    let number = number.unwrap_or(status.job_iteration.index);
    let run = status.runs.iter().find(|run| run.run == Some(number))?;
    Some(RunView {
        number,
        state: word(&run.state),
        failed: run.failed_tasks,
        message: run.message.clone(),
    })
}

/// Returns an update that began before this operation and is paused, which keeps old tasks in
/// place.
pub(super) fn paused_before<'a>(
    service: &'a Service,
    operation: &Operation,
) -> Option<&'a UpdateStatus> {
    let update = service.update_status.as_ref()?;
    (update.state.is_paused() && operation.before == Some(update_start_time(update)))
        .then_some(update)
}

/// Builds a snapshot from the three API responses, ignoring any update that predates the operation.
pub(super) fn snapshot(
    service: &Service,
    tasks: &[Task],
    nodes: &[Node],
    operation: &Operation,
) -> Snapshot {
    let before = operation.before.as_deref();
    let spec = &service.spec;
    let active: BTreeSet<String> = nodes
        .iter()
        .filter(|node| word(&node.status.state) != "down")
        .map(|node| node.id.to_string())
        .collect();
    let is_on_live_node = |task: &Task| {
        task.node_id
            .is_none_or(|node| active.contains(&node.to_string()))
    };
    // A replica that is kept on a down node is not running, and its error explains why.
    let is_kept = |task: &Task| {
        !spec.is_global() && word(&task.desired_state) == "running" && !task.status.err.is_empty()
    };
    Snapshot {
        name: spec.name.clone(),
        goal: match &spec.mode {
            _ if service.swarmr.stopped => Goal::Replicas(0),
            Mode::Replicated(_) => Goal::Replicas(spec.replicas().unwrap_or(1)),
            Mode::Global(_) => Goal::EveryNode,
            Mode::ReplicatedJob(job) => Goal::Completions(job.total_completions()),
            Mode::GlobalJob(_) => Goal::CompletionOnEveryNode,
        },
        update: service
            .update_status
            .as_ref()
            .filter(|update| before != Some(update_start_time(update).as_str()))
            .filter(|_| !service.swarmr.stopped)
            .map(|update| Update {
                state: word(&update.state),
                awaits_promotion: service.swarmr.hold == Some(HoldReason::Promotion),
                message: update.message.clone(),
            }),
        paused_before: paused_before(service, operation).map(|it| it.message.clone()),
        convergence: service.swarmr.convergence,
        settled: service.swarmr.settled,
        run: run_view(service, operation.run),
        monitor: if spec.mode.is_job() {
            Duration::ZERO
        } else {
            spec.update_policy().monitor.to_std()
        },
        tasks: tasks
            .iter()
            .filter(|task| is_on_live_node(task) || is_kept(task))
            .map(|task| TaskView {
                slot: match (task.slot, task.node_id) {
                    (Some(slot), _) => slot.to_string(),
                    (None, node) => node.map(|node| node.to_string()).unwrap_or_default(),
                },
                desired: word(&task.desired_state),
                state: if !is_on_live_node(task) {
                    "pending".to_owned()
                } else if is_unready(task) {
                    // A task that is no longer ready has not reached the goal.
                    "starting".to_owned()
                } else {
                    word(&task.status.state)
                },
                error: task_error(task).to_owned(),
                reason: task_reason(task),
            })
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_snapshot_omits_down_nodes_and_earlier_updates() {
        let id = |letter: char| letter.to_string().repeat(25);
        let service: Service = serde_json::from_value(json!({
            "ID": id('c'), "Version": {"Index": 1},
            "CreatedAt": "2026-11-23T02:29:50Z", "UpdatedAt": "2026-11-23T02:29:50Z",
            "Spec": {"Name": "web", "Mode": {"Replicated": {"Replicas": 2}},
                "UpdateConfig": {"Parallelism": 1, "Monitor": 2_000_000_000_i64}},
            "Endpoint": {"Spec": {}},
            "UpdateStatus": {"State": "rollback_completed", "StartedAt": "2026-11-23T02:30:00Z",
                "Message": "rollback completed"}
        }))
        .unwrap();
        let node = |letter, state: &str| -> Node {
            serde_json::from_value(json!({
                "ID": id(letter), "Version": {"Index": 1},
                "CreatedAt": "2026-11-23T02:29:50Z", "UpdatedAt": "2026-11-23T02:29:50Z",
                "Spec": {"Role": "worker", "Availability": "active"}, "Status": {"State": state}
            }))
            .unwrap()
        };
        let task = |letter, slot: u64, node| -> Task {
            serde_json::from_value(json!({
                "ID": id(letter), "Version": {"Index": 1},
                "CreatedAt": "2026-11-23T02:29:50Z", "UpdatedAt": "2026-11-23T02:29:50Z",
                "ServiceID": id('c'), "Slot": slot, "NodeID": node,
                "Status": {"Timestamp": "2026-11-23T02:29:50Z", "State": "running"},
                "DesiredState": "running"
            }))
            .unwrap()
        };
        let nodes = [node('a', "ready"), node('b', "down")];
        let tasks = [task('d', 1, id('a')), task('e', 2, id('b'))];
        let fresh = snapshot(&service, &tasks, &nodes, &Operation::create());
        assert_eq!(fresh.tasks.len(), 1);
        assert_eq!(fresh.goal, Goal::Replicas(2));
        assert_eq!(fresh.monitor, Duration::from_secs(2));
        assert_eq!(fresh.update.unwrap().state, "rollback_completed");
        let old = {
            let operation = Operation::update(service.update_status.clone());
            snapshot(&service, &tasks, &nodes, &operation)
        };
        assert_eq!(old.update, None);
    }
}
