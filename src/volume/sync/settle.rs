//! The rule for when an unchanged stamp proves that a file's content is unchanged.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::entry::Time;
use crate::error::{Context as _, Result};
use crate::inode::{Inode, Stamp};
use crate::path::TreePath;

/// How long before a flush a file must have last changed for its hashes to be reused. This exceeds
/// the granularity of change times, which is one second at worst.
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(2);
/// The magic numbers of ext4, XFS and Btrfs, whose change times reflect writes through shared
/// mappings. They write-protect a mapped page when they write it back, and update the change time
/// at the next write to it. tmpfs, for example, does not.
const TRACKING_FILE_SYSTEMS: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];

/// A cutoff that identifies the files whose next change is certain to change their stamp.
///
/// A write through a shared mapping updates the change time only if the page was clean. After a
/// flush all pages are clean, so a file that last changed well before the flush cannot change
/// unnoticed.
#[derive(Debug, Clone, Copy)]
pub(super) struct SettleCutoff {
    device: u64,
    before: Time,
}

impl SettleCutoff {
    pub(super) fn after_flush(root: &Inode) -> Result<Option<Self>> {
        let path = TreePath::default();
        let file_system = rustix::fs::fstatfs(root).context("inspect", &path)?;
        if !TRACKING_FILE_SYSTEMS.contains(&(file_system.f_type as u32)) {
            return Ok(None);
        }
        let before = (SystemTime::now() - SETTLE_TIME).duration_since(UNIX_EPOCH);
        let before = before.unwrap_or_default();
        // After a failed flush nothing is known about the pages, so everything is read again.
        Ok(rustix::fs::syncfs(root).ok().map(|()| Self {
            device: root.stamp().device,
            before: Time {
                seconds: before.as_secs() as i64,
                nanos: before.subsec_nanos().into(),
            },
        }))
    }

    pub(super) fn covers(self, stamp: Stamp) -> bool {
        stamp.device == self.device && stamp.changed < self.before
    }
}
