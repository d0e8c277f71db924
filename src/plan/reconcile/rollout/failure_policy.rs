//! Counts the failures of a rollout's new tasks, and applies the failure action when there are too
//! many.

use swarmr_spec::policy::RestartCondition;
use swarmr_spec::{FailureAction, TaskId, UpdatePolicy};
use swarmr_state::Task;
use swarmr_state::objects::service::{Hold, Rollout, RolloutState};
use swarmr_state::objects::task::TaskState;

use super::{deadline, update};
use crate::reconcile::reconciler::ServiceReconciler;

/// Whether reconciliation continues with the current spec.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Judgement {
    /// Continue. The rollout may have been paused.
    Go,
    /// The service is about to roll back to its previous spec.
    RollBack,
}

/// The failure that exceeded the limit.
#[derive(Debug)]
pub(crate) struct Reason {
    hold: Hold,
    because: String,
}

/// Counts the failures since the last reconciliation and applies the policy's failure action. While
/// a user has paused the rollout, failures are still counted, but the action waits until it is
/// resumed.
pub(crate) fn count_failures(desk: &mut ServiceReconciler<'_>) -> Judgement {
    let Some(mut rollout) = desk
        .rollout
        .clone()
        .filter(|it| it.state.is_active() || it.hold == Some(Hold::User))
    else {
        return Judgement::Go;
    };
    let policy = update::policy(desk);
    let ended = count_ended(desk, &mut rollout, &policy);
    let overdue = deadline::count_overdue(desk, &mut rollout, &policy);
    let reason = ended.or(overdue);
    let has_failed = rollout.failures > 0;
    if !has_failed || !rollout.state.is_active() || !too_many(&rollout, &policy) {
        desk.rollout = Some(rollout);
        return Judgement::Go;
    }
    let reason = reason.unwrap_or_else(|| Reason {
        hold: Hold::Failure(None),
        because: format!(
            "because {} of {} tasks failed",
            rollout.failures, rollout.slots
        ),
    });
    act(desk, rollout, &policy, reason)
}

fn act(
    desk: &mut ServiceReconciler<'_>,
    mut rollout: Rollout,
    policy: &UpdatePolicy,
    reason: Reason,
) -> Judgement {
    let (because, noun) = (reason.because, rollout.noun());
    // A restart cannot be rolled back, because the spec has not changed.
    let updating = rollout.state == RolloutState::Updating && !rollout.restart;
    match policy.failure_action {
        FailureAction::Rollback if updating => {
            desk.roll_back(format!("update rolled back {because}"));
            return Judgement::RollBack;
        }
        FailureAction::Pause | FailureAction::Rollback => {
            rollout.state = if rollout.state.is_rollback() {
                RolloutState::RollbackPaused
            } else {
                RolloutState::Paused
            };
            rollout.message = format!("{noun} paused {because}");
            rollout.hold = Some(reason.hold);
        }
        FailureAction::Continue => {}
    }
    desk.rollout = Some(rollout);
    Judgement::Go
}

fn too_many(rollout: &Rollout, policy: &UpdatePolicy) -> bool {
    // The casts may lose precision, which does not matter for a ratio of slots.
    let ratio = rollout.failures as f64 / rollout.slots.max(1) as f64;
    ratio > f64::from(policy.max_failure_ratio)
}

/// Counts the new tasks that have failed or exited early.
fn count_ended(
    desk: &ServiceReconciler<'_>,
    rollout: &mut Rollout,
    policy: &UpdatePolicy,
) -> Option<Reason> {
    let mut failed: Vec<_> = desk
        .tasks()
        .filter(|task| is_failure(desk, task, rollout, policy))
        .map(|task| (task.status.applied_at, task.id))
        .collect();
    failed.sort();
    let (latest, task) = failed.last().copied()?;
    rollout.failures += failed.len() as u64;
    rollout.counted_until = latest;
    Some(Reason::failure(task))
}

impl Reason {
    fn failure(task: TaskId) -> Self {
        Self {
            hold: Hold::Failure(Some(task)),
            because: format!("due to failure or early termination of task {task}"),
        }
    }

    pub(crate) fn deadline(task: TaskId, because: String) -> Self {
        Self {
            hold: Hold::Deadline(task),
            because,
        }
    }
}

/// Returns whether a task is its slot's first attempt with the rollout's spec, and ended on its own
/// before it had run for the monitor time. Later attempts and overdue slots add no information
/// about the spec.
fn is_failure(
    desk: &ServiceReconciler<'_>,
    task: &Task,
    rollout: &Rollout,
    policy: &UpdatePolicy,
) -> bool {
    let of_rollout = task.spec_version == rollout.target
        && task.meta.created_at > rollout.started_at
        && task.restarts.count == 0
        && !rollout.overdue.contains(&task.slot);
    let uncounted = task.status.applied_at > rollout.counted_until;
    let early = task
        .running_since
        .is_none_or(|since| task.status.applied_at - since <= policy.monitor);
    of_rollout && uncounted && early && task.is_wanted() && ended_badly(desk, task)
}

fn ended_badly(desk: &ServiceReconciler<'_>, task: &Task) -> bool {
    match task.status.state {
        TaskState::Failed | TaskState::Rejected => true,
        // A clean exit is a failure only if the policy would restart the task.
        TaskState::Complete => desk.restart_policy_of(task).condition() == RestartCondition::Any,
        _ => false,
    }
}
