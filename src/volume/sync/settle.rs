//! The rule for when an unchanged stamp proves that a file's content is unchanged.

use std::time::Duration;

use rustix::fs::OFlags;

use super::extents::write_back;
use crate::entry::Time;
use crate::inode::Inode;

/// How long before a round a file must have last changed for its hashes to be reused. This exceeds
/// the granularity of change times, which is one second at worst.
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(2);
const EXT4: u32 = 0xef53;
pub(super) const XFS: u32 = 0x5846_5342;
pub(super) const BTRFS: u32 = 0x9123_683e;
/// The magic numbers of the file systems whose change times reflect writes through shared
/// mappings. They write-protect a mapped page when they write it back, and update the change time
/// at the next write to it. tmpfs, for example, does not.
const TRACKING_FILE_SYSTEMS: [u32; 3] = [EXT4, XFS, BTRFS];

/// A cutoff that identifies the files whose next change is certain to change their stamp.
///
/// A write through a shared mapping updates the change time only if the page was clean. So a file
/// that last changed well before its pages were written back cannot change unnoticed.
#[derive(Debug, Clone, Copy)]
pub(super) struct SettleCutoff {
    device: u64,
    before: Time,
}

impl SettleCutoff {
    pub(super) fn now(root: &Inode) -> Option<Self> {
        tracks_changes(root).then(|| Self {
            device: root.stamp().device,
            before: Time::ago(SETTLE_TIME),
        })
    }

    /// Whether the entry is old enough. That suffices if nothing maps it.
    pub(super) fn covers(self, inode: &Inode) -> bool {
        let stamp = inode.stamp();
        stamp.device == self.device && stamp.changed < self.before
    }

    /// Tries to make sure that every later change to an entry changes its stamp, and returns whether
    /// it did. The content must be read afterwards.
    pub(super) fn settle(self, inode: &Inode) -> bool {
        let has_pages = inode.stat.is_file() && inode.stat.len() > 0;
        let clean = || write_back(&inode.open(OFlags::RDONLY)?);
        self.covers(inode) && (!has_pages || clean().is_ok())
    }
}

pub(super) fn tracks_changes(root: &Inode) -> bool {
    rustix::fs::fstatfs(root)
        .is_ok_and(|disk| TRACKING_FILE_SYSTEMS.contains(&(disk.f_type as u32)))
}
