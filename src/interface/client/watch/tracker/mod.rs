//! Turns what a manager reports about a service into the lines and the outcome of a waiting command.
//! Pure: no clock, no I/O.

mod tasks;

use std::collections::BTreeMap;
use std::time::Duration;

use swarmr_api_types::format::size;
use swarmr_api_types::service::{Convergence, Settled};
use swarmr_api_types::task_reason::TaskReason;

use tasks::{
    has_failed, is_expected_wait, is_stuck, newest_by_slot, position, position_of_running, progress,
};

/// With more tasks than this, the display shows a summary instead of one line per task.
const MAX_TASK_LINES: u64 = 20;

/// The state of a service at one poll.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Snapshot {
    pub(super) name: String,
    pub(super) goal: Goal,
    /// The update that this command started, if any.
    pub(super) update: Option<Update>,
    /// The message of an earlier update that is paused. If set, `tasks` includes tasks of all
    /// specs.
    pub(super) paused_before: Option<String>,
    /// The manager's judgement. Managers of 0.3.0 send none.
    pub(super) convergence: Option<Convergence>,
    /// Set if no further task will start.
    pub(super) settled: Option<Settled>,
    /// How long the service must stay converged.
    pub(super) monitor: Duration,
    /// The job run being waited for, if the daemon reports it.
    pub(super) run: Option<RunView>,
    /// Tasks of the newest spec that are on live nodes or not yet scheduled.
    pub(super) tasks: Vec<TaskView>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    Replicas(u64),
    /// One task on each node that the planner selected.
    EveryNode,
    Completions(u64),
    CompletionOnEveryNode,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Update {
    /// The state as the API names it: `updating`, `rollback_completed`, …
    pub(super) state: String,
    /// Whether a step has finished and the next one awaits promotion.
    pub(super) awaits_promotion: bool,
    pub(super) message: String,
}

/// One run of a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RunView {
    pub(super) number: u64,
    /// The state as the API names it: `running`, `completed`, …
    pub(super) state: String,
    /// Number of failed tasks that will not be retried.
    pub(super) failed: u64,
    /// The error of one of the failed tasks.
    pub(super) message: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TaskView {
    /// The slot number, or the node ID for a global service.
    pub(super) slot: String,
    pub(super) desired: String,
    pub(super) state: String,
    pub(super) error: String,
    pub(super) reason: Option<TaskReason>,
}

/// The lines to display, and whether to keep waiting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct View {
    pub(super) lines: Vec<Line>,
    pub(super) wait_status: WaitStatus,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// Identifies the line. A line replaces an earlier one with the same ID.
    pub id: String,
    pub text: String,
    /// Progress as (completed, total).
    pub bar: Option<(u64, u64)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaitStatus {
    Waiting,
    Converged,
    /// The update waits for `service promote`. This and the next three variants carry the daemon's
    /// message.
    AwaitsPromotion(String),
    Paused(String),
    RolledBack(String),
    RollbackPaused(String),
    /// A job run failed or was replaced.
    RunEnded(String),
    /// A task failed and will not be restarted. Carries its error.
    TaskFailed(String),
    /// A task keeps exiting. Carries its error.
    CrashLoop(String),
    /// A new service's port has stayed closed until its progress deadline.
    ClosedPort(String),
}

impl WaitStatus {
    /// Returns why the change has failed, if it has.
    pub fn failure(&self) -> Option<String> {
        Some(match self {
            Self::Waiting | Self::Converged | Self::AwaitsPromotion(_) => return None,
            Self::Paused(message) => format!("service update paused: {message}"),
            Self::RolledBack(message) => format!("service rolled back: {message}"),
            Self::RollbackPaused(message) => format!("service rollback paused: {message}"),
            Self::RunEnded(message) | Self::ClosedPort(message) => message.clone(),
            Self::TaskFailed(error) => {
                format!(
                    "a task has failed and its restart policy allows no further attempt: {error}"
                )
            }
            Self::CrashLoop(error) => format!("a task keeps exiting: {error}"),
        })
    }
}

/// State that is kept between polls.
#[derive(Debug)]
pub(super) struct Tracker {
    rollback_requested: bool,
    /// When the goal was reached, on the caller's clock.
    converged_since: Option<Duration>,
    detected_failure: bool,
    /// The line number of each slot, assigned in the order in which slots first appear.
    line_numbers: BTreeMap<String, usize>,
    unschedulable_reason: Option<String>,
}

impl Tracker {
    pub(super) const fn new(rollback_requested: bool) -> Self {
        Self {
            rollback_requested,
            converged_since: None,
            detected_failure: false,
            line_numbers: BTreeMap::new(),
            unschedulable_reason: None,
        }
    }

    /// Returns why tasks were unschedulable at the last poll, if any were.
    pub(super) fn unschedulable_reason(&self) -> Option<&str> {
        self.unschedulable_reason.as_deref()
    }

    /// Evaluates one snapshot. `now` is the time since the wait began.
    pub(super) fn evaluate(&mut self, snapshot: &Snapshot, now: Duration) -> View {
        let state = snapshot.update.as_ref().map_or("", |update| &update.state);
        let message = || {
            snapshot
                .update
                .as_ref()
                .map(|update| update.message.clone())
                .unwrap_or_default()
        };
        let rolls_back = state.starts_with("rollback_");
        let tasks = newest_by_slot(&snapshot.tasks);
        self.unschedulable_reason = tasks
            .values()
            .find(|task| task.state == "pending" && tasks::is_unschedulable(task))
            .map(|task| task.error.clone());
        let (reached, expected) = progress(snapshot.goal, &tasks);
        let mut lines = vec![overall_progress_line(
            snapshot.goal,
            reached,
            expected,
            rolls_back,
        )];
        lines.extend(self.task_lines(&tasks, expected, rolls_back));
        if rolls_back && !self.rollback_requested {
            lines.push(Line::plain("rollback", message()));
        }
        if let Some(run) = &snapshot.run {
            let wait_status = evaluate_run(run, snapshot.goal, reached, &mut lines);
            return View { lines, wait_status };
        }
        let awaits_promotion = snapshot
            .update
            .as_ref()
            .is_some_and(|update| update.awaits_promotion);
        let wait_status = match state {
            "paused" if awaits_promotion => WaitStatus::AwaitsPromotion(message()),
            "paused" => WaitStatus::Paused(message()),
            "rollback_paused" => WaitStatus::RollbackPaused(message()),
            _ if snapshot.settled == Some(Settled::Failed) => {
                let ended = snapshot.tasks.iter().filter(|task| has_failed(task));
                let error = ended.map(|task| task.error.clone()).next_back();
                WaitStatus::TaskFailed(error.unwrap_or_else(|| "its node was lost".to_owned()))
            }
            "rollback_completed" if snapshot.settled.is_some() && !self.rollback_requested => {
                WaitStatus::RolledBack(message())
            }
            _ if snapshot.settled.is_some() => {
                let reason = match snapshot.settled {
                    Some(Settled::Idle) => "no node is eligible for its tasks",
                    _ => "completed tasks are not restarted",
                };
                let text = format!("Service {} converged: {reason}", snapshot.name);
                lines.push(Line::plain("verify", text));
                WaitStatus::Converged
            }
            // Nothing will replace these tasks until the update is resumed.
            _ if snapshot.paused_before.is_some() && tasks.values().any(|it| is_stuck(it)) => {
                WaitStatus::Paused(snapshot.paused_before.clone().unwrap_or_default())
            }
            _ => {
                let stable = self.check_convergence(snapshot, reached, expected, now, &mut lines);
                if !stable {
                    WaitStatus::Waiting
                } else if state == "rollback_completed" && !self.rollback_requested {
                    WaitStatus::RolledBack(message())
                } else if matches!(state, "updating" | "rollback_started") {
                    // The tasks have converged, but the daemon's monitoring period has not ended.
                    WaitStatus::Waiting
                } else {
                    WaitStatus::Converged
                }
            }
        };
        View { lines, wait_status }
    }

    /// Returns whether the service has converged, and adds a status line.
    fn check_convergence(
        &mut self,
        snapshot: &Snapshot,
        reached: u64,
        expected: Option<u64>,
        now: Duration,
        lines: &mut Vec<Line>,
    ) -> bool {
        let left = self.count_down(snapshot.monitor, expected == Some(reached), now);
        let has_converged = match snapshot.convergence {
            // A change that starts no task is watched for the monitor time too.
            Some(convergence) => convergence == Convergence::Converged && now >= snapshot.monitor,
            None => left == Some(Duration::ZERO),
        };
        let text = match left {
            _ if has_converged => format!("Service {} converged", snapshot.name),
            Some(left) => {
                let left = left.as_millis().div_ceil(1000).max(1);
                format!("Waiting {left} seconds to verify that tasks are stable...")
            }
            None if self.detected_failure => "Detected task failure".to_owned(),
            None => return false,
        };
        lines.push(Line::plain("verify", text));
        has_converged
    }

    /// Returns what is left of the monitor time since all lines show their goal, if they do.
    fn count_down(
        &mut self,
        monitor: Duration,
        is_reached: bool,
        now: Duration,
    ) -> Option<Duration> {
        if !is_reached {
            self.detected_failure |= self.converged_since.take().is_some();
            return None;
        }
        let since = *self.converged_since.get_or_insert(now);
        Some(monitor.saturating_sub(now.saturating_sub(since)))
    }

    fn task_lines(
        &mut self,
        tasks: &BTreeMap<&str, &TaskView>,
        expected: Option<u64>,
        rolls_back: bool,
    ) -> Vec<Line> {
        let Some(expected) = expected.filter(|expected| *expected <= MAX_TASK_LINES) else {
            // There are too many tasks to list, so show only their errors.
            let mut reasons: BTreeMap<&str, u64> = BTreeMap::new();
            for task in tasks
                .values()
                .filter(|task| !task.error.is_empty() && !is_expected_wait(task))
            {
                *reasons.entry(&task.error).or_default() += 1;
            }
            return reasons
                .into_iter()
                .map(|(reason, count)| Line::plain(reason, format!("{count} tasks")))
                .collect();
        };
        for slot in tasks.keys() {
            let next = self.line_numbers.len() + 1;
            self.line_numbers.entry((*slot).to_owned()).or_insert(next);
        }
        let mut line_numbers: Vec<(usize, Option<&TaskView>)> = self
            .line_numbers
            .iter()
            .map(|(slot, line)| (*line, tasks.get(slot.as_str()).copied()))
            .collect();
        // Reserve a line for each slot that has no task yet.
        for line in self.line_numbers.len() + 1..=usize::try_from(expected).unwrap_or(0) {
            line_numbers.push((line, None));
        }
        line_numbers.sort_by_key(|(line, _)| *line);
        line_numbers
            .into_iter()
            .filter(|(line, _)| *line as u64 <= expected)
            .map(|(line, task)| task_line(&format!("{line}/{expected}"), task, rolls_back))
            .collect()
    }
}

impl Line {
    pub fn plain(id: &str, text: String) -> Self {
        Self {
            id: id.to_owned(),
            text,
            bar: None,
        }
    }

    /// Returns a bar for a number of bytes.
    pub fn transfer(id: String, done: u64, total: u64) -> Self {
        Self {
            id,
            text: format!("{:>7}", size(i64::try_from(done).unwrap_or(i64::MAX))),
            bar: Some((done.min(total) >> 10, total >> 10)),
        }
    }
}

/// Returns whether a job run has finished, and with what result.
fn evaluate_run(run: &RunView, goal: Goal, reached: u64, lines: &mut Vec<Line>) -> WaitStatus {
    let number = run.number;
    let wait_status = match run.state.as_str() {
        // A job that was just scaled up is done only when the additional tasks complete.
        "completed" => match goal {
            Goal::Completions(total) if reached < total => WaitStatus::Waiting,
            _ => WaitStatus::Converged,
        },
        "failed" => {
            let tasks = if run.failed == 1 { "1 task" } else { "tasks" };
            let count = if run.failed == 1 {
                String::new()
            } else {
                format!("{} ", run.failed)
            };
            WaitStatus::RunEnded(format!(
                "run {number} failed: {count}{tasks} did not succeed and will not be retried: {}",
                run.message
            ))
        }
        "replaced" => WaitStatus::RunEnded(format!("run {number} was replaced by a newer run")),
        _ => WaitStatus::Waiting,
    };
    if wait_status == WaitStatus::Converged {
        lines.push(Line::plain("verify", format!("run {number} completed")));
    }
    wait_status
}

fn overall_progress_line(
    goal: Goal,
    reached: u64,
    expected: Option<u64>,
    rolls_back: bool,
) -> Line {
    let text = match (goal, expected) {
        (_, None) => "waiting for new tasks".to_owned(),
        (Goal::Completions(_) | Goal::CompletionOnEveryNode, Some(expected)) => {
            format!("{reached} out of {expected} complete")
        }
        (_, Some(expected)) => format!("{reached} out of {expected} tasks"),
    };
    let text = if rolls_back {
        format!("rolling back update: {text}")
    } else {
        text
    };
    Line::plain(
        if matches!(goal, Goal::Completions(_) | Goal::CompletionOnEveryNode) {
            "job progress"
        } else {
            "overall progress"
        },
        text,
    )
}

fn task_line(id: &str, task: Option<&TaskView>, rolls_back: bool) -> Line {
    let Some(task) = task else {
        return Line::plain(id, String::new());
    };
    if !task.error.is_empty() && !is_expected_wait(task) {
        return Line::plain(id, task.error.clone());
    }
    let position = position(&task.state);
    let full = position_of_running();
    Line {
        id: id.to_owned(),
        text: task.state.clone(),
        bar: Some((
            if rolls_back {
                full.saturating_sub(position.min(full))
            } else {
                position.min(full)
            },
            full,
        )),
    }
}

#[cfg(test)]
mod tests;
