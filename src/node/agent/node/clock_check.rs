//! Estimates the skew between this host's clock and the leader's from the leader's responses.

use std::collections::VecDeque;

use swarmr_spec::{Nanos, Timestamp};

/// Number of samples kept, which covers about 90 s.
const SAMPLES: usize = 9;
/// Minimum number of samples needed to estimate the skew. A single sample may be distorted by a
/// delay in one direction.
pub(crate) const SAMPLES_MIN: usize = 4;
/// Clock skew above this value is reported, because it affects schedules and certificates.
const REPORT_THRESHOLD: Nanos = Nanos::from_secs(2);
/// Skew below which an earlier report is withdrawn.
const CLEAR_THRESHOLD: Nanos = Nanos::from_secs(1);

/// The most recent samples.
#[derive(Debug, Default)]
pub(crate) struct ClockCheck {
    samples: VecDeque<Sample>,
}

#[derive(Debug, Clone, Copy)]
struct Sample {
    /// How far the local clock is ahead, assuming equal delays in both directions.
    ahead: Nanos,
    round_trip: Nanos,
}

impl ClockCheck {
    /// Records a sample. The request was sent at `sent_at` and the response arrived at `received_at`,
    /// both on the local clock. `leader_time` is the leader's time in the response.
    pub(crate) fn answered(
        &mut self,
        sent_at: Timestamp,
        leader_time: Timestamp,
        received_at: Timestamp,
    ) {
        let round_trip = received_at - sent_at;
        // The local clock was set back during the request.
        if round_trip < Nanos::ZERO {
            return self.samples.clear();
        }
        if self.samples.len() == SAMPLES {
            self.samples.pop_front();
        }
        let local_time = sent_at + Nanos(round_trip.0 / 2);
        self.samples.push_back(Sample {
            ahead: local_time - leader_time,
            round_trip,
        });
    }

    /// Returns how far the local clock is ahead of the leader's, or `None` if the skew is too small
    /// to report. `before` is the last reported value.
    ///
    /// Uses the sample with the shortest round trip, whose error is at most half of that round
    /// trip.
    pub(crate) fn estimated_skew(&self, before: Option<Nanos>) -> Option<Nanos> {
        let best = self.samples.iter().min_by_key(|it| it.round_trip);
        let Some(best) = best.filter(|_| self.samples.len() >= SAMPLES_MIN) else {
            return before;
        };
        let min_skew = best.ahead.0.saturating_abs() - best.round_trip.0 / 2;
        let allowed = if before.is_some() {
            CLEAR_THRESHOLD
        } else {
            REPORT_THRESHOLD
        };
        let differs = |reported: &Nanos| {
            reported.0.saturating_sub(best.ahead.0).saturating_abs() >= CLEAR_THRESHOLD.0
        };
        let reported = before.filter(|reported| !differs(reported));
        (min_skew > allowed.0).then(|| reported.unwrap_or(best.ahead))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: Timestamp = Timestamp(43_200_000_000_000);

    /// Returns the verdict for samples of (clock offset, round trip) in milliseconds. Any
    /// round-trip time above 100 ms is a delay of the response, not of the request.
    fn reported_offset(samples: &[(i64, i64)], before: Option<Nanos>) -> Option<Nanos> {
        let mut check = ClockCheck::default();
        for (ahead, round_trip) in samples {
            let sent_at = NOON + Nanos::from_millis(*ahead);
            let leader_time = NOON + Nanos::from_millis((*round_trip).min(100) / 2);
            check.answered(
                sent_at,
                leader_time,
                sent_at + Nanos::from_millis(*round_trip),
            );
        }
        check.estimated_skew(before)
    }

    #[test]
    fn clock_offset_comes_from_the_fastest_response() {
        let ahead = reported_offset(
            &[(5_000, 20), (5_000, 900), (5_000, 2_000), (5_000, 40)],
            None,
        );
        assert_eq!(ahead, Some(Nanos::from_secs(5)));
        let behind = reported_offset(&[(-3_600_000, 0); 4], None);
        assert_eq!(behind, Some(Nanos::from_secs(-3_600)));
    }

    #[test]
    fn single_sample_or_slow_network_is_not_clock_skew() {
        assert_eq!(reported_offset(&[(9_000, 1); 3], None), None);
        assert_eq!(reported_offset(&[(0, 30_000); 9], None), None);
        assert_eq!(reported_offset(&[(1_900, 1); 9], None), None);
    }

    #[test]
    fn corrected_clock_recovers_and_small_changes_are_not_reported() {
        let before = Some(Nanos::from_secs(5));
        assert_eq!(reported_offset(&[(5_400, 0); 4], before), before);
        assert_eq!(
            reported_offset(&[(1_500, 0); 4], before),
            Some(Nanos::from_millis(1_500))
        );
        assert_eq!(reported_offset(&[(900, 0); 4], before), None);
        assert_eq!(
            reported_offset(&[(0, 0); 3], before),
            before,
            "not sure yet"
        );
    }
}
