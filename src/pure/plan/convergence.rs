//! Convergence checks for clients that wait for a service: which tasks they should wait for, and
//! whether the service has settled although not all of those tasks are running.

use std::collections::BTreeSet;

use swarmr_spec::{Mode, ServiceId, TaskId, Timestamp};
use swarmr_state::objects::job::Outcome;
use swarmr_state::objects::task::{Slot, TaskState};
use swarmr_state::{Job, State, Task};

use crate::nodes::capacity::CapacityTracker;
use crate::reconcile;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::rollout::update;
use crate::reconcile::{ordered, restart};

/// The reason why a service will start no further task, although fewer are running than a client
/// would wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Settled {
    /// The tasks that are not running have completed, and the restart policy does not restart them.
    Completed,
    /// A task has failed and is not restarted.
    Failed,
    /// No task is expected to run: no node is eligible, or a scheduled job is between runs.
    Idle,
}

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

/// Returns why a service has settled with fewer running tasks than desired. Returns `None` while
/// tasks may still start, and when all of them are running.
pub fn settled(state: &State, service: ServiceId, now: Timestamp) -> Option<Settled> {
    let now = now.max(state.clock());
    let reconciler = ServiceReconciler::of(state, service, now)?;
    let settled = match &reconciler.service.job {
        _ if reconciler.service.is_skipped() => Some(Settled::Completed),
        Some(job) => job_settlement(&reconciler, job),
        None => slots_settlement(&reconciler),
    }?;
    // The leader may not have reacted to the latest change yet.
    let pending = reconcile(state, service, now, &mut CapacityTracker::new(state)).changes;
    pending.is_empty().then_some(settled)
}

fn job_settlement(reconciler: &ServiceReconciler<'_>, job: &Job) -> Option<Settled> {
    if job.live_runs().next().is_some() {
        return None;
    }
    if reconciler.service.spec.schedule().is_some() {
        return Some(Settled::Idle);
    }
    let end = job.run(job.iteration)?.end.as_ref()?;
    match end.outcome {
        Outcome::Failed => Some(Settled::Failed),
        _ => (end.completed == 0).then_some(Settled::Idle),
    }
}

fn slots_settlement(reconciler: &ServiceReconciler<'_>) -> Option<Settled> {
    if reconciler.service.stopped || update::advances(reconciler) {
        return None;
    }
    let mut running = false;
    let mut completed = false;
    let mut failed = false;
    for slot in reconciler.slots() {
        if !expects_task(reconciler, slot) || restart::is_vacant(reconciler, slot) {
            continue;
        }
        if restart::is_finished(reconciler, slot) {
            match reconciler.in_slot(slot).next_back()?.status.state {
                TaskState::Complete => completed = true,
                _ => failed = true,
            }
        } else if reconciler
            .in_slot(slot)
            .any(|it| it.is_serving() && !reconciler.is_lost(it))
        {
            running = true;
        } else {
            return None;
        }
    }
    if failed {
        Some(Settled::Failed)
    } else if completed {
        Some(Settled::Completed)
    } else {
        let is_global = matches!(reconciler.service.spec.mode, Mode::Global(_));
        (is_global && !running).then_some(Settled::Idle)
    }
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
