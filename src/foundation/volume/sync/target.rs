//! The receiving side of a transfer. It makes its tree equal to the source's.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::OFlags;

use super::checksums;
use super::flush::Unflushed;
use super::index::{BLOCKS_PER_MESSAGE, BlockReader, Hash, Hashing, Index, Record};
use super::mirror::Mirror;
use super::patch::Patch;
use super::scrub::Scrub;
use super::wire::{Channel, Message, unexpected};
use crate::TreeSize;
use crate::entry::Kind;
use crate::error::{Context as _, Error, Result};
use crate::inode::Inode;
use crate::path::TreePath;
use crate::walk::{data_bytes, walk};
use crate::writer::Writer;

/// The progress of a round, in bytes of file content.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// Bytes that were transferred, or found to be equal on both sides.
    pub copied: u64,
    pub total: u64,
}

/// The result of a round.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Summary {
    /// Bytes of file content that were transferred.
    pub bytes: u64,
    /// Entries that were created, changed or removed.
    pub entries: u64,
}

/// The target's state between the rounds of one transfer.
#[derive(Debug, Default)]
pub struct Target {
    hashing: Option<Hashing>,
    index: Index,
    /// The digest of the index, while that is known to describe the tree.
    digest: Option<Hash>,
    unflushed: Unflushed,
    scrub: Scrub,
}

/// A progress callback that is called before every change to the tree. It cancels the round by
/// returning an error.
type Observer<'a> = &'a mut dyn FnMut(Progress) -> io::Result<()>;

impl Target {
    /// Makes the next round look for changes that something else has made to the tree. Files whose
    /// stamps are unchanged are not read again.
    pub const fn expect_changes(&mut self) {
        self.digest = None;
    }

    /// Returns what [`tree_size`](crate::tree_size) would have after the last round.
    pub fn size(&self) -> TreeSize {
        let mut size = TreeSize::EMPTY;
        for record in self.index.records.values() {
            size.entries += 1;
            if !matches!(record.entry.kind, Kind::HardLink(_)) {
                size.add_inode(record.file_size(), &record.entry.metadata);
            }
        }
        size
    }

    /// Returns the checksums of the files after the last round, for
    /// [`find_damaged_file`](super::find_damaged_file). It reads none of them.
    pub fn checksums(&self) -> Option<Vec<u8>> {
        Some(checksums::encode(&self.index, self.hashing?))
    }

    /// Takes the hashes of the files whose blocks `mirror` has just shared from the tree of `other`
    /// into this one, so that they are not read again.
    pub fn inherit_hashes(&mut self, other: &Self, mirror: &Mirror) {
        self.use_hashing(other.hashing);
        self.expect_changes();
        for (path, source, target) in mirror.shared_files() {
            if let Some(record) = other.index.records.get(path)
                && record.is_reusable
                && record.stamp == Some(source)
            {
                let record = Record {
                    stamp: Some(target),
                    ..Record::clone(record)
                };
                let previous = self.index.records.insert(path.clone(), Arc::new(record));
                if previous.is_none_or(|previous| previous.stamp != Some(target)) {
                    self.unflushed.add(path);
                }
            }
        }
    }

    /// Makes the next round read the files that are due, so that each is read once in `period`. The
    /// round repairs what the disk has damaged.
    pub fn scrub(&mut self, period: Duration) {
        self.expect_changes();
        let is_due = self.scrub.advance(period);
        for (path, record) in &mut self.index.records {
            if is_due(path) {
                Arc::make_mut(record).is_reusable = false;
            }
        }
    }

    fn use_hashing(&mut self, hashing: Option<Hashing>) {
        if self.hashing != hashing {
            self.hashing = hashing;
            self.index = Index::default();
            self.digest = None;
        }
    }

    /// Runs one round. On success the tree equals what the source read, and is on disk.
    pub fn receive(
        &mut self,
        root: &Path,
        stream: impl Read + Write,
        observer: Observer<'_>,
    ) -> Result<Summary> {
        let root = Inode::root(root)?;
        let mut channel = Channel::new(stream);
        let Message::Begin { hashing, total } = channel.receive()? else {
            return Err(unexpected());
        };
        self.use_hashing(Some(hashing.checked()?));
        let mut round = Receiver {
            input: Input {
                channel,
                observer,
                progress: Progress { copied: 0, total },
            },
            reader: BlockReader::new(hashing),
            index: &mut self.index,
            // After a failed round, the next one flushes everything.
            unflushed: std::mem::replace(&mut self.unflushed, Unflushed::unknown()),
            summary: Summary::default(),
        };
        let digest = match self.digest.take() {
            Some(digest) => digest,
            None => {
                round.check_space(&root)?;
                round.scan(&root)?
            }
        };
        round.send_index(digest)?;
        let expected = round.apply(&root)?;
        let digest = round.scan(&root)?;
        self.digest = Some(digest);
        if digest != expected {
            return Err(Error::Mismatch(
                "the copy's content hash differs from the source's".to_owned(),
            ));
        }
        if let Err(error) = round.unflushed.flush(&root) {
            // After a failed flush, the page cache may differ from the disk, so discard the index.
            self.use_hashing(None);
            return Err(error);
        }
        self.unflushed = Unflushed::default();
        let channel = &mut round.input.channel;
        if channel.receive()? != Message::Confirm {
            return Err(unexpected());
        }
        channel.send(&Message::Confirm)?;
        channel.flush()?;
        Ok(round.summary)
    }
}

struct Input<'a, S> {
    channel: Channel<S>,
    observer: Observer<'a>,
    progress: Progress,
}

impl<S: Read + Write> Input<'_, S> {
    fn next(&mut self) -> Result<Message> {
        loop {
            let message = self.channel.receive_any()?;
            if let Message::Progress(copied) = message {
                self.progress.copied = copied.min(self.progress.total);
            }
            (self.observer)(self.progress).map_err(Error::Stream)?;
            if !matches!(message, Message::Progress(_)) {
                return Ok(message);
            }
        }
    }
}

struct Receiver<'a, 'b, S> {
    input: Input<'b, S>,
    reader: BlockReader,
    index: &'a mut Index,
    unflushed: Unflushed,
    summary: Summary,
}

impl<S: Read + Write> Receiver<'_, '_, S> {
    /// Checks that the volume fits on the disk before anything is written, because a full disk
    /// would harm the node's other tasks.
    fn check_space(&mut self, root: &Inode) -> Result<()> {
        let disk = rustix::fs::fstatvfs(root).context("inspect", TreePath::default())?;
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        let total = self.input.progress.total;
        if total <= free {
            return Ok(());
        }
        let present = data_bytes(root, &mut || self.input.channel.progress(0))?;
        match total.saturating_sub(present) {
            needed if needed > free => Err(Error::Unsupported(format!(
                "not enough disk space: the volume needs {} MiB more, and {} MiB are free",
                needed.div_ceil(1 << 20),
                free >> 20
            ))),
            _ => Ok(()),
        }
    }

    /// Brings the index up to date with the disk, and returns its digest.
    fn scan(&mut self, root: &Inode) -> Result<Hash> {
        let channel = &mut self.input.channel;
        let mut index = Index::default();
        walk(root, &mut |visit| {
            let record = match self.index.unchanged(&visit) {
                Some(record) => record,
                None => {
                    let mut record = Record::without_blocks(&visit, true)?;
                    let known = self.index.records.get(visit.path);
                    if let Some(known) = known {
                        record.entry.metadata.undo_clamping(&known.entry.metadata);
                    }
                    if known.is_none_or(|known| known.stamp != record.stamp) {
                        self.unflushed.add(visit.path);
                    }
                    if record.file_size().is_some() {
                        record.blocks =
                            self.reader
                                .hash_file(visit.path, visit.inode, None, &mut |_| {
                                    channel.progress(0)
                                })?;
                    }
                    Arc::new(record)
                }
            };
            index.insert(visit.path.clone(), record)?;
            channel.progress(0)
        })?;
        *self.index = index;
        self.index.digest(self.reader.hashing)
    }

    fn send_index(&mut self, digest: Hash) -> Result<()> {
        let channel = &mut self.input.channel;
        channel.send(&Message::Digest(digest))?;
        match channel.receive()? {
            Message::NeedIndex(true) => {}
            Message::NeedIndex(false) => return Ok(()),
            _ => return Err(unexpected()),
        }
        for (path, record) in &self.index.records {
            for blocks in record.blocks.chunks(BLOCKS_PER_MESSAGE) {
                channel.send(&Message::Blocks(blocks.to_vec()))?;
            }
            channel.send(&Message::Indexed(path.clone(), record.entry.clone()))?;
        }
        channel.send(&Message::EndOfIndex)
    }

    /// Applies the source's changes, and returns the digest that the source expects the resulting
    /// tree to have.
    fn apply(&mut self, root: &Inode) -> Result<Hash> {
        let mut writer = Writer::new(root)?;
        loop {
            match self.input.next()? {
                Message::Remove(path) => {
                    self.unflushed.add(&path);
                    writer.remove(&path)?;
                }
                Message::Rename { from, to } => self.rename(&mut writer, &from, to)?,
                Message::Put {
                    path,
                    entry,
                    accessed,
                } => {
                    // Drop the cached record, because a change within the same clock tick would not
                    // change the entry's stamp.
                    self.index.records.remove(&path);
                    writer.put(&path, &entry, accessed)?;
                    if entry.metadata.modified.may_be_clamped() {
                        // The next scan needs the time that was meant.
                        let record = Record {
                            entry,
                            blocks: Vec::new(),
                            stamp: None,
                            is_reusable: false,
                        };
                        self.index.insert(path, Arc::new(record))?;
                    }
                }
                Message::Open { path, is_new } => self.receive_file(&mut writer, path, is_new)?,
                Message::End(digest) => return writer.finish().map(|()| digest),
                _ => return Err(unexpected()),
            }
            self.summary.entries += 1;
        }
    }

    fn rename(&mut self, writer: &mut Writer, from: &TreePath, to: TreePath) -> Result<()> {
        let known = self.index.records.remove(from);
        let mut record = Arc::unwrap_or_clone(known.ok_or_else(unexpected)?);
        let renamed = writer.rename(from, &to, record.stamp.ok_or_else(unexpected)?)?;
        record.stamp = Some(renamed.ok_or_else(|| changed_here(from))?);
        self.unflushed.add(&to);
        self.index.insert(to, Arc::new(record))
    }

    fn receive_file(&mut self, writer: &mut Writer, path: TreePath, is_new: bool) -> Result<()> {
        let known = self.index.records.remove(&path);
        let mut patch = if is_new {
            Patch::new(&path, writer.create_file(&path)?, &[], &mut self.reader)
        } else {
            let found = writer.find(&path)?.filter(|found| found.stat.is_file());
            let unchanged = found.zip(known);
            let (found, known) = unchanged
                .filter(|(found, known)| known.stamp == Some(found.stamp()))
                .ok_or_else(|| changed_here(&path))?;
            let file = found.open(OFlags::RDWR).and_then(Inode::new);
            let file = file.context("open", &path)?;
            Patch::new(&path, file, &known.blocks, &mut self.reader)
        };
        let (record, file) = loop {
            match self.input.next()? {
                Message::Data { offset, length } => {
                    patch.write(offset, self.input.channel.receive_bytes(length)?)?;
                    self.summary.bytes += length;
                }
                Message::Hole(number) => patch.punch_hole(number)?,
                Message::Close {
                    size,
                    metadata,
                    accessed,
                } => break patch.close(size, &metadata, accessed)?,
                _ => return Err(unexpected()),
            }
        };
        self.unflushed.add(&path);
        self.unflushed.keep_open(file);
        self.index.insert(path, Arc::new(record))
    }
}

fn changed_here(path: &TreePath) -> Error {
    Error::Mismatch(format!("{path} changed on the target node"))
}
