//! Jobs: tasks that run to completion. A run requires a number of completions, or one on each node.
//! It is started when the service is created or updated, by its schedule, or on request.

mod due;
mod history;
mod limits;
mod run;

use std::collections::BTreeSet;

use swarmr_state::Task;
use swarmr_state::objects::job::Run;
use swarmr_state::objects::task::DesiredState;

use self::limits::Verdict;
use super::reconciler::ServiceReconciler;
use super::wait::Wait;
use crate::nodes::capacity::CapacityTracker;

pub(crate) use history::prune;

/// Reconciles the active runs, and starts those that are due.
pub(crate) fn step(reconciler: &mut ServiceReconciler<'_>, capacity: &mut CapacityTracker<'_>) {
    settle_runs(reconciler, capacity);
    if due::start(reconciler) {
        settle_runs(reconciler, capacity);
    }
    history::remove_expired(reconciler);
}

fn settle_runs(reconciler: &mut ServiceReconciler<'_>, capacity: &mut CapacityTracker<'_>) {
    stop_ended_runs(reconciler);
    let Some(job) = &reconciler.job else { return };
    let mut runs: Vec<Run> = job.live_runs().cloned().collect();
    // A job without a schedule also reconciles its newest run after it has ended, because that run
    // is reopened when there is more work.
    let reopens = reconciler.semantics().reopens_finished_jobs;
    runs.extend(
        job.reopenable_run()
            .filter(|run| reopens && run.end.is_some())
            .cloned(),
    );
    for run in runs {
        let Some(failed_indexes) = apply_limits(reconciler, &run) else {
            continue;
        };
        let may_begin = may_begin(reconciler, &run);
        let decided = reconciler.changes().len();
        let end = run::settle(reconciler, capacity, &run, &failed_indexes, may_begin);
        // A task that was just given up with its node may end the run before its successor starts.
        if reconciler.changes().len() > decided && apply_limits(reconciler, &run).is_none() {
            continue;
        }
        let has_changed = match (&run.end, &end) {
            (Some(before), Some(now)) => !run::is_same_outcome(before, now),
            (before, now) => before.is_some() != now.is_some(),
        };
        if let Some(job) = reconciler.job.as_mut().filter(|_| has_changed) {
            job.set_end(run.number, end);
        }
    }
}

/// Ends a run that its limits or policies end. Returns its failed indexes if it may still start tasks.
fn apply_limits(reconciler: &mut ServiceReconciler<'_>, run: &Run) -> Option<BTreeSet<u64>> {
    match limits::evaluate(reconciler, run) {
        Verdict::Continue { failed_indexes } => Some(failed_indexes),
        Verdict::Wait => None,
        Verdict::End(end) => {
            reconciler.job.as_mut()?.set_end(run.number, Some(end));
            stop_ended_runs(reconciler);
            None
        }
    }
}

/// Stops the remaining tasks of runs that have ended.
fn stop_ended_runs(reconciler: &mut ServiceReconciler<'_>) {
    let Some(job) = &reconciler.job else { return };
    let is_final = !reconciler.semantics().reopens_finished_jobs;
    let reopenable_run = job
        .reopenable_run()
        .filter(|_| !is_final)
        .map(|run| run.number);
    let leftovers: Vec<_> = reconciler
        .tasks()
        .filter(|task| task.is_wanted() && !has_completed(task))
        .filter_map(|task| {
            let run = task.slot.run()?;
            let has_run_ended = !job.is_live(run) && Some(run) != reopenable_run;
            // Scheduled runs stay in the history, so keep their tasks and logs.
            let recorded = job.run(run).filter(|run| run.removal.is_none());
            let kept = recorded.is_some_and(|run| is_final || !run.standing);
            let desired = if kept {
                DesiredState::Shutdown
            } else {
                DesiredState::Remove
            };
            has_run_ended.then_some((task.id, desired))
        })
        .collect();
    for (task, desired) in leftovers {
        reconciler.set_desired(task, desired);
    }
}

pub(crate) fn has_completed(task: &Task) -> bool {
    task.status.state == swarmr_state::objects::task::TaskState::Complete
}

/// Returns whether a run's tasks may be created. They wait for the tasks of replaced runs to stop,
/// until those have had their time.
fn may_begin(reconciler: &mut ServiceReconciler<'_>, run: &Run) -> bool {
    let deadline = |task: &Task| run.started_at + reconciler.stop_timeout(task);
    let stopping: Vec<_> = reconciler
        .tasks()
        .filter(|task| !task.is_wanted() && task.occupies_node() && !reconciler.is_lost(task))
        .filter(|task| {
            let number = task.slot.run();
            let job = reconciler.job.as_ref();
            number.is_some_and(|number| {
                number < run.number && job.is_some_and(|job| !job.is_live(number))
            })
        })
        .filter(|task| deadline(task) > reconciler.now)
        .collect();
    let Some(until) = stopping.iter().map(|task| deadline(task)).max() else {
        return true;
    };
    let stopping = stopping.iter().map(|task| task.id).collect();
    reconciler.wake(until);
    reconciler.wait(Wait::RunsStopping(stopping));
    false
}
