//! The sending side of a transfer. It only reads its tree.

use std::collections::{BTreeSet, btree_map};
use std::io::{Read, Write};
use std::iter::Peekable;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::index::{BlockReader, Blocks, Chunk, Hash, Hashing, Index, Record};
use super::mirror::{Mirror, Version};
use super::ranges::{BlockRanges, differing_blocks};
use super::scrub::Scrub;
use super::settle::SettleCutoff;
use super::wire::{Channel, Message, unexpected};
use crate::budget::Budget;
use crate::chunks::trim_zeros;
use crate::entry::Kind;
use crate::error::{Error, Result};
use crate::inode::Inode;
use crate::path::TreePath;
use crate::walk::{Visit, data_bytes, walk};

/// The granularity of holes.
pub(super) const PAGE_BYTES: usize = 4 << 10;
/// A snapshot is hashed anew once its volume has grown to need blocks of this many times the size.
const REHASH_FACTOR: u64 = 4;

/// The kind of a round.
pub enum Round<'a> {
    /// The tree may change meanwhile, so the copy need not be consistent.
    Live,
    /// The tree is the finished copy of `mirror`, which knows what has changed in it.
    Snapshot {
        mirror: &'a Mirror,
        /// The target's [`PROTOCOL_VERSION`](super::PROTOCOL_VERSION).
        protocol_version: u32,
    },
    /// The tree must not change. The callback is the caller's own check: it runs after everything
    /// is sent, and fails the round by returning an error.
    Final(&'a mut dyn FnMut() -> std::result::Result<(), String>),
}

impl std::fmt::Debug for Round<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Live => "Live",
            Self::Snapshot { .. } => "Snapshot",
            Self::Final(_) => "Final",
        })
    }
}

/// The source's state between the rounds of one transfer.
#[derive(Debug)]
pub struct Source {
    seed: u64,
    /// The hash parameters, which are chosen in the first round.
    hashing: Option<Hashing>,
    total: u64,
    /// The index of the tree as the last complete round sent it. `digest` is this index's digest.
    index: Index,
    digest: Option<Hash>,
    /// The version of the snapshot that `index` describes.
    version: Option<Version>,
    /// The files of which only changes were read since they were last read in full.
    partly_read: BTreeSet<TreePath>,
    scrub: Scrub,
}

impl Source {
    /// Creates the source of a new transfer. `seed` seeds the block hashes and must be random.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            hashing: None,
            total: 0,
            index: Index::default(),
            digest: None,
            version: None,
            partly_read: BTreeSet::new(),
            scrub: Scrub::default(),
        }
    }

    /// Makes the next round read the files that are due, so that no hashes depend on a mirror's list of
    /// changes for longer than `period`.
    pub fn scrub(&mut self, period: Duration) {
        let is_due = self.scrub.advance(period);
        self.partly_read
            .retain(|path| match self.index.records.get_mut(path) {
                Some(record) if is_due(path) => {
                    Arc::make_mut(record).stamp = None;
                    false
                }
                record => record.is_some(),
            });
    }

    /// Runs one round. Returns the number of bytes that were read from files.
    pub fn send(
        &mut self,
        root: &Path,
        round: Round<'_>,
        stream: impl Read + Write,
    ) -> Result<u64> {
        let mut channel = Channel::new(stream);
        let result = self.run(root, round, &mut channel);
        if let Err(error) = &result
            && !matches!(error, Error::Stream(_))
        {
            let message = Message::Error {
                message: format!("on the source node: {error}"),
                is_permanent: error.is_permanent(),
            };
            // The stream stays open until the target has read the error.
            if channel.send(&message).is_ok() {
                while channel.receive().is_ok() {}
            }
        }
        result
    }

    fn run<S: Read + Write>(
        &mut self,
        root: &Path,
        round: Round<'_>,
        channel: &mut Channel<S>,
    ) -> Result<u64> {
        let root = Inode::root(root)?;
        if self.hashing.is_none() {
            self.total = data_bytes(&root, &mut || channel.progress(0))?;
        }
        let total = self.total;
        let (mirror, protocol_version) = match round {
            Round::Snapshot {
                mirror,
                protocol_version,
            } => (Some(mirror), protocol_version),
            _ => (None, 0),
        };
        let fitting = Hashing::new(self.seed, total, protocol_version);
        if let Some(Hashing { block_bytes, .. }) = self.hashing
            && mirror.is_some()
        {
            let is_outgrown = block_bytes * REHASH_FACTOR <= fitting.block_bytes;
            // The target may have been downgraded.
            let is_refused = block_bytes < Hashing::new(self.seed, 0, protocol_version).block_bytes;
            if is_outgrown || is_refused {
                *self = Self {
                    total,
                    ..Self::new(self.seed)
                };
            }
        }
        let hashing = *self.hashing.get_or_insert(fitting);
        channel.send(&Message::Begin { hashing, total })?;
        channel.flush()?;
        let settled = match round {
            Round::Live | Round::Snapshot { .. } => SettleCutoff::now(&root),
            Round::Final(_) => None,
        };
        let Message::Digest(digest) = channel.receive()? else {
            return Err(unexpected());
        };
        let is_known = self.digest == Some(digest);
        channel.send(&Message::NeedIndex(!is_known))?;
        let received = (!is_known).then(|| receive_index(channel)).transpose()?;
        if let Some(mirror) = mirror
            && is_known
            && protocol_version > 0
        {
            self.send_renames(mirror, channel)?;
        }
        let remote = received.as_ref().unwrap_or(&self.index);
        let mut differ = Differ {
            output: Output {
                channel,
                compared: 0,
                read: 0,
            },
            reader: BlockReader::new(hashing),
            previous: &self.index,
            mirror,
            version: self.version,
            partly_read: &mut self.partly_read,
            remote: remote.records.iter().peekable(),
            removed: None,
            replaced: BTreeSet::new(),
            settled,
            index: Index::default(),
        };
        walk(&root, &mut |visit| differ.visit(&visit))?;
        differ.remove_until(None)?;
        let index = differ.index;
        let compared = differ.output.compared;
        let read = differ.output.read;
        let digest = index.digest(hashing)?;
        self.index = index;
        self.digest = Some(digest);
        self.version = mirror.map(Mirror::version);
        self.total = compared;
        channel.send(&Message::End(digest))?;
        channel.flush()?;
        if let Round::Final(check) = round {
            self.check_unchanged(&root, channel)?;
            check().map_err(Error::Mismatch)?;
        }
        channel.send(&Message::Confirm)?;
        match channel.receive()? {
            Message::Confirm => Ok(read),
            _ => Err(unexpected()),
        }
    }

    /// Repeats the mirror's renames in the index and on the target, which must have that index.
    fn send_renames<S: Read + Write>(
        &mut self,
        mirror: &Mirror,
        channel: &mut Channel<S>,
    ) -> Result<()> {
        let records = &mut self.index.records;
        for (from, to, stamp) in mirror.renamed_files() {
            if !records.contains_key(to)
                && records
                    .get(from)
                    .is_some_and(|record| record.is_of_file(stamp))
                && let Some(record) = records.remove(from)
            {
                self.digest = None;
                records.insert(to.clone(), record);
                channel.send(&Message::Rename {
                    from: from.clone(),
                    to: to.clone(),
                })?;
            }
        }
        Ok(())
    }

    /// Checks that the tree has not changed since this round read it. This detects writers that the
    /// engine does not know about, such as processes on the host.
    fn check_unchanged<S: Read + Write>(
        &self,
        root: &Inode,
        channel: &mut Channel<S>,
    ) -> Result<()> {
        let changed = |path: &TreePath| {
            Error::Mismatch(format!(
                "{path} changed during the final copy; stop whatever writes to the volume"
            ))
        };
        let mut records = self.index.records.iter();
        walk(root, &mut |visit| match records.next() {
            Some((path, record))
                if path == visit.path && record.stamp == Some(visit.inode.stamp()) =>
            {
                channel.progress(self.total)
            }
            _ => Err(changed(visit.path)),
        })?;
        records
            .next()
            .map_or(Ok(()), |(path, _)| Err(changed(path)))
    }
}

fn receive_index<S: Read + Write>(channel: &mut Channel<S>) -> Result<Index> {
    let mut index = Index::default();
    let mut blocks = Blocks::new();
    let mut budget = Budget::default();
    loop {
        match channel.receive()? {
            Message::Blocks(more) => {
                budget.add(size_of_val(more.as_slice()))?;
                blocks.extend(more);
            }
            Message::Indexed(path, entry) => {
                let record = Record {
                    entry,
                    blocks: std::mem::take(&mut blocks),
                    stamp: None,
                    is_reusable: false,
                };
                index.insert(path, Arc::new(record))?;
            }
            Message::EndOfIndex => return Ok(index),
            _ => return Err(unexpected()),
        }
    }
}

struct Output<'a, S> {
    channel: &'a mut Channel<S>,
    /// Total content size of the files that have been compared so far.
    compared: u64,
    read: u64,
}

/// Compares the source's tree with the target's index, and sends the differences. The walk and the
/// index list paths in the same order.
struct Differ<'a, S> {
    output: Output<'a, S>,
    reader: BlockReader,
    previous: &'a Index,
    mirror: Option<&'a Mirror>,
    /// The mirror's version that `previous` describes.
    version: Option<Version>,
    partly_read: &'a mut BTreeSet<TreePath>,
    remote: Peekable<btree_map::Iter<'a, TreePath, Arc<Record>>>,
    /// The last path that was removed, with everything below it.
    removed: Option<&'a TreePath>,
    /// Paths that have a new inode on the target, so that their hard links must be created again.
    replaced: BTreeSet<TreePath>,
    settled: Option<SettleCutoff>,
    index: Index,
}

impl<'a, S: Read + Write> Differ<'a, S> {
    fn visit(&mut self, visit: &Visit<'_>) -> Result<()> {
        self.remove_until(Some(visit.path))?;
        let remote = self.remote.next_if(|(path, _)| *path == visit.path);
        let remote = remote.map(|(_, record)| &**record);
        let is_on_target = |record: &Record| {
            remote.is_some_and(|it| it.entry == record.entry && it.blocks == record.blocks)
        };
        let record = match self.previous.unchanged(visit) {
            Some(record) if is_on_target(&record) => record,
            _ => Arc::new(self.send(visit, remote)?),
        };
        if visit.link_to.is_none() {
            self.output.compared += visit.inode.data_bytes();
        }
        self.index.insert(visit.path.clone(), record)?;
        self.output.channel.progress(self.output.compared)
    }

    /// Sends removals for the paths in the target's index that sort before `end`, because the walk
    /// did not find them on the source. If `end` is `None`, removes all remaining paths.
    fn remove_until(&mut self, end: Option<&TreePath>) -> Result<()> {
        let is_passed = |path: &TreePath| end.is_none_or(|end| path < end);
        while let Some((path, _)) = self.remote.next_if(|(path, _)| is_passed(path)) {
            if !self.removed.is_some_and(|removed| path.is_within(removed)) {
                self.output.channel.send(&Message::Remove(path.clone()))?;
                self.removed = Some(path);
            }
        }
        Ok(())
    }

    fn send(&mut self, visit: &Visit<'_>, remote: Option<&Record>) -> Result<Record> {
        let is_settled = self
            .settled
            .as_ref()
            .is_some_and(|cutoff| match self.mirror {
                // Nothing maps a snapshot.
                Some(_) => cutoff.covers(visit.inode),
                None => cutoff.settle(visit.inode),
            });
        let mut record = Record::without_blocks(visit, is_settled)?;
        let is_same = remote.is_some_and(|remote| remote.entry == record.entry);
        let is_replaced = match &record.entry.kind {
            Kind::File { size } => {
                let remote = remote.filter(|remote| remote.file_size().is_some());
                record.blocks = self.send_file(visit, &record, *size, remote)?;
                remote.is_none()
            }
            kind => {
                let is_stale =
                    matches!(kind, Kind::HardLink(first) if self.replaced.contains(first));
                if !is_same || is_stale {
                    self.output.channel.send(&Message::Put {
                        path: visit.path.clone(),
                        entry: record.entry.clone(),
                        accessed: visit.inode.accessed(),
                    })?;
                }
                !is_same
            }
        };
        if is_replaced && std::os::unix::fs::MetadataExt::nlink(&visit.inode.stat) > 1 {
            self.replaced.insert(visit.path.clone());
        }
        Ok(record)
    }

    /// Returns the file's previous record, and the parts in which the file or the target may differ
    /// from that. Returns `None` if the whole file is to be read.
    fn changed_parts(
        &self,
        visit: &Visit<'_>,
        remote: &Record,
    ) -> Option<(&'a Record, BlockRanges)> {
        let stamp = visit.inode.stamp();
        let block = self.reader.hashing.block_bytes;
        let previous = self
            .previous
            .records
            .get(visit.path)
            .filter(|record| record.is_of_file(stamp))?;
        let mut ranges = self.mirror?.writes_after(self.version?, visit)?;
        ranges.push(remote.file_size()?..stamp.size);
        for number in differing_blocks(&previous.blocks, &remote.blocks) {
            if number < stamp.size.div_ceil(block) {
                ranges.push(number * block..(number + 1) * block);
            }
        }
        let parts = BlockRanges::covering(ranges, block);
        let bytes: u64 = parts
            .within(0..stamp.size)
            .map(|part| part.end - part.start)
            .sum();
        // One sequential read is cheaper than scattered ones of nearly the same size.
        (bytes < stamp.size / 3 * 2).then_some((previous, parts))
    }

    fn send_file(
        &mut self,
        visit: &Visit<'_>,
        record: &Record,
        size: u64,
        remote: Option<&Record>,
    ) -> Result<Blocks> {
        let (previous, parts) = remote
            .and_then(|remote| self.changed_parts(visit, remote))
            .unzip();
        let is_read = |number: u64| parts.as_ref().is_none_or(|parts| parts.has_block(number));
        let remote_blocks = remote.iter().flat_map(|remote| &remote.blocks).copied();
        let remote_blocks: Blocks = remote_blocks
            .filter(|(number, _)| is_read(*number))
            .collect();
        let mut delta = FileDelta {
            output: &mut self.output,
            block_bytes: self.reader.hashing.block_bytes,
            unsent_open: Some(Message::Open {
                path: visit.path.clone(),
                is_new: remote.is_none(),
            }),
            remote_blocks: &remote_blocks,
            remote_size: remote.and_then(Record::file_size).unwrap_or(0),
            read: 0,
        };
        let mut blocks =
            self.reader
                .hash_file(visit.path, visit.inode, parts.as_ref(), &mut |chunk| {
                    delta.chunk(&chunk)
                })?;
        delta.holes_until(size.div_ceil(delta.block_bytes))?;
        if delta.unsent_open.is_none() || remote.is_none_or(|it| it.entry != record.entry) {
            delta.open()?.send(&Message::Close {
                size,
                metadata: record.entry.metadata.clone(),
                accessed: visit.inode.accessed(),
            })?;
        }
        if let Some(previous) = previous {
            blocks.extend(
                previous
                    .blocks
                    .iter()
                    .filter(|(number, _)| !is_read(*number)),
            );
            blocks.sort_by_key(|(number, _)| *number);
            blocks.shrink_to_fit();
            if previous.stamp != record.stamp {
                self.partly_read.insert(visit.path.clone());
            }
        }
        Ok(blocks)
    }
}

/// Sends the blocks of one file that differ on the target.
struct FileDelta<'a, 'b, S> {
    output: &'a mut Output<'b, S>,
    block_bytes: u64,
    /// The `Open` message, which is held back until the first difference is found.
    unsent_open: Option<Message>,
    /// The target's blocks that have not been compared yet.
    remote_blocks: &'a [(u64, Hash)],
    remote_size: u64,
    read: u64,
}

impl<S: Read + Write> FileDelta<'_, '_, S> {
    fn open(&mut self) -> Result<&mut Channel<S>> {
        if let Some(open) = self.unsent_open.take() {
            self.output.channel.send(&open)?;
        }
        Ok(&mut *self.output.channel)
    }

    /// Makes the target punch holes for its remaining blocks before block `end`, which the reader
    /// skipped because they are holes on the source.
    fn holes_until(&mut self, end: u64) -> Result<()> {
        while let [(number, _), rest @ ..] = self.remote_blocks
            && *number < end
        {
            self.remote_blocks = rest;
            self.open()?.send(&Message::Hole(*number))?;
        }
        Ok(())
    }

    fn remote_hash(&mut self, number: u64) -> Option<Hash> {
        let ((first, hash), rest) = self.remote_blocks.split_first()?;
        (*first == number).then(|| {
            self.remote_blocks = rest;
            *hash
        })
    }

    fn chunk(&mut self, chunk: &Chunk<'_>) -> Result<()> {
        let first = chunk.offset / self.block_bytes;
        let block = self.block_bytes as usize;
        self.holes_until(first)?;
        let mut changed: Vec<Range<usize>> = Vec::new();
        let mut add = |range: Range<usize>| match changed.last_mut() {
            Some(last) if last.end == range.start => last.end = range.end,
            _ => changed.push(range),
        };
        for (at, (bytes, hash)) in chunk.bytes.chunks(block).zip(chunk.hashes).enumerate() {
            let number = first + at as u64;
            let start = at * block;
            let remote = self.remote_hash(number);
            if !chunk.is_sparse {
                // Zeros are sent too, because applications write them to reserve disk space.
                let end = start + bytes.len();
                if *hash != remote || chunk.offset + end as u64 > self.remote_size {
                    add(start..end);
                }
            } else if *hash != remote {
                if remote.is_some() {
                    self.open()?.send(&Message::Hole(number))?;
                }
                for (from, page) in (start..).step_by(PAGE_BYTES).zip(bytes.chunks(PAGE_BYTES)) {
                    if !trim_zeros(page).is_empty() {
                        add(from..from + page.len());
                    }
                }
            }
        }
        for range in changed {
            let offset = chunk.offset + range.start as u64;
            self.open()?.send_data(offset, &chunk.bytes[range])?;
        }
        self.read += chunk.bytes.len() as u64;
        self.output.read += chunk.bytes.len() as u64;
        self.output
            .channel
            .progress(self.output.compared + self.read)
    }
}
