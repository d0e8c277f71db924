//! Decides whether an update is rolled back because too many routed requests to its new tasks fail.
//!
//! The decision needs no history, because the proxies count each task's requests from its start. A
//! new leader therefore reaches the same decision.

use std::collections::BTreeMap;

use swarmr_spec::{ServiceId, TaskId};
use swarmr_state::{Op, Service, State};

/// The number of requests below which an error rate is not meaningful.
const MIN_REQUESTS: u64 = 20;

/// The routed requests that a task has received, and how many of them failed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RequestCounts {
    pub requests: u64,
    pub errors: u64,
}

impl RequestCounts {
    /// Adds counts that a node has reported, and that may be out of range.
    pub fn add(&mut self, requests: u64, errors: u64) {
        self.requests = self.requests.saturating_add(requests);
        self.errors = self.errors.saturating_add(errors.min(requests));
    }
}

/// Returns the maximum error rate of the service's update, if one is unfinished and has a maximum.
/// Rollbacks and restarts have no earlier spec to return to.
pub fn error_rate_limit(service: &Service) -> Option<f64> {
    let is_update = service.rollout.as_ref()?.is_update();
    service.spec.max_error_rate().filter(|_| is_update)
}

/// Returns the operation that rolls the service's update back, if its error rate is too high.
pub fn check_error_rate(
    state: &State,
    id: ServiceId,
    counts: &BTreeMap<TaskId, RequestCounts>,
) -> Option<Op> {
    let service = state.service(id)?;
    let limit = error_rate_limit(service)?;
    let spec_version = service.spec_version;
    let tasks = state.tasks_of(id);
    let new_tasks = tasks.filter(|task| task.spec_version == spec_version);
    let mut total = RequestCounts::default();
    for counts in new_tasks.filter_map(|task| counts.get(&task.id)) {
        total.add(counts.requests, counts.errors);
    }
    let RequestCounts { requests, errors } = total;
    exceeds(total, limit).then(|| Op::FailRollout {
        id,
        spec_version,
        reason: format!(
            "{errors} of {requests} requests to the new tasks failed ({}; the maximum is {})",
            percent(errors as f64 / requests as f64),
            percent(limit)
        ),
    })
}

/// The tolerated number of errors is rounded up, so that a single error among the first requests
/// does not exceed a small limit.
fn exceeds(counts: RequestCounts, limit: f64) -> bool {
    // The subtraction keeps a product such as 0.07 * 100 from being rounded up to 8.
    let tolerated = (limit * counts.requests as f64 - 1e-6).ceil();
    counts.requests >= MIN_REQUESTS && counts.errors as f64 > tolerated
}

fn percent(ratio: f64) -> String {
    let digits = format!("{:.3}", ratio * 100.0);
    format!("{}%", digits.trim_end_matches('0').trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_exceeded_only_with_enough_requests_and_errors() {
        for (errors, requests, limit, expected) in [
            (19, 19, 0.05, false),
            (20, 20, 0.05, true),
            (7, 100, 0.07, false),
            (8, 100, 0.07, true),
            (1, 20, 0.001, false),
            (2, 20, 0.001, true),
            (0, 20, 0.0, false),
            (1, 1_000, 0.0, true),
            (50, 50, 1.0, false),
        ] {
            let found = exceeds(RequestCounts { requests, errors }, limit);
            assert_eq!(found, expected, "{errors} of {requests} at {limit}");
        }
    }
}
