//! The index of a tree: every entry, with the hashes of its blocks.

use std::collections::BTreeMap;
use std::fs::File;
use std::num::NonZeroU64;
use std::sync::Arc;

use rustix::fs::{Advice, OFlags};
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_128;

use super::ranges::BlockRanges;
use super::wire;
use crate::budget::Budget;
use crate::chunks::{is_sparse, next_extent, read_padded, trim_zeros};
use crate::entry::{Entry, Kind};
use crate::error::{Context as _, Error, Result};
use crate::inode::{Inode, Stamp};
use crate::path::TreePath;
use crate::walk::Visit;

const BLOCK_BYTES_MIN: u64 = 8 << 10;
/// The smallest blocks that version 0 of the protocol allows.
const BLOCK_BYTES_MIN_V0: u64 = 16 << 10;
pub(super) const BLOCK_BYTES_MAX: u64 = 1 << 20;
/// Target for the maximum number of blocks in a volume. Larger volumes get larger blocks, up to
/// `BLOCK_BYTES_MAX`.
const BLOCKS_PER_VOLUME: u64 = 1 << 20;
/// Number of bytes that are read at once. It is small enough for the data to stay in the CPU's
/// cache while it is hashed.
const CHUNK_BYTES: u64 = 256 << 10;
/// How many scattered chunks are requested from the disk at a time.
const PREFETCHED_CHUNKS: usize = 16;
/// Maximum number of block hashes in one message, and in one step of computing an index's digest.
pub(super) const BLOCKS_PER_MESSAGE: usize = 8 << 10;

pub(super) type Hash = [u8; 16];
/// The number and hash of each block that is not all zeros, in order.
pub(super) type Blocks = Vec<(u64, Hash)>;

/// The hash parameters that both sides of a transfer use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hashing {
    /// Random, so that the writers of the data cannot prepare colliding blocks.
    pub(super) seed: u64,
    pub(super) block_bytes: u64,
}

impl Hashing {
    pub(crate) fn new(seed: u64, volume_bytes: u64, protocol_version: u32) -> Self {
        let min = if protocol_version == 0 {
            BLOCK_BYTES_MIN_V0
        } else {
            BLOCK_BYTES_MIN
        };
        let block_bytes = (volume_bytes / BLOCKS_PER_VOLUME).next_power_of_two();
        Self {
            seed,
            block_bytes: block_bytes.clamp(min, BLOCK_BYTES_MAX),
        }
    }

    pub(super) fn checked(self) -> Result<Self> {
        let allowed = BLOCK_BYTES_MIN..=BLOCK_BYTES_MAX;
        if self.block_bytes.is_power_of_two() && allowed.contains(&self.block_bytes) {
            Ok(self)
        } else {
            Err(Error::Invalid(format!(
                "the source chose an invalid block size of {} bytes",
                self.block_bytes
            )))
        }
    }

    /// Hashes a block. Returns `None` if it is all zeros. Trailing zeros are ignored, so neither
    /// holes nor extending a file change a hash.
    pub(super) fn block(self, bytes: &[u8]) -> Option<Hash> {
        let bytes = trim_zeros(bytes);
        (!bytes.is_empty()).then(|| self.hash(bytes))
    }

    fn hash(self, bytes: &[u8]) -> Hash {
        XxHash3_128::oneshot_with_seed(self.seed, bytes).to_le_bytes()
    }
}

/// Reads files in whole blocks.
pub(super) struct BlockReader {
    pub(super) hashing: Hashing,
    buffer: Vec<u8>,
}

/// Consecutive blocks of a file.
pub(super) struct Chunk<'a> {
    pub(super) offset: u64,
    pub(super) bytes: &'a [u8],
    /// The hash of each block, or `None` for a block of zeros.
    pub(super) hashes: &'a [Option<Hash>],
    /// Whether the file has holes.
    pub(super) is_sparse: bool,
}

impl BlockReader {
    pub(super) fn new(hashing: Hashing) -> Self {
        Self {
            hashing,
            buffer: vec![0; CHUNK_BYTES.max(hashing.block_bytes) as usize],
        }
    }

    /// Hashes a regular file up to the size in its `stat`, or only `parts` of it, and passes each chunk
    /// with data to `each`.
    pub(super) fn hash_file(
        &mut self,
        path: &TreePath,
        inode: &Inode,
        parts: Option<&BlockRanges>,
        each: &mut dyn FnMut(Chunk<'_>) -> Result<()>,
    ) -> Result<Blocks> {
        let size = inode.stat.len();
        let block = self.hashing.block_bytes;
        let chunk_bytes = self.buffer.len();
        let whole = BlockRanges::covering(Some(0..size), block);
        let file = inode.open(OFlags::RDONLY).context("open", path)?;
        let is_sparse = is_sparse(&file, size);
        let mut blocks = Blocks::new();
        let mut hashes = Vec::new();
        let mut budget = Budget::default();
        let mut data = 0..if is_sparse { 0 } else { size };
        loop {
            let chunks = parts
                .unwrap_or(&whole)
                .within(data.clone())
                .flat_map(|range| {
                    let offsets = range.clone().step_by(chunk_bytes);
                    offsets
                        .map(move |offset| (offset, (range.end - offset).min(chunk_bytes as u64)))
                });
            let mut upcoming = chunks.clone();
            for (count, (offset, length)) in chunks.enumerate() {
                // The kernel's own readahead would read the gaps too.
                if parts.is_some() && count % PREFETCHED_CHUNKS == 0 {
                    for (offset, length) in upcoming.by_ref().take(PREFETCHED_CHUNKS) {
                        let _ = rustix::fs::fadvise(
                            &file,
                            offset,
                            NonZeroU64::new(length),
                            Advice::WillNeed,
                        );
                    }
                }
                let bytes = &mut self.buffer[..length as usize];
                read_padded(&file, offset, bytes).context("read", path)?;
                hashes.clear();
                hashes.extend(
                    bytes
                        .chunks(block as usize)
                        .map(|bytes| self.hashing.block(bytes)),
                );
                budget.add(hashes.len() * size_of::<(u64, Hash)>())?;
                let numbered = (offset / block..).zip(&hashes);
                blocks.extend(numbered.filter_map(|(number, hash)| Some((number, (*hash)?))));
                each(Chunk {
                    offset,
                    bytes,
                    hashes: &hashes,
                    is_sparse,
                })?;
            }
            let Some(extent) = next_extent(&file, data.end, size).context("read", path)? else {
                return Ok(blocks);
            };
            data =
                extent.start - extent.start % block..extent.end.next_multiple_of(block).min(size);
        }
    }

    pub(super) fn hash_block(&mut self, file: &File, number: u64) -> std::io::Result<Option<Hash>> {
        let bytes = &mut self.buffer[..self.hashing.block_bytes as usize];
        read_padded(file, number * self.hashing.block_bytes, bytes)?;
        Ok(self.hashing.block(bytes))
    }
}

#[derive(Debug, Clone)]
pub(super) struct Record {
    pub(super) entry: Entry,
    pub(super) blocks: Blocks,
    /// The file's stamp when it was read. `None` in an index that was received from the other node.
    pub(super) stamp: Option<Stamp>,
    /// Whether every later change to the file is certain to change its stamp. If so, the record can
    /// be reused while the stamp stays the same.
    pub(super) is_reusable: bool,
}

impl Record {
    /// Creates a record with an entry's type and metadata, without hashing its content.
    pub(super) fn without_blocks(visit: &Visit<'_>, is_reusable: bool) -> Result<Self> {
        let entry = match visit.link_to {
            Some(first) => Entry::hard_link(first),
            None => visit.inode.entry(visit.path)?,
        };
        Ok(Self {
            entry,
            blocks: Blocks::new(),
            stamp: Some(visit.inode.stamp()),
            is_reusable: is_reusable && visit.link_to.is_none(),
        })
    }

    /// Whether this describes a regular file with the stamp's inode, which may have changed since.
    pub(super) fn is_of_file(&self, stamp: Stamp) -> bool {
        self.file_size().is_some() && self.stamp.map(Stamp::file_id) == Some(stamp.file_id())
    }

    pub(super) const fn file_size(&self) -> Option<u64> {
        match self.entry.kind {
            Kind::File { size } => Some(size),
            _ => None,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Index {
    pub(super) records: BTreeMap<TreePath, Arc<Record>>,
    budget: Budget,
}

impl Index {
    pub(super) fn insert(&mut self, path: TreePath, record: Arc<Record>) -> Result<()> {
        let blocks = size_of_val(record.blocks.as_slice());
        self.budget
            .add_entry(path.bytes() + record.entry.heap_bytes() + blocks)?;
        self.records.insert(path, record);
        Ok(())
    }

    /// The record of a file that has not changed since it was read.
    pub(super) fn unchanged(&self, visit: &Visit<'_>) -> Option<Arc<Record>> {
        let record = self.records.get(visit.path)?;
        let is_same = record.stamp == Some(visit.inode.stamp()) && visit.link_to.is_none();
        (record.is_reusable && is_same).then(|| record.clone())
    }

    /// A hash of all paths, metadata and content.
    pub(super) fn digest(&self, hashing: Hashing) -> Result<Hash> {
        let mut digest = Hash::default();
        let mut buffer = Vec::new();
        for (path, record) in &self.records {
            buffer.clear();
            buffer.extend_from_slice(&digest);
            wire::encode(&(path, &record.entry, record.blocks.len()), &mut buffer)?;
            for blocks in record.blocks.chunks(BLOCKS_PER_MESSAGE) {
                for (number, hash) in blocks {
                    buffer.extend_from_slice(&number.to_le_bytes());
                    buffer.extend_from_slice(hash);
                }
                digest = hashing.hash(&buffer);
                buffer.clear();
                buffer.extend_from_slice(&digest);
            }
            digest = hashing.hash(&buffer);
        }
        Ok(digest)
    }
}
