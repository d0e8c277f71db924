//! Confirms that the tasks of a release still run, because a loaded engine reports exits late.

use std::collections::BTreeMap;
use std::time::Duration;

use swarmr_plan::ReleaseFault;
use swarmr_protocol::release::{ReleaseFacts, ReleaseQuery};
use swarmr_spec::{NodeId, TaskId};
use tokio::time::{Instant, sleep};

use super::PATIENCE;
use super::supervisor::Supervisor;

const RETRY_AFTER: Duration = Duration::from_millis(250);
const SHORTEST_DEADLINE: Duration = Duration::from_secs(1);
/// How long a node may take to report an exit that its engine has confirmed.
const REPORT_DEADLINE: Duration = Duration::from_secs(60);

/// Returns `false` if the release is no longer converged. An exit is left to the planner, which judges it
/// by its code once the node has reported it.
pub(super) async fn confirm(supervisor: &Supervisor) -> Result<bool, ReleaseFault> {
    let began = Instant::now();
    while supervisor.has_converged() {
        let deadline = PATIENCE.saturating_sub(began.elapsed());
        let answers = supervisor
            .ask_all(queries(supervisor), deadline.max(SHORTEST_DEADLINE))
            .await;
        let is_pending = answers
            .iter()
            .any(|(_, facts)| *facts == Some(ReleaseFacts::Pending));
        match unreported_exit(supervisor, &answers) {
            Some(fault) if began.elapsed() >= REPORT_DEADLINE => return Err(fault),
            None if !is_pending || began.elapsed() >= PATIENCE => return Ok(true),
            _ => sleep(RETRY_AFTER).await,
        }
    }
    Ok(false)
}

fn queries(supervisor: &Supervisor) -> Vec<(NodeId, ReleaseQuery)> {
    let state = supervisor.store.state();
    let release = supervisor.release(&state);
    let mut tasks: BTreeMap<NodeId, Vec<TaskId>> = BTreeMap::new();
    for service in release.iter().flat_map(|it| &it.progress.changed) {
        for task in state.tasks_of(*service) {
            if let Some(node) = task.node.filter(|_| state.is_serving(task)) {
                tasks.entry(node).or_default().push(task.id);
            }
        }
    }
    let by_node = tasks.into_iter();
    by_node
        .map(|(node, tasks)| (node, ReleaseQuery::Exits(tasks)))
        .collect()
}

fn unreported_exit(
    supervisor: &Supervisor,
    answers: &[(NodeId, Option<ReleaseFacts>)],
) -> Option<ReleaseFault> {
    let state = supervisor.store.state();
    answers.iter().find_map(|(node, facts)| {
        let Some(ReleaseFacts::Exited(tasks)) = facts else {
            return None;
        };
        let task = state.task(*tasks.first()?);
        let task = task.filter(|task| task.node == Some(*node))?;
        Some(ReleaseFault {
            service: task.service,
            task: Some(task.id),
            detail: format!(
                "task {} has exited, but node {} has not reported how: check its container engine",
                task.id,
                supervisor.node_name(*node)
            ),
        })
    })
}
