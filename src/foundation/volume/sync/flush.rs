//! Makes a target's changes durable. It flushes single files where that serves, because a flush of
//! the file system also writes the data of every other service.

use std::collections::BTreeSet;
use std::path::Path;

use rustix::fs::OFlags;

use super::extents::write_back;
use super::settle::{XFS, tracks_changes};
use crate::error::{Context as _, Result};
use crate::inode::Inode;
use crate::path::TreePath;
use crate::walk::walk;
use crate::writer::Writer;

/// Each entry may flush the disk's cache, so more of them cost more than one `syncfs`.
const ENTRIES_MAX: usize = 256;

/// Makes a whole tree durable, which nothing else changes.
pub fn flush_tree(root: &Path) -> Result<()> {
    let top = Inode::root(root)?;
    if !rustix::fs::fstatfs(&top).is_ok_and(|disk| disk.f_type as u32 == XFS) {
        let mut unflushed = Unflushed::default();
        walk(&top, &mut |visit| {
            unflushed.add(visit.path);
            Ok(())
        })?;
        return unflushed.flush(&top);
    }
    // Shared blocks are on the disk already, so this finds little.
    walk(&top, &mut |visit| {
        if visit.inode.stat.is_file() && visit.inode.stat.len() > 0 {
            let file = visit.inode.open(OFlags::RDONLY);
            file.and_then(|file| write_back(&file))
                .context("flush", visit.path)?;
        }
        Ok(())
    })?;
    // XFS writes its log in order, so flushing one more change flushes all before it.
    let directory = top.file();
    directory
        .set_permissions(top.stat.permissions())
        .and_then(|()| directory.sync_all())
        .context("flush", root.display())
}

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
