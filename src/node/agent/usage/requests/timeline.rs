//! Requests summed over periods of wall-clock time, so that those of all nodes line up.

use swarmr_protocol::load::RequestSummary;
use swarmr_spec::Timestamp;

/// The periods of `STEP_S` seconds that had requests, as far back as `KEPT_S` seconds.
#[derive(Debug, Default)]
pub(super) struct Timeline<const STEP_S: u32, const KEPT_S: u32>(Vec<(Timestamp, RequestSummary)>);

impl<const STEP_S: u32, const KEPT_S: u32> Timeline<STEP_S, KEPT_S> {
    const STEP_NS: i64 = STEP_S as i64 * 1_000_000_000;
    const KEPT_NS: i64 = KEPT_S as i64 * 1_000_000_000;

    pub(super) fn add(&mut self, now: Timestamp, requests: &RequestSummary) {
        let start = Timestamp(now.0 - now.0.rem_euclid(Self::STEP_NS));
        match self.0.last_mut() {
            Some((last, sum)) if *last == start => sum.add(requests),
            _ => {
                // Later periods exist after the clock was set back.
                let is_kept = |other: Timestamp| (1..=Self::KEPT_NS).contains(&(start - other).0);
                self.0.retain(|(other, _)| is_kept(*other));
                self.0.reserve_exact(1);
                self.0.push((start, *requests));
            }
        }
    }

    /// Returns the periods that end after `since`, each with its start.
    pub(super) fn steps(
        &self,
        since: Timestamp,
    ) -> impl Iterator<Item = (Timestamp, RequestSummary)> {
        let all = self.0.iter().copied();
        all.filter(move |(start, _)| (since - *start).0 < Self::STEP_NS)
    }

    pub(super) fn sum(&self, since: Timestamp) -> RequestSummary {
        let mut sum = RequestSummary::default();
        self.steps(since).for_each(|(_, it)| sum.add(&it));
        sum
    }
}
