//! Updates and rollbacks: replaces the tasks of older specs, as many slots at a time as the policy
//! allows.
//!
//! `flight` tracks the slots in flight. This module chooses the slots to replace and maintains the
//! `Rollout`.

use std::sync::Arc;

use swarmr_spec::extension::dependency::Condition;
use swarmr_spec::{Nanos, TaskId, Timestamp, UpdateOrder, UpdatePolicy};
use swarmr_state::encoding::messages::rollback_cause;
use swarmr_state::objects::dependency::{DependencyState, Unmet};
use swarmr_state::objects::service::{Hold, Rollout, RolloutState};
use swarmr_state::objects::task::{DesiredState, Slot, TaskState};
use swarmr_state::{Feature, Task};

use super::flight::{self, InFlightSlots, Progress};
use super::strategy::{Pacer, Strategy};
use super::{batches, drain, probation, steps};
use crate::nodes::admission::Admission;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::wait::{Stage, Wait};
use crate::reconcile::workload;
use crate::reconcile::{depends, ordered};

/// Returns the policy that currently governs replacing the service's tasks.
pub(crate) fn policy(reconciler: &ServiceReconciler<'_>) -> UpdatePolicy {
    Strategy::of(reconciler).adjust(if reconciler.is_rolling_back() {
        reconciler.state.rollback_policy(&reconciler.service.spec)
    } else {
        reconciler.state.update_policy(&reconciler.service.spec)
    })
}

/// Returns whether a rollout is actively replacing outdated tasks. Returns false while the rollout
/// waits for promotion, however long that takes.
pub(crate) fn advances(reconciler: &ServiceReconciler<'_>) -> bool {
    reconciler
        .rollout
        .as_ref()
        .is_some_and(|rollout| rollout.state.is_active() && rollout.hold.is_none())
}

/// The state of one slot in a rollout.
#[derive(Debug)]
enum SlotState {
    /// It has an up-to-date task, or has attempted one.
    Clean(Progress),
    /// It still has an outdated task.
    Dirty(Arc<Task>),
    /// It has an outdated task that is moving to another node. The move finishes first.
    Moving(TaskId),
}

/// Replaces the outdated tasks in `slots` as far as the policy allows now, and updates the
/// rollout's state.
pub(crate) fn step(reconciler: &mut ServiceReconciler<'_>, slots: &[Slot]) {
    steps::skip_in_stack_rollback(reconciler);
    let strategy = Strategy::of(reconciler);
    let mut policy = policy(reconciler);
    let probation = probation::required(reconciler, &policy);
    if let Some(length) = probation {
        probation::wake_at_end(reconciler, length);
    }
    let keeps_old = probation.is_some()
        && (strategy.allows_no_downtime() || probation::protects_old_tasks(reconciler, &policy));
    policy.delay = probation::delay(reconciler, &policy);
    let mut dirty = Vec::new();
    let mut blocked = Vec::new();
    let mut moving = 0;
    let total = slots.len() as u64;
    let batch = batches::size(reconciler, &policy, total, keeps_old);
    let mut flight = InFlightSlots::new(batch.or(strategy.in_flight_limit(&policy)));
    for slot in reconciler.unsettled(slots) {
        match classify(reconciler, slot, &policy, keeps_old) {
            SlotState::Clean(progress) => flight.note(reconciler, progress),
            SlotState::Moving(task) => {
                moving += 1;
                flight.note(reconciler, Progress::InFlight(task));
            }
            SlotState::Dirty(task) if is_open(reconciler, slot) => dirty.push(task),
            // The slot is updated when its node accepts tasks again, or the partition is lowered.
            SlotState::Dirty(task) => {
                blocked.push(task.id);
                if flight::is_in_flight(&task) && !flight::is_overdue(reconciler, slot) {
                    flight.note(reconciler, Progress::InFlight(task.id));
                }
            }
        }
    }
    if let Some(rollout) = reconciler.rollout.as_mut()
        && rollout.state.is_active()
        && rollout.slots == 0
    {
        rollout.slots = dirty.len() as u64;
    }
    if let Some(paused) = reconciler
        .rollout
        .as_ref()
        .filter(|it| it.state.is_paused())
    {
        let wait = match paused.hold {
            Some(Hold::User) => Wait::PausedByUser,
            _ => Wait::Paused(paused.message.clone()),
        };
        return reconciler.wait(wait);
    }
    let clean = total - dirty.len() as u64 - blocked.len() as u64 - moving;
    let stage = steps::next(reconciler).map(|step| step.stage(total));
    let mut remaining = stage.map_or(u64::MAX, |stage| stage.slots.saturating_sub(clean));
    let unfinished = !dirty.is_empty() || moving > 0;
    let is_step_done = !unfinished || remaining == 0;
    let settled = is_step_done && flight.are_all_done();
    let mut waits = flight.waits();
    let is_updating = reconciler
        .rollout
        .as_ref()
        .is_some_and(|it| it.state == RolloutState::Updating);
    let unmet = if dirty.is_empty() {
        None
    } else if is_updating {
        depends::unmet(reconciler, true).or_else(|| awaited_successor(reconciler))
    } else {
        awaited_successor(reconciler)
    };
    show_dependency(reconciler, unmet.as_ref());
    match unmet {
        Some(unmet) => waits.push(Wait::Dependency(unmet)),
        None => {
            for task in blocked
                .into_iter()
                .filter(|_| strategy == Strategy::Recreate)
            {
                reconciler.set_desired(task, DesiredState::Shutdown);
            }
            if !dirty.is_empty() {
                let mut pacer = Pacer::new(reconciler, slots, policy.order);
                replace_outdated(reconciler, dirty, flight, &mut pacer, &mut remaining);
                if waits.is_empty() && !is_step_done {
                    waits.extend(pacer.wait());
                }
            }
        }
    }
    if reconciler
        .rollout
        .as_ref()
        .is_some_and(|it| it.state.is_active())
    {
        for wait in waits {
            reconciler.wait(wait);
        }
        if !is_step_done {
            steps::resume(reconciler);
        }
        let stage = stage.filter(|_| unfinished);
        record(reconciler, settled, &policy, stage);
    }
}

/// Returns the service that is to take over a route or a port that only this one's old tasks serve.
fn awaited_successor(reconciler: &mut ServiceReconciler<'_>) -> Option<Unmet> {
    let state = reconciler.state;
    let successor = state.awaited_successor(reconciler.service, reconciler.now)?;
    // No change of the successor makes this service due.
    reconciler.wake(reconciler.now + Nanos::from_secs(1));
    Some(Unmet {
        service: successor.name().to_owned(),
        condition: Condition::Healthy,
        standing: DependencyState::Updating,
    })
}

/// Records that an update waits for a dependency, and names that in its message.
fn show_dependency(reconciler: &mut ServiceReconciler<'_>, unmet: Option<&Unmet>) {
    let is_recorded = reconciler.state.supports(Feature::RolloutDependencies);
    let Some(rollout) = reconciler.rollout.as_mut().filter(|it| it.hold.is_none()) else {
        return;
    };
    match unmet {
        Some(unmet) => rollout.message = format!("{} is {unmet}", rollout.noun()),
        None if rollout.awaits_dependency() => {
            rollout.message = format!("{} in progress", rollout.noun());
        }
        None => {}
    }
    rollout.has_unmet_dependency = is_recorded && unmet.is_some();
}

/// Returns until when the settled slots are monitored. Only an update waits for its error rate.
fn monitor_end(
    reconciler: &ServiceReconciler<'_>,
    policy: &UpdatePolicy,
    settled_at: Timestamp,
) -> Timestamp {
    // Others wait for a job, and one that has exited can no longer fail.
    if reconciler.state.is_job(reconciler.service) && reconciler.tasks().all(|it| it.has_ended()) {
        return settled_at;
    }
    let monitor = match &reconciler.rollout {
        _ if !reconciler.semantics().applies_failure_policy => Nanos::ZERO,
        Some(rollout) if rollout.is_update() => {
            probation::with_report_latency(reconciler.service.spec.update_monitor())
        }
        _ => policy.monitor,
    };
    if !probation::protects_old_tasks(reconciler, policy) {
        return settled_at + monitor;
    }
    // The old task serves until the probation ends, and should have left the proxies by the time that
    // clients report success. A release has the nodes confirm that instead.
    let old_tasks_leave = match depends::changing_release(reconciler) {
        Some(_) => probation::length(policy),
        None => probation::with_report_latency(probation::length(policy)),
    };
    settled_at + monitor.max(old_tasks_leave)
}

/// Returns whether a new task can run in a slot. It cannot if the slot is tied to a node that
/// does not admit it, or is within an ordered service's partition, or is updated only on deletion.
pub(crate) fn is_open(reconciler: &ServiceReconciler<'_>, slot: Slot) -> bool {
    if workload::awaits_deletion(reconciler, slot) {
        return false;
    }
    let Some(node) = slot.node() else {
        return !ordered::is_partitioned(reconciler, slot);
    };
    let admission = Admission::of(&reconciler.service.spec);
    let tolerates_pause = reconciler.state.tolerates_pause(&reconciler.service.spec);
    let node = reconciler.state.node(node);
    node.is_some_and(|node| {
        node.takes_tasks_with(tolerates_pause) && admission.reject(node).is_none()
    })
}

/// Classifies a slot and stops its redundant tasks. With `keeps_old`, an outdated task keeps running
/// even beside a new one that is ready.
fn classify(
    reconciler: &mut ServiceReconciler<'_>,
    slot: Slot,
    policy: &UpdatePolicy,
    keeps_old: bool,
) -> SlotState {
    if let Some(moving) = drain::pair(reconciler, slot) {
        return if flight::is_overdue(reconciler, slot) {
            SlotState::Clean(Progress::Done)
        } else if reconciler.is_clean(&moving.new) {
            SlotState::Clean(Progress::InFlight(moving.new.id))
        } else {
            SlotState::Moving(moving.new.id)
        };
    }
    let desired_tasks = reconciler.desired_tasks(slot);
    let runs = |task: &Task| task.status.state == TaskState::Running;
    let best = desired_tasks
        .iter()
        .filter(|task| reconciler.is_clean(task))
        .max_by_key(|task| (!task.has_ended(), !reconciler.is_lost(task), runs(task)));
    let Some(best) = best else {
        return classify_dirty(reconciler, slot, &desired_tasks, policy.monitor);
    };
    // A task from before the rollout, whose spec has been restored, has nothing to prove.
    let rollout = reconciler.rollout.as_ref();
    let keeps_old = keeps_old && rollout.is_some_and(|it| probation::is_new(reconciler, it, best));
    if !best.has_ended() && !reconciler.is_lost(best) {
        for other in desired_tasks.iter().filter(|other| other.id != best.id) {
            let has_taken_over =
                runs(best) && best.is_ready() && reconciler.matures_at(best).is_none();
            let keeps_serving = policy.order == UpdateOrder::StartFirst
                && (keeps_old || !has_taken_over)
                && runs(other)
                && !reconciler.is_clean(other);
            if !keeps_serving && best.gate.after != Some(other.id) {
                reconciler.set_desired(other.id, DesiredState::Shutdown);
            }
        }
    }
    SlotState::Clean(flight::progress(reconciler, best, policy.delay))
}

/// Classifies a slot that has no up-to-date task. If it has several desired tasks, the serving one
/// is kept until the rollout replaces it, and the others are stopped.
fn classify_dirty(
    reconciler: &mut ServiceReconciler<'_>,
    slot: Slot,
    desired_tasks: &[Arc<Task>],
    monitor: Nanos,
) -> SlotState {
    // Docker's client reports success, and may send the next update, just before a probation ends.
    let proven = desired_tasks.iter().rfind(|task| {
        reconciler.is_available(task)
            && task
                .running_since
                .is_some_and(|since| since + monitor <= reconciler.now)
    });
    let serving = desired_tasks
        .iter()
        .find(|task| task.status.state == TaskState::Running && !reconciler.is_lost(task));
    let Some(old) = proven.or(serving).or(desired_tasks.last()) else {
        return match reconciler.in_slot(slot).next_back() {
            Some(ended) if !reconciler.is_clean(ended) => SlotState::Dirty(ended.clone()),
            _ => SlotState::Clean(Progress::Done),
        };
    };
    for other in desired_tasks.iter().filter(|other| other.id != old.id) {
        reconciler.set_desired(other.id, DesiredState::Shutdown);
    }
    SlotState::Dirty(old.clone())
}

/// Replaces the tasks of as many outdated slots as the strategy allows, and at most `remaining`, the
/// number of slots left in the current step.
fn replace_outdated(
    reconciler: &mut ServiceReconciler<'_>,
    mut dirty: Vec<Arc<Task>>,
    mut flight: InFlightSlots,
    pacer: &mut Pacer,
    remaining: &mut u64,
) {
    let stepped = *remaining < u64::MAX;
    let order = pacer.order;
    pacer.sort(reconciler, &mut dirty, stepped);
    // Some of these slots are still in flight from an earlier rollout. They stay in flight and get
    // the new spec at once.
    let (taken, dirty): (Vec<_>, Vec<_>) = dirty
        .into_iter()
        .partition(|old| flight::is_in_flight(old) && !flight::is_overdue(reconciler, old.slot));
    for old in &taken {
        flight.note(reconciler, Progress::InFlight(old.id));
    }
    for old in taken.iter().take_while(|_| spend(remaining)) {
        flight::replace(reconciler, old, order, true);
    }
    let is_stuck = probation::is_stuck(reconciler);
    for old in dirty {
        // Replacing a task that has no node and was not created by a rollout costs no availability,
        // so the in-flight limit does not apply. In a staged or stuck update, it still does.
        let free = old.node.is_none() && !old.in_rollout && !stepped;
        let free = free && (!is_stuck || old.waiting.is_some());
        // The successor of a deleted pod gets its chance to run, or a drain would spread a broken template.
        let free = free && (!reconciler.semantics().successor_keeps_slot || old.waiting.is_some());
        let order = match *remaining {
            0 => None,
            _ if free => Some(order),
            _ => pacer.admit(reconciler, &old, &mut flight),
        };
        if let Some(order) = order {
            spend(remaining);
            flight::replace(reconciler, &old, order, !free);
            // The slot's progress deadline starts again.
            if let Some(rollout) = reconciler.rollout.as_mut() {
                rollout.overdue.remove(&old.slot);
            }
        }
    }
}

/// Decrements `remaining`, and returns whether any was left.
const fn spend(remaining: &mut u64) -> bool {
    let some = *remaining > 0;
    *remaining = remaining.saturating_sub(1);
    some
}

/// Completes the rollout, or its current step, once all slots have been settled for the monitor
/// time.
fn record(
    reconciler: &mut ServiceReconciler<'_>,
    settled: bool,
    policy: &UpdatePolicy,
    stage: Option<Stage>,
) {
    let now = reconciler.now;
    let Some(mut rollout) = reconciler.rollout.clone().filter(|it| it.state.is_active()) else {
        return;
    };
    if !settled {
        rollout.settled_at = None;
    } else if rollout.slots == 0 {
        complete(&mut rollout, now);
    } else {
        let since = *rollout.settled_at.get_or_insert(now);
        let until = monitor_end(reconciler, policy, since);
        if until > now {
            reconciler.wake(until);
            reconciler.wait(Wait::Monitor(until));
        } else if let Some(stage) = stage {
            steps::wait_after_step(reconciler, &mut rollout, stage, since);
        } else {
            complete(&mut rollout, now);
        }
    }
    reconciler.rollout = Some(rollout);
}

fn complete(rollout: &mut Rollout, now: Timestamp) {
    // A failed task shows its own error. Other causes would be lost, as a rollback can complete at once.
    rollout.message = match rollback_cause(&rollout.message) {
        Some(cause) => format!("rollback completed; the update failed because {cause}"),
        None => format!("{} completed", rollout.noun()),
    };
    rollout.hold = None;
    rollout.state = if rollout.state.is_rollback() {
        RolloutState::RollbackCompleted
    } else {
        RolloutState::Completed
    };
    rollout.completed_at = Some(now);
}
