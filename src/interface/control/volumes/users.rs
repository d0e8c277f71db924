//! Decides which of a volume's services and pods a backup or a restore stops.

use std::collections::BTreeSet;

use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::service::Mode;
use swarmr_spec::{NodeId, ServiceId, TaskId};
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
/// and the client repeats a migration in its turn. A server that has stopped may work with that data.
pub(super) fn stays_finished_after_restore(state: &State, service: &Service) -> bool {
    state.has_finished(service) && !state.must_run(service)
}

/// Returns the services that are not stopped, and that have a task on `node`'s copy of the volume or whose
/// next task would use that copy.
pub(crate) fn services_to_stop<'a>(
    state: &'a State,
    name: &str,
    node: NodeId,
) -> Result<Vec<&'a Service>, RequestError> {
    let tasks = state.volume_tasks(name).map(|(task, _)| task);
    let live = tasks.filter(|task| task.node == Some(node) && !task.has_ended());
    let live: BTreeSet<ServiceId> = live.map(|task| task.service).collect();
    let users = state.volume_users(name).into_iter();
    let bound = users.filter(|(_, used)| used.bound_node() == Some(node));
    let all: BTreeSet<ServiceId> = bound
        .map(|(service, _)| service.id)
        .chain(live.clone())
        .collect();
    let mut services = Vec::new();
    for service in all.into_iter().filter_map(|id| state.service(id)) {
        let is_job = matches!(
            service.spec.mode,
            Mode::ReplicatedJob(_) | Mode::GlobalJob(_)
        );
        if is_job && live.contains(&service.id) {
            return Err(RequestError::Conflict(format!(
                "job {} is using volume {name}; wait until it has finished",
                service.name()
            )));
        }
        if state.is_running_once(service) && live.contains(&service.id) {
            return Err(RequestError::Conflict(format!(
                "service {} is using volume {name}, and would be interrupted and run again; wait until \
                 its deployment has finished",
                service.name()
            )));
        }
        if !is_job && !service.stopped && !service.spec.is_workload() {
            services.push(service.as_ref());
        }
    }
    Ok(services)
}

/// Returns the pods that use `node`'s copy of the volume.
pub(crate) fn pods_to_delete(
    state: &State,
    name: &str,
    node: NodeId,
) -> Result<Vec<TaskId>, RequestError> {
    let mut pods = Vec::new();
    for (task, _) in state.volume_tasks(name) {
        let spec = state.spec_of(task).filter(|it| it.is_workload());
        let Some(spec) = spec.filter(|_| task.node == Some(node) && !task.has_ended()) else {
            continue;
        };
        if spec.is_workload_of(WorkloadKind::Pod) {
            return Err(RequestError::Conflict(format!(
                "the pod of {} is using volume {name}, and no controller would create that pod again; \
                 delete it first, or back the volume up with --pause",
                spec.name
            )));
        }
        pods.push(task.id);
    }
    Ok(pods)
}
