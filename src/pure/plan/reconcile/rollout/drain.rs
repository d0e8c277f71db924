//! Moves tasks off draining nodes. Like an update, it follows the service's update order,
//! parallelism and delay.
//!
//! A task moves only once another node has been found for it. Until then it keeps running, and its
//! status shows why it waits. As in a rollout, the in-flight slots (see `flight`) are derived from
//! the tasks. Drains and rollouts share one parallelism limit. A disruption budget also holds
//! beyond the deadline of a drain.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarmr_spec::{Nanos, NodeId, Timestamp, UpdateOrder, UpdatePolicy};
use swarmr_state::Task;
use swarmr_state::objects::drain_blocker::DrainBlocker;
use swarmr_state::objects::task::{DesiredState, Gate, Replacement, Slot, TaskState, Waiting};

use super::flight::{self, InFlightSlots, Progress};
use super::{handover, strategy, update};
use crate::nodes::capacity::CapacityTracker;
use crate::reconcile::budget::{self, Budget};
use crate::reconcile::reconciler::{ServiceReconciler, Successor};
use crate::reconcile::scheduler::{place, quota};
use crate::reconcile::wait::Wait;
use crate::reconcile::{restart, volumes};

/// The tasks of a slot that moves while its old task keeps running.
#[derive(Debug)]
pub(crate) struct Pair {
    /// The task that keeps serving until the new one is running, or with stop-first prepared.
    pub(crate) old: Arc<Task>,
    pub(crate) new: Arc<Task>,
}

/// Returns the old and the new task of a slot in which such a move is in progress.
pub(crate) fn pair(reconciler: &ServiceReconciler<'_>, slot: Slot) -> Option<Pair> {
    let mut alive: Vec<Arc<Task>> = reconciler.desired_tasks(slot);
    alive.retain(|task| !task.has_ended() && !restart::has_lost_node(reconciler, task));
    let new = alive.pop().filter(|task| task.in_move)?;
    let old = alive.into_iter().rev().find(|task| is_running(task))?;
    Some(Pair { old, new })
}

/// Completes the moves whose new task is ready. Cancels those that are obsolete, because a newer
/// spec is being rolled out or the new task has lost its placement.
pub(crate) fn settle(reconciler: &mut ServiceReconciler<'_>, slots: &[Slot]) {
    let is_rolling_out = update::advances(reconciler);
    for slot in reconciler.unsettled(slots) {
        let Some(Pair { old, new }) = pair(reconciler, slot) else {
            continue;
        };
        if is_running(&new) && new.is_ready() && reconciler.matures_at(&new).is_none() {
            reconciler.set_desired(old.id, DesiredState::Shutdown);
        } else if new.node.is_none() || (is_rolling_out && !reconciler.is_clean(&new)) {
            reconciler.set_desired(new.id, DesiredState::Shutdown);
        }
    }
}

/// Moves tasks off draining nodes as far as the parallelism and delay allow, and records what the
/// remaining tasks wait for.
pub(crate) fn step(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    slots: &[Slot],
) {
    let leaving = leaving(reconciler, slots);
    if leaving.is_empty() {
        return;
    }
    let policy = update::policy(reconciler);
    let mut flight = flight(reconciler, slots, &policy);
    let mut budget = Budget::of(reconciler);
    let mut best_nodes = BestNodes::default();
    for task in leaving {
        let limits = (&mut flight, &mut budget);
        let result = move_task(
            reconciler,
            capacity,
            &task,
            &policy,
            limits,
            &mut best_nodes,
        )
        .or_else(|why| evict_overdue(reconciler, &task, &mut budget, why));
        if let Err(why) = result {
            record_blocker(reconciler, &task, why);
        }
    }
}

/// Stops a task that could not be moved by the deadline, once its service's budget allows it.
fn evict_overdue(
    reconciler: &mut ServiceReconciler<'_>,
    task: &Task,
    budget: &mut Budget,
    why: DrainBlocker,
) -> Result<(), DrainBlocker> {
    let node = task.node.and_then(|node| reconciler.state.node(node));
    if !node.is_some_and(|node| budget::defers_deadline(reconciler, task, node)) {
        return Err(why);
    }
    match (budget.check(reconciler, task), why) {
        (Ok(()), _) => {}
        (_, why @ DrainBlocker::Successor(_)) => return Err(why),
        (Err(blocker), why) => {
            if let DrainBlocker::Delay(until) = why {
                reconciler.wake(until);
            }
            return Err(blocker);
        }
    }
    budget.spend(task);
    restart::relocate(reconciler, task);
    Ok(())
}

/// Moves all of a job's tasks immediately. They serve no clients, and their work restarts on the
/// new node.
pub(crate) fn step_job(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    slots: &[Slot],
) {
    let mut best_nodes = BestNodes::default();
    for task in leaving(reconciler, slots) {
        if let Err(why) = move_immediately(reconciler, capacity, &task, &mut best_nodes) {
            record_blocker(reconciler, &task, why);
        }
    }
}

/// Records why a task cannot leave its node yet. A host shutdown does not wait for another node to
/// be found: the task stops, and its successor waits for a node or for the host to return.
fn record_blocker(reconciler: &mut ServiceReconciler<'_>, task: &Task, why: DrainBlocker) {
    let node = task.node.and_then(|node| reconciler.state.node(node));
    if matches!(why, DrainBlocker::NowhereElse(_)) && node.is_some_and(|node| node.goes_down()) {
        let new = restart::moved(reconciler, task);
        reconciler.replace(task, DesiredState::Shutdown, new);
        return;
    }
    let deadline = node.and_then(|node| node.drained_by());
    if let Some(deadline) = deadline.filter(|at| *at > reconciler.now) {
        reconciler.wake(deadline);
    }
    if let DrainBlocker::Delay(until) = why {
        reconciler.wake(until);
    }
    reconciler.hold(task.id, Waiting::Leaving(why));
}

/// Returns the tasks on draining nodes. Those that are not ready come first, because moving them
/// costs no availability. Tasks of global services are tied to their nodes and are left out.
fn leaving(reconciler: &ServiceReconciler<'_>, slots: &[Slot]) -> Vec<Arc<Task>> {
    let mut leaving: Vec<Arc<Task>> = reconciler
        .unsettled(slots)
        .into_iter()
        .filter(|slot| slot.node().is_none())
        .flat_map(|slot| reconciler.desired_tasks(slot))
        .filter(|task| !task.has_ended() && reconciler.is_leaving(task))
        .collect();
    leaving.sort_by_key(|task| {
        (
            is_running(task),
            is_running(task) && task.is_ready(),
            task.slot,
            task.meta.created_at,
        )
    });
    leaving
}

/// Moves one task, or returns why it has to stay for now.
fn move_task(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    task: &Task,
    policy: &UpdatePolicy,
    (flight, budget): (&mut InFlightSlots, &mut Budget),
    best_nodes: &mut BestNodes,
) -> Result<(), DrainBlocker> {
    let newer = reconciler
        .in_slot(task.slot)
        .rev()
        .take_while(|newer| newer.id != task.id)
        .find(|newer| newer.is_wanted() && !newer.has_ended());
    if let Some(newer) = newer {
        return Err(DrainBlocker::Successor(newer.id));
    }
    if !is_running(task) || !task.is_ready() {
        budget.check(reconciler, task)?;
        return move_immediately(reconciler, capacity, task, best_nodes);
    }
    let is_rolling_out = update::advances(reconciler);
    if is_rolling_out && !reconciler.is_clean(task) {
        return Err(DrainBlocker::Turn);
    }
    if let Some(until) = failed_until(reconciler, task) {
        return Err(DrainBlocker::Delay(until));
    }
    let version = reconciler.successor_version(task);
    // Find a node first, so that a task that cannot be placed does not count towards the
    // parallelism limit.
    let node = best_nodes.best(reconciler, capacity, task, version)?;
    check_parallelism(reconciler, flight)?;
    // If the quota has no room for a second task, the old one has to stop first.
    let order = match quota::exceeded(reconciler, capacity, version) {
        None => policy.order,
        Some(_) if strategy::may_stop_first(reconciler, task) => UpdateOrder::StopFirst,
        Some(why) => return Err(DrainBlocker::NowhereElse(Box::new(why))),
    };
    if order == UpdateOrder::StopFirst {
        budget.check(reconciler, task)?;
        budget.spend(task);
    }
    flight.try_take_slot();
    move_to(reconciler, capacity, task, node, order);
    best_nodes.known.clear();
    Ok(())
}

/// Replaces a running task with a new one on `node`, in the given order.
pub(crate) fn move_to(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    old: &Task,
    node: NodeId,
    order: UpdateOrder,
) {
    let spec_version = reconciler.successor_version(old);
    let has_quota = quota::exceeded(reconciler, capacity, spec_version).is_none();
    let (old_desired, after) = match order {
        UpdateOrder::StartFirst => (old.desired, None),
        UpdateOrder::StopFirst if has_quota && handover::applies_to(reconciler, old) => {
            (old.desired, Some(old.id))
        }
        UpdateOrder::StopFirst => (DesiredState::Shutdown, Some(old.id)),
    };
    let new = Successor {
        spec_version,
        gate: Gate {
            not_before: None,
            after,
            dependencies: false,
        },
        in_rollout: false,
        in_move: true,
        taken_at: None,
        restarts: old.restarts.clone(),
    };
    replace_on(reconciler, capacity, old, old_desired, new, node);
}

/// Replaces a task and assigns its successor to `node`. If the quota has no room for both, the
/// successor is scheduled once the old task is gone.
fn replace_on(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    old: &Task,
    old_desired: DesiredState,
    new: Successor,
    node: NodeId,
) {
    let has_quota = quota::exceeded(reconciler, capacity, new.spec_version).is_none();
    let new = reconciler.replace(old, old_desired, new);
    if has_quota {
        reconciler.assign(new, node, capacity);
    }
}

fn move_immediately(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    task: &Task,
    best_nodes: &mut BestNodes,
) -> Result<(), DrainBlocker> {
    let new = restart::moved(reconciler, task);
    let node = best_nodes.best(reconciler, capacity, task, new.spec_version)?;
    replace_on(
        reconciler,
        capacity,
        task,
        DesiredState::Shutdown,
        new,
        node,
    );
    best_nodes.known.clear();
    Ok(())
}

/// Returns the node to which a task would move if it were its turn now.
pub(crate) fn destination(
    reconciler: &ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    task: &Task,
) -> Result<NodeId, DrainBlocker> {
    let version = reconciler.successor_version(task);
    BestNodes::default().best(reconciler, capacity, task, version)
}

/// Caches the best node for the next task of each spec version, until a task is placed.
#[derive(Debug, Default)]
struct BestNodes {
    known: BTreeMap<u64, Result<NodeId, Waiting>>,
}

impl BestNodes {
    fn best(
        &mut self,
        reconciler: &ServiceReconciler<'_>,
        capacity: &mut CapacityTracker<'_>,
        task: &Task,
        version: u64,
    ) -> Result<NodeId, DrainBlocker> {
        if let Some(why) = quota::exceeded_without(reconciler, capacity, version, [task]) {
            return Err(DrainBlocker::NowhereElse(Box::new(why)));
        }
        let preferred = volumes::preferred_node(reconciler, capacity, task);
        if let Some(node) = preferred.map_err(|why| DrainBlocker::NowhereElse(Box::new(why)))? {
            return Ok(node);
        }
        let known = self.known.entry(version);
        known
            .or_insert_with(|| place::node_for(reconciler, capacity, version))
            .clone()
            .map_err(|why| DrainBlocker::NowhereElse(Box::new(why)))
    }
}

/// Returns when a task whose last move failed may be moved again, if that is in the future. The
/// wait is its restart policy's delay.
fn failed_until(reconciler: &ServiceReconciler<'_>, task: &Task) -> Option<Timestamp> {
    let last = reconciler.in_slot(task.slot).next_back()?;
    let failed = last.in_move && last.ended_by_itself();
    let until = last.status.applied_at + reconciler.restart_policy_of(task).delay();
    (failed && last.id != task.id && until > reconciler.now).then_some(until)
}

fn is_running(task: &Task) -> bool {
    task.status.state == TaskState::Running
}

/// Returns the slots that are in flight because of a rollout or a move. With stop-first, slots that
/// are not serving for another reason count too, so that a drain never leaves fewer tasks up than
/// an update would.
fn flight(
    reconciler: &mut ServiceReconciler<'_>,
    slots: &[Slot],
    policy: &UpdatePolicy,
) -> InFlightSlots {
    let mut flight = InFlightSlots::new(policy.parallelism);
    for slot in slots {
        let desired_tasks = reconciler.desired_tasks(*slot);
        let serves = desired_tasks.iter().any(|task| {
            is_running(task) && task.is_ready() && !restart::has_lost_node(reconciler, task)
        });
        let counts = !serves && policy.order == UpdateOrder::StopFirst;
        // The new task of a start-first move that has lost its readiness again.
        let lags =
            |task: &Task| desired_tasks.len() > 1 && task.in_move && flight::is_unready(task);
        let in_flight_task = desired_tasks.iter().find(|task| {
            flight::is_in_flight(task) || lags(task) || (counts && !is_unschedulable(task))
        });
        let free_at = desired_tasks
            .iter()
            .filter_map(|task| free_at(task, policy.delay))
            .max()
            .filter(|until| *until > reconciler.now);
        let progress = match (in_flight_task, free_at) {
            (Some(task), _) => Progress::InFlight(task.id),
            (None, Some(until)) => Progress::Delay(until),
            (None, None) => Progress::Done,
        };
        flight.note(reconciler, progress);
    }
    flight
}

/// Returns what blocks a move if the parallelism limit allows no further slot in flight.
fn check_parallelism(
    reconciler: &ServiceReconciler<'_>,
    flight: &InFlightSlots,
) -> Result<(), DrainBlocker> {
    if flight.has_room() {
        return Ok(());
    }
    Err(match flight.waits().as_slice() {
        [Wait::Delay(until)] => DrainBlocker::Delay(*until),
        [Wait::InFlight(tasks), ..] => tasks
            .iter()
            .filter_map(|task| reconciler.task(*task))
            .find(|task| !flight::is_in_flight(task))
            .map_or(DrainBlocker::Turn, |task| DrainBlocker::Down(task.slot)),
        _ => DrainBlocker::Turn,
    })
}

/// Returns whether a task is waiting for a node and may do so indefinitely. The service is then
/// degraded, but the task's slot does not count as in flight.
fn is_unschedulable(task: &Task) -> bool {
    if matches!(task.waiting.as_deref(), Some(Waiting::Dependency(_))) {
        // Only a missing service account keeps a task from being placed.
        return task.is_unplaced();
    }
    matches!(
        task.waiting.as_deref(),
        Some(
            Waiting::NoSuitableNode(_)
                | Waiting::AddressesExhausted(_)
                | Waiting::Volume(_)
                | Waiting::Quota(_)
                | Waiting::Claim(_)
                | Waiting::Ordered(_)
                | Waiting::NodeDown(Replacement::WhenPossible | Replacement::Never)
        )
    )
}

/// Returns when the update delay ends for a running task that a rollout or a move created.
fn free_at(task: &Task, delay: Nanos) -> Option<Timestamp> {
    let since = task.running_since.filter(|_| task.came_by_a_step())?;
    Some(since + delay)
}
