//! Makes a target's changes durable. It flushes single files where that serves, because a flush of
//! the file system also writes the data of every other service.

use std::collections::BTreeSet;

use rustix::fs::OFlags;

use super::extents::write_back;
use super::settle::tracks_changes;
use crate::error::{Context as _, Result};
use crate::inode::Inode;
use crate::path::TreePath;
use crate::writer::Writer;

/// Each entry may flush the disk's cache, so more of them cost more than one `syncfs`.
const ENTRIES_MAX: usize = 256;

/// The entries that may differ from what is on disk.
#[derive(Debug, Default)]
pub(super) struct Unflushed {
    paths: BTreeSet<TreePath>,
    /// The kernel forgets a file's write error if it evicts the inode, so written files stay open.
    written: Vec<Inode>,
    is_incomplete: bool,
}

impl Unflushed {
    pub(super) fn unknown() -> Self {
        Self {
            is_incomplete: true,
            ..Self::default()
        }
    }

    /// Adds an entry that was created, changed or removed, and its directory.
    pub(super) fn add(&mut self, path: &TreePath) {
        if self.is_incomplete || self.paths.len() >= ENTRIES_MAX {
            *self = Self::unknown();
            return;
        }
        self.paths.insert(path.clone());
        self.paths
            .extend(path.split().ok().map(|(parent, _)| parent));
    }

    pub(super) fn keep_open(&mut self, file: Inode) {
        if self.is_incomplete || self.written.len() >= ENTRIES_MAX {
            *self = Self::unknown();
            return;
        }
        self.written.push(file);
    }

    pub(super) fn flush(self, root: &Inode) -> Result<()> {
        let flush_all = || rustix::fs::syncfs(root).context("flush", "the volume to disk");
        if self.is_incomplete || !tracks_changes(root) {
            return flush_all();
        }
        let tree = Writer::new(root)?;
        // With all content written first, one commit of the journal covers every file.
        for file in &self.written {
            write_back(file.file()).context("flush", "the volume to disk")?;
        }
        for path in self.paths.iter().rev() {
            let Some(inode) = tree.find(path)? else {
                continue;
            };
            // Links and devices cannot be opened for a flush.
            if !inode.stat.is_file() && !inode.stat.is_dir() {
                return flush_all();
            }
            let file = inode.open(OFlags::RDONLY).context("open", path)?;
            file.sync_all().context("flush", path)?;
        }
        Ok(())
    }
}
