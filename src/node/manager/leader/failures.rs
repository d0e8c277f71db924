//! Tracks the leader's loops whose attempts keep failing, for `swarmr status` and alerts.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use swarmr_protocol::status::FailingLoop;
use tokio::time::Instant;

/// Failures are not reported before this time, because retries end most of them.
const REPORT_AFTER: Duration = Duration::from_secs(5);

/// The activities whose last attempt failed. Clones share the list.
#[derive(Debug, Clone, Default)]
pub(crate) struct Failures(Arc<Mutex<BTreeMap<String, Failure>>>);

#[derive(Debug)]
struct Failure {
    since: Instant,
    error: String,
}

impl Failures {
    /// Records a failed attempt. `activity` completes the phrase "the leader keeps failing at".
    pub(crate) fn failed(&self, activity: &str, error: impl Display) {
        let error = error.to_string();
        tracing::debug!(activity, error, "attempt failed");
        let mut failures = self.0.lock();
        let since = failures
            .get(activity)
            .map_or_else(Instant::now, |it| it.since);
        failures.insert(activity.to_owned(), Failure { since, error });
    }

    /// Records that an activity has succeeded, or is no longer needed.
    pub(crate) fn clear(&self, activity: &str) {
        self.0.lock().remove(activity);
    }

    /// Returns the activities that have been failing for a while at `now`.
    pub(crate) fn persistent(&self, now: Instant) -> Vec<FailingLoop> {
        let failures = self.0.lock();
        let all = failures.iter().map(|(activity, failure)| FailingLoop {
            activity: activity.clone(),
            error: failure.error.clone(),
            failing_for: now.duration_since(failure.since),
        });
        all.filter(|it| it.failing_for >= REPORT_AFTER).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn persistent_failure_is_reported_with_its_latest_error_until_it_ends() {
        let failures = Failures::default();
        let start = Instant::now();
        failures.failed("scheduling", "first");
        failures.failed("scheduling", "second");
        assert_eq!(failures.persistent(start), []);
        let later = Instant::now() + REPORT_AFTER;
        let errors: Vec<_> = failures
            .persistent(later)
            .into_iter()
            .map(|it| it.error)
            .collect();
        assert_eq!(errors, ["second"]);
        failures.clear("scheduling");
        assert_eq!(failures.persistent(later), []);
    }
}
