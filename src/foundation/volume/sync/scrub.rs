//! The schedule on which files are read in full, even without a sign of change.

use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};

use crate::path::TreePath;

/// Gives each path a random time in a period, so that no round has to read a whole volume.
#[derive(Debug)]
pub(super) struct Scrub {
    hasher: RandomState,
    began: Instant,
    done_until: Duration,
}

impl Default for Scrub {
    fn default() -> Self {
        Self {
            hasher: RandomState::new(),
            began: Instant::now(),
            done_until: Duration::ZERO,
        }
    }
}

impl Scrub {
    /// Returns a test of whether a path's time has come since the last call.
    pub(super) fn advance(&mut self, period: Duration) -> impl Fn(&TreePath) -> bool {
        let period = period.as_nanos().max(1);
        let from = std::mem::replace(&mut self.done_until, self.began.elapsed());
        move |path| {
            let phase = u128::from(self.hasher.hash_one(path));
            (phase + from.as_nanos()) / period != (phase + self.done_until.as_nanos()) / period
        }
    }
}
