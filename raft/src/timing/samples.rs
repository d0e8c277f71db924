//! A window of the latest latency samples.

use std::time::Duration;

/// Number of samples in the window. Its median ignores two outliers.
pub(super) const WINDOW: usize = 5;

/// The latest samples, newest first. Missing ones count as zero.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Samples([Duration; WINDOW]);

impl Samples {
    pub(super) fn push(&mut self, sample: Duration) {
        self.0.rotate_right(1);
        self.0[0] = sample;
    }

    pub(super) fn median(&self) -> Duration {
        let mut sorted = self.0;
        sorted.sort_unstable();
        sorted[WINDOW / 2]
    }
}
