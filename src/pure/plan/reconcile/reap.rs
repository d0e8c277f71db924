//! Garbage collection of tasks: those that were marked for removal and have stopped, and history
//! beyond the limit.

use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::{Nanos, ServiceId, TaskId, Timestamp};
use swarmr_state::objects::task::{DesiredState, Slot, TaskState};
use swarmr_state::{Change, State, Task};

use super::reconciler::ServiceReconciler;
use super::{job, restart, volumes};
use crate::ReconcileResult;

/// How long a node must be down before its stopping tasks are marked as orphaned. Until then they
/// may still be running.
const ORPHANED_AFTER: Nanos = Nanos::from_secs(24 * 60 * 60);
const ORPHANED: &str = "its node has been down for a day";

/// Cleans up the remaining tasks of a removed service.
pub(crate) fn clean_up_removed_service(
    state: &State,
    service: ServiceId,
    now: Timestamp,
) -> ReconcileResult {
    let mut result = ReconcileResult::default();
    for task in state.tasks_of(service) {
        match orphaned_at(state, task) {
            _ if task.may_be_forgotten() => {
                result.changes.push(Change::DeleteTask { task: task.id });
            }
            Some(at) if at <= now => result.changes.push(Change::SetState {
                task: task.id,
                state: TaskState::Orphaned,
                message: ORPHANED.to_owned(),
                err: ORPHANED.to_owned(),
            }),
            Some(at) => result.wake_at = Some(result.wake_at.map_or(at, |wake| wake.min(at))),
            None => {}
        }
    }
    result
}

/// Deletes the tasks of a service that no longer need to be kept.
pub(crate) fn prune(reconciler: &mut ServiceReconciler<'_>) {
    mark_orphaned(reconciler);
    let limit = reconciler
        .state
        .cluster()
        .and_then(|cluster| cluster.spec.task_history_limit());
    let keeps_all = reconciler.is_workload_of(WorkloadKind::Pod)
        || (reconciler.semantics().keeps_all_job_tasks && reconciler.job.is_some());
    for slot in reconciler.all_unsettled() {
        let removed: Vec<TaskId> = reconciler
            .in_slot(slot)
            .filter(|task| task.may_be_forgotten() && !is_counted(reconciler, task))
            .map(|task| task.id)
            .collect();
        for task in removed {
            reconciler.delete(task);
        }
        if let Some(limit) = limit.filter(|_| !keeps_all) {
            trim(reconciler, slot, limit);
        }
    }
}

/// Returns whether a Kubernetes Job still needs a deleted task to count its completions and failures.
fn is_counted(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    let is_live = |run| reconciler.job.as_ref().is_some_and(|job| job.is_live(run));
    reconciler.semantics().limits_attempts_per_run
        && (task.ended_by_itself() || task.deletion.is_some())
        && task.slot.run().is_some_and(is_live)
}

/// Marks stopping tasks as orphaned once their node has been down for a day.
fn mark_orphaned(reconciler: &mut ServiceReconciler<'_>) {
    let stopping: Vec<_> = reconciler
        .tasks()
        .filter(|task| !task.is_wanted())
        .filter_map(|task| Some((task, orphaned_at(reconciler.state, task)?)))
        // Never orphan a task that holds a bound volume: when the node returns, the task and its
        // successor would both use the volume.
        .filter(|(task, _)| volumes::pinning_volume(reconciler, task).is_none())
        .map(|(task, at)| (task.id, at))
        .collect();
    for (task, at) in stopping {
        if at <= reconciler.now {
            reconciler.end(task, TaskState::Orphaned, ORPHANED);
        } else {
            reconciler.wake(at);
        }
    }
}

fn orphaned_at(state: &State, task: &Task) -> Option<Timestamp> {
    let node = state.node(task.node?)?;
    (!task.has_ended() && node.is_down()).then(|| node.status.since + ORPHANED_AFTER)
}

/// Deletes the oldest finished tasks of a slot until it has at most `limit` tasks, including live
/// ones. It keeps more if the restart policy's maximum number of attempts requires that. It also
/// keeps the newest task if that is the only record that the slot has used up its attempts.
fn trim(reconciler: &mut ServiceReconciler<'_>, slot: Slot, limit: usize) {
    let Some(newest) = reconciler.in_slot(slot).next_back() else {
        return;
    };
    let attempts = reconciler.restart_policy_of(newest).max_attempts();
    let counted = attempts.map_or(0, |attempts| {
        usize::try_from(attempts)
            .unwrap_or(usize::MAX)
            .saturating_add(1)
    });
    // Also keep a task that a move created. If it failed, it is the only record of that failure,
    // which delays the next attempt to move.
    let must_keep = restart::is_finished(reconciler, slot) || newest.in_move;
    let kept = must_keep.then_some(newest.id);
    let surplus = reconciler
        .in_slot(slot)
        .count()
        .saturating_sub(limit.max(counted));
    let oldest: Vec<TaskId> = reconciler
        .in_slot(slot)
        .filter(|task| task.has_ended() && task.desired >= DesiredState::Shutdown)
        // A job's completed task is the only record that its slot is done in that run.
        .filter(|task| !(task.slot.run().is_some() && job::has_completed(task)))
        .map(|task| task.id)
        .filter(|task| Some(*task) != kept)
        .take(surplus)
        .collect();
    for task in oldest {
        reconciler.delete(task);
    }
}
