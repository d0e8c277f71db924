//! Volume affinity, which keeps tasks on the nodes that have their volumes.

mod place;

use std::sync::Arc;

use swarmr_spec::NodeId;
use swarmr_state::objects::task::{Slot, TaskState};
use swarmr_state::objects::volume::{Affinity, BindCause, VolumeProblem, VolumeUse, VolumeWait};
use swarmr_state::{Change, Service, State, Task};

use super::reconciler::ServiceReconciler;
use super::{operation, restart};

pub(crate) use place::{avoided_nodes, place, preferred_node};

/// The named volumes of a task.
pub(crate) fn of(reconciler: &ServiceReconciler<'_>, task: &Task) -> Vec<VolumeUse> {
    let service = reconciler.service;
    reconciler.state.volume_uses(
        service.id,
        &service.spec,
        reconciler.spec_of(task),
        task.slot,
    )
}

/// Whether any spec of the service mounts a named volume.
pub(crate) fn are_mounted(reconciler: &ServiceReconciler<'_>) -> bool {
    reconciler
        .service
        .specs
        .values()
        .any(|spec| spec.has_named_volumes())
}

/// Returns whether any volume of the task is bound to a node, which need not be the task's node.
pub(crate) fn is_bound(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    of(reconciler, task)
        .iter()
        .any(|used| used.bound_node().is_some())
}

/// Returns the name of a volume that ties a placed task to its node: one that is bound there, or is
/// about to be.
pub(crate) fn pinning_volume(reconciler: &ServiceReconciler<'_>, task: &Task) -> Option<String> {
    let node = task.node?;
    let mut uses = of(reconciler, task).into_iter();
    let pinning =
        uses.find(|used| used.bound_node() == Some(node) || is_bindable(reconciler, used, node));
    pinning.map(|used| used.name)
}

/// Returns whether a task is on a failed node from which one of its volumes has failed over. Whatever
/// it still writes goes to a copy that is no longer in use.
pub(crate) fn is_left_behind(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    let state = reconciler.state;
    let node = task.node.and_then(|id| state.node(id));
    node.is_some_and(|node| {
        (!node.responds() || node.has_lost(task.id))
            && of(reconciler, task).iter().any(|used| {
                used.bound_node().is_some_and(|bound| bound != node.id)
                    && state.has_failed_over_from(&used.name, node.id)
            })
    })
}

/// Returns whether a volume keeps a placed task from some of the other nodes.
pub(crate) fn is_restricted(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    pinning_volume(reconciler, task).is_some()
        || of(reconciler, task).iter().any(|it| it.nodes.is_some())
}

/// Returns whether a running task's volume may be bound to `node` now. A copy that is outdated
/// because its binding was released is bound again only by a new placement.
fn is_bindable(reconciler: &ServiceReconciler<'_>, used: &VolumeUse, node: NodeId) -> bool {
    used.affinity == Affinity::Binds && !reconciler.state.is_outdated_copy(&used.name, node)
}

fn placed(reconciler: &ServiceReconciler<'_>) -> Vec<(Arc<Task>, NodeId)> {
    if !are_mounted(reconciler) {
        return Vec::new();
    }
    let live = reconciler
        .tasks()
        .filter(|task| task.is_wanted() && !task.has_ended());
    live.filter_map(|task| Some((task.clone(), task.node?)))
        .collect()
}

/// Binds the volumes of tasks that were placed before they needed a binding, for example because
/// the service was scaled down to one replica. Returns whether there were any such tasks.
pub(crate) fn bind(reconciler: &mut ServiceReconciler<'_>) -> bool {
    let mut tasks = placed(reconciler);
    tasks.retain(|(task, node)| {
        of(reconciler, task)
            .iter()
            .any(|used| is_bindable(reconciler, used, *node))
    });
    // If tasks on several nodes share a volume name, the one that has run longest has the data.
    tasks.sort_by_key(|(task, _)| (task.running_since.is_none(), task.running_since));
    for (task, _) in &tasks {
        reconciler.note(Change::BindVolumes { task: task.id });
    }
    !tasks.is_empty()
}

/// Replaces the tasks that must stop using their node's copy of a volume: the volume is about to
/// switch to another node, the copy's binding was released, the copy is not the latest, or the volume is
/// bound elsewhere. Tasks of global services are stopped by `global::settle` instead.
pub(crate) fn evict(reconciler: &mut ServiceReconciler<'_>) {
    for (task, node) in placed(reconciler) {
        if task.slot.node().is_some() || !must_leave(reconciler, &task, node) {
            continue;
        }
        restart::relocate(reconciler, &task);
    }
}

fn must_leave(reconciler: &ServiceReconciler<'_>, task: &Task, node: NodeId) -> bool {
    let mut uses = of(reconciler, task);
    if (uses.iter()).any(|used| operation::keeps_running(reconciler, &used.name)) {
        return false;
    }
    // The node affinity of a PersistentVolume applies only to placements.
    uses.retain(|used| used.nodes.is_none());
    let is_released =
        |used: &VolumeUse| used.affinity == Affinity::Binds && !is_bindable(reconciler, used, node);
    if uses
        .iter()
        .any(|used| is_released(used) || is_on_wrong_data(reconciler.state, task, used))
    {
        return true;
    }
    // A cluster upgrade must not restart tasks, so ignore bindings to other nodes that the upgrade
    // created. The task moves to the bound node when it is next replaced.
    uses.retain(|used| {
        let binding = reconciler.state.volume_binding(&used.name);
        binding.is_none_or(|it| it.cause != BindCause::Upgrade || it.node == node)
    });
    !reconciler.state.volumes_allow(&uses, node)
}

/// Returns whether a task must not stay on the copy that its volume is bound to.
fn is_on_wrong_data(state: &State, task: &Task, used: &VolumeUse) -> bool {
    let name = &used.name;
    if used.bound_node() != task.node || state.volume_node(name) != task.node {
        return false;
    }
    // The node itself holds back a task that has not started. One that a restored state records as
    // running may have ended long ago, and could then not report why it waits.
    let is_held_back = state.is_binding_stale(name) || state.is_volume_missing(name);
    let may_have_ended =
        task.status.state == TaskState::Running && state.was_recovered_since(task.meta.created_at);
    state.is_volume_diverged(name) || (is_held_back && may_have_ended)
}

/// Whether the volumes of a global service let it run on a node.
pub(crate) fn allow_global(state: &State, service: &Service, node: NodeId) -> bool {
    let uses = state.volume_uses(service.id, &service.spec, &service.spec, Slot::Node(node));
    state.volumes_allow(&uses, node)
}

/// Returns why a global job cannot run on the node that its volumes are bound to, or `None` if
/// nothing prevents it.
pub(crate) fn global_wait(state: &State, service: &Service) -> Option<VolumeWait> {
    let uses = state
        .slot_volumes(service.id, &service.spec)
        .into_iter()
        .flatten();
    let mut bound = uses.filter_map(|used| Some((used.bound_node()?, used.name)));
    bound.find_map(|(node, name)| {
        let volume_move = state
            .volume_move(&name)
            .filter(|it| it.stopping_since.is_some());
        let volume_move = volume_move.map(|it| VolumeProblem::Moving {
            to: state.volume_host(&name, it.to),
        });
        let problem = volume_move.or_else(|| state.volume_node_problem(node))?;
        Some(state.volume_wait(&name, node, problem))
    })
}
