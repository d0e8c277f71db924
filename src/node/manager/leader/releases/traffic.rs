//! Compares a server's recent share of 5xx responses with what it had before a release.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use swarmr_plan::RequestCounts;
use swarmr_protocol::load::TaskRequests;
use swarmr_spec::{NodeId, TaskId};
use tokio::time::Instant;

/// How far back requests count as recent.
pub(super) const WINDOW: Duration = Duration::from_secs(5);
/// The errors beyond the earlier share must be at least this many, and above this share of the requests.
const EXTRA_ERRORS_MIN: f64 = 5.0;
const EXTRA_SHARE_MIN: f64 = 0.25;
/// The number of earlier requests that outweigh one failed request of the leader.
const ENOUGH_REQUESTS: u64 = 20;

/// Whether a task was created before a release, or by it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Generation {
    Old,
    New,
}

#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// Whether a route answered the leader with 5xx before the release.
    pub(super) had_failing_route: bool,
    /// The share of errors that the nodes reported when the release began. A long life hides an incident.
    pub(super) reported_share: f64,
    /// The requests of the old tasks until the release began.
    before: RequestCounts,
    nodes: BTreeSet<NodeId>,
    totals: BTreeMap<(NodeId, TaskId), RequestCounts>,
    /// The increases of the totals, oldest first.
    recent: VecDeque<(Instant, Generation, RequestCounts)>,
}

impl Traffic {
    /// Records the totals of one node's proxy.
    pub(super) fn record(
        &mut self,
        now: Instant,
        node: NodeId,
        tasks: &[(Generation, &TaskRequests)],
    ) {
        let is_first = self.nodes.insert(node);
        for (generation, task) in tasks {
            let total = RequestCounts {
                requests: task.requests,
                errors: task.errors,
            };
            let last = self.totals.insert((node, task.task), total);
            let last = last.unwrap_or_default();
            // The totals begin again when the proxy is restarted.
            let mut increase = RequestCounts::default();
            increase.add(
                total.requests.saturating_sub(last.requests),
                total.errors.saturating_sub(last.errors),
            );
            if is_first && *generation == Generation::Old {
                self.before.add(increase.requests, increase.errors);
            } else if increase.requests > 0 {
                self.recent.push_back((now, *generation, increase));
            }
        }
        self.recent.retain(|(at, ..)| now < *at + WINDOW);
    }

    pub(super) fn forget_recent(&mut self) {
        self.recent.clear();
    }

    pub(super) fn recent(&self, of: Generation) -> RequestCounts {
        let mut sum = RequestCounts::default();
        for (_, _, counts) in self.recent.iter().filter(|it| it.1 == of) {
            sum.add(counts.requests, counts.errors);
        }
        sum
    }

    /// Returns the recent requests of these tasks, if clearly more of them have failed than before.
    pub(super) fn excess(&self, of: Generation) -> Option<RequestCounts> {
        if self.had_failing_route && self.before.requests < ENOUGH_REQUESTS {
            return None;
        }
        let mut usual = error_share(self.before).max(self.reported_share);
        if of == Generation::New {
            usual = usual.max(error_share(self.recent(Generation::Old)));
        }
        let counts = self.recent(of);
        let requests = counts.requests as f64;
        let extra = counts.errors as f64 - usual * requests;
        (extra >= EXTRA_ERRORS_MIN && extra > EXTRA_SHARE_MIN * requests).then_some(counts)
    }
}

fn error_share(counts: RequestCounts) -> f64 {
    counts.errors as f64 / counts.requests.max(1) as f64
}

#[cfg(test)]
mod tests {
    use super::Generation::{New, Old};
    use super::*;

    const NODE: NodeId = NodeId::from_bits(1);

    /// `old` and `new` are the total errors and requests of one task each.
    fn record(traffic: &mut Traffic, now: Instant, old: (u64, u64), new: (u64, u64)) {
        let totals = |bits, (errors, requests)| TaskRequests {
            task: TaskId::from_bits(bits),
            requests,
            errors,
        };
        traffic.record(now, NODE, &[(Old, &totals(1, old)), (New, &totals(2, new))]);
    }

    #[test]
    fn only_clearly_more_errors_than_before_count() {
        // The old task before and during the release, and the new one.
        for (before, during, new, expected) in [
            ((0, 100), (0, 125), (25, 25), true),
            ((0, 0), (0, 0), (5, 5), true),
            ((0, 100), (0, 125), (12, 25), true),
            ((10, 100), (12, 125), (25, 25), true),
            ((0, 100), (0, 100), (4, 4), false),
            ((0, 100), (0, 100), (20, 100), false),
            ((30, 100), (30, 100), (12, 25), false),
            ((100, 100), (100, 100), (25, 25), false),
            ((0, 100), (25, 125), (25, 25), false),
        ] {
            let mut traffic = Traffic::default();
            let now = Instant::now();
            record(&mut traffic, now, before, (0, 0));
            record(&mut traffic, now, during, new);
            let is_excess = traffic.excess(New).is_some();
            assert_eq!(is_excess, expected, "{before:?} {during:?} {new:?}");
        }
    }

    #[test]
    fn errors_are_forgotten_after_the_window() {
        let mut traffic = Traffic::default();
        let now = Instant::now();
        record(&mut traffic, now, (0, 100), (0, 0));
        record(&mut traffic, now, (20, 120), (0, 0));
        assert!(traffic.excess(Old).is_some());
        record(&mut traffic, now + WINDOW, (20, 121), (0, 0));
        assert_eq!(traffic.excess(Old), None);
    }

    #[test]
    fn a_site_that_was_failing_may_keep_failing() {
        for (had_failing_route, reported_share) in [(true, 0.0), (false, 0.9)] {
            let mut traffic = Traffic {
                had_failing_route,
                reported_share,
                ..Traffic::default()
            };
            record(&mut traffic, Instant::now(), (0, 3), (50, 50));
            assert_eq!(traffic.excess(New), None);
        }
    }
}
