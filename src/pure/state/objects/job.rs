//! The state of a job: its runs and the scheduled times that were skipped. Both commands and the
//! planner change it through these methods.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::job_policy::IndexRange;
use swarmr_spec::nullable::is_default;
use swarmr_spec::{Nanos, RequestId, Schedule, ServiceSpec, Timestamp};

use super::task::{Slot, Task, TaskState};

/// When the clock is set back by up to this much, a schedule waits for the clock to catch up, so
/// that no time runs twice. After a longer step, it follows the clock at once.
const CATCH_UP_MAX: Nanos = Nanos::from_secs(5 * 60);

/// The complete state of a job. It is replicated, so that a new leader starts no run twice.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Job {
    /// Incremented with each write. A decision that was based on an older revision is rejected.
    pub revision: u64,
    /// The number of the newest run: Docker's `JobIteration`.
    pub iteration: u64,
    /// When that run started: Docker's `LastExecution`.
    pub last_started_at: Option<Timestamp>,
    /// All scheduled times up to this one have been either run or skipped.
    pub decided_until: Timestamp,
    /// The history, oldest first, up to the configured limit.
    pub records: Vec<Record>,
    /// The ID of the latest run request, used to detect a retry.
    pub last_request: Option<RequestId>,
}

/// An entry in a job's history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    Run(Run),
    Omission(Omission),
}

/// One run of a job: Docker's "iteration".
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub number: u64,
    pub cause: Cause,
    pub started_at: Timestamp,
    /// The spec that its tasks run.
    pub spec_version: u64,
    /// Set for a job without a schedule. Such a run is reopened when there is more work, because a
    /// node has joined or the job was scaled.
    pub standing: bool,
    /// `None` while the run is active.
    pub end: Option<End>,
    /// Set if its Kubernetes Job was deleted. Its tasks go, but the record stays, because it shows
    /// that the scheduled time was handled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removal: Option<Removal>,
}

/// When the Kubernetes Job of a removed run disappears.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Removal {
    /// At once.
    Background,
    /// When its tasks have stopped.
    Foreground,
}

/// Why a run was started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    Created,
    Updated,
    /// It was scheduled for this time.
    Due(Timestamp),
    Requested(RequestId),
}

/// How a run ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    pub at: Timestamp,
    pub outcome: Outcome,
    /// Tasks that completed.
    pub completed: u64,
    /// Slots that failed and that the restart policy does not retry. For a Kubernetes job, the
    /// tasks that count as failed.
    pub failed: u64,
    /// The error of one failed slot. Empty if none failed. For a Kubernetes job, the reason and the
    /// message of its condition, unless it simply reached its completions.
    pub err: String,
    pub exit_code: Option<i64>,
    /// The results of an indexed Kubernetes job, which outlast its tasks. Recorded from format
    /// level 4.
    #[serde(default, skip_serializing_if = "is_default")]
    pub completed_indexes: Vec<IndexRange>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub failed_indexes: Vec<IndexRange>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Completed,
    Failed,
    /// Stopped because a newer run replaced it, or because it was removed.
    Replaced,
}

/// Consecutive scheduled times that were skipped for the same reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Omission {
    pub first: Timestamp,
    pub last: Timestamp,
    pub count: u64,
    pub why: Why,
}

/// The reason why a scheduled time was skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Why {
    /// The run with this number was still active, and the schedule forbids concurrent runs.
    Overlap { run: u64 },
    /// The maximum number of concurrent runs was reached.
    TooMany { runs: u64 },
    /// The cluster had no leader until it was too late to start the run.
    Missed,
}

impl Job {
    /// Returns the state of a newly created job. A job without a schedule runs immediately.
    pub fn created(spec: &ServiceSpec, spec_version: u64, at: Timestamp) -> Option<Self> {
        spec.mode.is_job().then_some(())?;
        let mut job = Self {
            decided_until: at,
            ..Self::default()
        };
        if spec.schedule().is_none() {
            job.last_started_at = Some(at);
            job.records.push(Record::Run(Run {
                number: 0,
                cause: Cause::Created,
                started_at: at,
                spec_version,
                standing: true,
                end: None,
                removal: None,
            }));
        }
        Some(job)
    }

    /// Returns the runs in the history, oldest first.
    pub fn runs(&self) -> impl DoubleEndedIterator<Item = &Run> {
        self.records.iter().filter_map(|record| match record {
            Record::Run(run) => Some(run),
            Record::Omission(_) => None,
        })
    }

    /// Returns the active runs, oldest first.
    pub fn live_runs(&self) -> impl DoubleEndedIterator<Item = &Run> {
        self.runs().filter(|run| run.end.is_none())
    }

    pub fn run(&self, number: u64) -> Option<&Run> {
        self.runs().find(|run| run.number == number)
    }

    /// Returns whether a run is active.
    pub fn is_live(&self, number: u64) -> bool {
        self.run(number).is_some_and(|run| run.end.is_none())
    }

    /// Returns the run that is reopened when there is more work: the newest run of a job without a
    /// schedule.
    pub fn reopenable_run(&self) -> Option<&Run> {
        self.run(self.iteration).filter(|run| run.standing)
    }

    /// Starts a run and returns its number.
    pub fn start(
        &mut self,
        cause: Cause,
        spec_version: u64,
        is_reopenable: bool,
        at: Timestamp,
    ) -> u64 {
        self.iteration += 1;
        self.last_started_at = Some(at);
        if let Cause::Requested(request) = cause {
            self.last_request = Some(request);
        }
        self.records.push(Record::Run(Run {
            number: self.iteration,
            cause,
            started_at: at,
            spec_version,
            standing: is_reopenable,
            end: None,
            removal: None,
        }));
        self.iteration
    }

    /// Records how a run ended, or reopens it if `end` is `None`.
    pub fn set_end(&mut self, number: u64, end: Option<End>) {
        for record in &mut self.records {
            if let Record::Run(run) = record
                && run.number == number
            {
                run.end = end;
                return;
            }
        }
    }

    /// Marks a run as removed, and gives it the end `stopped` if it is still active.
    pub fn remove_run(&mut self, number: u64, removal: Removal, stopped: End) {
        for record in &mut self.records {
            if let Record::Run(run) = record
                && run.number == number
            {
                run.end.get_or_insert(stopped);
                run.removal = Some(removal);
                return;
            }
        }
    }

    /// Ends all active runs as replaced. `completed` holds the number of completed tasks of each
    /// run.
    pub fn replace_live_runs(&mut self, at: Timestamp, completed: &BTreeMap<u64, u64>) {
        for record in &mut self.records {
            if let Record::Run(run) = record {
                let completed = completed.get(&run.number).copied().unwrap_or(0);
                run.end.get_or_insert_with(|| End::replaced(at, completed));
            }
        }
    }

    /// Prevents all existing runs from being reopened.
    pub fn prevent_reopening(&mut self) {
        for record in &mut self.records {
            if let Record::Run(run) = record {
                run.standing = false;
            }
        }
    }

    /// Records skipped times. They are merged with the previous record if it has the same reason.
    pub fn omit(&mut self, first: Timestamp, last: Timestamp, count: u64, why: Why) {
        if let Some(Record::Omission(before)) = self.records.last_mut()
            && before.why == why
        {
            before.last = last;
            before.count = before.count.saturating_add(count);
            return;
        }
        self.records.push(Record::Omission(Omission {
            first,
            last,
            count,
            why,
        }));
    }

    /// Decides where the schedule continues after the clock has jumped to `now`. `specified_at` is
    /// when the job's spec was last changed.
    pub(crate) fn follow_clock(&mut self, now: Timestamp, specified_at: Option<Timestamp>) {
        let horizon = now + CATCH_UP_MAX;
        if self.decided_until > horizon {
            self.decided_until = now;
            return;
        }
        // A clock that was behind for a while passes times again that the history already covers,
        // or that came before the schedule existed.
        let decided = self.records.iter().filter_map(|record| match record {
            Record::Run(Run {
                cause: Cause::Due(at),
                ..
            }) => Some(*at),
            Record::Run(_) => None,
            Record::Omission(omission) => Some(omission.last),
        });
        self.decided_until = decided
            .filter(|at| *at <= horizon)
            .chain(specified_at.filter(|at| *at <= now))
            .fold(self.decided_until.min(now), Timestamp::max);
    }

    /// Drops the oldest records beyond `keep`. The newest run is never dropped. Neither are active
    /// runs, which do not count towards the limit.
    pub fn trim(&mut self, keep: u64) {
        let keep = usize::try_from(keep).unwrap_or(usize::MAX);
        let live = self.live_runs().count();
        let mut surplus = self.records.len().saturating_sub(live + keep);
        let newest = self.iteration;
        self.records.retain(|record| {
            let is_protected = match record {
                Record::Run(run) => run.end.is_none() || run.number == newest,
                Record::Omission(_) => false,
            };
            let is_pruned = surplus > 0 && !is_protected;
            surplus -= usize::from(is_pruned);
            !is_pruned
        });
    }
}

impl End {
    pub const fn replaced(at: Timestamp, completed: u64) -> Self {
        Self {
            at,
            outcome: Outcome::Replaced,
            completed,
            failed: 0,
            err: String::new(),
            exit_code: None,
            completed_indexes: Vec::new(),
            failed_indexes: Vec::new(),
        }
    }
}

/// How many slots of each run have a task that completed.
pub fn completed_by_run<'a>(tasks: impl Iterator<Item = &'a Arc<Task>>) -> BTreeMap<u64, u64> {
    let slots: BTreeSet<(u64, Slot)> = tasks
        .filter(|task| task.status.state == TaskState::Complete)
        .filter_map(|task| Some((task.slot.run()?, task.slot)))
        .collect();
    let mut counts = BTreeMap::new();
    for (run, _) in slots {
        *counts.entry(run).or_default() += 1;
    }
    counts
}

/// Returns how many history records a job with this spec keeps.
pub fn records_kept(spec: &ServiceSpec) -> u64 {
    spec.schedule()
        .map_or(Schedule::HISTORY_RUNS, Schedule::history_runs)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(ends: &[bool]) -> Job {
        let mut job = Job::default();
        for (number, ended) in (1..).zip(ends) {
            job.start(Cause::Due(Timestamp(number)), 1, false, Timestamp(number));
            if *ended {
                job.set_end(
                    number.unsigned_abs(),
                    Some(End::replaced(Timestamp(number), 0)),
                );
            }
        }
        job
    }

    #[test]
    fn active_and_newest_runs_are_never_pruned() {
        let mut job = job(&[true, false, true, true]);
        job.trim(2);
        let numbers: Vec<u64> = job.runs().map(|run| run.number).collect();
        assert_eq!(numbers, [2, 3, 4]);
        job.trim(0);
        let numbers: Vec<u64> = job.runs().map(|run| run.number).collect();
        assert_eq!(numbers, [2, 4]);
    }

    #[test]
    fn skipped_times_with_the_same_reason_share_a_record() {
        let mut job = job(&[false]);
        for time in 1..=3 {
            let why = Why::Overlap { run: 1 };
            job.omit(Timestamp(time), Timestamp(time), 1, why);
        }
        job.omit(Timestamp(4), Timestamp(9), 5, Why::Missed);
        let omissions: Vec<(i64, i64, u64)> = job
            .records
            .iter()
            .filter_map(|record| match record {
                Record::Omission(it) => Some((it.first.0, it.last.0, it.count)),
                Record::Run(_) => None,
            })
            .collect();
        assert_eq!(omissions, [(1, 3, 3), (4, 9, 5)]);
    }
}
