//! Copies the blocks of a file whose hashes differ from the copy's. Only the source is read if the
//! copy's hashes are known.

use std::os::unix::fs::FileExt as _;

use rustix::fs::FallocateFlags;
use rustix::io::Errno;

use super::Content;
use super::round::FileCopy;
use crate::chunks::trim_zeros;
use crate::error::{Context as _, Result};
use crate::sync::index::{BlockReader, Chunk, Hash};
use crate::sync::ranges::append;
use crate::sync::source::PAGE_BYTES;

impl FileCopy<'_> {
    pub(super) fn copy_blocks(
        &mut self,
        known: Content,
        reader: &mut BlockReader,
    ) -> Result<Content> {
        let path = self.path;
        let source = self.source;
        let present = match known {
            Content::Blocks(blocks) => blocks,
            _ => reader.hash_file(path, self.target, None, &mut |_| (self.proceed)())?,
        };
        self.resize()?;
        let block_bytes = reader.hashing.block_bytes;
        let mut delta = BlockDelta {
            copy: self,
            block_bytes,
            present: &present,
        };
        let blocks = reader.hash_file(path, source, None, &mut |chunk| delta.apply(&chunk))?;
        delta.clear_until(source.stat.len().div_ceil(block_bytes))?;
        Ok(Content::Blocks(blocks))
    }
}

struct BlockDelta<'a, 'b> {
    copy: &'a mut FileCopy<'b>,
    block_bytes: u64,
    /// The copy's blocks that have not been compared yet.
    present: &'a [(u64, Hash)],
}

impl BlockDelta<'_, '_> {
    fn apply(&mut self, chunk: &Chunk<'_>) -> Result<()> {
        (self.copy.proceed)()?;
        let first = chunk.offset / self.block_bytes;
        self.clear_until(first)?;
        let blocks = chunk.bytes.chunks(self.block_bytes as usize);
        let mut changed = Vec::new();
        for (number, (bytes, hash)) in (first..).zip(blocks.zip(chunk.hashes)) {
            let offset = number * self.block_bytes;
            let present = self.take_hash(number);
            if !chunk.is_sparse {
                // Zeros are written too, because applications write them to reserve disk space.
                let is_appended = offset + bytes.len() as u64 > self.copy.target.stat.len();
                if *hash != present || is_appended {
                    append(&mut changed, offset..offset + bytes.len() as u64);
                }
            } else if *hash != present {
                if present.is_some() {
                    self.clear(number)?;
                }
                for (offset, page) in (offset..).step_by(PAGE_BYTES).zip(bytes.chunks(PAGE_BYTES)) {
                    if !trim_zeros(page).is_empty() {
                        append(&mut changed, offset..offset + page.len() as u64);
                    }
                }
            }
        }
        for range in changed {
            let within = (range.start - chunk.offset) as usize..(range.end - chunk.offset) as usize;
            self.write(range.start, &chunk.bytes[within])?;
        }
        Ok(())
    }

    fn take_hash(&mut self, number: u64) -> Option<Hash> {
        let ((first, hash), rest) = self.present.split_first()?;
        (*first == number).then(|| {
            self.present = rest;
            *hash
        })
    }

    /// Clears the copy's remaining blocks before block `end`, which are holes in the source.
    fn clear_until(&mut self, end: u64) -> Result<()> {
        while let [(number, _), rest @ ..] = self.present
            && *number < end
        {
            (self.copy.proceed)()?;
            self.present = rest;
            self.clear(*number)?;
        }
        Ok(())
    }

    fn clear(&mut self, number: u64) -> Result<()> {
        let offset = number * self.block_bytes;
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        match rustix::fs::fallocate(self.copy.target, flags, offset, self.block_bytes) {
            Err(Errno::NOTSUP) => {
                let length = self.block_bytes.min(self.copy.source.stat.len() - offset);
                self.write(offset, &vec![0; length as usize])
            }
            punched => {
                self.copy.note_write(offset..offset + self.block_bytes);
                punched.context("write", self.copy.path)
            }
        }
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.copy.note_write(offset..offset + bytes.len() as u64);
        let written = self.copy.target.file().write_all_at(bytes, offset);
        written.context("write", self.copy.path)
    }
}
