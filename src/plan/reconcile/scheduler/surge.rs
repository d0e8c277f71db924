//! Falls back to stop-first when there is no capacity for a start-first replacement.
//!
//! Start-first needs capacity for both tasks for a while. If the nodes have a port, a device or
//! CPUs for only one of them, the new task would wait forever, so the slot's old task is stopped
//! first instead. That happens only if the filters confirm that the new task can then run, and not
//! while the rollout is paused.

use std::sync::Arc;

use swarmr_spec::NodeId;
use swarmr_state::Task;
use swarmr_state::objects::task::{DesiredState, Waiting};

use super::affinity::Affinity;
use super::place::own_on;
use crate::nodes::capacity::CapacityTracker;
use crate::nodes::filters::Requirements;
use crate::reconcile::reconciler::ServiceReconciler;

/// Returns what an unschedulable task waits for. If the task fits only once the slot's old task is
/// gone, stops the old task and makes the new one wait for it.
pub(crate) fn fall_back(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    (needs, affinity): (&Requirements<'_>, &Affinity<'_>),
    task: &Task,
    waiting: Waiting,
) -> Waiting {
    let paused = reconciler
        .rollout
        .as_ref()
        .is_some_and(|rollout| rollout.state.is_paused());
    if paused || !matches!(waiting, Waiting::NoSuitableNode(_)) {
        return waiting;
    }
    let old: Vec<Arc<Task>> = reconciler
        .in_slot(task.slot)
        .take_while(|old| old.id != task.id)
        .filter(|old| old.occupies_node() && !reconciler.is_lost(old))
        .cloned()
        .collect();
    let fits = |gone: &[Arc<Task>], at: NodeId| {
        fits_without(reconciler, capacity, (needs, affinity), gone, at)
    };
    let with_place = |old: &&Arc<Task>| {
        let stopped = std::slice::from_ref(*old);
        old.node.is_some_and(|node| fits(stopped, node))
    };
    let stopping = old.iter().filter(|old| !old.is_wanted());
    if let Some(old) = stopping.clone().find(with_place) {
        return Waiting::Predecessor(old.id);
    }
    let Some(old) = old.iter().filter(|old| old.is_wanted()).find(with_place) else {
        return waiting;
    };
    // Other tasks of the service may be stopping. If they free enough capacity, this slot's old
    // task can keep running.
    let leaving: Vec<Arc<Task>> = reconciler
        .tasks()
        .filter(|other| !other.is_wanted() && other.occupies_node() && !reconciler.is_lost(other))
        .cloned()
        .collect();
    let nodes = leaving.iter().filter_map(|other| other.node);
    if nodes.into_iter().any(|node| fits(&leaving, node)) {
        return waiting;
    }
    let old = old.id;
    reconciler.set_desired(old, DesiredState::Shutdown);
    Waiting::Predecessor(old)
}

/// Returns whether node `at` is eligible once the tasks in `gone` have stopped.
fn fits_without(
    reconciler: &ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    (needs, affinity): (&Requirements<'_>, &Affinity<'_>),
    gone: &[Arc<Task>],
    at: NodeId,
) -> bool {
    let Some(node) = reconciler.state.node(at) else {
        return false;
    };
    let mut usage = capacity.usage(at).clone();
    for other in gone.iter().filter(|other| other.node == Some(at)) {
        usage.remove(&other.reserved, other.claims.as_deref(), other.is_wanted());
    }
    let own = own_on(reconciler, at);
    needs.reject(node, &usage, own).is_none() && affinity.reject(node).is_none()
}
