//! The capacity of a file system, and when it counts as low.

use std::path::Path;

use nix::sys::statvfs::statvfs;

/// A disk is low if less than a tenth of it is free, and less than this.
const THRESHOLD_BYTES_MAX: u64 = 5 << 30;
const THRESHOLD_INODES_MAX: u64 = 100_000;
/// A disk with less than this free is low whatever its size.
const THRESHOLD_BYTES_MIN: u64 = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Disk {
    pub(crate) bytes: Amount,
    /// Zero if the file system does not count them.
    pub(crate) inodes: Amount,
}

/// One resource of a file system, as `df` reports it: without what is reserved for root.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Amount {
    pub(crate) total: u64,
    pub(crate) free: u64,
    /// It is low if less than this is free.
    pub(crate) threshold: u64,
}

impl Amount {
    pub(crate) fn of_bytes(total: u64, free: u64) -> Self {
        let mut bytes = Self::new(total, free, THRESHOLD_BYTES_MAX);
        // Some file systems report no size at all.
        if total > 0 {
            bytes.threshold = bytes.threshold.max(THRESHOLD_BYTES_MIN);
        }
        bytes
    }

    pub(crate) fn of_inodes(total: u64, free: u64) -> Self {
        Self::new(total, free, THRESHOLD_INODES_MAX)
    }

    fn new(total: u64, free: u64, max_threshold: u64) -> Self {
        Self {
            total,
            free,
            threshold: (total / 10).min(max_threshold),
        }
    }

    pub(crate) const fn is_low(self) -> bool {
        self.free < self.threshold
    }
}

impl Disk {
    /// Measures the file system that contains `path`. Performs blocking I/O.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        let disk = statvfs(path).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.fragment_size());
        let used = bytes(disk.blocks().saturating_sub(disk.blocks_free()));
        let free = bytes(disk.blocks_available());
        Some(Self {
            bytes: Amount::of_bytes(used.saturating_add(free), free),
            inodes: Amount::of_inodes(disk.files(), disk.files_available()),
        })
    }

    /// Like [`Self::of`], on a thread that may block.
    pub(crate) async fn measure(path: &Path) -> Option<Self> {
        let path = path.to_owned();
        let measured = tokio::task::spawn_blocking(move || Self::of(&path));
        measured.await.ok().flatten()
    }

    pub(crate) const fn is_low(self) -> bool {
        self.bytes.is_low() || self.inodes.is_low()
    }
}
