//! Moves tasks off draining nodes. Like an update, it follows the service's order, parallelism and
//! delay.
//!
//! A task moves only once a node has been found for it. Until then it keeps running and reports
//! why. In-flight slots are derived from the tasks, as in a rollout, and both share one limit.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarmr_spec::{Nanos, NodeId, Timestamp, UpdateOrder, UpdatePolicy};
use swarmr_state::Task;
use swarmr_state::objects::drain_blocker::DrainBlocker;
use swarmr_state::objects::task::{DesiredState, Gate, Replacement, Slot, TaskState, Waiting};

use super::flight::{self, Flight, Progress};
use super::update;
use crate::nodes::capacity::CapacityTracker;
use crate::reconcile::reconciler::{ServiceReconciler, Successor};
use crate::reconcile::scheduler::place;
use crate::reconcile::wait::Wait;
use crate::reconcile::{restart, volumes};

/// The tasks of a slot that moves start-first.
#[derive(Debug)]
pub(crate) struct Pair {
    /// Serves until the new one runs.
    pub(crate) old: Arc<Task>,
    pub(crate) new: Arc<Task>,
}

/// Returns the old and the new task of a slot in which a start-first move is in progress.
pub(crate) fn pair(desk: &ServiceReconciler<'_>, slot: Slot) -> Option<Pair> {
    let mut alive: Vec<Arc<Task>> = desk.wanted(slot);
    alive.retain(|task| !task.has_ended() && !restart::has_lost_node(desk, task));
    let new = alive.pop().filter(|task| task.in_move)?;
    let old = alive.into_iter().rev().find(|task| runs(task))?;
    Some(Pair { old, new })
}

/// Completes the moves whose new task is running. Cancels those that are obsolete, because a newer
/// spec is being rolled out or the new task has lost its placement.
pub(crate) fn settle(desk: &mut ServiceReconciler<'_>, slots: &[Slot]) {
    let rolls = update::advances(desk);
    for slot in desk.restless(slots) {
        let Some(Pair { old, new }) = pair(desk, slot) else {
            continue;
        };
        if runs(&new) {
            desk.set_desired(old.id, DesiredState::Shutdown);
        } else if new.node.is_none() || (rolls && !desk.is_clean(&new)) {
            desk.set_desired(new.id, DesiredState::Shutdown);
        }
    }
}

/// Moves the tasks whose turn it is, and records what the others wait for.
pub(crate) fn step(
    desk: &mut ServiceReconciler<'_>,
    board: &mut CapacityTracker<'_>,
    slots: &[Slot],
) {
    let leaving = leaving(desk, slots);
    if leaving.is_empty() {
        return;
    }
    let policy = update::policy(desk);
    let mut flight = flight(desk, slots, &policy);
    let mut places = Places::default();
    for task in leaving {
        if let Err(why) = leave(desk, board, &task, &policy, &mut flight, &mut places) {
            stay(desk, &task, why);
        }
    }
}

/// Moves all of a job's tasks immediately. They serve no clients, and their work restarts on the
/// new node.
pub(crate) fn step_job(
    desk: &mut ServiceReconciler<'_>,
    board: &mut CapacityTracker<'_>,
    slots: &[Slot],
) {
    let mut places = Places::default();
    for task in leaving(desk, slots) {
        if let Err(why) = leave_at_once(desk, board, &task, &mut places) {
            stay(desk, &task, why);
        }
    }
}

/// Records why a task cannot leave its node yet. A host shutdown does not wait for another node to
/// be found: the task stops, and its successor waits for a node or for the host to return.
fn stay(desk: &mut ServiceReconciler<'_>, task: &Task, why: DrainBlocker) {
    let node = task.node.and_then(|node| desk.state.node(node));
    if why.is_blocked() && node.is_some_and(|node| node.goes_down()) {
        let new = restart::moved(desk, task);
        desk.replace(task, DesiredState::Shutdown, new);
        return;
    }
    if let Some(deadline) = node.and_then(|node| node.drained_by()) {
        desk.wake(deadline);
    }
    if let DrainBlocker::Delay(until) = why {
        desk.wake(until);
    }
    desk.hold(task.id, Waiting::Leaving(why));
}

/// Returns the tasks on draining nodes. Those that are not running come first, because moving them
/// costs no availability. Tasks of global services are tied to their nodes and are left out.
fn leaving(desk: &ServiceReconciler<'_>, slots: &[Slot]) -> Vec<Arc<Task>> {
    let mut leaving: Vec<Arc<Task>> = desk
        .restless(slots)
        .into_iter()
        .filter(|slot| slot.node().is_none())
        .flat_map(|slot| desk.wanted(slot))
        .filter(|task| !task.has_ended() && desk.is_leaving(task))
        .collect();
    leaving.sort_by_key(|task| (runs(task), task.slot, task.meta.created_at));
    leaving
}

/// Moves one task, or returns why it has to stay for now.
fn leave(
    desk: &mut ServiceReconciler<'_>,
    board: &mut CapacityTracker<'_>,
    task: &Task,
    policy: &UpdatePolicy,
    flight: &mut Flight,
    places: &mut Places,
) -> Result<(), DrainBlocker> {
    let newer = desk
        .in_slot(task.slot)
        .rev()
        .take_while(|newer| newer.id != task.id)
        .find(|newer| newer.is_wanted() && !newer.has_ended());
    if let Some(newer) = newer {
        return Err(DrainBlocker::Successor(newer.id));
    }
    if !runs(task) {
        return leave_at_once(desk, board, task, places);
    }
    let rolls = update::advances(desk);
    if rolls && !desk.is_clean(task) {
        return Err(DrainBlocker::Turn);
    }
    if let Some(until) = failed_until(desk, task) {
        return Err(DrainBlocker::Delay(until));
    }
    let version = desk.successor_version(task);
    // Find a node first, so that a task without one does not use up the in-flight limit.
    let node = places.best(desk, board, task, version)?;
    take_off(desk, flight)?;
    take_place(desk, board, task, node, policy.order);
    places.known.clear();
    Ok(())
}

/// Replaces a running task with a new one on `node`, in the given order.
pub(crate) fn take_place(
    desk: &mut ServiceReconciler<'_>,
    board: &mut CapacityTracker<'_>,
    old: &Task,
    node: NodeId,
    order: UpdateOrder,
) {
    let (old_desired, after) = match order {
        UpdateOrder::StartFirst => (old.desired, None),
        UpdateOrder::StopFirst => (DesiredState::Shutdown, Some(old.id)),
    };
    let new = Successor {
        spec_version: desk.successor_version(old),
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
    let new = desk.replace(old, old_desired, new);
    desk.assign(new, node, board);
}

fn leave_at_once(
    desk: &mut ServiceReconciler<'_>,
    board: &mut CapacityTracker<'_>,
    task: &Task,
    places: &mut Places,
) -> Result<(), DrainBlocker> {
    let new = restart::moved(desk, task);
    let node = places.best(desk, board, task, new.spec_version)?;
    let new = desk.replace(task, DesiredState::Shutdown, new);
    desk.assign(new, node, board);
    places.known.clear();
    Ok(())
}

/// Caches the best node for the next task of each spec version, until a task is placed.
#[derive(Debug, Default)]
struct Places {
    known: BTreeMap<u64, Result<NodeId, Waiting>>,
}

impl Places {
    fn best(
        &mut self,
        desk: &ServiceReconciler<'_>,
        board: &mut CapacityTracker<'_>,
        task: &Task,
        version: u64,
    ) -> Result<NodeId, DrainBlocker> {
        let preferred = volumes::preferred_node(desk, board, task);
        if let Some(node) = preferred.map_err(|why| DrainBlocker::NowhereElse(Box::new(why)))? {
            return Ok(node);
        }
        let known = self.known.entry(version);
        known
            .or_insert_with(|| place::node_for(desk, board, version))
            .clone()
            .map_err(|why| DrainBlocker::NowhereElse(Box::new(why)))
    }
}

/// Returns until when a task whose last move failed is left alone. The wait is its restart policy's
/// delay.
fn failed_until(desk: &ServiceReconciler<'_>, task: &Task) -> Option<Timestamp> {
    let last = desk.in_slot(task.slot).next_back()?;
    let failed = last.in_move && last.ended_by_itself();
    let until = last.status.applied_at + desk.restart_policy_of(task).delay();
    (failed && last.id != task.id && until > desk.now).then_some(until)
}

fn runs(task: &Task) -> bool {
    task.status.state == TaskState::Running
}

/// Returns the slots that are in flight because of a rollout or a move. With stop-first, slots that
/// are not serving for another reason count too, so that a drain never leaves fewer tasks up than
/// an update would.
fn flight(desk: &mut ServiceReconciler<'_>, slots: &[Slot], policy: &UpdatePolicy) -> Flight {
    let mut flight = Flight::new(policy.parallelism);
    for slot in slots {
        let wanted = desk.wanted(*slot);
        let serves = wanted
            .iter()
            .any(|task| runs(task) && !restart::has_lost_node(desk, task));
        let counts = !serves && policy.order == UpdateOrder::StopFirst;
        let away = wanted
            .iter()
            .find(|task| flight::is_in_flight(task) || (counts && !has_no_place(task)));
        let free_at = wanted
            .iter()
            .filter_map(|task| free_at(task, policy.delay))
            .max()
            .filter(|until| *until > desk.now);
        let progress = match (away, free_at) {
            (Some(task), _) => Progress::InFlight(task.id),
            (None, Some(until)) => Progress::Delay(until),
            (None, None) => Progress::Landed,
        };
        flight.note(desk, progress);
    }
    flight
}

/// Takes one more slot, or returns what prevents that.
fn take_off(desk: &ServiceReconciler<'_>, flight: &mut Flight) -> Result<(), DrainBlocker> {
    if flight.take_off() {
        return Ok(());
    }
    Err(match flight.waits().as_slice() {
        [Wait::Delay(until)] => DrainBlocker::Delay(*until),
        [Wait::InFlight(tasks), ..] => tasks
            .iter()
            .filter_map(|task| desk.task(*task))
            .find(|task| !flight::is_in_flight(task))
            .map_or(DrainBlocker::Turn, |task| DrainBlocker::Down(task.slot)),
        _ => DrainBlocker::Turn,
    })
}

/// Returns whether a task is waiting for a node and may do so indefinitely. The service is then
/// degraded, but nothing is in flight.
fn has_no_place(task: &Task) -> bool {
    matches!(
        task.waiting.as_deref(),
        Some(
            Waiting::NoSuitableNode(_)
                | Waiting::AddressesExhausted(_)
                | Waiting::Volume(_)
                | Waiting::NodeDown(Replacement::WhenPossible | Replacement::Never)
        )
    )
}

/// Returns the end of the delay that follows the step that created this task.
fn free_at(task: &Task, delay: Nanos) -> Option<Timestamp> {
    let since = task.running_since.filter(|_| task.came_by_a_step())?;
    Some(since + delay)
}
