//! Incremental copies between two trees on one host.
//!
//! A file's content is shared by `reflink` where the file system allows it, and otherwise copied by
//! `blocks`. An entry that is already equal is not touched, so it keeps its stamp.

mod blocks;
mod extents;
mod reflink;

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Instant;

use rustix::fs::OFlags;

use self::extents::Extent;
use super::index::{BlockReader, Blocks, Hashing};
use super::settle::{SETTLE_TIME, SettleCutoff};
use crate::budget::Budget;
use crate::entry::Entry;
use crate::error::{Context as _, Error, Result};
use crate::inode::{Inode, Stamp};
use crate::path::TreePath;
use crate::walk::{Visit, data_bytes, walk};
use crate::writer::Writer;

pub use reflink::has_reflinks;

const LIVE_ROUNDS_MAX: usize = 5;
/// A live round that copies less than this is the last one. Sharing a scattered block takes about
/// a hundred times as long as copying it.
const SMALL_ROUND_SHARED_BYTES: u64 = 256 << 10;
const SMALL_ROUND_COPIED_BYTES: u64 = 32 << 20;
/// What a changed entry adds to the size of a round, in addition to its content.
const ENTRY_BYTES: u64 = 16 << 10;

/// A callback that is called between small steps of a copy, and cancels it by returning an error.
type Proceed<'a> = &'a mut dyn FnMut() -> io::Result<()>;

/// Makes the directory `to` equal to `from`, which must not change meanwhile. It does not flush
/// `to`.
pub fn mirror(from: &Path, to: &Path) -> Result<()> {
    let seed = RandomState::new().hash_one(from);
    Mirror::new(seed).finish(from, to, &mut || Ok(()))
}

/// What earlier copies have shown about two trees. It is only a cache: a new `Mirror` continues
/// from whatever is on disk, also after a copy that failed.
#[derive(Debug)]
pub struct Mirror {
    seed: u64,
    /// Chosen in the first round.
    method: Option<Method>,
    settled: Option<SettleCutoff>,
    records: BTreeMap<TreePath, Record>,
    rounds: u64,
}

#[derive(Debug, Clone, Copy)]
struct Method {
    hashing: Hashing,
    has_reflinks: bool,
}

/// An entry of the source and its copy, when they were last made equal.
#[derive(Debug)]
struct Record {
    source: Stamp,
    target: Stamp,
    /// Whether every later change to the source is certain to change its stamp.
    is_settled: bool,
    content: Content,
    /// The last round that found the entry.
    round: u64,
}

/// What is known about the content of a regular file.
#[derive(Debug, Default)]
enum Content {
    #[default]
    Unknown,
    Blocks(Blocks),
    Extents {
        extents: Vec<Extent>,
        size: u64,
    },
}

impl Mirror {
    /// `seed` seeds the block hashes and must be random.
    pub const fn new(seed: u64) -> Self {
        Self {
            seed,
            method: None,
            settled: None,
            records: BTreeMap::new(),
            rounds: 0,
        }
    }

    /// Like [`mirror`], but skips the files that an earlier copy in either direction left equal. A
    /// write to `to` within a clock tick of the copy may go unnoticed by the next one.
    pub fn copy(&mut self, from: &Path, to: &Path, proceed: Proceed<'_>) -> Result<()> {
        self.settled = SettleCutoff::after_flush(&Inode::root(from)?)?;
        self.finish(from, to, proceed)
    }

    /// Copies a tree that may change meanwhile, in rounds, to leave little for [`Self::finish`].
    pub fn prepare(&mut self, from: &Path, to: &Path, proceed: Proceed<'_>) -> Result<()> {
        let mut flushed_at: Option<Instant> = None;
        let mut previous = u64::MAX;
        for _ in 0..LIVE_ROUNDS_MAX {
            // Another flush would settle no more files until then.
            if flushed_at.is_none_or(|at| at.elapsed() > SETTLE_TIME) {
                flushed_at = Some(Instant::now());
                self.settled = SettleCutoff::after_flush(&Inode::root(from)?)?;
            }
            let bytes = self.run_round(from, to, proceed)?;
            let small = match self.method {
                Some(method) if method.has_reflinks => SMALL_ROUND_SHARED_BYTES,
                _ => SMALL_ROUND_COPIED_BYTES,
            };
            if bytes < small || bytes > previous / 4 * 3 {
                break;
            }
            previous = bytes;
        }
        Ok(())
    }

    /// Makes `to` equal to `from`, which must not change meanwhile. It never waits for a flush of
    /// the whole file system.
    pub fn finish(&mut self, from: &Path, to: &Path, proceed: Proceed<'_>) -> Result<()> {
        let result = self.run_round(from, to, proceed);
        // A file system may relocate extents without changing a stamp, so they are not kept for long.
        for record in self.records.values_mut() {
            if matches!(record.content, Content::Extents { .. }) {
                record.content = Content::Unknown;
            }
        }
        result.map(drop)
    }

    /// Fails with [`Error::Mismatch`] if an entry of `from` has changed since the last round read it.
    pub fn check_unchanged(&self, from: &Path, proceed: Proceed<'_>) -> Result<()> {
        let changed = |path: &TreePath| Error::Mismatch(format!("{path} changed during the copy"));
        let mut records = self.records.iter();
        walk(&Inode::root(from)?, &mut |visit| match records.next() {
            Some((path, record)) if path == visit.path && record.source == visit.inode.stamp() => {
                proceed().map_err(Error::Stream)
            }
            _ => Err(changed(visit.path)),
        })?;
        records
            .next()
            .map_or(Ok(()), |(path, _)| Err(changed(path)))
    }

    /// Returns the size of the changes in bytes.
    fn run_round(&mut self, from: &Path, to: &Path, proceed: Proceed<'_>) -> Result<u64> {
        let mut proceed = || proceed().map_err(Error::Stream);
        let source = Inode::root(from)?;
        let target = Inode::root(to)?;
        let method = match self.method {
            Some(method) => method,
            None => *self.method.insert(Method {
                hashing: Hashing::new(self.seed, data_bytes(&source, &mut proceed)?),
                has_reflinks: has_reflinks(to),
            }),
        };
        self.rounds += 1;
        let mut round = Round {
            number: self.rounds,
            settled: self.settled,
            has_reflinks: method.has_reflinks,
            records: &mut self.records,
            reader: BlockReader::new(method.hashing),
            writer: Writer::new(&target)?,
            directories: Vec::new(),
            linked_targets: HashSet::new(),
            budget: Budget::default(),
            changed_bytes: 0,
            proceed: &mut proceed,
        };
        walk(&source, &mut |visit| round.visit(&visit))?;
        let changed_bytes = round.changed_bytes;
        round.writer.finish()?;
        let number = self.rounds;
        self.records.retain(|_, record| record.round == number);
        Ok(changed_bytes)
    }
}

impl Record {
    /// Whether these two files are certain to be equal.
    fn proves_equal(&self, source: Stamp, target: Stamp) -> bool {
        let is_same = self.source == source && self.target == target;
        let is_reversed = self.source == target && self.target == source;
        self.is_settled && (is_same || is_reversed)
    }

    /// Returns what the record says about the file with this stamp.
    fn into_content_of(self, stamp: Stamp) -> Content {
        match self.content {
            content if self.target == stamp => content,
            content @ Content::Blocks(_) if self.is_settled && self.source == stamp => content,
            _ => Content::Unknown,
        }
    }
}

impl Content {
    fn heap_bytes(&self) -> usize {
        match self {
            Self::Unknown => 0,
            Self::Blocks(blocks) => size_of_val(blocks.as_slice()),
            Self::Extents { extents, .. } => size_of_val(extents.as_slice()),
        }
    }
}

/// One walk of the source, which updates the target entry by entry.
struct Round<'a> {
    number: u64,
    settled: Option<SettleCutoff>,
    has_reflinks: bool,
    records: &'a mut BTreeMap<TreePath, Record>,
    reader: BlockReader,
    writer: Writer,
    /// The target's directories from its root down to the entry that was visited last.
    directories: Vec<Inode>,
    /// The target's inodes with several names that are the copy of an entry already.
    linked_targets: HashSet<u64>,
    budget: Budget,
    changed_bytes: u64,
    proceed: &'a mut dyn FnMut() -> Result<()>,
}

/// A regular file whose content is being made equal to the source's.
struct FileCopy<'a> {
    path: &'a TreePath,
    source: &'a Inode,
    /// Open for reading and writing.
    target: &'a Inode,
    /// The size of the changes so far.
    changed_bytes: u64,
    proceed: &'a mut dyn FnMut() -> Result<()>,
}

impl Round<'_> {
    fn visit(&mut self, visit: &Visit<'_>) -> Result<()> {
        (self.proceed)()?;
        let path = visit.path;
        let source = visit.inode.stamp();
        self.directories.truncate(path.names().count());
        let existing = self.find(path)?;
        // The record is out of the map while the entry changes, so a failure leaves none.
        let known = self.records.remove(path);
        let (target, content) = match visit.link_to {
            Some(first) => (self.link(path, first, existing)?, Content::Unknown),
            None if visit.inode.stat.is_dir() => {
                (self.copy_directory(visit, existing)?, Content::Unknown)
            }
            None => {
                // Changing an inode that is the copy of another entry would change that one too.
                let existing = existing
                    .filter(|it| it.stat.nlink() == 1 || self.linked_targets.insert(it.stat.ino()));
                self.copy_leaf(visit, existing, known)?
            }
        };
        self.budget.add_entry(path.bytes() + content.heap_bytes())?;
        let record = Record {
            source,
            target: target.stamp(),
            is_settled: visit.link_to.is_none() && self.settled.is_some_and(|it| it.covers(source)),
            content,
            round: self.number,
        };
        self.records.insert(path.clone(), record);
        if visit.inode.stat.is_dir() {
            self.directories.push(target);
        }
        Ok(())
    }

    /// Opens the target's entry for the path that is being visited.
    fn find(&self, path: &TreePath) -> Result<Option<Inode>> {
        match (self.directories.last(), path.names().last()) {
            (Some(parent), Some(name)) => parent.child(name).context("open", path),
            _ => self.writer.find(path),
        }
    }

    /// Replaces the target's entry, and opens the new one.
    fn put(&mut self, path: &TreePath, entry: &Entry, like: &Inode) -> Result<Inode> {
        self.writer.put(path, entry, like.accessed())?;
        self.changed_bytes += ENTRY_BYTES;
        self.find(path)?.ok_or_else(|| disappeared(path))
    }

    fn link(
        &mut self,
        path: &TreePath,
        first: &TreePath,
        existing: Option<Inode>,
    ) -> Result<Inode> {
        let original = self.writer.find(first)?.ok_or_else(|| disappeared(first))?;
        if let Some(existing) = existing.filter(|it| it.stat.ino() == original.stat.ino()) {
            return Ok(existing);
        }
        let link = self.put(path, &Entry::hard_link(first), &original)?;
        self.linked_targets.insert(link.stat.ino());
        // A new name changes the inode's stamp, but not its content.
        if let Some(record) = self.records.get_mut(first)
            && record.target == original.stamp()
        {
            record.target = link.stamp();
        }
        Ok(link)
    }

    /// Copies a directory's metadata, and removes the entries that only the target has.
    fn copy_directory(&mut self, visit: &Visit<'_>, existing: Option<Inode>) -> Result<Inode> {
        let path = visit.path;
        let directory = self.copy_entry(visit, existing)?;
        let present = directory.names(path)?;
        if present.is_empty() {
            return Ok(directory);
        }
        let wanted = visit.inode.names(path)?;
        for name in present {
            if wanted.binary_search(&name).is_err() {
                (self.proceed)()?;
                self.writer.remove(&path.join(&name)?)?;
                self.changed_bytes += ENTRY_BYTES;
            }
        }
        Ok(directory)
    }

    /// Copies an entry that has no content.
    fn copy_entry(&mut self, visit: &Visit<'_>, existing: Option<Inode>) -> Result<Inode> {
        let entry = visit.inode.entry(visit.path)?;
        match existing {
            Some(existing) if existing.entry(visit.path)? == entry => Ok(existing),
            _ => self.put(visit.path, &entry, visit.inode),
        }
    }

    /// Copies an entry that is neither a directory nor a later hard link.
    fn copy_leaf(
        &mut self,
        visit: &Visit<'_>,
        existing: Option<Inode>,
        known: Option<Record>,
    ) -> Result<(Inode, Content)> {
        let source = visit.inode;
        if !source.stat.is_file() {
            return Ok((self.copy_entry(visit, existing)?, Content::Unknown));
        }
        let Some(existing) = existing.filter(|it| it.stat.is_file()) else {
            let created = self.writer.create_file(visit.path)?;
            return self.copy_file(visit, created, Content::Unknown);
        };
        let is_equal = known
            .as_ref()
            .is_some_and(|it| it.proves_equal(source.stamp(), existing.stamp()));
        let content = known.map_or(Content::Unknown, |it| it.into_content_of(existing.stamp()));
        if is_equal {
            return Ok((existing, content));
        }
        let opened = existing.open(OFlags::RDWR).and_then(Inode::new);
        self.copy_file(visit, opened.context("open", visit.path)?, content)
    }

    fn copy_file(
        &mut self,
        visit: &Visit<'_>,
        mut target: Inode,
        known: Content,
    ) -> Result<(Inode, Content)> {
        let path = visit.path;
        let source = visit.inode;
        let entry = source.entry(path)?;
        let mut copy = FileCopy {
            path,
            source,
            target: &target,
            changed_bytes: 0,
            proceed: &mut *self.proceed,
        };
        // Extents of different devices cannot be compared.
        let content = if self.has_reflinks && source.stat.dev() == target.stat.dev() {
            copy.share_extents(known)?
        } else {
            copy.copy_blocks(known, &mut self.reader)?
        };
        let changed_bytes = copy.changed_bytes;
        // `target.stat` is still the one from before the copy.
        if changed_bytes > 0 || target.entry(path)? != entry {
            target.set_metadata(path, &entry.metadata, source.accessed())?;
            self.changed_bytes += changed_bytes + ENTRY_BYTES;
        }
        Ok((target, content))
    }
}

impl FileCopy<'_> {
    fn resize(&self) -> Result<()> {
        let size = self.source.stat.len();
        if self.target.stat.len() == size {
            return Ok(());
        }
        self.target
            .file()
            .set_len(size)
            .context("resize", self.path)
    }
}

fn disappeared(path: &TreePath) -> Error {
    Error::Mismatch(format!("the copy of {path} disappeared"))
}
