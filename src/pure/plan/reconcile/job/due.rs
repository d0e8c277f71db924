//! Scheduled runs: determines which times are due, and whether each is run or skipped.

use std::collections::BTreeMap;

use swarmr_spec::schedule::{Clock, Concurrency};
use swarmr_spec::{Nanos, Schedule, Timestamp};
use swarmr_state::Job;
use swarmr_state::objects::job::{Cause, Why, completed_by_run};

use crate::reconcile::depends;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::wait::Wait;

/// Maximum number of missed scheduled times that are counted. If there are more, the reported count
/// is a lower bound.
const MISSED_MAX: usize = 1_000;
/// How long schedules wait after a jump of the clock, so that a clock that is wrong only for a
/// moment starts no run.
const AFTER_JUMP: Nanos = Nanos::from_secs(10);
/// How often a run that awaits a migration checks for the end of the release, which touches no service.
const RELEASE_POLL: Nanos = Nanos::from_secs(5);

/// Starts the run that is due, or records why it was skipped. Returns whether a run was started.
///
/// A scheduled time is marked as handled in the same change that starts its run, so no leader
/// starts that run twice.
pub(super) fn start(reconciler: &mut ServiceReconciler<'_>) -> bool {
    let Some(schedule) = reconciler.service.spec.schedule() else {
        return false;
    };
    if schedule.suspended {
        reconciler.wait(Wait::Suspended);
        return false;
    }
    let clock = match schedule.clock() {
        Ok(clock) => clock,
        Err(error) => {
            // The schedule was written by a newer release, which accepts schedules that this one
            // cannot parse.
            reconciler.wait(Wait::NoTimes(error.to_string()));
            return false;
        }
    };
    let now = reconciler.now;
    let version = reconciler.service.spec_version;
    let Some(since) = reconciler.job.as_ref().map(|job| job.decided_until) else {
        return false;
    };
    // The wait must not make a run miss its window.
    let wait = AFTER_JUMP.min(Nanos(schedule.missed_window().0 / 2));
    let held_until = reconciler.state.clock_jumped_at().map(|at| at + wait);
    let release = depends::changing_release(reconciler);
    // Nor must the wait for a migration.
    let extended = release.map(|active| Schedule {
        missed_window: Some(
            schedule
                .missed_window()
                .max(now - active.release.meta.created_at),
        ),
        ..schedule.clone()
    });
    let due = Due::at(now, since, &clock, extended.as_ref().unwrap_or(schedule));
    // A run keeps the spec that it starts with, which may yet be rolled back.
    if due.is_some()
        && release.is_some()
        && let Some(unmet) = depends::unfinished_migration(reconciler)
    {
        reconciler.wake(now + RELEASE_POLL);
        reconciler.wait(Wait::Dependency(unmet));
        return false;
    }
    if let Some(until) = held_until.filter(|until| *until > now && due.is_some()) {
        reconciler.wake(until);
        reconciler.wait(Wait::NextRun(until));
        return false;
    }
    let completed = match &due {
        Some(_) => completed_by_run(reconciler.tasks()),
        None => BTreeMap::new(),
    };
    let Some(job) = reconciler.job.as_mut() else {
        return false;
    };
    let started = due.is_some_and(|due| due.decide(job, schedule, version, &completed, now));
    let latest = now.max(job.decided_until);
    if let Some(next) = clock.after(latest) {
        reconciler.wake(next);
        reconciler.wait(Wait::NextRun(next));
    }
    started
}

/// The scheduled times that have become due since the last one that was handled.
#[derive(Debug, PartialEq, Eq)]
struct Due {
    /// The scheduled times that are too long ago to run: the first, the last, and their count.
    missed: Option<(Timestamp, Timestamp, u64)>,
    /// The time for which a run should start.
    run: Option<Timestamp>,
    /// The latest due time.
    last: Timestamp,
}

impl Due {
    /// Collects the scheduled times after `since` and up to `now`. Returns `None` if there are
    /// none. If there are several, only the last one gets a run.
    fn at(now: Timestamp, since: Timestamp, clock: &Clock, schedule: &Schedule) -> Option<Self> {
        let times: Vec<Timestamp> = clock
            .times_after(since)
            .take_while(|time| *time <= now)
            .take(MISSED_MAX)
            .collect();
        let first = *times.first()?;
        let counted = *times.last()?;
        let last = clock.last_between(counted, now).unwrap_or(counted);
        let in_time = now - last <= schedule.missed_window();
        let mut late = &times[..];
        if in_time && last == counted {
            late = &late[..late.len() - 1];
        }
        let missed = late.last().map(|end| {
            let end = if in_time { *end } else { last };
            (first, end, late.len() as u64)
        });
        Some(Self {
            missed,
            run: in_time.then_some(last),
            last,
        })
    }

    /// Records the outcome of these times in `job`. Returns whether a run was started.
    fn decide(
        self,
        job: &mut Job,
        schedule: &Schedule,
        version: u64,
        completed: &BTreeMap<u64, u64>,
        now: Timestamp,
    ) -> bool {
        job.decided_until = self.last;
        if let Some((first, last, count)) = self.missed {
            job.omit(first, last, count, Why::Missed);
        }
        let Some(due) = self.run else { return false };
        let live: Vec<u64> = job.live_runs().map(|run| run.number).collect();
        let runs = live.len() as u64;
        let skip_reason = match (schedule.concurrency, live.first()) {
            (_, None) => None,
            (Concurrency::Forbid, Some(run)) => Some(Why::Overlap { run: *run }),
            (Concurrency::Allow, Some(_)) => {
                (runs >= Schedule::MOST_AT_ONCE).then_some(Why::TooMany { runs })
            }
            (Concurrency::Replace, Some(_)) => {
                job.replace_live_runs(now, completed);
                None
            }
        };
        match skip_reason {
            Some(why) => job.omit(due, due, 1, why),
            None => {
                job.start(Cause::Due(due), version, false, now);
            }
        }
        skip_reason.is_none()
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::Nanos;

    use super::*;

    fn minutes(count: i64) -> Timestamp {
        Timestamp(count * 60_000_000_000)
    }

    fn due(cron: &str, since: i64, now: i64, window: i64) -> Option<Due> {
        let schedule = Schedule {
            cron: cron.to_owned(),
            missed_window: Some(Nanos::from_secs(window * 60)),
            ..Schedule::default()
        };
        let clock = schedule.clock().unwrap();
        Due::at(minutes(now), minutes(since), &clock, &schedule)
    }

    #[test]
    fn only_the_latest_due_time_runs_within_the_deadline() {
        assert_eq!(due("*/10 * * * *", 0, 9, 5), None);
        let one = due("*/10 * * * *", 0, 10, 5).unwrap();
        assert_eq!((one.missed, one.run), (None, Some(minutes(10))));
        let some = due("*/10 * * * *", 0, 34, 5).unwrap();
        let missed = Some((minutes(10), minutes(20), 2));
        assert_eq!((some.missed, some.run), (missed, Some(minutes(30))));
        let late = due("*/10 * * * *", 0, 36, 5).unwrap();
        let missed = Some((minutes(10), minutes(30), 3));
        assert_eq!((late.missed, late.run), (missed, None));
        assert_eq!(late.last, minutes(30));
    }

    #[test]
    fn missed_run_count_is_capped() {
        let year = 366 * 24 * 60;
        let due = due("* * * * *", 0, year, 5).unwrap();
        assert_eq!(due.run, Some(minutes(year)));
        assert_eq!(due.last, minutes(year));
        let (first, _, count) = due.missed.unwrap();
        assert_eq!((first, count), (minutes(1), 1_000));
    }
}
