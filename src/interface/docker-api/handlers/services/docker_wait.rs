//! Stops the docker CLI from waiting forever for a service whose tasks will never all run.
//!
//! The CLI polls the service until all tasks run or `UpdateStatus` is `completed` or `paused`, so
//! the response to the poll gets a synthetic `UpdateStatus`. `docker service inspect` still shows
//! the real status: it sets `insertDefaults`, and the poll does not. The CLI also knows nothing about
//! readiness, which it is therefore shown in Docker's own fields. It exits with 1 only for `paused`,
//! so that is also how it is shown an update that was rolled back.

use hyper::header::{HeaderMap, USER_AGENT};
use swarmr_api_types::service::{Settled, UpdateStatus};
use swarmr_api_types::{Service, Task};
use swarmr_state::State;
use swarmr_state::objects::service::RolloutState;
use swarmr_state::objects::task::TaskState;

pub(crate) fn is_docker_cli(headers: &HeaderMap) -> bool {
    let agent = headers.get(USER_AGENT);
    agent.is_some_and(|agent| agent.as_bytes().starts_with(b"Docker-Client/"))
}

/// Returns the state of the service's rollout, if that undoes a failed update.
fn automatic_rollback(service: &swarmr_state::Service) -> Option<RolloutState> {
    let rollout = service.rollout.as_ref()?;
    // A later rollback that only restores the scale records no revision.
    let is_of_revision = service.revisions.last()?.at >= rollout.started_at;
    (service.was_rolled_back() && is_of_revision).then_some(rollout.state)
}

/// Fails the wait once an automatic rollback has completed.
pub(crate) fn fail_if_rolled_back(service: &mut Service, stored: &swarmr_state::Service) {
    if automatic_rollback(stored) == Some(RolloutState::RollbackCompleted)
        && let Some(update) = &mut service.update_status
    {
        update.state = RolloutState::Paused;
        update.message = format!("the update was rolled back ({})", update.message);
    }
}

/// Keeps the CLI waiting during an automatic rollback. It would report success once the old tasks have
/// run for the monitor time, which can be before the rollback completes.
pub(crate) fn await_rollback(task: &mut Task, state: &State) {
    let service = state.service(task.service_id);
    if task.status.state == TaskState::Running
        && service.and_then(|it| automatic_rollback(it)) == Some(RolloutState::RollbackStarted)
    {
        task.status.state = TaskState::Starting;
    }
}

pub(crate) fn end(service: &mut Service, settled: Option<Settled>) {
    let update = service.update_status.as_ref();
    if update.is_some_and(|update| update.state.is_paused()) {
        return;
    }
    let (state, message) = match settled {
        Some(Settled::Failed) => (
            RolloutState::Paused,
            "a task has failed and its restart policy allows no further attempt",
        ),
        Some(Settled::Completed | Settled::Idle) => (RolloutState::Completed, "no task is due"),
        None if service.swarmr.stopped => (RolloutState::Completed, "the service is stopped"),
        None => return,
    };
    service.update_status = Some(UpdateStatus {
        state,
        started_at: None,
        completed_at: None,
        message: message.to_owned(),
    });
}

/// Shows why a running task is not ready as its error. While the CLI waits for a service, which
/// `is_waiting` indicates, such a task is `starting`, so that it does not count as converged.
pub(crate) fn show_readiness(task: &mut Task, is_waiting: bool) {
    if task.status.state != TaskState::Running || task.is_ready() {
        return;
    }
    if is_waiting {
        task.status.state = TaskState::Starting;
    }
    if task.status.err.is_empty() {
        task.status.err = match task.not_ready_reason() {
            Some(reason) => format!("not ready: {reason}"),
            None => "not ready".to_owned(),
        };
    }
}
