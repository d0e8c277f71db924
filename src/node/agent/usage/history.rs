//! A compact history of resource usage: one hour in 5 s sampling windows, and one day in per-minute
//! averages. Times are expressed as window numbers.
//!
//! A sample takes 10 bytes, or 6 for HTTP traffic. A history grows on demand, to 21,600 bytes after
//! a day.

use std::collections::VecDeque;

use swarmr_protocol::load::{DETAILED_S, REMEMBERED_S, STEPS_MAX, Usage, WINDOW_S};
use swarmr_runtime::counters::rounded;

/// Windows in a minute.
const PER_MINUTE: u64 = 60 / WINDOW_S;
/// Number of windows kept at full resolution.
const WINDOWS: usize = (DETAILED_S / WINDOW_S) as usize;
/// Number of per-minute averages kept.
const MINUTES: usize = (REMEMBERED_S / 60) as usize;
/// Initial capacity, in samples.
const INITIAL_CAPACITY: usize = 12;

/// Metrics per sample: CPU, memory, bytes received, bytes sent and new connections.
const METRICS: usize = 5;

/// Metrics stored as the upper half of an `f32` (bfloat16): sign, exponent and seven mantissa bits,
/// accurate to 0.4 %. An unknown value is NaN.
type Sample<const N: usize = METRICS> = [u16; N];
const UNKNOWN: u16 = 0x7fc0;

pub(super) type History = Series<METRICS>;
/// Requests, errors and the sum of the latencies.
pub(super) type TrafficHistory = Series<3>;

/// The history of `N` metrics.
#[derive(Debug)]
pub(super) struct Series<const N: usize> {
    windows: Ring<N>,
    minutes: Ring<N>,
}

impl<const N: usize> Default for Series<N> {
    fn default() -> Self {
        Self {
            windows: Ring::new(WINDOWS),
            minutes: Ring::new(MINUTES),
        }
    }
}

impl<const N: usize> Series<N> {
    /// Records a window's sample. Windows must be recorded in order.
    fn record(&mut self, window: u64, sample: Sample<N>) {
        let minute = window / PER_MINUTE;
        if let Some(before) = self.windows.newest()
            && before / PER_MINUTE < minute
        {
            // The previous minute is complete.
            let whole = before / PER_MINUTE;
            let begin = whole * PER_MINUTE;
            let mean = mean(self.windows.range(begin, begin + PER_MINUTE));
            self.minutes.push(whole, mean.map(to_bfloat16));
        }
        self.windows.push(window, sample);
    }

    /// Returns the mean of each metric over the windows `begin..end`.
    fn mean_over(&self, begin: u64, end: u64) -> [Option<f64>; N] {
        let is_evicted = self.windows.is_full() && self.windows.first() > Some(begin);
        if is_evicted {
            let begin = begin / PER_MINUTE;
            let end = end.div_ceil(PER_MINUTE);
            mean(self.minutes.range(begin, end))
        } else {
            mean(self.windows.range(begin, end))
        }
    }
}

impl TrafficHistory {
    pub(super) fn record_traffic(&mut self, window: u64, usage: &Usage) {
        let metrics = [
            usage.requests_per_s,
            usage.errors_per_s,
            usage.request_seconds_per_s,
        ];
        self.record(window, metrics.map(to_bfloat16));
    }

    /// Returns the average traffic over the windows `begin..end`.
    pub(super) fn traffic_over(&self, begin: u64, end: u64) -> Usage {
        let [requests, errors, seconds] = self.mean_over(begin, end);
        Usage {
            requests_per_s: requests.map(rounded),
            errors_per_s: errors.map(rounded),
            // To microseconds, because a request often takes less than a millisecond.
            request_seconds_per_s: seconds.map(|seconds| (seconds * 1e6).round() / 1e6),
            ..Usage::default()
        }
    }
}

impl History {
    pub(super) fn record_usage(&mut self, window: u64, usage: &Usage) {
        self.record(window, sample(usage));
    }

    /// Returns the average usage over the windows `begin..end`.
    pub(super) fn usage_over(&self, begin: u64, end: u64) -> Usage {
        let [cores, memory, received, sent, connections] = self.mean_over(begin, end);
        let whole = |value: Option<f64>| value.map(|value| value.round() as u64);
        Usage {
            cores: cores.map(rounded),
            memory_bytes: whole(memory),
            received_bytes_per_s: whole(received),
            sent_bytes_per_s: whole(sent),
            connections_per_s: connections.map(rounded),
            ..Usage::default()
        }
    }
}

/// Divides the last `ago_s` seconds into steps of `step_s` seconds, and returns the half-open range
/// of window numbers of each step. The last step may be incomplete.
///
/// Window 0 began `start_s` seconds ago. A sample is taken at the start of each window, so it
/// describes the usage during the previous window.
pub(super) fn steps(ago_s: u64, step_s: u64, start_s: u64) -> Vec<(u64, u64)> {
    let first_after = |ago_s: u64| match start_s.checked_sub(ago_s) {
        Some(since_start_s) => since_start_s / WINDOW_S + 1,
        None => 0,
    };
    let count = ago_s.div_ceil(step_s).min(STEPS_MAX);
    let begins = (0..count).map(|step| ago_s - step * step_s);
    let steps = begins.map(|begin| {
        let end = begin.saturating_sub(step_s);
        (first_after(begin), first_after(end))
    });
    steps.collect()
}

/// A ring buffer of the newest samples, indexed by consecutive numbers.
#[derive(Debug)]
struct Ring<const N: usize> {
    max_len: usize,
    samples: VecDeque<Sample<N>>,
    /// One past the number of the newest sample.
    next: u64,
}

impl<const N: usize> Ring<N> {
    const fn new(max_len: usize) -> Self {
        Self {
            max_len,
            samples: VecDeque::new(),
            next: 0,
        }
    }

    fn first(&self) -> Option<u64> {
        let length = u64::try_from(self.samples.len()).ok()?;
        (length > 0).then(|| self.next.saturating_sub(length))
    }

    fn is_full(&self) -> bool {
        self.samples.len() == self.max_len
    }

    fn newest(&self) -> Option<u64> {
        (!self.samples.is_empty()).then(|| self.next.saturating_sub(1))
    }

    fn push(&mut self, number: u64, sample: Sample<N>) {
        if !self.samples.is_empty() {
            if number < self.next {
                return;
            }
            // Fill skipped numbers with unknown samples, but no more than the ring holds: further
            // ones would only evict each other.
            let missed = usize::try_from(number - self.next).unwrap_or(usize::MAX);
            for _ in 0..missed.min(self.max_len) {
                self.append([UNKNOWN; N]);
            }
        }
        self.append(sample);
        self.next = number + 1;
    }

    fn append(&mut self, sample: Sample<N>) {
        let length = self.samples.len();
        if self.is_full() {
            self.samples.pop_front();
        } else if length == self.samples.capacity() {
            // Double the capacity as usual, but never beyond `max_len`.
            let more = length.max(INITIAL_CAPACITY).min(self.max_len - length);
            self.samples.reserve_exact(more);
        }
        self.samples.push_back(sample);
    }

    /// Returns the stored samples numbered `begin..end`.
    fn range(&self, begin: u64, end: u64) -> impl Iterator<Item = &Sample<N>> {
        let first = self.first().unwrap_or(0);
        let position = |number: u64| {
            let position = usize::try_from(number.saturating_sub(first)).unwrap_or(usize::MAX);
            position.min(self.samples.len())
        };
        let begin = position(begin);
        let end = position(end);
        self.samples.range(begin..end.max(begin))
    }
}

fn sample(usage: &Usage) -> Sample {
    let whole = |value: Option<u64>| value.map(|value| value as f64);
    let metrics = [
        usage.cores,
        whole(usage.memory_bytes),
        whole(usage.received_bytes_per_s),
        whole(usage.sent_bytes_per_s),
        usage.connections_per_s,
    ];
    metrics.map(to_bfloat16)
}

/// Returns the mean of each metric, over the samples in which it is known.
fn mean<'a, const N: usize>(samples: impl Iterator<Item = &'a Sample<N>>) -> [Option<f64>; N] {
    let mut sums = [(0.0, 0_u32); N];
    for sample in samples {
        for ((sum, count), half) in sums.iter_mut().zip(sample) {
            let value = f32::from_bits(u32::from(*half) << 16);
            if value.is_finite() {
                *sum += f64::from(value);
                *count += 1;
            }
        }
    }
    sums.map(|(sum, count)| (count > 0).then(|| sum / f64::from(count)))
}

/// Converts a value to the rounded upper half of its `f32`.
fn to_bfloat16(value: Option<f64>) -> u16 {
    let value = value.map_or(f32::NAN, |value| value as f32);
    if !value.is_finite() {
        return UNKNOWN;
    }
    // The shift leaves 16 bits, so the cast is lossless.
    (value.to_bits().saturating_add(1 << 15) >> 16) as u16
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn usage(cores: f64, memory_bytes: u64) -> Usage {
        Usage {
            cores: Some(cores),
            memory_bytes: Some(memory_bytes),
            ..Usage::default()
        }
    }

    #[test]
    fn history_keeps_one_day_in_bounded_memory() {
        let mut history = History::default();
        let windows = 25 * 3600 / WINDOW_S;
        for window in 0..windows {
            let cores = if window < windows / 2 { 1.0 } else { 2.0 };
            history.record_usage(window, &usage(cores, 1 << 20));
        }
        let samples = history.windows.samples.capacity() + history.minutes.samples.capacity();
        assert_eq!(samples * size_of::<Sample>(), 21_600);
        let at = |hours_ago: u64| {
            let begin = windows - hours_ago * 3600 / WINDOW_S;
            history.usage_over(begin, begin + PER_MINUTE).cores
        };
        assert_eq!((at(1), at(10), at(20)), (Some(2.0), Some(2.0), Some(1.0)));
        assert_eq!((at(24), at(25)), (Some(1.0), None));
    }

    #[test]
    fn missing_samples_do_not_affect_averages() {
        let mut history = History::default();
        history.record_usage(100, &usage(1.0, 5));
        history.record_usage(103, &usage(3.0, 5));
        assert_eq!(history.usage_over(100, 104).cores, Some(2.0));
        assert_eq!(history.usage_over(101, 103), Usage::default());
        assert_eq!(history.usage_over(104, 110), Usage::default());
        assert_eq!(history.usage_over(0, 10), Usage::default());
        assert_eq!(History::default().usage_over(0, 10), Usage::default());
        // A recorded window cannot be overwritten.
        history.record_usage(103, &usage(9.0, 5));
        assert_eq!(history.usage_over(103, 104).cores, Some(3.0));
    }

    #[test]
    fn steps_partition_the_windows() {
        // The history covers 20 s, and 30 s are requested.
        assert_eq!(steps(30, 10, 20), [(0, 1), (1, 3), (3, 5)]);
        assert_eq!(steps(9, 5, 100), [(19, 20), (20, 21)]);
        assert_eq!(steps(0, 5, 100), []);
        assert_eq!(steps(u64::MAX, 5, 100).len(), 1_500);
    }

    proptest! {
        /// A ring holds exactly the newest `max_len` numbers, whatever gaps there were between pushes.
        #[test]
        fn ring_keeps_the_newest_samples(
            max_len in 1_usize..20,
            first in 0_u64..1000,
            gaps in prop::collection::vec(1_u64..30, 1..60),
        ) {
            let mut ring = Ring::new(max_len);
            let mut model = std::collections::BTreeMap::new();
            let mut number = first;
            for (position, gap) in (1_u16..).zip(&gaps) {
                ring.push(number, [position; METRICS]);
                model.insert(number, position);
                number += gap;
            }
            let newest = *model.keys().last().unwrap();
            prop_assert_eq!(ring.newest(), Some(newest));
            prop_assert!(ring.samples.len() <= max_len && ring.samples.capacity() <= max_len.max(INITIAL_CAPACITY));
            let kept = newest.saturating_sub(max_len as u64 - 1).max(first);
            prop_assert_eq!(ring.first(), Some(kept));
            for number in kept..=newest {
                let stored: Vec<u16> = ring.range(number, number + 1).map(|it| it[0]).collect();
                let expected = model.get(&number).copied().unwrap_or(UNKNOWN);
                prop_assert_eq!(stored, [expected], "{}", number);
            }
            prop_assert_eq!(ring.range(newest + 1, newest + 9).count(), 0);
        }

        #[test]
        fn values_are_accurate_to_two_fifths_of_a_percent(value in 1e-6_f64..1e18) {
            let sample = [to_bfloat16(Some(value)); METRICS];
            let [read, ..] = mean([sample].iter());
            let relative_error = (read.unwrap() - value).abs() / value;
            prop_assert!(relative_error < 0.004, "{} reads {:?}", value, read);
        }
    }
}
