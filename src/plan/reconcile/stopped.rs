//! Stopped services, which have no running tasks but keep everything else.

use swarmr_state::objects::service::Rollout;
use swarmr_state::objects::task::DesiredState;

use super::reap;
use super::reconciler::ServiceReconciler;
use super::wait::Wait;

/// Stops the remaining tasks. The slots are kept and any rollout waits, so both resume when the
/// service is started.
pub(crate) fn settle(desk: &mut ServiceReconciler<'_>) {
    let wanted: Vec<_> = desk
        .tasks()
        .filter(|task| task.is_wanted())
        .map(|task| task.id)
        .collect();
    for task in wanted {
        desk.set_desired(task, DesiredState::Shutdown);
    }
    if desk.rollout.as_ref().is_some_and(Rollout::is_unfinished) {
        desk.wait(Wait::Stopped);
    }
    reap::forget(desk);
}
