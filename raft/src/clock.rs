//! The current time. In tests it comes from tokio's clock, so that simulated time and timers
//! advance together.

use std::time::Instant;

#[cfg(test)]
use crate::sim::steps::lag;

pub(crate) fn now() -> Instant {
    tokio::time::Instant::now().into_std() - lag()
}

/// Returns how far the clock is behind after a simulated pause of the host. Always zero outside
/// tests.
#[cfg(not(test))]
const fn lag() -> std::time::Duration {
    std::time::Duration::ZERO
}
