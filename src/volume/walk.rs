//! The depth-first walk of a tree that may change meanwhile.

use std::collections::HashMap;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::budget::Budget;
use crate::entry::Time;
use crate::error::{Context as _, Error, Result};
use crate::inode::Inode;
use crate::path::TreePath;
use crate::selection::Selection;

/// One directory entry that the walk visits.
pub(crate) struct Visit<'a> {
    pub(crate) path: &'a TreePath,
    pub(crate) inode: &'a Inode,
    /// The first path at which the walk found this inode, if this entry is a later hard link to it.
    pub(crate) link_to: Option<&'a TreePath>,
    /// What the walk will visit below this entry.
    pub(crate) selection: &'a Selection,
}

type Visitor<'a> = &'a mut dyn FnMut(Visit<'_>) -> Result<()>;

/// Visits the root and everything below it in the order of [`TreePath`]. Skips entries that
/// disappear during the walk.
pub(crate) fn walk(root: &Inode, visitor: Visitor<'_>) -> Result<()> {
    walk_selection(root, &Selection::everything(), visitor)
}

/// Like [`walk`], for a part of the tree. It only sees the hard links within that part.
pub(crate) fn walk_selection(
    root: &Inode,
    selection: &Selection,
    visitor: Visitor<'_>,
) -> Result<()> {
    let mut walk = Walk {
        visitor,
        hard_link_targets: HashMap::new(),
        budget: Budget::default(),
    };
    let path = TreePath::default();
    walk.visit(
        &path,
        &root.duplicate().context("inspect", &path)?,
        selection,
    )
}

struct Walk<'a> {
    visitor: Visitor<'a>,
    /// The first path of each inode that has several hard links, by device and inode number.
    hard_link_targets: HashMap<(u64, u64), TreePath>,
    budget: Budget,
}

impl Walk<'_> {
    fn visit(&mut self, path: &TreePath, inode: &Inode, selection: &Selection) -> Result<()> {
        let stat = &inode.stat;
        let mut link_to = None;
        if !stat.is_dir() && stat.nlink() > 1 {
            self.budget.add_entry(path.bytes())?;
            let first = self.hard_link_targets.entry((stat.dev(), stat.ino()));
            link_to = Some(&*first.or_insert_with(|| path.clone())).filter(|first| *first != path);
        }
        (self.visitor)(Visit {
            path,
            inode,
            link_to,
            selection,
        })?;
        if stat.is_dir() {
            for name in selection.names_in(inode, path)? {
                let path = path.join(&name)?;
                if let Some(child) = inode.child(&name).context("open", &path)?
                    && let Some(below) = selection.child(&name)
                {
                    self.visit(&path, &child, below)?;
                }
            }
        }
        Ok(())
    }
}

/// Returns the total size of all files' content in bytes, excluding holes and counting hard links
/// once. `proceed` is called for every entry, and cancels the walk by returning an error.
pub fn disk_usage(root: &Path, proceed: &mut dyn FnMut() -> io::Result<()>) -> Result<u64> {
    data_bytes(&Inode::root(root)?, &mut || {
        proceed().map_err(Error::Stream)
    })
}

/// What a tree takes of its file system.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TreeUsage {
    pub bytes: u64,
    pub inodes: u64,
}

/// Counts the blocks and inodes of a tree, as `du` does. After an error, the result is a lower bound.
pub fn allocated(root: &Path) -> TreeUsage {
    const BLOCK_BYTES: u64 = 512;
    let mut usage = TreeUsage::default();
    let _ = Inode::root(root).and_then(|root| {
        walk(&root, &mut |visit| {
            if visit.link_to.is_none() {
                usage.bytes += visit.inode.stat.blocks() * BLOCK_BYTES;
                usage.inodes += 1;
            }
            Ok(())
        })
    });
    usage
}

pub(crate) fn data_bytes(root: &Inode, proceed: &mut dyn FnMut() -> Result<()>) -> Result<u64> {
    let mut total = 0_u64;
    walk(root, &mut |visit| {
        if visit.link_to.is_none() {
            total = total.saturating_add(visit.inode.data_bytes());
        }
        proceed()
    })?;
    Ok(total)
}

/// The size and age of a tree, which are the same for a copy on any file system.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreeSize {
    /// The root and all directory entries below it.
    pub entries: u64,
    /// The total length of the regular files, including holes and counting hard links once.
    pub bytes: u64,
    /// The wrapping sum of those files' modification times in nanoseconds, which any write changes.
    /// `None` in a record that lacks it.
    #[serde(default)]
    pub modified: Option<u64>,
}

impl TreeSize {
    pub(crate) const EMPTY: Self = Self {
        entries: 0,
        bytes: 0,
        modified: Some(0),
    };

    pub(crate) fn add_file(&mut self, bytes: u64, modified: Time) {
        self.bytes = self.bytes.saturating_add(bytes);
        if let Some(sum) = self
            .modified
            .as_mut()
            .filter(|_| !modified.may_be_clamped())
        {
            *sum = sum.wrapping_add_signed(modified.seconds * 1_000_000_000 + modified.nanos);
        }
    }
}

/// Measures a tree without reading its files.
pub fn tree_size(root: &Path) -> Result<TreeSize> {
    let mut size = TreeSize::EMPTY;
    walk(&Inode::root(root)?, &mut |visit| {
        size.entries += 1;
        let stat = &visit.inode.stat;
        if visit.link_to.is_none() && stat.is_file() {
            let modified = Time {
                seconds: stat.mtime(),
                nanos: stat.mtime_nsec(),
            };
            size.add_file(stat.len(), modified);
        }
        Ok(())
    })?;
    Ok(size)
}

/// Whether the directory has no entries.
pub fn is_empty(root: &Path) -> Result<bool> {
    let mut entries = std::fs::read_dir(root).context("open the directory", root.display())?;
    Ok(entries.next().is_none())
}
