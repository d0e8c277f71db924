//! The process-wide tick that periodic work shares.
//!
//! An idle node spends its CPU time on waking up, not on the work that follows. Timers that expire
//! at the same instant need only one wake-up, so heartbeats and polls take their deadlines from
//! here. Each process has its own phase, which keeps the nodes of a cluster from sending at once.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// Interval between ticks.
pub const PERIOD: Duration = Duration::from_millis(500);

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Returns the next multiple of `period`, which should be a multiple or a divisor of [`PERIOD`].
pub fn next(period: Duration) -> Instant {
    next_shifted(period, Duration::ZERO)
}

/// Returns the next instant that is `shift` after a multiple of `period`.
pub fn next_shifted(period: Duration, shift: Duration) -> Instant {
    let origin = *ORIGIN + shift;
    first_after(Instant::now(), origin, period)
}

/// Returns the tick that is nearest to `delay` from now. A loop that starts on a tick thus keeps
/// its exact period. A delay shorter than [`PERIOD`] is not rounded.
pub fn after(delay: Duration) -> Instant {
    rounded(Instant::now(), delay)
}

/// Returns the time until the last tick within `delay`. A delay of less than two ticks is returned
/// unchanged.
pub fn shortened(delay: Duration) -> Duration {
    shortened_at(Instant::now(), delay)
}

/// Sleeps until [`after`]`(delay)`.
pub fn sleep(delay: Duration) -> Sleep {
    sleep_until(after(delay))
}

/// Returns the first tick after `instant`.
pub(crate) fn following(instant: Instant) -> Instant {
    first_after(instant, *ORIGIN, PERIOD)
}

fn shortened_at(now: Instant, delay: Duration) -> Duration {
    if delay < 2 * PERIOD {
        return delay;
    }
    following(now + delay - PERIOD) - now
}

fn rounded(now: Instant, delay: Duration) -> Instant {
    if delay < PERIOD {
        return now + delay;
    }
    following(now + delay - PERIOD / 2)
}

/// Returns the first instant after `instant` whose distance from `origin` is a multiple of `period`.
fn first_after(instant: Instant, origin: Instant, period: Duration) -> Instant {
    let period = period.as_nanos().max(1);
    let wait = match instant.checked_duration_since(origin) {
        Some(since) => period - since.as_nanos() % period,
        None => ((origin - instant).as_nanos() - 1) % period + 1,
    };
    instant + Duration::from_nanos(u64::try_from(wait).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn ticks_continue_on_both_sides_of_the_origin() {
        let zero = Instant::now();
        let origin = zero + ms(1_000);
        for (now, tick) in [
            (0, 500),
            (1, 500),
            (999, 1_000),
            (1_000, 1_500),
            (1_499, 1_500),
        ] {
            assert_eq!(first_after(zero + ms(now), origin, PERIOD), zero + ms(tick));
        }
    }

    #[test]
    fn a_shortened_delay_ends_on_a_tick_and_is_never_longer() {
        let tick = next(PERIOD);
        assert_eq!(shortened_at(tick, ms(1_000)), ms(1_000));
        assert_eq!(shortened_at(tick + ms(2), ms(1_000)), ms(998));
        assert_eq!(shortened_at(tick + ms(499), ms(1_000)), ms(501));
        assert_eq!(shortened_at(tick + ms(499), ms(600)), ms(600));
    }

    #[test]
    fn delays_are_rounded_to_the_nearest_tick() {
        let tick = next(PERIOD);
        assert_eq!(rounded(tick + ms(10), ms(2_000)), tick + ms(2_000));
        assert_eq!(rounded(tick + ms(800), ms(1_000)), tick + ms(2_000));
        assert_eq!(rounded(tick + ms(800), ms(30)), tick + ms(830));
    }
}
