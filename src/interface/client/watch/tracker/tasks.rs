//! Measures the progress of tasks, using Docker's order of task states.

use std::collections::BTreeMap;

use swarmr_api_types::task_reason::TaskReason;

use super::{Goal, TaskView};

/// Returns the number of tasks that have reached the goal, and the total if it is known.
pub(super) fn progress(goal: Goal, tasks: &BTreeMap<&str, &TaskView>) -> (u64, Option<u64>) {
    let count = |state: &str| {
        let tasks = tasks.values();
        tasks
            .filter(|task| task.state == state && (state == "complete" || should_run(task)))
            .count() as u64
    };
    let nodes = Some(tasks.len() as u64).filter(|nodes| *nodes > 0);
    match goal {
        Goal::Replicas(replicas) => (count("running"), Some(replicas)),
        Goal::EveryNode => (count("running"), nodes),
        Goal::Completions(total) => (count("complete"), Some(total)),
        Goal::CompletionOnEveryNode => (count("complete"), nodes),
    }
}

fn should_run(task: &TaskView) -> bool {
    position(&task.desired) <= position_of_running()
}

/// Selects one task per slot: the one that should be running and, among several, the least
/// advanced.
pub(super) fn newest_by_slot(tasks: &[TaskView]) -> BTreeMap<&str, &TaskView> {
    let mut chosen: BTreeMap<&str, &TaskView> = BTreeMap::new();
    for task in tasks {
        let rank = |task: &TaskView| (position(&task.desired), position(&task.state));
        let best = chosen.entry(&task.slot).or_insert(task);
        if rank(task) < rank(best) {
            *best = task;
        }
    }
    chosen
}

const STATES: [&str; 15] = [
    "new",
    "allocated",
    "pending",
    "assigned",
    "accepted",
    "preparing",
    "ready",
    "starting",
    "running",
    "complete",
    "shutdown",
    "failed",
    "rejected",
    "remove",
    "orphaned",
];

/// Returns a state's 1-based position in Docker's order, or 0 for an unknown state.
pub(super) fn position(state: &str) -> u64 {
    STATES
        .iter()
        .position(|known| *known == state)
        .map_or(0, |index| index as u64 + 1)
}

/// Returns whether the wait is a normal part of an update and ends without intervention.
pub(super) const fn is_expected_wait(task: &TaskView) -> bool {
    matches!(
        task.reason,
        Some(
            TaskReason::AwaitingPredecessor | TaskReason::AwaitingHealth | TaskReason::RestartDelay
        )
    )
}

pub(super) fn has_failed(task: &TaskView) -> bool {
    matches!(task.state.as_str(), "failed" | "rejected")
}

/// Returns whether the task keeps failing or cannot be scheduled.
pub(super) fn is_stuck(task: &TaskView) -> bool {
    task.is_crash_looping() || (should_run(task) && is_unschedulable(task))
}

impl TaskView {
    pub(in crate::watch) fn is_crash_looping(&self) -> bool {
        should_run(self) && self.reason == Some(TaskReason::CrashLoop)
    }
}

pub(super) fn is_unschedulable(task: &TaskView) -> bool {
    task.reason == Some(TaskReason::Unschedulable)
}

pub(super) fn position_of_running() -> u64 {
    position("running")
}
