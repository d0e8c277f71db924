//! Stopped services, which have no running tasks but keep their spec, slots and rollout.

use swarmr_state::objects::service::Rollout;
use swarmr_state::objects::task::DesiredState;

use super::reconciler::ServiceReconciler;
use super::wait::Wait;
use super::{ordered, reap};

/// Stops the remaining tasks. The slots are kept and any rollout waits, so both resume when the
/// service is started.
pub(crate) fn settle(reconciler: &mut ServiceReconciler<'_>) {
    if ordered::is_ordered(reconciler) {
        let slots = reconciler.slots();
        ordered::stop_downwards(reconciler, &slots, DesiredState::Shutdown);
        reconciler.record_waiting_reasons();
    } else {
        let desired_tasks: Vec<_> = reconciler
            .tasks()
            .filter(|task| task.is_wanted())
            .map(|task| (task.id, task.has_ended()))
            .collect();
        for (task, has_ended) in desired_tasks {
            // Suspending a Kubernetes Job deletes its unfinished pods.
            let desired = if reconciler.semantics().suspends_jobs && !has_ended {
                DesiredState::Remove
            } else {
                DesiredState::Shutdown
            };
            reconciler.set_desired(task, desired);
        }
    }
    if reconciler
        .rollout
        .as_ref()
        .is_some_and(Rollout::is_unfinished)
    {
        reconciler.wait(Wait::Stopped);
    }
    reap::prune(reconciler);
}
