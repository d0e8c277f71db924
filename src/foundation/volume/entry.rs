//! Everything that is preserved of a file, apart from its content.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use crate::path::TreePath;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) kind: Kind,
    pub(crate) metadata: Metadata,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Directory,
    File {
        size: u64,
    },
    Symlink(Vec<u8>),
    /// Another name of the inode at an earlier path. It has no metadata of its own.
    HardLink(TreePath),
    Fifo,
    Socket,
    CharacterDevice(u64),
    BlockDevice(u64),
}

/// A file's preserved metadata. The access time is passed separately, because reading a file
/// changes it, so it must not be part of the comparison of two copies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Metadata {
    /// Permission bits, with set-user-ID, set-group-ID and sticky.
    pub(crate) mode: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) modified: Time,
    /// Extended attributes, including ACLs and file capabilities.
    pub(crate) xattrs: Xattrs,
}

pub(crate) type Xattrs = BTreeMap<Vec<u8>, Vec<u8>>;

/// A time since the Unix epoch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Time {
    pub(crate) seconds: i64,
    pub(crate) nanos: i64,
}

impl Time {
    /// Whether the time is outside 1901 to 2038, which is all that some file systems can store.
    pub(crate) fn may_be_clamped(self) -> bool {
        self.seconds <= i64::from(i32::MIN) || self.seconds >= i64::from(i32::MAX)
    }

    /// Whether this can be the limit that a file system has stored in place of `wanted`.
    fn is_clamped_from(self, wanted: Self) -> bool {
        let is_beyond = if self.seconds < 0 {
            wanted.seconds <= self.seconds
        } else {
            wanted.seconds >= self.seconds
        };
        self.may_be_clamped() && self.nanos == 0 && is_beyond
    }

    pub(crate) fn ago(duration: Duration) -> Self {
        let time = (SystemTime::now() - duration).duration_since(UNIX_EPOCH);
        let time = time.unwrap_or_default();
        Self {
            seconds: time.as_secs() as i64,
            nanos: time.subsec_nanos().into(),
        }
    }
}

impl Entry {
    pub(crate) fn hard_link(first: &TreePath) -> Self {
        Self {
            kind: Kind::HardLink(first.clone()),
            metadata: Metadata::default(),
        }
    }

    /// Estimates the heap memory that the entry uses, in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        let target = match &self.kind {
            Kind::Symlink(target) => target.len(),
            Kind::HardLink(first) => first.bytes(),
            _ => 0,
        };
        target + self.metadata.heap_bytes()
    }
}

impl Metadata {
    /// Takes the time of `wanted` if the file system has stored the nearest one that it can, so that
    /// the copy counts as equal to its source.
    pub(crate) fn undo_clamping(&mut self, wanted: &Self) {
        if self.modified.is_clamped_from(wanted.modified) {
            self.modified = wanted.modified;
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let xattrs = self.xattrs.iter();
        xattrs
            .map(|(name, value)| name.len() + value.len() + 64)
            .sum()
    }
}
