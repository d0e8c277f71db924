//! Falls back to stop-first when there is no capacity for a start-first replacement.
//!
//! Start-first needs capacity for both tasks for a while. If the nodes have a port, a device or
//! CPUs for only one of them, or the quota allows only one, the new task would wait forever, so the
//! slot's old task is stopped first instead. That happens only if the filters confirm that the new
//! task can then run, within the service's limit of unavailable tasks, and not while the rollout is
//! paused.
//!
//! Even then, the new task is prepared before the old one stops (see `handover`). It is placed on the
//! old one's node beyond that node's capacity, which is safe because the two never run at once.

use std::sync::Arc;

use swarmr_spec::NodeId;
use swarmr_state::Task;
use swarmr_state::objects::task::{DesiredState, TaskState, Waiting};

use super::affinity::Affinity;
use super::place::replicas_on;
use super::quota;
use crate::nodes::capacity::CapacityTracker;
use crate::nodes::capacity::nominated_node;
use crate::nodes::filters::Requirements;
use crate::reconcile::budget::Budget;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::rollout::{batches, handover, strategy};

const GIVEN_UP: &str = "its node has failed, and its replacement needs its share of the quota";

/// Fails with what an unschedulable task waits for. If the task fits only once the slot's old task is
/// gone, makes it wait for the old one's end, and returns the node on which it can be prepared meanwhile.
pub(crate) fn fall_back(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    (requirements, affinity): (&Requirements<'_>, &Affinity<'_>),
    task: &Task,
    waiting: Waiting,
) -> Result<NodeId, Waiting> {
    if !matches!(waiting, Waiting::NoSuitableNode(_)) {
        return Err(waiting);
    }
    let blocker = find_blocker(reconciler, task, |excluded| {
        let mut nodes = excluded.iter().filter_map(|other| other.node);
        nodes.any(|node| fits_without(reconciler, capacity, requirements, affinity, excluded, node))
            && is_within_quota(reconciler, capacity, task, excluded)
    });
    let old = blocker.ok_or(waiting)?;
    place_behind(reconciler, capacity, task, &old).ok_or_else(|| stop(reconciler, &old))
}

/// Makes a task start only once `old` has ended, and returns the node of `old`. Returns `None` if the
/// task needs something that cannot be allocated twice.
fn place_behind(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    task: &Task,
    old: &Task,
) -> Option<NodeId> {
    let node = old.node.filter(|_| handover::applies_to(reconciler, old))?;
    let demand = reconciler.demand(task.spec_version);
    let volumes = reconciler.state.task_volumes(task);
    let is_possible = demand.request.is_empty()
        && capacity.exhausted_for(&demand.networks, node).is_none()
        && quota::exceeded(reconciler, capacity, task.spec_version).is_none()
        && volumes.iter().all(|it| it.is_reachable_from(node))
        && (task.gate.after == Some(old.id) || reconciler.gate_behind(task.id, old.id));
    is_possible.then_some(node)
}

fn stop(reconciler: &mut ServiceReconciler<'_>, old: &Task) -> Waiting {
    if old.is_wanted() {
        reconciler.set_desired(old.id, DesiredState::Shutdown);
    }
    Waiting::Predecessor(old.id)
}

/// Like [`fall_back`], for a task that has a node but exceeds its namespace's quota.
pub(crate) fn fall_back_for_quota(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    task: &Task,
    waiting: Waiting,
) -> Waiting {
    let fits = |excluded: &[Arc<Task>]| is_within_quota(reconciler, capacity, task, excluded);
    // A failed node does not report that its tasks have stopped, so they would keep their share of
    // the quota for a day.
    let lost: Vec<Arc<Task>> = reconciler
        .in_slot(task.slot)
        .filter(|old| old.occupies_node() && !old.is_wanted() && reconciler.is_given_up(old))
        .cloned()
        .collect();
    if !lost.is_empty() && fits(&lost) {
        for old in &lost {
            reconciler.end(old.id, TaskState::Orphaned, GIVEN_UP);
        }
        return waiting;
    }
    find_blocker(reconciler, task, fits).map_or(waiting, |old| stop(reconciler, &old))
}

/// Returns the earlier task of the slot that is in the way, and is stopping or may be stopped. `fits`
/// returns whether the task can be placed once the given tasks have stopped.
fn find_blocker(
    reconciler: &ServiceReconciler<'_>,
    task: &Task,
    fits: impl Fn(&[Arc<Task>]) -> bool,
) -> Option<Arc<Task>> {
    let paused = reconciler
        .rollout
        .as_ref()
        .is_some_and(|rollout| rollout.state.is_paused());
    if paused || nominated_node(task).is_some() {
        return None;
    }
    let old: Vec<Arc<Task>> = reconciler
        .in_slot(task.slot)
        .take_while(|old| old.id != task.id)
        .filter(|old| old.occupies_node() && !reconciler.is_lost(old))
        .cloned()
        .collect();
    let frees_capacity = |old: &&Arc<Task>| fits(std::slice::from_ref(*old));
    let mut stopping = old.iter().filter(|old| !old.is_wanted());
    if let Some(old) = stopping.find(frees_capacity) {
        return Some(old.clone());
    }
    let old = old
        .iter()
        .filter(|old| old.is_wanted())
        .find(frees_capacity)?;
    // Other tasks of the service may be stopping. If they free enough capacity, this slot's old
    // task can keep running.
    let leaving: Vec<Arc<Task>> = reconciler
        .tasks()
        .filter(|other| !other.is_wanted() && other.occupies_node() && !reconciler.is_lost(other))
        .cloned()
        .collect();
    let is_allowed = || {
        if task.in_move {
            Budget::of(reconciler).allows(old)
        } else {
            batches::may_stop_first(reconciler, old)
        }
    };
    let may_stop = handover::is_outgoing(reconciler, old)
        || (strategy::may_stop_first(reconciler, old) && is_allowed());
    (may_stop && !fits(&leaving)).then(|| old.clone())
}

fn is_within_quota(
    reconciler: &ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    task: &Task,
    excluded: &[Arc<Task>],
) -> bool {
    let excluded = excluded.iter().map(AsRef::as_ref);
    quota::exceeded_without(reconciler, capacity, task.spec_version, excluded).is_none()
}

/// Returns whether node `at` is eligible once the tasks in `excluded` have stopped.
fn fits_without(
    reconciler: &ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    requirements: &Requirements<'_>,
    affinity: &Affinity<'_>,
    excluded: &[Arc<Task>],
    at: NodeId,
) -> bool {
    let Some(node) = reconciler.state.node(at) else {
        return false;
    };
    let mut usage = capacity.usage(at).clone();
    for other in excluded.iter().filter(|other| other.node == Some(at)) {
        usage.remove(&other.reserved, other.claims.as_deref(), other.is_wanted());
    }
    let own = replicas_on(reconciler, at);
    requirements.reject(node, &usage, own).is_none() && affinity.reject(node).is_none()
}
