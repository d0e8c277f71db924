//! A regular file that the target is writing, with the hashes of its blocks kept current.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt as _;

use rustix::fs::{Advice, FallocateFlags};
use rustix::io::Errno;

use super::index::{BlockReader, Hash, Record};
use crate::budget::Budget;
use crate::entry::{Metadata, Time};
use crate::error::{Context as _, Error, Result};
use crate::inode::Inode;
use crate::path::TreePath;

/// Written blocks are read back in batches of this size, while they are still cached.
const BATCH_BYTES: u64 = 2 << 20;
/// Maximum size of a file. It is far larger than real files, and small enough that sums of offsets
/// cannot overflow.
const SIZE_MAX: u64 = 1 << 62;

pub(super) struct Patch<'a> {
    path: &'a TreePath,
    /// Open for reading and writing.
    inode: Inode,
    reader: &'a mut BlockReader,
    blocks: BTreeMap<u64, Hash>,
    /// Blocks that were written and not yet read back.
    dirty: BTreeSet<u64>,
    budget: Budget,
}

impl<'a> Patch<'a> {
    pub(super) fn new(
        path: &'a TreePath,
        inode: Inode,
        blocks: &[(u64, Hash)],
        reader: &'a mut BlockReader,
    ) -> Self {
        Self {
            path,
            inode,
            reader,
            blocks: blocks.iter().copied().collect(),
            dirty: BTreeSet::new(),
            budget: Budget::default(),
        }
    }

    const fn block_bytes(&self) -> u64 {
        self.reader.hashing.block_bytes
    }

    fn check_offset(&self, offset: u64) -> Result<u64> {
        if offset <= SIZE_MAX {
            Ok(offset)
        } else {
            Err(Error::Invalid(format!("{} is too large", self.path)))
        }
    }

    pub(super) fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        let end = self.check_offset(offset)? + bytes.len() as u64;
        let block = self.block_bytes();
        let written = self.inode.file().write_all_at(bytes, offset);
        written.context("write", self.path)?;
        self.mark_dirty(offset / block..end.div_ceil(block))
    }

    pub(super) fn punch_hole(&mut self, number: u64) -> Result<()> {
        let block = self.block_bytes();
        let offset = self.check_offset(number.saturating_mul(block))?;
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        match rustix::fs::fallocate(&self.inode, flags, offset, block) {
            Err(Errno::NOTSUP) => self.write(offset, &vec![0; block as usize]),
            punched => {
                punched.context("write", self.path)?;
                self.mark_dirty(number..number + 1)
            }
        }
    }

    fn mark_dirty(&mut self, numbers: std::ops::Range<u64>) -> Result<()> {
        let block = self.block_bytes();
        self.dirty.extend(numbers);
        if let (Some(&first), Some(&last)) = (self.dirty.first(), self.dirty.last())
            && self.dirty.len() as u64 * block >= BATCH_BYTES
        {
            self.read_back()?;
            // Start writeback now. Otherwise it would wait for the flush at the end of the round.
            let length = NonZeroU64::new((last + 1 - first) * block);
            let _ = rustix::fs::fadvise(&self.inode, first * block, length, Advice::DontNeed);
        }
        Ok(())
    }

    /// Reads the written blocks back and hashes them. Hashing what the file system returns, rather
    /// than what was received, makes the verification cover the write.
    fn read_back(&mut self) -> Result<()> {
        for number in std::mem::take(&mut self.dirty) {
            let hash = self.reader.hash_block(self.inode.file(), number);
            match hash.context("read back", self.path)? {
                Some(hash) => {
                    self.budget.add(size_of::<(u64, Hash)>())?;
                    self.blocks.insert(number, hash)
                }
                None => self.blocks.remove(&number),
            };
        }
        Ok(())
    }

    pub(super) fn close(
        mut self,
        size: u64,
        metadata: &Metadata,
        accessed: Time,
    ) -> Result<(Record, Inode)> {
        let size = self.check_offset(size)?;
        let block = self.block_bytes();
        let path = self.path;
        let written = self.inode.file().metadata().context("inspect", path)?.len();
        if written != size {
            self.inode.file().set_len(size).context("resize", path)?;
            self.blocks.split_off(&(size / block));
            self.dirty.insert(size / block);
        }
        self.read_back()?;
        self.inode.set_metadata(path, metadata, accessed)?;
        let mut entry = self.inode.entry(path)?;
        entry.metadata.undo_clamping(metadata);
        if entry.metadata.modified != metadata.modified {
            return Err(Error::Unsupported(format!(
                "the file system cannot store the exact modification time of {path}"
            )));
        }
        let record = Record {
            entry,
            blocks: self.blocks.into_iter().collect(),
            stamp: Some(self.inode.stamp()),
            is_reusable: true,
        };
        Ok((record, self.inode))
    }
}
