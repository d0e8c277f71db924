//! Counters for the log's disk I/O.

use std::array;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crate::timing::FlushTimes;

/// Histogram buckets for flush latency, from a fast disk to one slow enough to cause elections.
const BOUNDS: [Duration; 12] = {
    let us = Duration::from_micros;
    [
        us(100),
        us(250),
        us(500),
        us(1_000),
        us(2_500),
        us(5_000),
        us(10_000),
        us(25_000),
        us(50_000),
        us(100_000),
        us(250_000),
        us(1_000_000),
    ]
};

/// Write statistics since the log was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogStats {
    pub records: u64,
    pub bytes: u64,
    pub flushes: u64,
    /// Total time spent in flushes. `flush_max` is the longest single flush.
    pub flush_total: Duration,
    pub flush_max: Duration,
    /// Cumulative histogram: the number of flushes that took at most each duration, shortest first.
    pub flushes_within: [(Duration, u64); BOUNDS.len()],
}

#[derive(Debug, Default)]
pub(super) struct Counters {
    records: AtomicU64,
    bytes: AtomicU64,
    flushes: AtomicU64,
    flush_micros: AtomicU64,
    flush_max_micros: AtomicU64,
    /// Number of flushes per bucket, not cumulative.
    flushes_between: [AtomicU64; BOUNDS.len()],
    pub(super) flush_times: Arc<FlushTimes>,
}

impl Counters {
    pub(super) fn record_write(&self, records: usize, bytes: usize) {
        self.records.fetch_add(records as u64, Relaxed);
        self.bytes.fetch_add(bytes as u64, Relaxed);
    }

    pub(super) fn record_flush(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.flushes.fetch_add(1, Relaxed);
        self.flush_micros.fetch_add(micros, Relaxed);
        self.flush_max_micros.fetch_max(micros, Relaxed);
        let bucket = BOUNDS.partition_point(|bound| *bound < took);
        if let Some(counter) = self.flushes_between.get(bucket) {
            counter.fetch_add(1, Relaxed);
        }
    }

    pub(super) fn read(&self) -> LogStats {
        let mut within = 0;
        LogStats {
            records: self.records.load(Relaxed),
            bytes: self.bytes.load(Relaxed),
            flushes: self.flushes.load(Relaxed),
            flush_total: Duration::from_micros(self.flush_micros.load(Relaxed)),
            flush_max: Duration::from_micros(self.flush_max_micros.load(Relaxed)),
            flushes_within: array::from_fn(|bucket| {
                within += self.flushes_between[bucket].load(Relaxed);
                (BOUNDS[bucket], within)
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flushes_are_counted_by_how_long_they_took() {
        let counters = Counters::default();
        for micros in [80, 100, 101, 3_000, 9_000_000] {
            counters.record_flush(Duration::from_micros(micros));
        }
        let stats = counters.read();
        let within = |micros| {
            let bound = Duration::from_micros(micros);
            let mut all = stats.flushes_within.iter();
            all.find(|(it, _)| *it == bound).map(|(_, count)| *count)
        };
        assert_eq!(within(100), Some(2));
        assert_eq!(within(2_500), Some(3));
        assert_eq!(within(1_000_000), Some(4), "one took longer than any");
        assert_eq!(stats.flushes, 5);
    }
}
