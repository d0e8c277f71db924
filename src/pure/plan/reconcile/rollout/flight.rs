//! Tracks the slots that are in flight: a rollout or a move has replaced their task, and the new
//! task is not running yet or no longer ready. Limiting their number keeps a service available while its tasks are
//! replaced.
//!
//! Everything is derived from the tasks themselves, so a new leader sees what the old one saw. Each
//! task records whether a rollout or a move created it, and when it started running.

use swarmr_spec::{Nanos, TaskId, Timestamp, UpdateOrder};
use swarmr_state::Task;
use swarmr_state::encoding::rare::DefaultBox;
use swarmr_state::objects::task::{DesiredState, Gate, Slot, TaskState};

use super::strategy::Strategy;
use super::{handover, update};
use crate::reconcile::reconciler::{ServiceReconciler, Successor};
use crate::reconcile::wait::Wait;

/// The slots of one service that are in flight, and how many more may be.
#[derive(Debug)]
pub(crate) struct InFlightSlots {
    /// The maximum number of slots in flight (the update parallelism), or `None` for no limit.
    limit: Option<u64>,
    /// The new tasks that are not running yet.
    tasks: Vec<TaskId>,
    /// For slots whose new task is running, the end of the delay before the next step.
    delays: Vec<Timestamp>,
    /// Number of slots whose replacement began in this reconciliation.
    taken: u64,
}

/// The progress of a slot whose task was replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    /// Its new task does not run yet.
    InFlight(TaskId),
    /// Its new task is running, and the delay before the next step lasts until this time.
    Delay(Timestamp),
    /// It is not in flight, and may never have been.
    Done,
}

impl InFlightSlots {
    pub(crate) const fn new(limit: Option<u64>) -> Self {
        Self {
            limit,
            tasks: Vec::new(),
            delays: Vec::new(),
            taken: 0,
        }
    }

    /// Counts a slot according to its progress.
    pub(crate) fn note(&mut self, reconciler: &mut ServiceReconciler<'_>, progress: Progress) {
        match progress {
            Progress::InFlight(task) => self.tasks.push(task),
            Progress::Delay(until) => {
                reconciler.wake(until);
                self.delays.push(until);
            }
            Progress::Done => {}
        }
    }

    /// Returns whether the limit allows one more slot in flight.
    pub(crate) const fn has_room(&self) -> bool {
        let busy = self.tasks.len() as u64 + self.delays.len() as u64 + self.taken;
        match self.limit {
            Some(limit) => busy < limit,
            None => true,
        }
    }

    /// Counts one more slot as in flight if the limit allows it, and returns whether it did.
    pub(crate) const fn try_take_slot(&mut self) -> bool {
        let has_slot = self.has_room();
        if has_slot {
            self.taken += 1;
        }
        has_slot
    }

    /// Returns whether every slot's new task is running or was abandoned.
    pub(crate) const fn are_all_done(&self) -> bool {
        self.tasks.is_empty() && self.taken == 0
    }

    /// Returns the reasons why no further slot can be replaced now.
    pub(crate) fn waits(&self) -> Vec<Wait> {
        let tasks = Some(self.tasks.clone()).filter(|tasks| !tasks.is_empty());
        let delay = self.delays.iter().min().copied();
        tasks
            .map(Wait::InFlight)
            .into_iter()
            .chain(delay.map(Wait::Delay))
            .collect()
    }
}

/// Returns whether a task was created by a rollout or a move, and has neither started running nor
/// ended.
pub(crate) fn is_in_flight(task: &Task) -> bool {
    task.came_by_a_step() && task.running_since.is_none() && !task.has_ended()
}

/// Returns whether a task is running but not ready.
pub(crate) fn is_unready(task: &Task) -> bool {
    task.status.state == TaskState::Running && !task.is_ready()
}

/// Returns whether the current rollout created a task that was ready and no longer is. Its slot is
/// then in flight again.
pub(crate) fn has_lost_readiness(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    let rollout = reconciler.rollout.as_ref();
    task.came_by_a_step()
        && rollout.is_some_and(|it| it.is_unfinished() && task.meta.created_at > it.started_at)
        && is_unready(task)
}

/// Returns whether a Kubernetes workload's rollout waits for a task to become available. Unlike
/// Docker's, it also waits for later attempts.
pub(crate) fn is_awaited(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    let rollout = reconciler.rollout.as_ref().filter(|it| it.is_unfinished());
    !reconciler.semantics().applies_failure_policy
        && rollout.is_some_and(|it| task.meta.created_at > it.started_at)
        && !reconciler.is_available(task)
}

/// Returns when the replacement began in an in-flight task's slot. Rescheduling the task after the
/// loss of its node does not reset that time.
pub(crate) fn taken_at(task: &Task) -> Timestamp {
    task.taken_at.unwrap_or(task.meta.created_at)
}

/// Returns whether a slot missed the progress deadline and is no longer waited for. A Kubernetes
/// workload keeps waiting.
pub(crate) fn is_overdue(reconciler: &ServiceReconciler<'_>, slot: Slot) -> bool {
    reconciler.semantics().applies_failure_policy
        && reconciler
            .rollout
            .as_ref()
            .is_some_and(|rollout| rollout.overdue.contains(&slot))
}

/// Returns the progress of a slot whose task is up to date. Only the slot's first attempt can hold
/// up the rollout, because restarts reveal nothing new about the spec.
pub(crate) fn progress(reconciler: &ServiceReconciler<'_>, task: &Task, delay: Nanos) -> Progress {
    if is_overdue(reconciler, task.slot) {
        return Progress::Done;
    }
    if is_in_flight(task) || has_lost_readiness(reconciler, task) || is_awaited(reconciler, task) {
        return Progress::InFlight(task.id);
    }
    let first = task.came_by_a_step();
    let started_at = reconciler
        .rollout
        .as_ref()
        .map(|rollout| rollout.started_at);
    if started_at.is_none_or(|started_at| task.meta.created_at <= started_at) {
        return Progress::Done;
    }
    let free_at = if first && task.has_ended() {
        task.status.applied_at + delay
    } else if first {
        task.running_since.unwrap_or(reconciler.now) + delay
    } else if task.restarts.count == 1 && task.running_since.is_none() {
        // This task was created when the first attempt failed, so the delay starts there.
        task.meta.created_at + delay
    } else {
        return Progress::Done;
    };
    if free_at > reconciler.now {
        Progress::Delay(free_at)
    } else {
        Progress::Done
    }
}

/// Returns whether the successor of `failed` may start while earlier tasks of the slot are still
/// stopping. It may if `failed` ran beside them too, and they share nothing.
pub(crate) fn may_overlap_predecessors(reconciler: &ServiceReconciler<'_>, failed: &Task) -> bool {
    // A task that waits out a restart delay stands for the attempt before it.
    let is_idle = failed.has_ended() || failed.desired == DesiredState::Ready;
    if !is_idle || failed.gate.after.is_some() || !reconciler.semantics().applies_failure_policy {
        return false;
    }
    let spec = &reconciler.service.spec;
    let is_default_rollback = reconciler.is_rolling_back()
        && spec.rollback_config.is_none()
        && Strategy::of(reconciler) == Strategy::Parallel
        && reconciler
            .state
            .update_policy(reconciler.spec_of(failed))
            .order
            == UpdateOrder::StartFirst;
    let conflicts = |task: &Task| {
        // A restart keeps the failed task's spec, and a rollout takes the service's.
        let mut needed = spec
            .overlap_conflicts()
            .chain(reconciler.spec_of(failed).overlap_conflicts());
        reconciler.is_exclusive(task)
            || needed.any(|needed| {
                reconciler
                    .spec_of(task)
                    .overlap_conflicts()
                    .any(|it| it == needed)
            })
    };
    (is_default_rollback || update::policy(reconciler).order == UpdateOrder::StartFirst)
        && !reconciler
            .in_slot(failed.slot)
            .any(|task| task.occupies_node() && conflicts(task))
}

/// Replaces a slot's task with one of the current spec. With stop-first, the old task stops once
/// the new one is prepared, and the new one starts after that. With start-first, the old one keeps running until the new one runs. If
/// `in_flight` is set, the slot counts as in flight until the new task runs.
pub(crate) fn replace(
    reconciler: &mut ServiceReconciler<'_>,
    old: &Task,
    order: UpdateOrder,
    in_flight: bool,
) {
    let serves = old.is_wanted() && old.status.state == TaskState::Running;
    let start_first = order == UpdateOrder::StartFirst && serves && !reconciler.is_lost(old);
    let (old_desired, after) = if start_first {
        (old.desired, None)
    } else if handover::applies_to(reconciler, old) {
        (old.desired, Some(old.id))
    } else if may_overlap_predecessors(reconciler, old) {
        (DesiredState::Shutdown, None)
    } else {
        // If the old task's node is down but returns before the new task is placed, the new task
        // waits for the old one to stop.
        let unconfirmed = old.occupies_node().then_some(old.id);
        let after = reconciler.still_stopping(old).or(unconfirmed);
        (DesiredState::Shutdown, after)
    };
    let successor = Successor {
        spec_version: reconciler.service.spec_version,
        gate: Gate {
            not_before: None,
            after,
            dependencies: old.waits_for_dependencies(),
        },
        in_rollout: in_flight,
        in_move: false,
        taken_at: None,
        restarts: DefaultBox::default(),
    };
    reconciler.replace(old, old_desired, successor);
}
