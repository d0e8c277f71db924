//! Updates and rollbacks: replaces the tasks of older specs, as many slots at a time as the policy
//! allows.
//!
//! `flight` tracks the slots in flight. This module chooses the slots to replace and maintains the
//! `Rollout`.

use std::cmp::Reverse;
use std::sync::Arc;

use swarmr_spec::{Nanos, TaskId, Timestamp, UpdateOrder, UpdatePolicy};
use swarmr_state::Task;
use swarmr_state::objects::service::{Hold, Rollout, RolloutState};
use swarmr_state::objects::task::{DesiredState, Slot, TaskState};

use super::flight::{self, Flight, Progress};
use super::{drain, steps};
use crate::reconcile::depends;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::wait::{Stage, Wait};

/// Returns the policy that currently governs replacing the service's tasks.
pub(crate) fn policy(desk: &ServiceReconciler<'_>) -> UpdatePolicy {
    let rolling_back = desk
        .rollout
        .as_ref()
        .is_some_and(|rollout| rollout.state.is_rollback());
    if rolling_back {
        desk.service.spec.rollback_policy()
    } else {
        desk.service.spec.update_policy()
    }
}

/// Returns whether a rollout is actively replacing outdated tasks. One that waits for promotion is
/// not, however long it waits.
pub(crate) fn advances(desk: &ServiceReconciler<'_>) -> bool {
    desk.rollout
        .as_ref()
        .is_some_and(|rollout| rollout.state.is_active() && rollout.hold.is_none())
}

/// The state of one slot in a rollout.
#[derive(Debug)]
enum Standing {
    /// It has an up-to-date task, or has attempted one.
    Clean(Progress),
    /// It still has an outdated task.
    Dirty(Arc<Task>),
    /// It has an outdated task that is moving to another node. The move finishes first.
    Moving(TaskId),
}

/// Performs the steps that are due in `slots`, and updates the rollout's state.
pub(crate) fn step(desk: &mut ServiceReconciler<'_>, slots: &[Slot]) {
    let policy = policy(desk);
    let (mut dirty, mut closed, mut moving) = (Vec::new(), 0, 0);
    let mut flight = Flight::new(policy.parallelism);
    for slot in desk.restless(slots) {
        match stand(desk, slot, &policy) {
            Standing::Clean(progress) => flight.note(desk, progress),
            Standing::Moving(task) => {
                moving += 1;
                flight.note(desk, Progress::InFlight(task));
            }
            Standing::Dirty(task) if is_open(desk, slot) => dirty.push(task),
            // It is updated when its node accepts tasks again.
            Standing::Dirty(task) => {
                closed += 1;
                if flight::is_in_flight(&task) && !flight::is_overdue(desk, slot) {
                    flight.note(desk, Progress::InFlight(task.id));
                }
            }
        }
    }
    if let Some(rollout) = desk.rollout.as_mut()
        && rollout.state.is_active()
        && rollout.slots == 0
    {
        rollout.slots = dirty.len() as u64;
    }
    if let Some(paused) = desk.rollout.as_ref().filter(|it| it.state.is_paused()) {
        let wait = match paused.hold {
            Some(Hold::User) => Wait::PausedByUser,
            _ => Wait::Paused(paused.message.clone()),
        };
        return desk.wait(wait);
    }
    let total = slots.len() as u64;
    let clean = total - dirty.len() as u64 - closed - moving;
    let stage = steps::next(desk).map(|step| step.stage(total));
    let mut room = stage.map_or(u64::MAX, |stage| stage.slots.saturating_sub(clean));
    let unfinished = !dirty.is_empty() || moving > 0;
    let rests = !unfinished || room == 0;
    let settled = rests && flight.has_landed();
    let mut waits = flight.waits();
    let held = desk
        .rollout
        .as_ref()
        .is_some_and(|it| it.state == RolloutState::Updating);
    match depends::unmet(desk, true).filter(|_| held && !dirty.is_empty()) {
        Some(unmet) => waits.push(Wait::Dependency(unmet)),
        None => take(desk, dirty, flight, policy.order, &mut room),
    }
    if desk.rollout.as_ref().is_some_and(|it| it.state.is_active()) {
        for wait in waits {
            desk.wait(wait);
        }
        if !rests {
            steps::go_on(desk);
        }
        let stage = stage.filter(|_| unfinished);
        record(desk, settled, policy.monitor, stage);
    }
}

/// Returns whether a new task can run in a slot. It cannot if the slot is tied to a node that
/// accepts no tasks.
pub(crate) fn is_open(desk: &ServiceReconciler<'_>, slot: Slot) -> bool {
    slot.node().is_none_or(|node| {
        let node = desk.state.node(node);
        node.is_some_and(|node| node.takes_tasks())
    })
}

/// Classifies a slot and stops its redundant tasks.
fn stand(desk: &mut ServiceReconciler<'_>, slot: Slot, policy: &UpdatePolicy) -> Standing {
    if let Some(moving) = drain::pair(desk, slot) {
        return if flight::is_overdue(desk, slot) {
            Standing::Clean(Progress::Landed)
        } else if desk.is_clean(&moving.new) {
            Standing::Clean(Progress::InFlight(moving.new.id))
        } else {
            Standing::Moving(moving.new.id)
        };
    }
    let wanted = desk.wanted(slot);
    let runs = |task: &Task| task.status.state == TaskState::Running;
    let best = wanted
        .iter()
        .filter(|task| desk.is_clean(task))
        .max_by_key(|task| (!task.has_ended(), !desk.is_lost(task), runs(task)));
    let Some(best) = best else {
        return stand_dirty(desk, slot, &wanted);
    };
    if !best.has_ended() && !desk.is_lost(best) {
        for other in wanted.iter().filter(|other| other.id != best.id) {
            let goes_on = policy.order == UpdateOrder::StartFirst
                && !runs(best)
                && runs(other)
                && !desk.is_clean(other);
            if !goes_on {
                desk.set_desired(other.id, DesiredState::Shutdown);
            }
        }
    }
    Standing::Clean(flight::progress(desk, best, policy.delay))
}

/// Classifies a slot that has no up-to-date task. Of several tasks, the serving one is kept until
/// its turn.
fn stand_dirty(desk: &mut ServiceReconciler<'_>, slot: Slot, wanted: &[Arc<Task>]) -> Standing {
    let serving = wanted
        .iter()
        .find(|task| task.status.state == TaskState::Running && !desk.is_lost(task));
    let Some(old) = serving.or(wanted.last()) else {
        return match desk.in_slot(slot).next_back() {
            Some(ended) if !desk.is_clean(ended) => Standing::Dirty(ended.clone()),
            _ => Standing::Clean(Progress::Landed),
        };
    };
    for other in wanted.iter().filter(|other| other.id != old.id) {
        desk.set_desired(other.id, DesiredState::Shutdown);
    }
    Standing::Dirty(old.clone())
}

/// Replaces the tasks of as many outdated slots as the in-flight limit and the step's remaining
/// `room` allow. Tasks that are not running go first, because replacing them costs no availability.
/// In a staged update, the newest of the outdated specs goes next, because that is what the
/// previous steps were trying out.
fn take(
    desk: &mut ServiceReconciler<'_>,
    mut dirty: Vec<Arc<Task>>,
    mut flight: Flight,
    order: UpdateOrder,
    room: &mut u64,
) {
    let stepped = *room < u64::MAX;
    let age = |task: &Task| Reverse(if stepped { task.spec_version } else { 0 });
    dirty.sort_by_key(|task| {
        let runs = task.status.state == TaskState::Running && !desk.is_lost(task);
        (runs, age(task), task.slot)
    });
    // An earlier rollout took some of these slots, and they stay in flight.
    let (taken, dirty): (Vec<_>, Vec<_>) = dirty
        .into_iter()
        .partition(|old| flight::is_in_flight(old) && !flight::is_overdue(desk, old.slot));
    for old in &taken {
        flight.note(desk, Progress::InFlight(old.id));
    }
    for old in taken.iter().take_while(|_| spend(room)) {
        flight::replace(desk, old, order, true);
    }
    for old in dirty {
        // Replacing a task that has no node and replaced no other costs no availability. A staged
        // update still counts it.
        let free = old.node.is_none() && !old.in_rollout && !stepped;
        if *room > 0 && (free || flight.take_off()) {
            spend(room);
            flight::replace(desk, &old, order, !free);
            // The slot's progress deadline starts again.
            if let Some(rollout) = desk.rollout.as_mut() {
                rollout.overdue.remove(&old.slot);
            }
        }
    }
}

/// Decrements `room`, and returns whether any was left.
const fn spend(room: &mut u64) -> bool {
    let some = *room > 0;
    *room = room.saturating_sub(1);
    some
}

/// Completes the rollout, or its current step, once all slots have been settled for the monitor
/// time.
fn record(desk: &mut ServiceReconciler<'_>, settled: bool, monitor: Nanos, stage: Option<Stage>) {
    let now = desk.now;
    let Some(mut rollout) = desk.rollout.clone().filter(|it| it.state.is_active()) else {
        return;
    };
    if !settled {
        rollout.settled_at = None;
    } else if rollout.slots == 0 {
        complete(&mut rollout, now);
    } else {
        let since = *rollout.settled_at.get_or_insert(now);
        let until = since + monitor;
        if until > now {
            desk.wake(until);
            desk.wait(Wait::Monitor(until));
        } else if let Some(stage) = stage {
            steps::rest(desk, &mut rollout, stage, since);
        } else {
            complete(&mut rollout, now);
        }
    }
    desk.rollout = Some(rollout);
}

fn complete(rollout: &mut Rollout, now: Timestamp) {
    rollout.message = format!("{} completed", rollout.noun());
    rollout.hold = None;
    rollout.state = if rollout.state.is_rollback() {
        RolloutState::RollbackCompleted
    } else {
        RolloutState::Completed
    };
    rollout.completed_at = Some(now);
}
