//! Time for the state machine, which gets it with every input and never reads a clock.

use std::ops::{Add, AddAssign, Sub};
use std::time::Duration;

/// Microseconds since an arbitrary epoch, which must be the same for all inputs of one
/// [`Gossip`](super::Gossip).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(u64);

impl Time {
    pub const ZERO: Self = Self(0);
    /// Later than any other time.
    pub const NEVER: Self = Self(u64::MAX);

    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// Returns the time elapsed since `earlier`, or zero if that is in the future.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Time {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(micros(duration)))
    }
}

impl AddAssign<Duration> for Time {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub<Duration> for Time {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(micros(duration)))
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// A clock that stops while this process is paused. Otherwise a process that resumes would find all
/// its neighbours' heartbeats overdue, and would suspect them all.
#[derive(Debug)]
pub(super) struct AwakeClock {
    /// The current time, excluding pauses.
    now: Time,
    paused: Duration,
    /// The requested wake-up time, on the caller's clock.
    requested_wakeup: Time,
}

/// Maximum delay of a wake-up that is attributed to CPU load. A longer delay means that the process
/// was paused.
const TOLERANCE: Duration = Duration::from_millis(100);

impl AwakeClock {
    pub(super) fn new(now: Time) -> Self {
        Self {
            now,
            paused: Duration::ZERO,
            requested_wakeup: Time::NEVER,
        }
    }

    pub(super) const fn now(&self) -> Time {
        self.now
    }

    /// Advances to the caller's time, and returns the length of the pause if there was one.
    pub(super) fn advance(&mut self, real: Time) -> Option<Duration> {
        let late = real.since(self.requested_wakeup);
        let stopped = (late > TOLERANCE).then_some(late);
        self.paused += stopped.unwrap_or_default();
        self.now = self.now.max(real - self.paused);
        // Nothing can be late until the next wake-up is requested.
        self.requested_wakeup = Time::NEVER;
        stopped
    }

    /// Converts a time on this clock to the caller's clock.
    pub(super) fn to_real(&self, time: Time) -> Time {
        time + self.paused
    }

    /// Records a wake-up at `wake` on this clock, and returns that time on the caller's clock.
    pub(super) fn schedule_wakeup(&mut self, wake: Time) -> Time {
        self.requested_wakeup = self.to_real(wake.max(self.now));
        self.requested_wakeup
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn clock_excludes_pauses_but_counts_late_wakeups() {
        let mut clock = AwakeClock::new(Time::ZERO);
        let wake = clock.schedule_wakeup(Time::ZERO + SECOND);
        assert_eq!(wake, Time::ZERO + SECOND);
        let late = wake + Duration::from_millis(50);
        assert_eq!(clock.advance(late), None);
        assert_eq!(clock.now(), late);
        let wake = clock.schedule_wakeup(clock.now() + SECOND);
        assert_eq!(clock.advance(wake + 5 * SECOND), Some(5 * SECOND));
        assert_eq!(clock.now(), wake);
        assert_eq!(clock.schedule_wakeup(wake + SECOND), wake + 6 * SECOND);
    }

    #[test]
    fn time_never_runs_backwards() {
        let mut clock = AwakeClock::new(Time::ZERO + SECOND);
        assert_eq!(clock.advance(Time::ZERO), None);
        assert_eq!(clock.now(), Time::ZERO + SECOND);
    }
}
