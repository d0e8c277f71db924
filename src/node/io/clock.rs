//! The host's clocks. The wall clock is injected into the I/O layers, so that tests can replace it.

use std::time::{SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};
use swarmr_spec::{Nanos, Timestamp};

/// A source of the current time.
pub trait Clock: Send + Sync + std::fmt::Debug + 'static {
    fn now(&self) -> Timestamp;
}

/// The host's clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        timestamp(SystemTime::now())
    }
}

/// Converts a `SystemTime` to a `Timestamp`.
pub fn timestamp(at: SystemTime) -> Timestamp {
    let since = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(i64::try_from(since.as_nanos()).unwrap_or(i64::MAX))
}

/// Returns the time since the host booted, including suspend. This clock cannot be set.
pub fn uptime() -> Nanos {
    let now = clock_gettime(ClockId::Boottime);
    Nanos(Nanos::from_secs(now.tv_sec).0.saturating_add(now.tv_nsec))
}

/// Returns the ID of the current boot. Uptimes can be compared only within one boot.
pub fn boot_id() -> Option<String> {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(id.trim().to_owned())
}
