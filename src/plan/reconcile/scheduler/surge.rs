//! Falls back to stop-first when there is no capacity for a start-first replacement.
//!
//! Start-first needs capacity for both tasks for a while. If the nodes have a port, a device or
//! CPUs for only one of them, or the quota allows only one, the new task would wait forever, so the
//! slot's old task is stopped first instead. That happens only if the filters confirm that the new
//! task can then run, within the service's limit of unavailable tasks, and not while the rollout is
//! paused.

use std::sync::Arc;

use swarmr_spec::NodeId;
use swarmr_state::Task;
use swarmr_state::objects::task::{DesiredState, Waiting};

use super::affinity::Affinity;
use super::place::own_on;
use super::quota;
use crate::nodes::capacity::CapacityTracker;
use crate::nodes::filters::Requirements;
use crate::nodes::nominations::nominated_node;
use crate::reconcile::budget::Budget;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::rollout::strategy;

/// Returns what an unschedulable task waits for. If the task fits only once the slot's old task is
/// gone, stops the old task and makes the new one wait for it.
pub(crate) fn fall_back(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    (needs, affinity): (&Requirements<'_>, &Affinity<'_>),
    task: &Task,
    waiting: Waiting,
) -> Waiting {
    if !matches!(waiting, Waiting::NoSuitableNode(_)) {
        return waiting;
    }
    make_way(reconciler, task, waiting, |reconciler, gone| {
        let mut nodes = gone.iter().filter_map(|other| other.node);
        nodes.any(|node| fits_without(reconciler, capacity, (needs, affinity), gone, node))
            && is_within_quota(reconciler, capacity, task, gone)
    })
}

/// Like [`fall_back`], for a task that has a node but exceeds its namespace's quota.
pub(crate) fn fall_back_for_quota(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    task: &Task,
    waiting: Waiting,
) -> Waiting {
    make_way(reconciler, task, waiting, |reconciler, gone| {
        is_within_quota(reconciler, capacity, task, gone)
    })
}

/// `fits` returns whether the task can be placed once the given tasks have stopped.
fn make_way(
    reconciler: &mut ServiceReconciler<'_>,
    task: &Task,
    waiting: Waiting,
    fits: impl Fn(&ServiceReconciler<'_>, &[Arc<Task>]) -> bool,
) -> Waiting {
    let paused = reconciler
        .rollout
        .as_ref()
        .is_some_and(|rollout| rollout.state.is_paused());
    if paused || nominated_node(task).is_some() {
        return waiting;
    }
    let old: Vec<Arc<Task>> = reconciler
        .in_slot(task.slot)
        .take_while(|old| old.id != task.id)
        .filter(|old| old.occupies_node() && !reconciler.is_lost(old))
        .cloned()
        .collect();
    let with_place = |old: &&Arc<Task>| fits(reconciler, std::slice::from_ref(*old));
    let mut stopping = old.iter().filter(|old| !old.is_wanted());
    if let Some(old) = stopping.find(with_place) {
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
    if fits(reconciler, &leaving)
        || !strategy::may_stop_first(reconciler, old)
        || (task.in_move && !Budget::of(reconciler).allows(old))
    {
        return waiting;
    }
    let old = old.id;
    reconciler.set_desired(old, DesiredState::Shutdown);
    Waiting::Predecessor(old)
}

fn is_within_quota(
    reconciler: &ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    task: &Task,
    gone: &[Arc<Task>],
) -> bool {
    let gone = gone.iter().map(AsRef::as_ref);
    quota::exceeded_without(reconciler, capacity, task.spec_version, gone).is_none()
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
