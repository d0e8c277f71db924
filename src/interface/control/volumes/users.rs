//! Decides whether a backup or a restore may stop a volume's services and pods.

use swarmr_spec::NodeId;
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_state::{Service, State};

use crate::request::RequestError;

/// Returns whether a volume's services are stopped, but some of their tasks have not ended yet.
/// `service stop` does not wait for them, so a restore does.
pub(crate) fn is_stopping(state: &State, name: &str) -> bool {
    let is_stopped = |service: &Service| service.stopped && service.suspended_by.is_none();
    let tasks = Vec::from_iter(state.volume_tasks(name).filter(|(it, _)| !it.has_ended()));
    let users = state.volume_users(name);
    !tasks.is_empty()
        && users
            .iter()
            .all(|(service, _)| is_stopped(service) || stays_finished_after_restore(state, service))
        && tasks
            .iter()
            .all(|(task, _)| state.service(task.service).is_some_and(|it| is_stopped(it)))
}

/// Returns whether a restore leaves a finished service alone. A seeder would overwrite the restored data,
/// and a migration is repeated in its turn. A server that has stopped may work with that data.
pub(super) fn stays_finished_after_restore(state: &State, service: &Service) -> bool {
    state.has_finished(service) && !state.must_run(service)
}

/// Refuses to interrupt what runs once on `node`'s copy of the volume.
pub(crate) fn check_jobs(state: &State, name: &str, node: NodeId) -> Result<(), RequestError> {
    let tasks = state.volume_tasks(name).map(|(task, _)| task);
    let live = tasks.filter(|task| task.node == Some(node) && !task.has_ended());
    for service in live.filter_map(|task| state.service(task.service)) {
        if service.spec.mode.is_job() {
            return Err(RequestError::Conflict(format!(
                "job {} is using volume {name}; wait until it has finished",
                service.name()
            )));
        }
        if state.is_running_once(service) {
            return Err(RequestError::Conflict(format!(
                "service {} is using volume {name}, and would be interrupted and run again; wait until \
                 its deployment has finished",
                service.name()
            )));
        }
    }
    Ok(())
}

/// Refuses to delete a pod on `node`'s copy of the volume that would not come back.
pub(crate) fn check_pods(state: &State, name: &str, node: NodeId) -> Result<(), RequestError> {
    let tasks = state.volume_tasks(name).map(|(task, _)| task);
    let live = tasks.filter(|task| task.node == Some(node) && !task.has_ended());
    let mut specs = live.filter_map(|task| state.spec_of(task));
    match specs.find(|it| it.is_workload_of(WorkloadKind::Pod)) {
        Some(spec) => Err(RequestError::Conflict(format!(
            "the pod of {} is using volume {name}, and no controller would create that pod again; \
             delete it first, or back the volume up with --pause",
            spec.name
        ))),
        None => Ok(()),
    }
}
