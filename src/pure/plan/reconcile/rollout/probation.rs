//! The first new tasks of an update must run for the monitor time before it replaces any others.
//! Otherwise a release that crashes seconds after its start would already have replaced them all.

use swarmr_spec::{FailureAction, Nanos, UpdateOrder, UpdatePolicy};
use swarmr_state::Task;
use swarmr_state::objects::service::{Rollout, RolloutState};
use swarmr_state::objects::task::TaskState;

use crate::reconcile::reconciler::ServiceReconciler;

/// A monitor time of minutes is meant to catch late failures, not to slow the update down.
pub const MAX_PROBATION: Nanos = Nanos::from_secs(60);
/// How much later than its start the exit of a task may be reported.
const REPORT_LATENCY: Nanos = Nanos::from_secs(1);

/// Extends a monitor time, so that an exit at its very end is still seen.
pub(crate) fn with_report_latency(monitor: Nanos) -> Nanos {
    Nanos(
        monitor
            .0
            .saturating_add(REPORT_LATENCY.0.min(monitor.0 / 5)),
    )
}

pub(crate) fn length(policy: &UpdatePolicy) -> Nanos {
    with_report_latency(policy.monitor.min(MAX_PROBATION))
}

/// Returns whether old tasks keep serving beside new ones that are on probation. A rollback removes them
/// as early as it can. Without routes, Swarm's rules do not keep them.
pub(crate) fn protects_old_tasks(
    reconciler: &ServiceReconciler<'_>,
    policy: &UpdatePolicy,
) -> bool {
    let rollout = reconciler.rollout.as_ref();
    let spec = &reconciler.service.spec;
    rollout.is_some_and(|it| it.is_unfinished() && !it.state.is_rollback())
        && policy.order == UpdateOrder::StartFirst
        && reconciler.semantics().applies_failure_policy
        && (spec.readiness().is_some() || reconciler.state.serves_routes(spec))
}

/// Returns how long a new task must run, if none of the update's tasks has run that long yet.
pub(crate) fn required(reconciler: &ServiceReconciler<'_>, policy: &UpdatePolicy) -> Option<Nanos> {
    let rollout = reconciler.rollout.as_ref()?;
    let protects_old_tasks = protects_old_tasks(reconciler, policy);
    let is_on_trial = if protects_old_tasks {
        // The first failure of a batch pauses the update, and its other tasks may be about to fail.
        rollout.failures == 0 || rollout.state.is_paused()
    } else {
        rollout.state == RolloutState::Updating && rollout.is_update() && rollout.failures == 0
    };
    let applies = is_on_trial
        && policy.failure_action != FailureAction::Continue
        && reconciler.semantics().applies_failure_policy;
    if !applies {
        return None;
    }
    let length = length(policy);
    let has_passed = |task: &Task| {
        let ran_until = if protects_old_tasks && task.has_ended() {
            task.status.applied_at
        } else {
            reconciler.now
        };
        (task.status.state == TaskState::Complete && rollout.failures == 0)
            || task
                .running_since
                .is_some_and(|since| since + length <= ran_until)
    };
    let mut new = reconciler
        .tasks()
        .filter(|task| is_new(reconciler, rollout, task));
    (!new.any(|task| has_passed(task))).then_some(length)
}

/// Requests a reconciliation for when the first new task will have run for `length`.
pub(crate) fn wake_at_end(reconciler: &mut ServiceReconciler<'_>, length: Nanos) {
    let Some(rollout) = &reconciler.rollout else {
        return;
    };
    let new = reconciler
        .tasks()
        .filter(|task| is_new(reconciler, rollout, task));
    let ends = new.filter_map(|task| Some(task.running_since? + length));
    if let Some(end) = ends.filter(|end| *end > reconciler.now).min() {
        reconciler.wake(end);
    }
}

/// Returns how long a slot stays in flight after its new task has started.
pub(crate) fn delay(reconciler: &ServiceReconciler<'_>, policy: &UpdatePolicy) -> Nanos {
    required(reconciler, policy).map_or(policy.delay, |length| length.max(policy.delay))
}

/// Returns whether a task has the rollout's spec and was created since its start.
pub(crate) fn is_new(reconciler: &ServiceReconciler<'_>, rollout: &Rollout, task: &Task) -> bool {
    task.meta.created_at > rollout.started_at && reconciler.is_clean(task)
}

/// Returns whether an update has failed, or has new tasks of which none is available.
pub(crate) fn is_stuck(reconciler: &ServiceReconciler<'_>) -> bool {
    let Some(rollout) = reconciler.rollout.as_ref().filter(|it| it.is_update()) else {
        return false;
    };
    let mut new = reconciler
        .tasks()
        .filter(|task| is_new(reconciler, rollout, task))
        .peekable();
    (rollout.state.is_paused() && rollout.failures > 0)
        || (new.peek().is_some() && !new.any(|task| reconciler.is_available(task)))
}
