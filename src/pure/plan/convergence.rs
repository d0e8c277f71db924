//! Adds what only the planner knows to the judgement of a service, for the clients that wait for it: which
//! slots should have a task, which tasks are outdated, and whether the leader has yet to react.

use std::collections::BTreeSet;

use swarmr_spec::{ServiceId, TaskId, Timestamp};
use swarmr_state::judge::convergence::{Assessment, Phase};
use swarmr_state::objects::task::Slot;
use swarmr_state::{Change, State, Task};

use crate::nodes::capacity::CapacityTracker;
use crate::reconcile;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::rollout::update;
use crate::reconcile::{ordered, restart};

/// Returns the tasks that no rollout is going to replace. For a global service, returns only those
/// on nodes that should have a task, because clients infer the number of nodes from these tasks.
pub fn current_tasks(state: &State, service: ServiceId, now: Timestamp) -> BTreeSet<TaskId> {
    let Some(reconciler) = ServiceReconciler::of(state, service, now.max(state.clock())) else {
        return BTreeSet::new();
    };
    let is_current = |task: &Task| match (&reconciler.service.job, task.slot.run()) {
        (Some(job), Some(run)) => run == job.iteration,
        _ => {
            (reconciler.is_clean(task) || ordered::is_partitioned(&reconciler, task.slot))
                && expects_task(&reconciler, task.slot)
        }
    };
    let tasks = reconciler.tasks().filter(|task| is_current(task));
    tasks.map(|task| task.id).collect()
}

/// Assesses a service for a command that waits for it. Returns `None` if it does not exist.
pub fn assess(state: &State, id: ServiceId, now: Timestamp) -> Option<Assessment> {
    let now = now.max(state.clock());
    let reconciler = ServiceReconciler::of(state, id, now)?;
    let mut slots = BTreeSet::from_iter(reconciler.slots());
    slots
        .retain(|slot| expects_task(&reconciler, *slot) && !restart::is_vacant(&reconciler, *slot));
    let Assessment { mut phase, settled } =
        state.command_convergence(state.service(id)?, &slots, now);
    let is_converged = matches!(phase, Phase::Converged(_));
    if !is_converged && settled.is_none() {
        return Some(Assessment { phase, settled });
    }
    // The leader may not have reacted to the latest change yet.
    let pending = reconcile(state, id, now, &mut CapacityTracker::new(state)).changes;
    let is_behind = pending.iter().any(starts_or_stops_task)
        || slots
            .iter()
            .any(|slot| awaits_replacement(&reconciler, *slot));
    if is_converged && is_behind {
        phase = Phase::Progressing;
    }
    let settled = settled.filter(|_| pending.is_empty());
    Some(Assessment { phase, settled })
}

const fn starts_or_stops_task(change: &Change) -> bool {
    matches!(
        change,
        Change::CreateTask(_) | Change::ReplaceTask { .. } | Change::SetDesired { .. }
    )
}

/// Returns whether a slot has only tasks of earlier specs, and no paused update keeps them there.
fn awaits_replacement(reconciler: &ServiceReconciler<'_>, slot: Slot) -> bool {
    let rollout = reconciler.service.rollout.as_ref();
    let desired = || reconciler.in_slot(slot).filter(|task| task.is_wanted());
    reconciler.service.job.is_none()
        && !rollout.is_some_and(|it| it.shown_state().is_paused())
        && desired().next().is_some()
        && desired().all(|task| !reconciler.is_clean(task))
        && update::is_open(reconciler, slot)
}

/// Returns whether a slot should have a task. False for a global service's slot on a node that is
/// down, drained or no longer eligible.
fn expects_task(reconciler: &ServiceReconciler<'_>, slot: Slot) -> bool {
    let Slot::Node(node) = slot else {
        return true;
    };
    let has_run_there = |task: &Task| task.ended_by_itself() && reconciler.is_clean(task);
    let is_finished = || {
        restart::is_finished(reconciler, slot)
            && reconciler
                .in_slot(slot)
                .next_back()
                .is_some_and(|it| has_run_there(it))
    };
    reconciler
        .state
        .node(node)
        .is_some_and(|node| !node.is_down() && !node.is_engine_down())
        && (reconciler.in_slot(slot).any(|task| task.is_wanted()) || is_finished())
}
