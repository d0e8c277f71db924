//! A replacement for the parts of a histogram crate that openraft uses. The original builds 26 MB
//! of tables on first use. This one buckets values by bit length and needs no tables.

use std::fmt;
use std::marker::PhantomData;

/// One bucket for zero, and one for each bit length.
const BUCKETS: usize = 65;

/// Counts values by bit length.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    counts: [u64; BUCKETS],
    labels: PhantomData<T>,
}

/// Percentiles of the recorded values, each rounded up to a power of two minus one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PercentileStats {
    /// Number of recorded values.
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

/// Several histograms, displayed one per line.
#[derive(Debug, Clone, Default)]
pub struct AsciiChart {
    lines: Vec<(String, PercentileStats)>,
}

impl<T> Histogram<T> {
    pub fn new() -> Self {
        Self {
            counts: [0; BUCKETS],
            labels: PhantomData,
        }
    }

    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Records `value` with a count of `times`.
    pub fn record_n(&mut self, value: u64, times: u64) {
        let bits = (u64::BITS - value.leading_zeros()) as usize;
        if let Some(count) = self.counts.get_mut(bits) {
            *count = count.saturating_add(times);
        }
    }

    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.counts.iter().sum(),
            p0_1: self.quantile_upper_bound(1),
            p1: self.quantile_upper_bound(10),
            p5: self.quantile_upper_bound(50),
            p10: self.quantile_upper_bound(100),
            p50: self.quantile_upper_bound(500),
            p90: self.quantile_upper_bound(900),
            p99: self.quantile_upper_bound(990),
            p99_9: self.quantile_upper_bound(999),
        }
    }

    /// Returns the upper bound of the bucket that contains the given quantile.
    fn quantile_upper_bound(&self, thousandths: u128) -> u64 {
        let all: u128 = self.counts.iter().map(|count| u128::from(*count)).sum();
        let mut seen = 0;
        for (bits, count) in self.counts.iter().enumerate() {
            seen += u128::from(*count);
            if seen * 1000 >= all * thousandths && seen > 0 {
                return max_for_bits(bits);
            }
        }
        0
    }
}

/// Returns the largest value that fits in `bits` bits.
fn max_for_bits(bits: usize) -> u64 {
    let unused = u32::try_from(BUCKETS - 1 - bits).unwrap_or(0);
    u64::MAX.checked_shr(unused).unwrap_or(0)
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl AsciiChart {
    pub fn new() -> Self {
        Self::default()
    }

    #[must_use]
    pub fn add<T>(mut self, name: &str, histogram: Histogram<T>) -> Self {
        let line = (name.to_owned(), histogram.percentile_stats());
        self.lines.push(line);
        self
    }
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            samples,
            p50,
            p90,
            p99,
            p99_9,
            ..
        } = self;
        write!(
            f,
            "{samples} of p50 {p50}, p90 {p90}, p99 {p99}, p99.9 {p99_9}"
        )
    }
}

impl fmt::Display for AsciiChart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines
            .iter()
            .try_for_each(|(name, stats)| writeln!(f, "{name}: {stats}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_bucket_upper_bounds() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!(histogram.percentile_stats().p50, 0);
        histogram.record_n(5, 900);
        histogram.record_n(1000, 100);
        let stats = histogram.percentile_stats();
        assert_eq!((stats.samples, stats.p50, stats.p90), (1000, 7, 7));
        assert_eq!(stats.p99, 1023);
    }

    #[test]
    fn extreme_values_have_buckets() {
        let mut histogram = Histogram::<()>::new();
        histogram.record(0);
        assert_eq!(histogram.percentile_stats().p99_9, 0);
        histogram.record(u64::MAX);
        assert_eq!(histogram.percentile_stats().p99_9, u64::MAX);
    }

    #[test]
    fn a_chart_has_a_line_for_each_histogram() {
        let chart = AsciiChart::new().add("a", Histogram::<()>::new());
        let chart = chart.add("b", Histogram::<()>::new());
        assert_eq!(chart.to_string().lines().count(), 2);
    }
}
