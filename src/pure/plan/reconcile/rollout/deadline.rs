//! The progress deadline. A slot whose new task does not start running in time, or then stays not
//! ready for as long, counts as failed, so that no rollout waits forever.

use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::{Nanos, Timestamp, UpdatePolicy};
use swarmr_state::Task;
use swarmr_state::objects::service::{Rollout, RolloutState};
use swarmr_state::objects::task::TaskState;

use super::failure_policy::Reason;
use super::{batches, flight, update};
use crate::reconcile::reconciler::ServiceReconciler;

/// Counts the slots that have newly missed the deadline as failures, and marks them overdue, so
/// that they no longer count towards the update's parallelism. A rollout that is not active has no
/// deadline.
pub(crate) fn count_overdue(
    reconciler: &mut ServiceReconciler<'_>,
    record: &mut Rollout,
    policy: &UpdatePolicy,
) -> Option<Reason> {
    let allowed = policy.progress_deadline?;
    if !record.state.is_active() {
        return None;
    }
    let earliest = batches::last_progress(reconciler).unwrap_or_default() + allowed;
    let waited_for: Vec<_> = reconciler
        .tasks()
        .filter(|task| task.is_wanted())
        .filter(|task| {
            flight::is_in_flight(task)
                || flight::has_lost_readiness(reconciler, task)
                || (flight::is_awaited(reconciler, task) && !task.is_serving())
        })
        // Skip tasks of an earlier rollout in slots that the current rollout has not reached yet,
        // because they do not hold it up.
        .filter(|task| reconciler.is_clean(task) || !update::is_open(reconciler, task.slot))
        .filter(|task| !record.overdue.contains(&task.slot))
        .map(|task| (task.slot, ends_at(task, record, allowed), task.clone()))
        .collect();
    let mut reason = None;
    for (slot, ends_at, task) in waited_for {
        let ends_at = after_old_task(reconciler, &task, ends_at, allowed).max(earliest);
        if ends_at > reconciler.now {
            reconciler.wake(ends_at);
        } else if record.overdue.insert(slot) {
            record.failures += 1;
            let missed = if flight::is_unready(&task) {
                "was not ready for"
            } else {
                "did not run within"
            };
            let explanation = format!(
                "because task {} {missed} {allowed}: {}",
                task.id,
                describe_wait(reconciler, &task)
            );
            reason = Some(Reason::deadline(task.id, explanation));
        }
    }
    reason
}

/// Begins a rollout for a new Deployment once one of its first pods has missed the deadline, and
/// returns whether it did. Creating a service starts none, but only a rollout records overdue slots.
pub(crate) fn begin_if_overdue(reconciler: &mut ServiceReconciler<'_>) -> bool {
    if reconciler.rollout.is_some() || !reconciler.is_workload_of(WorkloadKind::Deployment) {
        return false;
    }
    let Some(allowed) = update::policy(reconciler).progress_deadline else {
        return false;
    };
    let service = reconciler.service;
    let created_at = service.meta.created_at;
    let Some(since) = reconciler
        .tasks()
        .filter(|task| task.is_wanted() && !task.has_ended() && !has_been_ready(task))
        .map(|task| task.meta.created_at)
        .filter(|at| created_at < *at && *at < created_at + allowed)
        .min()
    else {
        return false;
    };
    if since + allowed > reconciler.now {
        reconciler.wake(since + allowed);
        return false;
    }
    let state = RolloutState::Updating;
    let target = service.spec_version;
    reconciler.rollout = Some(Rollout {
        slots: service.spec.replicas().unwrap_or(0),
        ..Rollout::started(state, target, created_at, "start in progress")
    });
    true
}

/// A change of readiness is the only report that moves a running task's `applied_at`.
fn has_been_ready(task: &Task) -> bool {
    task.is_serving()
        || task
            .running_since
            .is_some_and(|since| since != task.status.applied_at)
}

/// Returns the time by which a task must be running. For a task from an earlier rollout, the
/// deadline restarts with the current one.
fn ends_at(task: &Task, rollout: &Rollout, allowed: Nanos) -> Timestamp {
    let since = if flight::is_unready(task) {
        task.status.applied_at
    } else {
        flight::taken_at(task)
    };
    let since = since
        .max(rollout.started_at)
        .max(rollout.resumed_at.unwrap_or(rollout.started_at));
    since + allowed
}

/// The time that the slot's old task takes to stop does not count, because its grace period allows it.
/// Kubernetes does count it.
fn after_old_task(
    reconciler: &ServiceReconciler<'_>,
    new: &Task,
    ends_at: Timestamp,
    allowed: Nanos,
) -> Timestamp {
    if reconciler.workload().is_some() || new.running_since.is_some() {
        return ends_at;
    }
    reconciler
        .tasks()
        .filter(|old| old.slot == new.slot && old.running_since.is_some())
        .filter(|old| !old.is_wanted() && !reconciler.is_clean(old))
        .map(|old| {
            if old.has_ended() {
                old.status.applied_at + allowed
            } else {
                ends_at + reconciler.stop_timeout(old)
            }
        })
        .fold(ends_at, Timestamp::max)
}

/// Describes what a task is waiting for.
fn describe_wait(reconciler: &ServiceReconciler<'_>, task: &Task) -> String {
    if let Some(waiting) = &task.waiting {
        return waiting.to_string();
    }
    if let Some(detail) = task
        .detail()
        .filter(|it| !it.ready && !it.reason.is_empty())
    {
        return detail.reason.clone();
    }
    let err = &task.status.err;
    // Prefer the error that its node reported.
    if !err.is_empty() && (TaskState::Preparing..=TaskState::Starting).contains(&task.status.state)
    {
        return err.to_string();
    }
    let has_check = reconciler
        .spec_of(task)
        .task_template
        .container_spec
        .healthcheck
        .is_some();
    let what = match task.status.state {
        TaskState::New | TaskState::Pending => "waiting for a node",
        TaskState::Assigned | TaskState::Accepted => "waiting for its node to prepare it",
        TaskState::Preparing => "still pulling its image or joining its networks",
        TaskState::Ready => "waiting to be started",
        TaskState::Starting if has_check => "its health check has not passed",
        TaskState::Running => "a container is not ready",
        _ => "it has not started",
    };
    let detail = if err.is_empty() {
        String::new()
    } else {
        format!(" ({err})")
    };
    format!("{what}{detail}")
}
