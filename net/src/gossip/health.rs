//! Lifeguard's local health score, which measures how reliable this node's own observations are.

use std::time::Duration;

/// This node's local health score, where 0 is healthy. The score rises when this node was stalled,
/// was suspected by others, or got no response to its requests for indirect probes. A higher score
/// lengthens its timeouts.
#[derive(Debug, Default)]
pub(super) struct Health {
    score: u32,
}

const MAX_SCORE: u32 = 4;

impl Health {
    pub(super) fn degrade(&mut self) {
        self.score = MAX_SCORE.min(self.score + 1);
    }

    pub(super) fn improve(&mut self) {
        self.score = self.score.saturating_sub(1);
    }

    /// Scales a timeout by the score.
    pub(super) fn scale_timeout(&self, time: Duration) -> Duration {
        time + time.mul_f64(0.25) * self.score
    }
}
