//! An estimate of how long the log takes to make a batch durable.

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use super::samples::Samples;

/// How long an unusually slow flush raises the estimate.
const PEAK_MEMORY: Duration = Duration::from_secs(10);

/// The latest flush times. The log's writer records them, and the consensus tasks read them.
#[derive(Debug, Default)]
pub(crate) struct FlushTimes(Mutex<FlushHistory>);

#[derive(Debug, Default)]
struct FlushHistory {
    samples: Samples,
    /// The slowest recent flush, and when it ended.
    peak: Option<(Duration, Instant)>,
    running_since: Option<Instant>,
}

impl FlushTimes {
    pub(crate) fn begin(&self, now: Instant) {
        self.lock().running_since = Some(now);
    }

    pub(crate) fn end(&self, now: Instant) {
        let mut recorded = self.lock();
        let Some(since) = recorded.running_since.take() else {
            return;
        };
        let took = now.saturating_duration_since(since);
        recorded.samples.push(took);
        if took >= recorded.peak(now) {
            recorded.peak = Some((took, now));
        }
    }

    /// Returns the median flush time. The slowest recent flush and the one in progress count half,
    /// so that the estimate rises before a disk that has just become slow causes an election.
    pub(super) fn estimate(&self, now: Instant) -> Duration {
        let recorded = self.lock();
        let running = now.saturating_duration_since(recorded.running_since.unwrap_or(now));
        let slowest = recorded.peak(now).max(running);
        recorded.samples.median().max(slowest / 2)
    }

    fn lock(&self) -> MutexGuard<'_, FlushHistory> {
        self.0.lock().expect("lock poisoned")
    }
}

impl FlushHistory {
    fn peak(&self, now: Instant) -> Duration {
        match self.peak {
            Some((took, at)) if now.saturating_duration_since(at) < PEAK_MEMORY => took,
            _ => Duration::ZERO,
        }
    }
}
