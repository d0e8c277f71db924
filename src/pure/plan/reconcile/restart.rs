//! Handles slots whose task has ended or lost its node: it restarts them immediately, after a
//! delay, or not at all.

use std::sync::Arc;

use swarmr_spec::extension::Backoff;
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::policy::RestartCondition;
use swarmr_spec::{Nanos, RestartPolicy, TaskId, Timestamp, retry_after};
use swarmr_state::Task;
use swarmr_state::encoding::rare::DefaultBox;
use swarmr_state::objects::task::{DesiredState, Gate, Restarts, Slot, TaskState};

use super::reconciler::{ServiceReconciler, Successor};
use super::{budget, node_loss};
use crate::reconcile::rollout::{flight, handover};

/// Creates successors for the ended and lost tasks of these slots.
pub(crate) fn repair(reconciler: &mut ServiceReconciler<'_>, slots: &[Slot]) {
    for slot in reconciler.unsettled(slots) {
        repair_slot(reconciler, slot);
    }
}

fn repair_slot(reconciler: &mut ServiceReconciler<'_>, slot: Slot) {
    let desired_tasks = reconciler.desired_tasks(slot);
    let task_to_replace = task_to_replace(reconciler, &desired_tasks);
    for task in &desired_tasks {
        let successor = if task.has_ended() {
            restart_successor(reconciler, task)
        } else if let Some(reason) = node_loss::reason_to_keep(reconciler, task) {
            node_loss::keep(reconciler, task, reason);
            continue;
        } else if has_lost_node(reconciler, task) {
            node_loss::displace(reconciler, task);
            moved(reconciler, task)
        } else {
            continue;
        };
        if task_to_replace == Some(task.id) && !has_substitute(reconciler, &desired_tasks, task) {
            reconciler.replace(task, DesiredState::Shutdown, successor);
        } else {
            reconciler.set_desired(task.id, DesiredState::Shutdown);
        }
    }
}

/// Chooses which of a slot's ended or lost tasks gets a successor. Only tasks whose restart policy
/// allows a successor are considered. The newest is chosen or, while a rollout is paused, the one
/// from before the rollout.
fn task_to_replace(
    reconciler: &ServiceReconciler<'_>,
    desired_tasks: &[Arc<Task>],
) -> Option<TaskId> {
    let mut due = desired_tasks.iter().filter(|task| {
        let policy = reconciler.restart_policy_of(task);
        if task.has_ended() {
            allows_restart(task, &policy)
        } else {
            has_lost_node(reconciler, task)
                && is_reschedulable(task, &policy)
                && node_loss::reason_to_keep(reconciler, task).is_none()
        }
    });
    let newest = due.clone().next_back()?;
    let previous = due.find(|task| is_paused(reconciler) && !reconciler.is_clean(task));
    Some(previous.unwrap_or(newest).id)
}

fn is_paused(reconciler: &ServiceReconciler<'_>) -> bool {
    let rollout = reconciler.rollout.as_ref();
    rollout.is_some_and(|rollout| rollout.state.is_paused())
}

/// Returns whether a slot needs a new task: it has no desired task, and the restart policy has not
/// given up on it.
pub(crate) fn is_vacant(reconciler: &ServiceReconciler<'_>, slot: Slot) -> bool {
    reconciler.in_slot(slot).all(|task| !task.is_wanted()) && !is_finished(reconciler, slot)
}

/// Returns whether a slot's last task has ended and the restart policy allows no other.
pub(crate) fn is_finished(reconciler: &ServiceReconciler<'_>, slot: Slot) -> bool {
    reconciler.in_slot(slot).next_back().is_some_and(|newest| {
        let policy = reconciler.restart_policy_of(newest);
        let stopped_since = reconciler
            .service
            .started_at
            .is_some_and(|started_at| newest.meta.created_at < started_at);
        let is_final = !stopped_since
            && newest.preempted_by.is_none()
            && if newest.has_ended() {
                !allows_restart(newest, &policy)
            } else {
                !is_reschedulable(newest, &policy)
            };
        // Filling the slot would run an earlier release's migration while the update waits for its turn.
        let is_superseded = || {
            reconciler.job.is_none()
                && !reconciler.is_clean(newest)
                && reconciler.state.is_migration(reconciler.service)
        };
        newest.desired == DesiredState::Shutdown && (is_final || is_superseded())
    })
}

/// Creates a task for a vacant slot. The new task waits for any task that is still stopping in the
/// slot, except one that `is_given_up` reports as lost with its node. A slot that never had a task
/// gets the spec version `new_slot_version`.
pub(crate) fn fill(reconciler: &mut ServiceReconciler<'_>, slot: Slot, new_slot_version: u64) {
    if continue_preempted(reconciler, slot) {
        return;
    }
    let newest = reconciler.in_slot(slot).next_back();
    let spec_version = newest.map_or(new_slot_version, |newest| {
        reconciler.successor_version(newest)
    });
    // The successor of a Deployment's pod has another name, and starts at once.
    let overlaps = |old: &Task| {
        reconciler.is_workload_of(WorkloadKind::Deployment) && !reconciler.is_exclusive(old)
    };
    let after = newest
        .filter(|newest| !overlaps(newest))
        .and_then(|newest| reconciler.still_stopping(newest));
    let gate = Gate {
        not_before: None,
        after,
        dependencies: false,
    };
    reconciler.create(slot, spec_version, gate);
}

/// Returns the last task of a vacant slot, if it was preempted.
pub(crate) fn preempted(reconciler: &ServiceReconciler<'_>, slot: Slot) -> Option<Arc<Task>> {
    let newest = reconciler.in_slot(slot).next_back()?;
    let is_preempted = newest.preempted_by.is_some() && newest.desired == DesiredState::Shutdown;
    is_preempted.then(|| newest.clone())
}

/// Continues the attempt of a vacant slot's last task if that was preempted, and returns whether it
/// was.
pub(crate) fn continue_preempted(reconciler: &mut ServiceReconciler<'_>, slot: Slot) -> bool {
    let Some(victim) = preempted(reconciler, slot) else {
        return false;
    };
    let successor = moved(reconciler, &victim);
    reconciler.replace(&victim, DesiredState::Shutdown, successor);
    true
}

/// Stops a task that has to leave its node now, and creates a successor unless the slot has one.
pub(crate) fn relocate(reconciler: &mut ServiceReconciler<'_>, task: &Task) {
    let has_other = reconciler
        .in_slot(task.slot)
        .any(|other| other.id != task.id && other.is_wanted() && !other.has_ended());
    if has_other || reconciler.is_workload_of(WorkloadKind::Pod) {
        reconciler.set_desired(task.id, DesiredState::Shutdown);
    } else {
        let successor = moved(reconciler, task);
        reconciler.replace(task, DesiredState::Shutdown, successor);
    }
}

/// Whether a task's node was removed, is down, or has passed its drain deadline while no
/// disruption budget protects the task. Always false for global services, whose tasks do not move.
/// [`node_loss`] decides when such a task is replaced.
pub(crate) fn has_lost_node(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    let (None, Some(node)) = (task.slot.node(), task.node) else {
        return false;
    };
    reconciler.state.node(node).is_none_or(|node| {
        let keeps =
            node.keeps_tasks(reconciler.now) || budget::defers_deadline(reconciler, task, node);
        !keeps || reconciler.is_lost(task)
    })
}

/// Returns whether another live task of the slot makes a successor for `task` unnecessary. The
/// other task must be up to date, unless `task` is outdated itself or a rollout is paused.
fn has_substitute(
    reconciler: &ServiceReconciler<'_>,
    desired_tasks: &[Arc<Task>],
    task: &Task,
) -> bool {
    let paused = is_paused(reconciler);
    let clean = reconciler.is_clean(task);
    desired_tasks
        .iter()
        .filter(|other| other.id != task.id && !other.has_ended())
        .filter(|other| {
            !has_lost_node(reconciler, other)
                || node_loss::reason_to_keep(reconciler, other).is_some()
        })
        .any(|other| paused || !clean || reconciler.is_clean(other))
}

/// Returns whether a task that lost its node is rescheduled. It is not if it has already started
/// and must not be restarted.
fn is_reschedulable(task: &Task, policy: &RestartPolicy) -> bool {
    policy.condition() != RestartCondition::None || task.status.state < TaskState::Starting
}

/// Returns whether the restart policy allows an ended task another attempt. The result depends only
/// on the task and not on the time, so it never changes.
fn allows_restart(task: &Task, policy: &RestartPolicy) -> bool {
    let status = &task.status;
    match policy.condition() {
        // A task that never had a node does not count as an attempt.
        RestartCondition::None => return task.node.is_none(),
        RestartCondition::OnFailure if status.state == TaskState::Complete => return false,
        RestartCondition::OnFailure | RestartCondition::Any => {}
    }
    let counted = |_: &u64| task.ended_by_itself();
    let Some(limit) = policy.max_attempts().filter(counted) else {
        return true;
    };
    match policy.window() {
        None => task.restarts.count < limit,
        Some(window) => {
            let recent = recent(&task.restarts, status.applied_at, window).count();
            u64::try_from(recent).unwrap_or(u64::MAX) < limit
        }
    }
}

fn recent(
    restarts: &Restarts,
    at: Timestamp,
    window: Nanos,
) -> impl Iterator<Item = Timestamp> + '_ {
    restarts
        .recent
        .iter()
        .copied()
        .filter(move |restart| at - *restart < window)
}

/// Returns the successor for another attempt after the restart delay.
fn restart_successor(reconciler: &ServiceReconciler<'_>, task: &Task) -> Successor {
    let policy = reconciler.restart_policy_of(task);
    let ended_at = task.status.applied_at;
    let spec_version = reconciler.successor_version(task);
    let backoff = reconciler.spec_of(task).backoff();
    let was_stable = task
        .running_since
        .is_some_and(|since| backoff.resets_after(ended_at - since));
    let streak = if was_stable { 0 } else { task.restarts.streak };
    let (delay, streak, rejections) = back_off(task, &backoff, streak);
    let not_before = Some(ended_at + delay).filter(|start| *start > reconciler.now);
    let restarts = if inherits_restart_count(reconciler, task, spec_version) {
        DefaultBox::from(Restarts {
            streak,
            rejections,
            ..counted(&task.restarts, ended_at, &policy)
        })
    } else {
        DefaultBox::default()
    };
    let stopping = reconciler
        .still_stopping(task)
        .filter(|_| !flight::may_overlap_predecessors(reconciler, task));
    Successor {
        spec_version,
        gate: Gate {
            not_before,
            after: outgoing(reconciler, task).or(stopping),
            dependencies: task.waits_for_dependencies(),
        },
        in_rollout: false,
        in_move: false,
        taken_at: None,
        restarts,
    }
}

/// The next attempt of a stop-first replacement must not start beside the old task either.
fn outgoing(reconciler: &ServiceReconciler<'_>, task: &Task) -> Option<TaskId> {
    handover::outgoing(reconciler, task).map(|old| old.id)
}

/// Returns the restart delay after an ended task, and its successor's [`Restarts::streak`] and
/// [`Restarts::rejections`]. Rejections and exits have separate backoffs: a registry outage must
/// not lengthen the delay after a later crash, and a crash loop must not lengthen the delay after a
/// failed pull.
fn back_off(task: &Task, backoff: &Backoff, streak: u64) -> (Nanos, u64, u64) {
    if task.status.state == TaskState::Complete {
        return (backoff.delay(0), 0, 0);
    }
    let rejections = task.restarts.rejections;
    if task.status.state != TaskState::Rejected {
        let exits = streak.saturating_sub(rejections);
        let delay = match task.running_since {
            Some(_) => backoff.delay(exits),
            None => backoff.delay_after_failed_start(exits),
        };
        return (delay, exits + 1, 0);
    }
    let requested = retry_after::find(&task.status.err).unwrap_or_default();
    let delay = backoff.delay_after_rejection(rejections).max(requested);
    (delay, streak + 1, rejections + 1)
}

/// Returns whether a task's restart count carries over to its successor. It does only if both have
/// the same or an equivalent spec.
fn inherits_restart_count(
    reconciler: &ServiceReconciler<'_>,
    task: &Task,
    spec_version: u64,
) -> bool {
    spec_version == task.spec_version || reconciler.is_clean(task)
}

fn counted(restarts: &Restarts, at: Timestamp, policy: &RestartPolicy) -> Restarts {
    let recent = match (policy.max_attempts(), policy.window()) {
        (Some(_), Some(window)) => recent(restarts, at, window)
            .chain(std::iter::once(at))
            .collect(),
        _ => Vec::new(),
    };
    Restarts {
        count: restarts.count + 1,
        recent,
        streak: restarts.streak,
        rejections: restarts.rejections,
    }
}

/// Returns the successor that continues the same attempt on another node. This is not a failure, so
/// no restart is counted, no new delay applies, and an in-flight slot stays in flight.
pub(crate) fn moved(reconciler: &ServiceReconciler<'_>, task: &Task) -> Successor {
    let spec_version = reconciler.successor_version(task);
    let restarts = if inherits_restart_count(reconciler, task, spec_version) {
        task.restarts.clone()
    } else {
        DefaultBox::default()
    };
    Successor {
        spec_version,
        gate: Gate {
            not_before: task.gate.not_before.filter(|start| *start > reconciler.now),
            // If the old task's node returns before the successor is placed, the successor waits
            // for the old task to stop.
            after: outgoing(reconciler, task)
                .or_else(|| reconciler.still_stopping(task))
                .or(Some(task.id)),
            dependencies: task.waits_for_dependencies(),
        },
        in_rollout: task.in_rollout && task.running_since.is_none(),
        in_move: task.in_move && task.running_since.is_none(),
        taken_at: (task.in_rollout || task.in_move).then_some(flight::taken_at(task)),
        restarts,
    }
}
