//! Converts cumulative counters to usage rates.

mod cgroups;
pub mod kernel;
mod parse;

use std::time::Duration;

use swarmr_protocol::load::Usage;

const NS_PER_S: f64 = 1e9;

/// Resource counters of a container or host. `None` means that a value is unavailable.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// CPU time, summed over all cores.
    pub cpu_ns: Option<u64>,
    /// The scheduler's periods in which the CPU limit was used up. Only with cgroup v2.
    pub throttled_periods: Option<u64>,
    /// Current memory usage, excluding reclaimable page cache.
    pub memory_bytes: Option<u64>,
    /// Current memory usage, including all page cache.
    pub charged_bytes: Option<u64>,
    /// Current anonymous memory.
    pub rss_bytes: Option<u64>,
    /// Current shared memory and files in tmpfs. They count as page cache, but cannot be dropped.
    pub shmem_bytes: Option<u64>,
    /// Current page cache.
    pub cache_bytes: Option<u64>,
    /// The processes that the kernel has killed for lack of memory.
    pub oom_kills: Option<u64>,
    /// Current number of processes.
    pub processes: Option<u64>,
    pub received_bytes: Option<u64>,
    pub sent_bytes: Option<u64>,
    /// Bytes read from disks.
    pub read_bytes: Option<u64>,
    /// Bytes written to disks.
    pub written_bytes: Option<u64>,
    /// Inbound TCP connections accepted.
    pub accepted: Option<u64>,
    /// Currently established TCP connections, in either direction.
    pub connections: Option<u64>,
}

impl Counters {
    /// Returns the share of the time since `before` that lay in throttled periods. The kernel's own
    /// throttled time is summed over cores, so one short burst on many of them would look like seconds.
    pub fn throttled_share(&self, before: &Self, elapsed: Duration) -> Option<f64> {
        /// The period that Docker sets with a limit.
        const PERIOD_S: f64 = 0.1;
        let periods = self
            .throttled_periods?
            .checked_sub(before.throttled_periods?)?;
        let share = periods as f64 * PERIOD_S / elapsed.as_secs_f64();
        share.is_finite().then_some(share)
    }

    /// Returns the average usage since `before`, which was sampled `elapsed` ago. A counter that
    /// `before` lacks has no rate.
    pub fn usage(&self, before: &Self, elapsed: Duration) -> Usage {
        let per_s = |now: Option<u64>, before: Option<u64>| {
            // A counter that decreased was reset, and has no rate.
            let more = now?.checked_sub(before?)?;
            let rate = more as f64 / elapsed.as_secs_f64();
            rate.is_finite().then_some(rate)
        };
        let bytes_per_s = |now, before| per_s(now, before).map(|rate| rate.round() as u64);
        Usage {
            cores: per_s(self.cpu_ns, before.cpu_ns).map(|rate| rounded(rate / NS_PER_S)),
            memory_bytes: self.memory_bytes,
            processes: self.processes,
            received_bytes_per_s: bytes_per_s(self.received_bytes, before.received_bytes),
            sent_bytes_per_s: bytes_per_s(self.sent_bytes, before.sent_bytes),
            read_bytes_per_s: bytes_per_s(self.read_bytes, before.read_bytes),
            written_bytes_per_s: bytes_per_s(self.written_bytes, before.written_bytes),
            connections_per_s: per_s(self.accepted, before.accepted).map(rounded),
            connections: self.connections,
            ..Usage::default()
        }
    }
}

/// Rounds to three decimal places. More digits would only enlarge responses.
pub fn rounded(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_averaged_between_two_samples() {
        let before = Counters {
            cpu_ns: Some(1_000_000_000),
            received_bytes: Some(500),
            sent_bytes: Some(9_000),
            accepted: Some(7),
            ..Counters::default()
        };
        let now = Counters {
            cpu_ns: Some(3_500_000_000),
            memory_bytes: Some(64),
            received_bytes: Some(5_500),
            // The counter was reset.
            sent_bytes: Some(10),
            written_bytes: Some(1),
            accepted: Some(8),
            ..Counters::default()
        };
        let usage = now.usage(&before, Duration::from_secs(5));
        let expected = Usage {
            cores: Some(0.5),
            memory_bytes: Some(64),
            received_bytes_per_s: Some(1_000),
            connections_per_s: Some(0.2),
            ..Usage::default()
        };
        assert_eq!(usage, expected);
    }

    #[test]
    fn first_sample_gives_no_rates() {
        let now = Counters {
            cpu_ns: Some(5),
            memory_bytes: Some(64),
            ..Counters::default()
        };
        for before in [Counters::default(), now] {
            let usage = now.usage(&before, Duration::ZERO);
            assert_eq!((usage.cores, usage.memory_bytes), (None, Some(64)));
        }
    }
}
