//! The delay between the polls of a wait.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// Polling lengthens a wait by at most one part in this many, or by [`DELAY_MIN`].
const DELAY_DIVISOR: u32 = 20;
const DELAY_MIN: Duration = Duration::from_millis(10);
const DELAY_MAX: Duration = Duration::from_millis(200);

/// Polls often while a wait is young, so that a short one ends promptly, and a long one costs little.
#[derive(Debug, Clone, Copy)]
pub struct PollTimer {
    started_at: Instant,
}

impl PollTimer {
    pub fn start() -> Self {
        Self {
            started_at: Instant::now(),
        }
    }

    /// Sleeps until the next poll is due.
    pub async fn tick(self) {
        sleep(delay(self.started_at.elapsed())).await;
    }
}

fn delay(waited: Duration) -> Duration {
    (waited / DELAY_DIVISOR).clamp(DELAY_MIN, DELAY_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns when the result that exists after `millis` is seen, and by which poll.
    fn seen(millis: u64) -> (u128, u32) {
        let mut waited = Duration::ZERO;
        let mut polls = 1;
        while waited < Duration::from_millis(millis) {
            waited += delay(waited);
            polls += 1;
        }
        (waited.as_millis(), polls)
    }

    #[test]
    fn short_wait_ends_promptly_and_a_long_one_polls_rarely() {
        assert_eq!(seen(25), (30, 4));
        assert!(seen(1_000).0 <= 1_050);
        assert!(seen(60_000).1 < 400);
    }
}
