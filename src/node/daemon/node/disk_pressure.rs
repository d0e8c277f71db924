//! Decides whether low disk space is reported, or is only a reason to compact the Raft log, and
//! detects a log that is not being compacted.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use swarmr_manager::SEGMENT_BYTES;
use swarmr_state::objects::condition::{Scarce, Shortage};

/// A smaller decrease of a manager's files is not taken for a compaction.
const COMPACTED_BYTES_MIN: u64 = 1 << 20;
/// How long the log may be oversized. Writing a large snapshot takes a while.
const OVERSIZED_FOR_MAX: Duration = Duration::from_secs(60);

/// The size of a manager's own files.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RaftUsage {
    log: u64,
    snapshots: u64,
}

impl RaftUsage {
    /// Measures a Raft directory. Performs blocking I/O.
    pub(super) fn of(raft: &Path) -> Self {
        // Files that are deleted concurrently are skipped.
        let bytes = |name: &str| {
            let entries = fs::read_dir(raft.join(name)).into_iter().flatten();
            let files = entries.filter_map(|entry| entry.ok()?.metadata().ok());
            files.map(|file| file.len()).sum()
        };
        Self {
            log: bytes("log"),
            snapshots: bytes("snapshots"),
        }
    }

    /// Returns whether compaction has freed space since `before`. A shortage then ends without the
    /// usual margin, which even an empty cluster may not have on a small disk.
    pub(super) const fn has_shrunk(self, before: Self) -> bool {
        self.log + self.snapshots + COMPACTED_BYTES_MIN <= before.log + before.snapshots
    }

    /// Returns whether the log accounts for the missing space, and there is room to compact it.
    /// Writes are not refused for such a shortage.
    pub(super) fn explains(self, shortage: &Shortage) -> bool {
        let Shortage { free, wanted, .. } = *shortage;
        shortage.of == Scarce::Bytes && free >= wanted / 2 && free + self.log >= wanted
    }
}

/// Detects failing compaction by its effect, which also covers a compaction that hangs.
#[derive(Debug, Default)]
pub(super) struct CompactionCheck {
    oversized_since: Option<Instant>,
}

impl CompactionCheck {
    /// Takes a new measurement, and describes the failure if there is one.
    pub(super) fn error(&mut self, usage: RaftUsage, now: Instant) -> Option<String> {
        // A compacted log stays below the size of a snapshot plus four segments.
        let is_oversized = usage.log > 2 * (usage.snapshots + 4 * SEGMENT_BYTES);
        self.oversized_since = is_oversized.then(|| self.oversized_since.unwrap_or(now));
        let has_lasted = now - self.oversized_since? >= OVERSIZED_FOR_MAX;
        has_lasted.then(|| format!("it has grown to {} MiB", usage.log >> 20))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn usage(log_mib: u64, snapshots_mib: u64) -> RaftUsage {
        RaftUsage {
            log: log_mib << 20,
            snapshots: snapshots_mib << 20,
        }
    }

    #[test]
    fn only_a_log_that_can_be_compacted_explains_a_shortage() {
        for (of, free_mib, usage, expected) in [
            (Scarce::Bytes, 230, usage(40, 0), true),
            (Scarce::Bytes, 230, usage(20, 0), false),
            (Scarce::Bytes, 230, usage(0, 40), false),
            (Scarce::Bytes, 100, usage(400, 0), false),
            (Scarce::Files, 230, usage(40, 0), false),
        ] {
            let shortage = Shortage {
                path: String::new(),
                of,
                free: free_mib << 20,
                wanted: 256 << 20,
            };
            assert_eq!(
                usage.explains(&shortage),
                expected,
                "{shortage:?} {usage:?}"
            );
        }
    }

    #[test]
    fn moving_data_from_the_log_to_a_snapshot_frees_nothing() {
        assert!(usage(0, 1).has_shrunk(usage(30, 1)));
        assert!(!usage(0, 31).has_shrunk(usage(30, 1)));
    }

    #[test]
    fn compaction_fails_if_the_log_stays_far_larger_than_the_snapshots() {
        let mut check = CompactionCheck::default();
        let start = Instant::now();
        let mut error = |usage, second| check.error(usage, start + Duration::from_secs(second));
        assert_eq!(error(usage(200, 1), 0), None);
        assert_eq!(error(usage(200, 100), 70), None);
        assert_eq!(error(usage(200, 1), 80), None);
        assert_eq!(
            error(usage(300, 1), 140).unwrap(),
            "it has grown to 300 MiB"
        );
        assert_eq!(error(usage(30, 1), 142), None);
    }
}
