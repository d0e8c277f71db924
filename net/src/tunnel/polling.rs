//! The policy for polling briefly after a packet instead of sleeping. Pure.
//!
//! Waking an idle CPU can take longer than a round trip between two hosts, above all in a virtual
//! machine. Polling avoids that only if the next packet comes soon, so each poll that fails doubles
//! the number of waits that sleep at once. An idle tunnel never polls.

use std::time::Duration;

/// Maximum duration of one poll.
pub(super) const WINDOW: Duration = Duration::from_micros(100);
/// Maximum number of waits between two polls.
const MAX_BACKOFF: u32 = 255;

#[derive(Debug, Default)]
pub(super) struct Polling {
    /// Number of waits to skip after the next failure.
    backoff: u32,
    /// Number of waits until the next poll.
    skipped: u32,
}

impl Polling {
    /// Returns whether the wait that is about to start should poll.
    pub(super) fn is_due(&mut self) -> bool {
        let is_due = self.skipped == 0;
        self.skipped = self.skipped.saturating_sub(1);
        is_due
    }

    /// Records how long a poll took. It also fails if other threads kept the CPU for too long,
    /// because a sleeping thread would have preempted them.
    pub(super) fn record(&mut self, elapsed: Duration) {
        if elapsed < WINDOW {
            self.backoff /= 2;
        } else {
            self.skipped = self.backoff;
            self.backoff = (self.backoff * 2 + 1).min(MAX_BACKOFF);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of `waits` poll if each packet comes `gap` after the last.
    fn polls(polling: &mut Polling, waits: u32, gap: Duration) -> u32 {
        let mut polls = 0;
        for _ in 0..waits {
            if polling.is_due() {
                polling.record(gap.min(WINDOW));
                polls += 1;
            }
        }
        polls
    }

    #[test]
    fn sparse_traffic_rarely_polls_and_dense_traffic_resumes_it() {
        let mut polling = Polling::default();
        assert!(polls(&mut polling, 10_000, WINDOW * 2) < 50);
        polls(&mut polling, MAX_BACKOFF, WINDOW / 2);
        assert_eq!(polls(&mut polling, 1000, WINDOW / 2), 1000);
        // A single pause does not interrupt it.
        assert_eq!(polls(&mut polling, 1, WINDOW * 2), 1);
        assert!(polling.is_due());
    }
}
