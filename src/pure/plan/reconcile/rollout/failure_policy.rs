//! Counts the failures of a rollout's new tasks, and applies the failure action when there are too
//! many.

use swarmr_spec::policy::RestartCondition;
use swarmr_spec::{FailureAction, TaskId, UpdatePolicy};
use swarmr_state::Task;
use swarmr_state::judge::convergence::repeats;
use swarmr_state::objects::service::{Hold, Rollout, RolloutState};
use swarmr_state::objects::task::{Slot, TaskState};

use super::{deadline, probation, update};
use crate::reconcile::depends;
use crate::reconcile::reconciler::ServiceReconciler;

/// Whether reconciliation continues with the current spec.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailureOutcome {
    /// Continue. The rollout may have been paused.
    Continue,
    /// The service is about to roll back to its previous spec.
    RollBack,
}

/// The failure that exceeded the limit.
#[derive(Debug)]
pub(crate) struct Reason {
    hold: Hold,
    explanation: String,
}

/// Counts the failures since the last reconciliation and applies the policy's failure action. While
/// a user has paused the rollout, failures are still counted, but the action waits until it is
/// resumed.
pub(crate) fn count_failures(reconciler: &mut ServiceReconciler<'_>) -> FailureOutcome {
    let Some(mut rollout) = reconciler
        .rollout
        .clone()
        .filter(|it| it.state.is_active() || it.hold == Some(Hold::User))
    else {
        return FailureOutcome::Continue;
    };
    let policy = update::policy(reconciler);
    if !reconciler.semantics().applies_failure_policy {
        // Kubernetes only reports a missed deadline, and only until the slot has recovered or is gone.
        let is_stuck = |slot: &Slot| {
            let desired_tasks = reconciler.desired_tasks(*slot);
            !desired_tasks.is_empty()
                && !desired_tasks
                    .iter()
                    .any(|task| reconciler.is_clean(task) && task.is_serving())
        };
        rollout.overdue.retain(is_stuck);
        deadline::count_overdue(reconciler, &mut rollout, &policy);
        reconciler.rollout = Some(rollout);
        return FailureOutcome::Continue;
    }
    if let Some(explanation) = depends::failure(reconciler, &rollout, &policy) {
        // The update cannot continue, whatever the policy is.
        let failure_action = match policy.failure_action {
            FailureAction::Continue => FailureAction::Pause,
            action => action,
        };
        let reason = Reason {
            hold: Hold::Failure(None),
            explanation,
        };
        return apply_failure_action(
            reconciler,
            rollout,
            &UpdatePolicy {
                failure_action,
                ..policy
            },
            reason,
        );
    }
    let ended = count_ended(reconciler, &mut rollout, &policy);
    let overdue = deadline::count_overdue(reconciler, &mut rollout, &policy);
    let reason = ended.or(overdue);
    let has_failed = rollout.failures > 0;
    if !has_failed || !rollout.state.is_active() || !exceeds_failure_ratio(&rollout, &policy) {
        reconciler.rollout = Some(rollout);
        return FailureOutcome::Continue;
    }
    let reason = reason.unwrap_or_else(|| Reason {
        hold: Hold::Failure(None),
        explanation: format!(
            "because {} of {} tasks failed",
            rollout.failures, rollout.slots
        ),
    });
    apply_failure_action(reconciler, rollout, &policy, reason)
}

fn apply_failure_action(
    reconciler: &mut ServiceReconciler<'_>,
    mut rollout: Rollout,
    policy: &UpdatePolicy,
    reason: Reason,
) -> FailureOutcome {
    let explanation = reason.explanation;
    let noun = rollout.noun();
    // A restart cannot be rolled back, because the spec has not changed.
    let updating = rollout.state == RolloutState::Updating && !rollout.restart;
    match policy.failure_action {
        FailureAction::Rollback if updating => {
            reconciler.roll_back(format!("update rolled back {explanation}"));
            return FailureOutcome::RollBack;
        }
        FailureAction::Pause | FailureAction::Rollback => {
            rollout.state = if rollout.state.is_rollback() {
                RolloutState::RollbackPaused
            } else {
                RolloutState::Paused
            };
            rollout.message = format!("{noun} paused {explanation}");
            rollout.hold = Some(reason.hold);
        }
        FailureAction::Continue => {}
    }
    reconciler.rollout = Some(rollout);
    FailureOutcome::Continue
}

fn exceeds_failure_ratio(rollout: &Rollout, policy: &UpdatePolicy) -> bool {
    // The casts may lose precision, which does not matter for a ratio of slots.
    let ratio = rollout.failures as f64 / rollout.slots.max(1) as f64;
    ratio > f64::from(policy.max_failure_ratio)
}

/// Counts the new tasks that have failed or exited early.
fn count_ended(
    reconciler: &ServiceReconciler<'_>,
    rollout: &mut Rollout,
    policy: &UpdatePolicy,
) -> Option<Reason> {
    let mut failed: Vec<_> = reconciler
        .tasks()
        .filter(|task| is_failure(reconciler, task, rollout, policy))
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
            explanation: format!("due to failure or early termination of task {task}"),
        }
    }

    pub(crate) fn deadline(task: TaskId, explanation: String) -> Self {
        Self {
            hold: Hold::Deadline(task),
            explanation,
        }
    }
}

/// Returns whether a task counts as a failure of the rollout: it is its slot's first attempt with
/// the rollout's spec, and ended on its own before it had run for the monitor time. Later attempts
/// and overdue slots are not counted, because they reveal nothing new about the spec.
fn is_failure(
    reconciler: &ServiceReconciler<'_>,
    task: &Task,
    rollout: &Rollout,
    policy: &UpdatePolicy,
) -> bool {
    let of_rollout = task.spec_version == rollout.target
        && task.meta.created_at > rollout.started_at
        && task.restarts.count == 0
        && !rollout.overdue.contains(&task.slot);
    let uncounted = task.status.applied_at > rollout.counted_until;
    let early = task.running_since.is_none_or(|since| {
        task.status.applied_at - since <= probation::with_report_latency(policy.monitor)
    });
    of_rollout && uncounted && early && task.is_wanted() && ended_unexpectedly(reconciler, task)
}

fn ended_unexpectedly(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    match task.status.state {
        TaskState::Failed | TaskState::Rejected => true,
        TaskState::Complete => {
            let service = reconciler.service;
            let restarts = reconciler.restart_policy_of(task).condition() == RestartCondition::Any;
            match depends::changing_release(reconciler) {
                Some(_) if restarts => !repeats(&service.spec),
                Some(active) => {
                    !reconciler.state.is_job(service) && !active.progress.may_finish(service)
                }
                // A clean exit is a failure only if the policy would restart the task, or a route needs it.
                None => restarts || service.spec.has_routes(),
            }
        }
        _ => false,
    }
}
