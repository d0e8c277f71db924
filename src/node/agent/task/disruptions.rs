//! The tasks whose containers were frozen or disconnected from outside, and what to do about each.

use std::collections::BTreeMap;
use std::time::Duration;

use swarmr_runtime::disruption::Disruption;
use swarmr_spec::TaskId;
use swarmr_state::objects::task::ContainerStatus;
use tokio::time::Instant;

/// A disruption counts once it has lasted this long. A check can meet a container that is exiting,
/// or a pause of swarmr's own that begins and ends during the check.
const CONFIRM_AFTER: Duration = Duration::from_millis(400);
/// A disconnected task is replaced after this time, unless it was connected again.
const REPLACE_AFTER: Duration = Duration::from_secs(5);
/// A frozen container is resumed after this time, which lets `docker commit` and short backups end.
const RESUME_AFTER: Duration = Duration::from_secs(30);
/// Interval between attempts to resume a container.
const RESUME_INTERVAL: Duration = Duration::from_secs(5);
/// A task is replaced after this many attempts that had no effect.
const RESUME_ATTEMPTS: u32 = 3;

/// A confirmed disruption of a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DisruptedTask {
    pub(crate) container: ContainerStatus,
    pub(crate) disruption: Disruption,
    /// Whether the task stays in load balancing. Clients are better off waiting for a frozen task
    /// than being refused by a service that has no other.
    pub(crate) keeps_traffic: bool,
    /// Whether it cannot be repaired, so that the container must be replaced.
    pub(crate) is_fatal: bool,
}

pub(crate) type DisruptedTasks = BTreeMap<TaskId, DisruptedTask>;

/// A disruption that every check has found since `since`.
#[derive(Debug)]
pub(crate) struct Episode {
    pub(crate) container: ContainerStatus,
    disruption: Disruption,
    since: Instant,
    resume_at: Instant,
    attempts: u32,
}

impl Episode {
    /// Continues `before` if that is the same disruption, and otherwise begins a new episode.
    pub(crate) fn follow(
        before: Option<Self>,
        container: &ContainerStatus,
        disruption: Disruption,
        now: Instant,
    ) -> Self {
        let same =
            before.filter(|it| it.container.id == container.id && it.disruption == disruption);
        same.unwrap_or_else(|| Self {
            container: container.clone(),
            disruption,
            since: now,
            resume_at: now + RESUME_AFTER,
            attempts: 0,
        })
    }

    pub(crate) fn needs_resume(&self, now: Instant) -> bool {
        !self.is_disconnected() && now >= self.resume_at && self.attempts < RESUME_ATTEMPTS
    }

    /// An attempt does not count if the engine was unavailable, because it could not replace the
    /// container either.
    pub(crate) fn record_resume(&mut self, counts: bool, now: Instant) {
        self.resume_at = now + RESUME_INTERVAL;
        self.attempts += u32::from(counts);
    }

    /// Returns `None` until the disruption is confirmed. `has_alternative` is whether the task's
    /// clients can use another.
    pub(crate) fn verdict(&self, now: Instant, has_alternative: bool) -> Option<DisruptedTask> {
        let age = now - self.since;
        (age >= CONFIRM_AFTER).then(|| DisruptedTask {
            container: self.container.clone(),
            disruption: self.disruption,
            keeps_traffic: !has_alternative && !self.is_disconnected(),
            is_fatal: if self.is_disconnected() {
                age >= REPLACE_AFTER
            } else {
                self.attempts >= RESUME_ATTEMPTS && now >= self.resume_at
            },
        })
    }

    const fn is_disconnected(&self) -> bool {
        matches!(self.disruption, Disruption::Disconnected(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_that_stays_frozen_is_replaced_unless_the_engine_is_down() {
        for (counts, is_fatal) in [(true, true), (false, false)] {
            let start = Instant::now();
            let container = ContainerStatus::default();
            let mut episode = Episode::follow(None, &container, Disruption::Frozen, start);
            assert_eq!(episode.verdict(start, true), None);
            assert!(!episode.needs_resume(start + RESUME_AFTER / 2));
            let mut now = start + RESUME_AFTER;
            for _ in 0..RESUME_ATTEMPTS {
                assert!(episode.needs_resume(now));
                episode.record_resume(counts, now);
                assert!(
                    !episode.needs_resume(now) && !episode.verdict(now, true).unwrap().is_fatal
                );
                now += RESUME_INTERVAL;
            }
            assert_eq!(episode.verdict(now, true).unwrap().is_fatal, is_fatal);
        }
    }
}
