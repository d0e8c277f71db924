//! The depth-first walk of a tree that may change meanwhile.

use std::collections::HashMap;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_128;

use crate::budget::Budget;
use crate::entry::Metadata;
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

/// The size and metadata of a tree, which are the same for a copy on any file system.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreeSize {
    /// The root and all directory entries below it.
    pub entries: u64,
    /// The total length of the regular files, including holes and counting hard links once.
    pub bytes: u64,
    /// A checksum of the owners, the modes and the files' modification times, which any write changes.
    /// It is stored, so its formula must stay. `None` in a record that lacks it.
    #[serde(default)]
    pub metadata: Option<u64>,
}

impl TreeSize {
    pub(crate) const EMPTY: Self = Self {
        entries: 0,
        bytes: 0,
        metadata: Some(0),
    };

    /// Adds an inode, which has a `length` if it is a regular file.
    pub(crate) fn add_inode(&mut self, length: Option<u64>, metadata: &Metadata) {
        self.bytes = self.bytes.saturating_add(length.unwrap_or(0));
        let modified =
            Some(metadata.modified).filter(|it| length.is_some() && !it.may_be_clamped());
        let nanos = modified.map_or(0, |time| time.seconds * 1_000_000_000 + time.nanos);
        let owner = u64::from(metadata.uid) << 32 | u64::from(metadata.gid);
        let fields = [owner, metadata.mode.into(), nanos.cast_unsigned()].map(u64::to_le_bytes);
        let hash = XxHash3_128::oneshot(fields.as_flattened()) as u64;
        self.metadata = self.metadata.map(|sum| sum.wrapping_add(hash));
    }
}

/// Measures a tree without reading its files.
pub fn tree_size(root: &Path) -> Result<TreeSize> {
    let mut size = TreeSize::EMPTY;
    walk(&Inode::root(root)?, &mut |visit| {
        size.entries += 1;
        if visit.link_to.is_none() {
            let stat = &visit.inode.stat;
            let length = stat.is_file().then_some(stat.len());
            size.add_inode(length, &visit.inode.metadata_without_xattrs());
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
