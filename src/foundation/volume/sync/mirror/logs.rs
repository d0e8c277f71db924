//! Recognises write-ahead logs, which a lasting snapshot copies instead of sharing.
//!
//! A database overwrites preallocated segments, so that a commit changes no metadata. If their blocks
//! are shared, each commit also allocates blocks and flushes the file system's journal. That includes
//! the segments that have not changed yet, so a log is recognised by its shape: files of one size in
//! one directory, of which one is open for writing. A wrong guess only costs time and space.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::Record;
use crate::inode::Inode;
use crate::path::TreePath;
use crate::sync::open_files::writable_inodes;
use crate::sync::settle::XFS;

/// The pause reads the current segment in full.
const SEGMENT_BYTES: RangeInclusive<u64> = 1 << 20..=128 << 20;
/// More open files of one size are the parts of a table or a download.
const OPEN_SEGMENTS_MAX: usize = 8;
/// A log is written in order, so only the ends of what is new, and a header, are in segments that have
/// changed little.
const SLIGHTLY_CHANGED_MAX: usize = 3;
/// The copies take at most this, and a third of the space that would be free without them.
const COPIED_BYTES_MAX: u64 = 16 << 30;

#[derive(Debug, Default)]
pub(super) struct Logs {
    known: BTreeSet<Log>,
    /// How many more bytes may be copied.
    room: u64,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Log {
    directory: TreePath,
    segment_bytes: u64,
}

impl Log {
    fn of(path: &TreePath, size: u64) -> Option<Self> {
        SEGMENT_BYTES.contains(&size).then_some(())?;
        Some(Self {
            directory: path.split().ok()?.0,
            segment_bytes: size,
        })
    }
}

impl Logs {
    /// Looks for logs among the files that have changed after the round `since`. Returns whether the
    /// set of logs has changed.
    pub(super) fn update(
        &mut self,
        records: &BTreeMap<TreePath, Record>,
        root: &Inode,
        since: u64,
    ) -> bool {
        // Btrfs never overwrites a block anyway.
        let Some(disk) = rustix::fs::fstatfs(root)
            .ok()
            .filter(|disk| disk.f_type as u32 == XFS)
        else {
            return false;
        };
        let mut candidates: BTreeMap<Log, Vec<&Record>> = BTreeMap::new();
        let mut copied = 0;
        for (path, record) in records
            .iter()
            .filter(|(_, record)| record.history.is_some())
        {
            if let Some(log) = Log::of(path, record.source.size) {
                candidates.entry(log).or_default().push(record);
                copied += u64::from(record.content.is_copied()) * record.source.size;
            }
        }
        let free = disk.f_bavail.saturating_mul(disk.f_bsize as u64);
        let mut room = (free.saturating_add(copied) / 3).min(COPIED_BYTES_MAX);
        self.room = room.saturating_sub(copied);
        let writable = LazyCell::new(|| writable_inodes().unwrap_or_default());
        let is_in_use = |segments: &[&Record]| {
            let open = segments
                .iter()
                .filter(|segment| writable.contains(&segment.source.inode));
            segments.len() > 1
                && segments
                    .iter()
                    .any(|segment| segment.written_after(since) != Some(0))
                && (1..=OPEN_SEGMENTS_MAX).contains(&open.count())
        };
        let previous = std::mem::take(&mut self.known);
        for (log, segments) in candidates {
            let bytes = log.segment_bytes * segments.len() as u64;
            let slightly_changed = segments
                .iter()
                .filter_map(|segment| segment.written_after(since))
                .filter(|written| (1..log.segment_bytes / 3).contains(written));
            let is_sequential = slightly_changed.count() <= SLIGHTLY_CHANGED_MAX;
            if bytes <= room && is_sequential && (previous.contains(&log) || is_in_use(&segments)) {
                room -= bytes;
                self.known.insert(log);
            }
        }
        self.known != previous
    }

    /// Whether the pause would read many segments, as just after a checkpoint has renamed them.
    pub(super) fn are_unsettled(&self, records: &BTreeMap<TreePath, Record>) -> bool {
        let unsettled = records
            .values()
            .filter(|record| !record.is_settled && record.content.is_copied());
        !self.known.is_empty()
            && unsettled.map(|record| record.source.size).sum::<u64>() > *SEGMENT_BYTES.end()
    }

    pub(super) fn is_segment(&self, path: &TreePath, size: u64) -> bool {
        Log::of(path, size).is_some_and(|log| self.known.contains(&log))
    }

    /// Returns whether there is room for the copy of another segment.
    pub(super) const fn reserve(&mut self, size: u64) -> bool {
        let fits = size <= self.room;
        self.room = self.room.saturating_sub(size);
        fits
    }
}
