//! Decides when an assignment no longer waits for the proxy's requests to removed backends.

use std::collections::VecDeque;
use std::time::Duration;

use swarmr_state::assignment::Stamp;
use tokio::time::Instant;

/// The longest wait. The leader gives up on a node's confirmation after 10 s.
const TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Debug, Default)]
pub(super) struct Draining {
    /// Oldest first. It holds the configurations of the last `TIMEOUT` at most.
    pending: VecDeque<Pending>,
    /// The newest configuration that is no longer waited for, and its newest assignment.
    version: u64,
    stamp: Stamp,
}

#[derive(Debug)]
struct Pending {
    version: u64,
    stamp: Stamp,
    deadline: Instant,
}

impl Draining {
    /// Records that the assignment `stamp` has produced the proxy's configuration `version`.
    pub(super) fn submit(&mut self, stamp: Stamp, version: u64, now: Instant) {
        match self.pending.back_mut() {
            Some(last) if last.version == version => last.stamp = stamp,
            _ => self.pending.push_back(Pending {
                version,
                stamp,
                deadline: now + TIMEOUT,
            }),
        }
    }

    /// Returns the newest assignment that may be confirmed, given the newest `drained` version.
    pub(super) fn advance(&mut self, drained: u64, now: Instant) -> Stamp {
        while let Some(first) = self.pending.front()
            && (first.version <= drained.max(self.version) || first.deadline <= now)
        {
            self.version = first.version;
            self.stamp = first.stamp;
            self.pending.pop_front();
        }
        self.stamp
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.pending.front().map(|first| first.deadline)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn stamp(revision: u64) -> Stamp {
        Stamp { term: 1, revision }
    }

    #[test]
    fn each_assignment_waits_for_its_own_version() {
        let mut draining = Draining::default();
        let now = Instant::now();
        for (revision, version) in [(1, 1), (2, 1), (3, 2)] {
            draining.submit(stamp(revision), version, now);
        }
        let confirmed = [0, 1, 2].map(|drained| draining.advance(drained, now));
        assert_eq!(confirmed, [Stamp::default(), stamp(2), stamp(3)]);
        assert_eq!(draining.deadline(), None);
    }

    #[test]
    fn later_assignments_do_not_extend_the_wait() {
        let mut draining = Draining::default();
        let start = Instant::now();
        draining.submit(stamp(1), 1, start);
        draining.submit(stamp(2), 2, start + TIMEOUT / 2);
        assert_eq!(draining.deadline(), Some(start + TIMEOUT));
        assert_eq!(draining.advance(0, start + TIMEOUT), stamp(1));
        let later = start + TIMEOUT * 2;
        assert_eq!(draining.advance(0, later), stamp(2));
        // The endless request has had its time, so an unrelated change is confirmed at once.
        draining.submit(stamp(3), 2, later);
        assert_eq!(draining.advance(0, later), stamp(3));
    }
}
