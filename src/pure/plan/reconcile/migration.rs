//! Lets a running migration finish before it is replaced or moved, and keeps a skipped one from starting.

use swarmr_spec::{Nanos, TaskId};
use swarmr_state::Task;
use swarmr_state::objects::drain_blocker::DrainBlocker;
use swarmr_state::objects::task::{DesiredState, Waiting};

use super::depends::changing_release;
use super::reap;
use super::reconciler::ServiceReconciler;
use super::wait::Wait;

/// The end of a release does not make its services due.
const RECHECK_INTERVAL: Nanos = Nanos::from_secs(1);

/// Returns whether the other steps must leave the service alone.
pub(crate) fn hold(reconciler: &mut ServiceReconciler<'_>) -> bool {
    let state = reconciler.state;
    let node_of = |task: &Task| task.node.and_then(|id| state.node(id));
    let mut running = state.running_migrations(reconciler.service);
    running.retain(|task| {
        let is_forced_out = node_of(task).is_some_and(|node| {
            (node.goes_down() || node.drain_is_forced()) && !node.keeps_tasks(reconciler.now)
        });
        !is_forced_out && !reconciler.is_lost(task)
    });
    let mut is_held = reconciler.service.is_skipped();
    if !is_held && awaits_skip(reconciler) {
        is_held = true;
        reconciler.wake(reconciler.now + RECHECK_INTERVAL);
    }
    if is_held {
        let others = reconciler
            .tasks()
            .filter(|task| task.is_wanted() && running.iter().all(|it| it.id != task.id));
        for task in others.map(|it| it.id).collect::<Vec<TaskId>>() {
            reconciler.set_desired(task, DesiredState::Shutdown);
        }
    }
    for task in running {
        if let Some(node) = node_of(task).filter(|it| it.is_drained()) {
            is_held = true;
            reconciler.hold(task.id, Waiting::Leaving(DrainBlocker::Migration));
            if let Some(deadline) = node.drained_by().filter(|at| *at > reconciler.now) {
                reconciler.wake(deadline);
            }
        }
        if is_outdated(reconciler, task) {
            is_held = true;
            reconciler.wait(Wait::Migration(task.id));
        }
    }
    if is_held {
        reconciler.record_waiting_reasons();
        if reconciler.job.is_none() {
            reap::prune(reconciler);
        }
    }
    is_held
}

/// Returns whether a failed update has brought back the earlier spec, which the rollback of its release is
/// about to skip.
fn awaits_skip(reconciler: &ServiceReconciler<'_>) -> bool {
    let service = reconciler.service;
    service.was_rolled_back()
        && changing_release(reconciler).is_some_and(|active| {
            !active.is_rolling_back() && service.spec_written > active.progress.index
        })
        && reconciler.state.is_skipped_by_rollback(&service.spec)
}

fn is_outdated(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    match reconciler.job.as_ref().zip(task.slot.run()) {
        Some((job, run)) => run != job.iteration,
        None => !reconciler.is_clean(task),
    }
}
