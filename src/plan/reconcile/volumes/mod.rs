//! Keeping tasks with their volumes.

mod place;

use std::sync::Arc;

use swarmr_spec::NodeId;
use swarmr_state::objects::task::{DesiredState, Slot};
use swarmr_state::objects::volume::{Affinity, BindCause, VolumeProblem, VolumeUse, VolumeWait};
use swarmr_state::{Change, Service, State, Task};

use super::reconciler::ServiceReconciler;
use super::restart;

pub(crate) use place::{place, preferred_node};

/// The named volumes of a task.
pub(crate) fn of(desk: &ServiceReconciler<'_>, task: &Task) -> Vec<VolumeUse> {
    let service = desk.service;
    desk.state
        .volume_uses(service.id, &service.spec, desk.spec_of(task), task.slot)
}

/// Whether any spec of the service mounts a named volume.
pub(crate) fn are_mounted(desk: &ServiceReconciler<'_>) -> bool {
    desk.service
        .specs
        .values()
        .any(|spec| spec.has_named_volumes())
}

/// Whether a volume of the task is bound, to whichever node.
pub(crate) fn is_bound(desk: &ServiceReconciler<'_>, task: &Task) -> bool {
    of(desk, task)
        .iter()
        .any(|used| used.bound_node().is_some())
}

/// The name of a volume that holds a placed task on its node.
pub(crate) fn holding(desk: &ServiceReconciler<'_>, task: &Task) -> Option<String> {
    let node = task.node?;
    let mut uses = of(desk, task).into_iter();
    let held = uses.find(|used| used.bound_node() == Some(node) || is_bindable(desk, used, node));
    held.map(|used| used.name)
}

/// A released copy is bound again only by a new placement.
fn is_bindable(desk: &ServiceReconciler<'_>, used: &VolumeUse, node: NodeId) -> bool {
    used.affinity == Affinity::Binds && !desk.state.is_outdated_copy(&used.name, node)
}

fn placed(desk: &ServiceReconciler<'_>) -> Vec<(Arc<Task>, NodeId)> {
    if !are_mounted(desk) {
        return Vec::new();
    }
    let live = desk
        .tasks()
        .filter(|task| task.is_wanted() && !task.has_ended());
    live.filter_map(|task| Some((task.clone(), task.node?)))
        .collect()
}

/// Binds the volumes of tasks that were placed before they needed a binding, for example because the
/// service was scaled down to one replica. Returns whether there were any.
pub(crate) fn bind(desk: &mut ServiceReconciler<'_>) -> bool {
    let mut tasks = placed(desk);
    tasks.retain(|(task, node)| {
        of(desk, task)
            .iter()
            .any(|used| is_bindable(desk, used, *node))
    });
    // If tasks on several nodes share a volume name, the one that has run longest has the data.
    tasks.sort_by_key(|(task, _)| (task.running_since.is_none(), task.running_since));
    for (task, _) in &tasks {
        desk.note(Change::BindVolumes { task: task.id });
    }
    !tasks.is_empty()
}

/// Replaces the tasks that mount a volume which is about to switch nodes, or a copy that was released
/// or is not the bound one. Tasks of global services are stopped by their own reconciler.
pub(crate) fn evict(desk: &mut ServiceReconciler<'_>) {
    for (task, node) in placed(desk) {
        if task.slot.node().is_some() || !must_leave(desk, &task, node) {
            continue;
        }
        let has_other = desk
            .wanted(task.slot)
            .iter()
            .any(|other| other.id != task.id && !other.has_ended());
        if has_other {
            desk.set_desired(task.id, DesiredState::Shutdown);
        } else {
            let successor = restart::moved(desk, &task);
            desk.replace(&task, DesiredState::Shutdown, successor);
        }
    }
}

fn must_leave(desk: &ServiceReconciler<'_>, task: &Task, node: NodeId) -> bool {
    let mut uses = of(desk, task);
    let is_released =
        |used: &VolumeUse| used.affinity == Affinity::Binds && !is_bindable(desk, used, node);
    if uses.iter().any(is_released) {
        return true;
    }
    // An upgrade restarts nothing. Such a task follows the binding when it is next replaced.
    uses.retain(|used| {
        let binding = desk.state.volume_binding(&used.name);
        binding.is_none_or(|it| it.cause != BindCause::Upgrade || it.node == node)
    });
    !desk.state.volumes_allow(&uses, node)
}

/// Whether the volumes of a global service let it run on a node.
pub(crate) fn allow_global(state: &State, service: &Service, node: NodeId) -> bool {
    let uses = state.volume_uses(service.id, &service.spec, &service.spec, Slot::Node(node));
    state.volumes_allow(&uses, node)
}

/// Why a global job cannot run on the node that its volumes are bound to, if there is one.
pub(crate) fn global_wait(state: &State, service: &Service) -> Option<VolumeWait> {
    let uses = state
        .slot_volumes(service.id, &service.spec)
        .into_iter()
        .flatten();
    let mut bound = uses.filter_map(|used| Some((used.bound_node()?, used.name)));
    bound.find_map(|(node, name)| {
        let moving = state
            .volume_move(&name)
            .filter(|it| it.stopping_since.is_some());
        let moving = moving.map(|it| VolumeProblem::Moving {
            to: state.volume_host(&name, it.to),
        });
        let problem = moving.or_else(|| state.volume_node_problem(node))?;
        Some(state.volume_wait(&name, node, problem))
    })
}
