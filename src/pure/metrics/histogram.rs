//! Latency histograms.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Bucket bounds, from the time of an in-memory read to longer than a client waits.
const BOUNDS: [Duration; 14] = {
    let us = Duration::from_micros;
    [
        us(500),
        us(1_000),
        us(2_500),
        us(5_000),
        us(10_000),
        us(25_000),
        us(50_000),
        us(100_000),
        us(250_000),
        us(500_000),
        us(1_000_000),
        us(2_500_000),
        us(5_000_000),
        us(10_000_000),
    ]
};

/// Records durations from any thread.
#[derive(Debug, Default)]
pub struct Histogram {
    /// Count per bucket: above the previous bound, up to and including this one.
    bucket_counts: [AtomicU64; BOUNDS.len()],
    count: AtomicU64,
    sum_us: AtomicU64,
}

/// A snapshot of a histogram.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Distribution {
    /// Cumulative count for each upper bound, in ascending order.
    pub within: Vec<(Duration, u64)>,
    /// Total number of observations.
    pub count: u64,
    pub sum: Duration,
}

impl Histogram {
    pub fn note(&self, duration: Duration) {
        let bucket = BOUNDS.partition_point(|bound| *bound < duration);
        if let Some(counter) = self.bucket_counts.get(bucket) {
            counter.fetch_add(1, Relaxed);
        }
        self.count.fetch_add(1, Relaxed);
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.sum_us.fetch_add(micros, Relaxed);
    }

    pub fn read(&self) -> Distribution {
        let mut cumulative = 0;
        let within = BOUNDS
            .iter()
            .zip(&self.bucket_counts)
            .map(|(bound, counter)| {
                cumulative += counter.load(Relaxed);
                (*bound, cumulative)
            });
        Distribution {
            within: within.collect(),
            // Concurrent observations must not make a bucket exceed the total.
            count: self.count.load(Relaxed).max(cumulative),
            sum: Duration::from_micros(self.sum_us.load(Relaxed)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative() {
        let histogram = Histogram::default();
        for millis in [1, 2, 300, 60_000] {
            histogram.note(Duration::from_millis(millis));
        }
        let snapshot = histogram.read();
        let within = |millis| {
            let bound = Duration::from_millis(millis);
            let found = snapshot.within.iter().find(|(it, _)| *it == bound);
            found.map(|(_, count)| *count)
        };
        assert_eq!(
            (within(1), within(5), within(500)),
            (Some(1), Some(2), Some(3))
        );
        assert_eq!(within(10_000), Some(3), "one took longer than any");
        assert_eq!(
            (snapshot.count, snapshot.sum),
            (4, Duration::from_millis(60_303))
        );
    }
}
