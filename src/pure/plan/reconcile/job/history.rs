//! Deletes the tasks of old job runs.

use std::collections::BTreeSet;

use swarmr_spec::TaskId;
use swarmr_state::objects::job::Removal;

use crate::reconcile::reconciler::ServiceReconciler;

/// Removes the finished runs of a CronJob whose time to live has passed.
pub(super) fn remove_expired(reconciler: &mut ServiceReconciler<'_>) {
    let service = reconciler.service;
    let Some(job) = &reconciler.job else { return };
    let kept = job.runs().filter(|run| run.removal.is_none());
    let expiring = kept.filter_map(|run| {
        let spec = service.spec_at(run.spec_version).unwrap_or(&service.spec);
        let time_to_live = spec.job_policy().time_to_live?;
        let end = run.end.clone()?;
        Some((run.number, end.at + time_to_live, end))
    });
    for (number, expires_at, end) in expiring.collect::<Vec<_>>() {
        if expires_at > reconciler.now {
            reconciler.wake(expires_at);
        } else if let Some(job) = &mut reconciler.job {
            job.remove_run(number, Removal::Background, end);
        }
    }
}

/// Keeps the tasks of as many finished runs as the cluster's task history limit allows, and deletes
/// the rest. The current run of a job without a schedule always keeps its tasks, because they
/// record that it is done.
pub(crate) fn prune(reconciler: &mut ServiceReconciler<'_>) {
    let Some(job) = &reconciler.job else { return };
    let limit = reconciler
        .state
        .cluster()
        .and_then(|cluster| cluster.spec.task_history_limit())
        .filter(|_| !reconciler.semantics().keeps_all_job_tasks)
        .unwrap_or(usize::MAX);
    let reopenable_run = job.reopenable_run().map(|run| run.number);
    let kept: BTreeSet<u64> = job
        .live_runs()
        .map(|run| run.number)
        .chain(reopenable_run)
        .chain(
            job.runs()
                .rev()
                .filter(|run| run.removal.is_none())
                .filter(|run| run.end.is_some() && Some(run.number) != reopenable_run)
                .map(|run| run.number)
                .take(limit),
        )
        .collect();
    let pruned: Vec<TaskId> = reconciler
        .tasks()
        .filter(|task| task.has_ended())
        .filter(|task| task.slot.run().is_some_and(|run| !kept.contains(&run)))
        .map(|task| task.id)
        .collect();
    for task in pruned {
        reconciler.delete(task);
    }
}
