//! The rule for when an unchanged stamp proves that a file's content is unchanged.

use std::cell::OnceCell;
use std::io;
use std::time::Duration;

use rustix::fs::{OFlags, SeekFrom};
use rustix::io::Errno;

use super::extents::write_back;
use super::open_files::WritableDescriptors;
use crate::entry::Time;
use crate::inode::Inode;

/// How long before a round a file must have last changed for its hashes to be reused. This exceeds
/// the granularity of change times, which is one second at worst.
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(2);
/// The same for a file that is open for direct writes. These set the change time when they begin,
/// and a reader has no way to wait for their end. A disk's commands time out after 30 s by default.
const DIRECT_SETTLE_TIME: Duration = Duration::from_secs(300);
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
#[derive(Debug)]
pub(super) struct SettleCutoff {
    device: u64,
    before: Time,
    direct_before: Time,
    descriptors: OnceCell<io::Result<WritableDescriptors>>,
}

impl SettleCutoff {
    pub(super) fn now(root: &Inode) -> Option<Self> {
        tracks_changes(root).then(|| Self {
            device: root.stamp().device,
            before: Time::ago(SETTLE_TIME),
            direct_before: Time::ago(DIRECT_SETTLE_TIME),
            descriptors: OnceCell::new(),
        })
    }

    /// Whether the entry is old enough. That suffices if nothing maps it.
    pub(super) fn covers(&self, inode: &Inode) -> bool {
        let stamp = inode.stamp();
        stamp.device == self.device && stamp.changed < self.before
    }

    /// Tries to make sure that every later change to an entry changes its stamp, and returns whether
    /// it did. The content must be read afterwards.
    pub(super) fn settle(&self, inode: &Inode) -> bool {
        let has_pages = inode.stat.is_file() && inode.stat.len() > 0;
        let is_clean =
            || !self.may_have_direct_writes(inode) && flush_buffered_writes(inode).is_ok();
        self.covers(inode) && (!has_pages || is_clean())
    }

    fn may_have_direct_writes(&self, inode: &Inode) -> bool {
        let stamp = inode.stamp();
        if stamp.changed < self.direct_before {
            return false;
        }
        match self.descriptors.get_or_init(WritableDescriptors::list) {
            Ok(descriptors) => descriptors.has_direct(stamp.inode),
            Err(_) => true,
        }
    }
}

/// Waits for the buffered writes that have begun, and writes the file's dirty pages to disk.
fn flush_buffered_writes(inode: &Inode) -> io::Result<()> {
    let file = inode.open(OFlags::RDONLY)?;
    // A write holds the inode's lock. XFS takes that lock to read, and ext4 and Btrfs to find data.
    rustix::io::pread(&file, &mut [0_u8; 0][..], 0)?;
    match rustix::fs::seek(&file, SeekFrom::Data(0)) {
        Ok(_) | Err(Errno::NXIO) => write_back(&file),
        Err(error) => Err(error.into()),
    }
}

pub(super) fn tracks_changes(root: &Inode) -> bool {
    rustix::fs::fstatfs(root)
        .is_ok_and(|disk| TRACKING_FILE_SYSTEMS.contains(&(disk.f_type as u32)))
}
