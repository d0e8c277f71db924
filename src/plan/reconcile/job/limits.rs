//! The backoff limit and the deadline of a Kubernetes Job, which fail a whole run.

use swarmr_spec::Mode;
use swarmr_state::objects::job::{End, Outcome, Run, completed_by_run};

use crate::reconcile::reconciler::ServiceReconciler;

/// Returns the end of a run that has exceeded one of its limits.
pub(super) fn exceeded(reconciler: &mut ServiceReconciler<'_>, run: &Run) -> Option<End> {
    let service = reconciler.service;
    let now = reconciler.now;
    let spec = service.spec_at(run.spec_version).unwrap_or(&service.spec);
    let limits = spec.workload()?.job?;
    let tasks = || {
        reconciler
            .tasks()
            .filter(|task| task.slot.run() == Some(run.number))
    };
    let completed = completed_by_run(tasks()).into_values().sum();
    if matches!(&service.spec.mode, Mode::ReplicatedJob(job) if completed >= job.total_completions())
    {
        return None;
    }
    let failed = tasks().filter(|task| task.has_failed()).count() as u64;
    let details = tasks()
        .filter(|task| !task.has_ended())
        .filter_map(|task| task.detail());
    let restarts: u64 = details
        .flat_map(|it| &it.containers)
        .map(|it| u64::from(it.restarts))
        .sum();
    // Resuming a suspended Job starts its time again.
    let since = run.started_at.max(service.started_at.unwrap_or_default());
    let deadline = limits.deadline.map(|it| since + it);
    // Kubernetes tolerates `backoff_limit` failed pods, but fails at that many restarts.
    let err = if failed > limits.backoff_limit
        || (restarts > 0 && restarts.saturating_add(failed) >= limits.backoff_limit)
    {
        "BackoffLimitExceeded: the job has reached its backoff limit"
    } else if deadline? <= now {
        "DeadlineExceeded: the job ran for longer than its deadline"
    } else {
        reconciler.wake(deadline?);
        return None;
    };
    let last = tasks()
        .filter(|task| task.has_failed())
        .max_by_key(|task| task.status.applied_at);
    Some(End {
        at: now,
        outcome: Outcome::Failed,
        completed,
        failed: failed
            + tasks()
                .filter(|task| task.is_wanted() && !task.has_ended())
                .count() as u64,
        err: err.to_owned(),
        exit_code: last.and_then(|task| Some(task.status.container.as_ref()?.exit_code)),
    })
}
