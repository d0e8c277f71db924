//! The current time, taken from the timers' clock so that a simulation advances both together.

use std::time::Instant;

#[cfg(test)]
use crate::sim::steps::lag;

pub(crate) fn now() -> Instant {
    tokio::time::Instant::now().into_std() - lag()
}

/// Returns how far the clock lags after a pause. Always zero outside tests.
#[cfg(not(test))]
const fn lag() -> std::time::Duration {
    std::time::Duration::ZERO
}
