//! One walk of a mirror's source, which updates the target entry by entry.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;

use rustix::fs::OFlags;

use super::history::History;
use super::logs::Logs;
use super::watch::Watch;
use super::{Content, Method, Mirror, Proceed, Record};
use crate::budget::Budget;
use crate::entry::Entry;
use crate::error::{Context as _, Error, Result};
use crate::inode::Inode;
use crate::path::TreePath;
use crate::selection::Selection;
use crate::sync::index::BlockReader;
use crate::sync::settle::SettleCutoff;
use crate::walk::{Visit, walk_selection};
use crate::writer::Writer;

/// The cost of a round is in copied bytes. Sharing a scattered block takes about this many times as long
/// as copying it.
const SHARED_BYTE_COST: u64 = 128;
/// The cost of a changed entry, in addition to its content.
const ENTRY_COST: u64 = 256 << 10;

pub(super) struct Pass<'a> {
    pub(super) source: &'a Inode,
    pub(super) target: &'a Inode,
    pub(super) method: Method,
    pub(super) selection: &'a Selection,
    pub(super) watch: Option<&'a Watch>,
    /// Whether the source's writers run, so that there is time for work that only helps later rounds.
    pub(super) is_live: bool,
}

#[derive(Default)]
pub(super) struct Outcome {
    pub(super) cost: u64,
    pub(super) visited: usize,
    /// The inodes that were found to have several names, at a path where that was not known.
    pub(super) newly_linked: HashSet<u64>,
}

impl Pass<'_> {
    pub(super) fn run(&self, mirror: &mut Mirror, proceed: Proceed<'_>) -> Result<Outcome> {
        mirror.rounds += 1;
        let mut round = Round {
            pass: self,
            number: mirror.rounds,
            forgotten: mirror.finished[0],
            settled: SettleCutoff::now(self.source).filter(|_| self.is_live),
            records: &mut mirror.records,
            logs: &mut mirror.logs,
            reader: BlockReader::new(self.method.hashing),
            writer: Writer::new(self.target)?,
            directories: Vec::new(),
            linked_targets: HashSet::new(),
            budget: Budget::default(),
            outcome: Outcome::default(),
            proceed: &mut || proceed().map_err(Error::Stream),
        };
        walk_selection(self.source, self.selection, &mut |visit| {
            round.visit(&visit)
        })?;
        round.forget_missing(&TreePath::default(), self.selection)?;
        round.writer.finish()?;
        Ok(round.outcome)
    }
}

struct Round<'a> {
    pass: &'a Pass<'a>,
    number: u64,
    /// The last round whose writes are dropped from the histories.
    forgotten: u64,
    settled: Option<SettleCutoff>,
    logs: &'a mut Logs,
    records: &'a mut BTreeMap<TreePath, Record>,
    reader: BlockReader,
    writer: Writer,
    /// The target's directories from its root down to the entry that was visited last.
    directories: Vec<Inode>,
    /// The target's inodes with several names that are the copy of an entry already.
    linked_targets: HashSet<u64>,
    budget: Budget,
    outcome: Outcome,
    proceed: &'a mut dyn FnMut() -> Result<()>,
}

/// A regular file whose content is being made equal to the source's.
pub(super) struct FileCopy<'a> {
    pub(super) path: &'a TreePath,
    pub(super) source: &'a Inode,
    /// Open for reading and writing.
    pub(super) target: &'a Inode,
    /// The size of the changes so far.
    changed_bytes: u64,
    round: u64,
    history: &'a mut History,
    pub(super) proceed: &'a mut dyn FnMut() -> Result<()>,
}

impl Round<'_> {
    fn visit(&mut self, visit: &Visit<'_>) -> Result<()> {
        (self.proceed)()?;
        let path = visit.path;
        if let Some(watch) = self.pass.watch {
            watch.observe(visit);
        }
        self.directories.truncate(path.names().count());
        let existing = self.find(path)?;
        // The record is out of the map while the entry changes, so a failure leaves none.
        let known = self.records.remove(path);
        let inode = visit.inode.stat.ino();
        let was_linked = known
            .as_ref()
            .is_some_and(|known| known.is_linked && known.source.inode == inode);
        let record = match visit.link_to {
            Some(first) => {
                let link = self.link(path, first, existing)?;
                self.record(visit, &link)
            }
            None if visit.inode.stat.is_dir() => {
                let directory = self.copy_directory(visit, existing)?;
                let record = self.record(visit, &directory);
                self.directories.push(directory);
                record
            }
            None => {
                // Changing an inode that is the copy of another entry would change that one too.
                let existing = existing.filter(|copy| {
                    copy.stat.nlink() == 1 || self.linked_targets.insert(copy.stat.ino())
                });
                self.copy_leaf(visit, existing, known)?
            }
        };
        if let Some(watch) = self.pass.watch {
            // An event names only one of a file's links, and none if that is outside the tree.
            if record.is_linked || !record.is_settled {
                watch.select(path);
            }
            if record.is_linked && !was_linked {
                self.outcome.newly_linked.insert(inode);
            }
        }
        self.budget
            .add_entry(path.bytes() + record.content.heap_bytes())?;
        self.records.insert(path.clone(), record);
        self.outcome.visited += 1;
        Ok(())
    }

    /// Returns a record without information about content.
    fn record(&self, visit: &Visit<'_>, target: &Inode) -> Record {
        let stat = &visit.inode.stat;
        Record {
            source: visit.inode.stamp(),
            target: target.stamp(),
            is_settled: !stat.is_file()
                && self
                    .settled
                    .as_ref()
                    .is_some_and(|cutoff| cutoff.covers(visit.inode)),
            is_directory: stat.is_dir(),
            is_linked: !stat.is_dir() && stat.nlink() > 1,
            was_shared: false,
            content: Content::Unknown,
            history: None,
            round: self.number,
        }
    }

    /// Drops the records of the selected entries that the walk did not find, and those below them.
    fn forget_missing(&mut self, path: &TreePath, selection: &Selection) -> Result<()> {
        let number = self.number;
        let record = self.records.get(path);
        if !selection.is_recursive
            && record.is_some_and(|record| record.round == number && record.is_directory)
        {
            let mut children = selection.children.iter();
            return children
                .try_for_each(|(name, below)| self.forget_missing(&path.join(name)?, below));
        }
        let missing: Vec<TreePath> = self
            .records
            .range(path..)
            .take_while(|(below, _)| below.is_within(path))
            .filter(|(_, record)| record.round != number)
            .map(|(below, _)| below.clone())
            .collect();
        for path in missing {
            self.records.remove(&path);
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
        self.outcome.cost += ENTRY_COST;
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
        let present = visit.selection.names_in(&directory, path)?;
        if present.is_empty() {
            return Ok(directory);
        }
        let wanted = visit.selection.names_in(visit.inode, path)?;
        let gone: Vec<_> = present
            .iter()
            .filter(|name| wanted.binary_search(name).is_err())
            .collect();
        if gone.is_empty() {
            return Ok(directory);
        }
        let mut new_names = HashMap::new();
        for name in wanted
            .iter()
            .filter(|name| present.binary_search(name).is_err())
        {
            (self.proceed)()?;
            let stamp = visit.inode.child_stamp(name).context("list", path)?;
            new_names.extend(stamp.map(|stamp| (stamp.file_id(), name)));
        }
        for name in gone {
            (self.proceed)()?;
            let old = path.join(name)?;
            if let Some(record) = self.records.remove(&old)
                && let Some(name) = new_names.remove(&record.source.file_id())
            {
                self.rename(&old, path.join(name)?, record)?;
            }
            self.writer.remove(&old)?;
            self.outcome.cost += ENTRY_COST;
        }
        Ok(directory)
    }

    /// Renames the copy of a file, such as a recycled segment of a log. Its content is still compared,
    /// because a new file may have got the inode number.
    fn rename(&mut self, from: &TreePath, to: TreePath, mut record: Record) -> Result<()> {
        if let Some(history) = record.history.as_mut().filter(|_| !record.is_linked)
            && let Some(stamp) = self.writer.rename(from, &to, record.target)?
        {
            history.renamed_from = Some(from.clone());
            record.target = stamp;
            record.is_settled = false;
            self.records.insert(to, record);
        }
        Ok(())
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
        mut known: Option<Record>,
    ) -> Result<Record> {
        let path = visit.path;
        let source = visit.inode;
        if !source.stat.is_file() {
            let target = self.copy_entry(visit, existing)?;
            return Ok(self.record(visit, &target));
        }
        let is_copied = known
            .as_ref()
            .is_some_and(|known| known.content.is_copied());
        let size = source.stat.len();
        let is_log = self.logs.is_segment(path, size)
            && (is_copied || (self.pass.is_live && self.logs.reserve(size)));
        // Extents of different devices cannot be compared.
        let shares = self.pass.method.has_reflinks
            && source.stat.dev() == self.pass.target.stat.dev()
            && !is_log;
        let must_unshare = is_log && !is_copied;
        let mut history = History::starting_after(self.number);
        let Some(existing) = existing.filter(|copy| copy.stat.is_file() && !must_unshare) else {
            let created = self.writer.create_file(path)?;
            return self.copy_file(visit, created, Content::Unknown, history, shares);
        };
        if let Some(known) = known
            .as_mut()
            .filter(|known| known.target == existing.stamp())
        {
            history = known.history.take().unwrap_or(history);
            history.forget_until(self.forgotten);
        }
        let is_equal = known
            .as_ref()
            .is_some_and(|known| known.proves_equal(source.stamp(), existing.stamp()));
        let content = known.map_or(Content::Unknown, |known| {
            known.into_content_of(existing.stamp())
        });
        if is_equal && !(shares && is_copied) {
            return Ok(Record {
                is_settled: true,
                content,
                history: Some(history),
                ..self.record(visit, &existing)
            });
        }
        let opened = existing.open(OFlags::RDWR).and_then(Inode::new);
        self.copy_file(
            visit,
            opened.context("open", path)?,
            content,
            history,
            shares,
        )
    }

    fn copy_file(
        &mut self,
        visit: &Visit<'_>,
        mut target: Inode,
        known: Content,
        mut history: History,
        shares: bool,
    ) -> Result<Record> {
        let path = visit.path;
        let source = visit.inode;
        let is_settled = self
            .settled
            .as_ref()
            .is_some_and(|cutoff| cutoff.settle(source));
        let entry = source.entry(path)?;
        let mut copy = FileCopy {
            path,
            source,
            target: &target,
            changed_bytes: 0,
            round: self.number,
            history: &mut history,
            proceed: &mut *self.proceed,
        };
        let (content, byte_cost) = if shares {
            (
                copy.share_extents(known, self.pass.is_live)?,
                SHARED_BYTE_COST,
            )
        } else {
            (copy.copy_blocks(known, &mut self.reader)?, 1)
        };
        let changed_bytes = copy.changed_bytes;
        // `target.stat` is still the one from before the copy.
        if changed_bytes > 0 || target.entry(path)? != entry {
            target.set_metadata(path, &entry.metadata, source.accessed())?;
            self.outcome.cost += changed_bytes * byte_cost + ENTRY_COST;
        }
        Ok(Record {
            is_settled,
            was_shared: shares,
            content,
            history: Some(history),
            ..self.record(visit, &target)
        })
    }
}

impl FileCopy<'_> {
    /// Must be called for every range of the target that changes.
    pub(super) fn note_write(&mut self, range: Range<u64>) {
        self.changed_bytes += range.end - range.start;
        self.history.add(self.round, range);
    }

    pub(super) fn resize(&mut self) -> Result<()> {
        let previous = self.target.stat.len();
        let size = self.source.stat.len();
        if previous == size {
            return Ok(());
        }
        self.history
            .add(self.round, previous.min(size)..previous.max(size));
        self.target
            .file()
            .set_len(size)
            .context("resize", self.path)
    }
}

fn disappeared(path: &TreePath) -> Error {
    Error::Mismatch(format!("the copy of {path} disappeared"))
}
