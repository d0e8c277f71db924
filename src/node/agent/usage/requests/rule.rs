//! Decides whether requests and routes are slow. Times are numbers of sampling windows.
//!
//! 1. A request is slow if it waits more than 1 s, and twice as long as 99.9 % of the earlier requests
//!    for its path. A path that has always taken long, like a long poll, is therefore never slow.
//! 2. A route is slow if, in the last minute, at least 3 requests and 1 % of all were slow, and one of
//!    them was waiting for half of the time. A single stall is therefore not enough.
//! 3. It stays slow until that share has halved. Its paths learn nothing meanwhile.

use std::collections::VecDeque;

use swarmr_protocol::load::{LATENCY_BOUNDS_MS, LatencyBuckets, WINDOW_S};

pub(super) const MINUTE: u64 = 60 / WINDOW_S;
const SLOW_MS_MIN: u32 = 1000;
const SLOW_REQUESTS_MIN: u64 = 3;
/// A path has no usual latency until it has had this many requests, and is this old.
const KNOWN_REQUESTS_MIN: u64 = 20;
const KNOWN_AFTER: u64 = 2 * MINUTE;
/// At least this many requests count as outliers, so that a cold start does not become usual.
const OUTLIERS_MIN: u64 = 3;

/// The usual latency of one path.
#[derive(Debug, Default)]
pub(super) struct Baseline {
    first_seen: u64,
    /// This minute's and the last one's. They wait, because they may turn out to begin a slowdown.
    pending: [LatencyBuckets; 2],
    /// This day's and the last one's.
    learned: [LatencyBuckets; 2],
}

impl Baseline {
    pub(super) fn new(first_seen: u64) -> Self {
        Self {
            first_seen,
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, latency: &LatencyBuckets) {
        add(&mut self.pending[0], latency);
    }

    pub(super) fn end_minute(&mut self) {
        add(&mut self.learned[0], &self.pending[1]);
        self.pending = [LatencyBuckets::default(), self.pending[0]];
    }

    pub(super) fn end_day(&mut self) {
        self.learned = [LatencyBuckets::default(), self.learned[0]];
    }

    pub(super) fn discard_pending(&mut self) {
        self.pending = Default::default();
    }

    /// Returns the wait beyond which a request is slow, or `None` if none is.
    pub(super) fn limit_ms(&self, window: u64) -> Option<u32> {
        let [mut all, yesterday] = self.learned;
        add(&mut all, &yesterday);
        let total: u64 = all.into_iter().map(u64::from).sum();
        if total < KNOWN_REQUESTS_MIN || window < self.first_seen + KNOWN_AFTER {
            return None;
        }
        let outliers = OUTLIERS_MIN.max(total / 1000);
        let mut slower = 0;
        let usual = all.iter().rposition(|count| {
            slower += u64::from(*count);
            slower > outliers
        })?;
        Some(SLOW_MS_MIN.max(2 * LATENCY_BOUNDS_MS.get(usual)?))
    }
}

fn add(sum: &mut LatencyBuckets, more: &LatencyBuckets) {
    for (sum, more) in sum.iter_mut().zip(more) {
        *sum = sum.saturating_add(*more);
    }
}

/// Counts the requests in the buckets that lie wholly beyond `limit_ms`.
pub(super) fn count_beyond(latency: &LatencyBuckets, limit_ms: u32) -> u32 {
    let first = LATENCY_BOUNDS_MS.partition_point(|bound| *bound < limit_ms) + 1;
    let beyond = latency.iter().skip(first).copied();
    beyond.fold(0, u32::saturating_add)
}

/// The requests of a route that ended in one window.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sample {
    pub(super) window: u64,
    pub(super) requests: u64,
    pub(super) slow: u64,
    pub(super) has_timeouts: bool,
    /// The longest wait of a slow request.
    pub(super) longest_ms: u32,
}

/// Whether one route is slow.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    /// The samples of the last minute, one for each window.
    samples: VecDeque<Sample>,
    pub(super) is_slow: bool,
    /// Whether requests have timed out since it became slow.
    pub(super) has_timeouts: bool,
}

impl Verdict {
    pub(super) fn add(&mut self, sample: Sample) {
        match self.samples.back_mut() {
            Some(last) if last.window == sample.window => {
                last.requests += sample.requests;
                last.slow += sample.slow;
                last.has_timeouts |= sample.has_timeouts;
                last.longest_ms = last.longest_ms.max(sample.longest_ms);
            }
            _ => self.samples.push_back(sample),
        }
    }

    pub(super) fn decide(&mut self, now: u64) {
        self.samples.retain(|it| now < it.window + MINUTE);
        let samples = &self.samples;
        let requests: u64 = samples.iter().map(|it| it.requests).sum();
        let slow: u64 = samples.iter().map(|it| it.slow).sum();
        let was_waiting = |ago: &u64| {
            samples.iter().any(|it| {
                let ended_ago = now.saturating_sub(it.window);
                let length = u64::from(it.longest_ms).div_ceil(WINDOW_S * 1000).max(1);
                it.slow > 0 && (ended_ago..ended_ago + length).contains(ago)
            })
        };
        self.is_slow = if self.is_slow {
            slow > 0 && slow * 200 >= requests
        } else {
            slow >= SLOW_REQUESTS_MIN
                && slow * 100 >= requests
                && (0..MINUTE).filter(was_waiting).count() as u64 >= MINUTE / 2
        };
        self.has_timeouts =
            self.is_slow && (self.has_timeouts || samples.iter().any(|it| it.has_timeouts));
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::buckets;
    use super::*;

    #[test]
    fn the_limit_follows_what_is_usual_for_a_path() {
        for (waits, expected) in [
            (vec![(20, 19)], None),
            (vec![(20, 20)], Some(1000)),
            (vec![(20, 100), (9000, 3)], Some(1000)),
            (vec![(20, 10_000), (9000, 10)], Some(1000)),
            (vec![(20, 970), (2000, 30)], Some(5000)),
            (vec![(20, 500), (25_000, 500)], Some(60_000)),
            (vec![(55_000, 100)], None),
        ] {
            let mut baseline = Baseline::new(0);
            baseline.add(&buckets(&waits));
            baseline.end_minute();
            assert_eq!(baseline.limit_ms(KNOWN_AFTER), None);
            baseline.end_minute();
            assert_eq!(baseline.limit_ms(KNOWN_AFTER - 1), None);
            baseline.end_day();
            assert_eq!(baseline.limit_ms(KNOWN_AFTER), expected, "{waits:?}");
            baseline.end_day();
            assert_eq!(baseline.limit_ms(KNOWN_AFTER), None);
        }
        let latency = buckets(&[(1000, 1), (1001, 2), (99_000, 4)]);
        let counts = [1000, 2000, 60_000].map(|limit| count_beyond(&latency, limit));
        assert_eq!(counts, [6, 4, 0]);
    }

    #[test]
    fn a_route_is_slow_if_enough_requests_are_for_long_enough() {
        // Each character is a window of 1,000 requests, with that many tens of slow ones.
        for (slow, longest_ms, expected) in [
            ("000000000009", 4000, "............"),
            ("000000222222", 4000, "...........S"),
            ("000000111111", 4000, "............"),
            ("020202020202", 4000, "...........S"),
            ("000009", 30_000, ".....S"),
            ("222222000000000000", 4000, ".....SSSSSSSSSS..."),
        ] {
            let mut verdict = Verdict::default();
            let seen = (0..).zip(slow.bytes()).map(|(window, digit)| {
                verdict.add(Sample {
                    window,
                    requests: 1000,
                    slow: u64::from(digit - b'0') * 10,
                    has_timeouts: false,
                    longest_ms,
                });
                verdict.decide(window);
                if verdict.is_slow { 'S' } else { '.' }
            });
            assert_eq!(seen.collect::<String>(), expected, "{slow}");
        }
    }
}
