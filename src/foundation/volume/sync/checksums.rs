//! Stored checksums of a tree's files, which find damage that changes neither a size nor a time.
//!
//! They are derived from the block hashes of an index, so writing them reads no file. The format is stored,
//! and must stay. It consists of 16-byte records: the seed and the block size, the sorted checksums of all
//! regular files and symbolic links, and a hash of the records before it.

use std::io;
use std::path::Path;

use rustix::fs::{Advice, OFlags};
use twox_hash::XxHash3_128;

use super::index::{BlockReader, Blocks, Hash, Hashing, Index};
use crate::entry::Kind;
use crate::error::{Context as _, Error, Result};
use crate::inode::Inode;
use crate::path::TreePath;
use crate::walk::walk;

/// The number of block hashes that one step of a file's checksum covers.
const BLOCKS_PER_STEP: usize = 4096;

fn hash(bytes: &[u8]) -> Hash {
    XxHash3_128::oneshot(bytes).to_le_bytes()
}

/// Returns the checksum of an entry's path and content, or `None` if it has no content.
fn checksum(path: &TreePath, kind: &Kind, blocks: &[(u64, Hash)]) -> Option<Hash> {
    let mut buffer = path.with_slashes();
    buffer.push(0);
    match kind {
        Kind::File { size } => buffer.extend_from_slice(&size.to_le_bytes()),
        Kind::Symlink(target) => buffer.extend_from_slice(target),
        _ => return None,
    }
    let mut sum = hash(&buffer);
    for step in blocks.chunks(BLOCKS_PER_STEP) {
        buffer.clear();
        buffer.extend_from_slice(&sum);
        for (number, block) in step {
            buffer.extend_from_slice(&number.to_le_bytes());
            buffer.extend_from_slice(block);
        }
        sum = hash(&buffer);
    }
    Some(sum)
}

pub(super) fn encode(index: &Index, hashing: Hashing) -> Vec<u8> {
    let records = index.records.iter();
    let mut sums: Vec<Hash> = records
        .filter_map(|(path, record)| checksum(path, &record.entry.kind, &record.blocks))
        .collect();
    sums.sort_unstable();
    let header = [hashing.seed, hashing.block_bytes].map(u64::to_le_bytes);
    let mut bytes = [header.as_flattened(), sums.as_flattened()].concat();
    let trailer = hash(&bytes);
    bytes.extend_from_slice(&trailer);
    bytes
}

fn decode(bytes: &[u8]) -> Option<(Hashing, &[Hash])> {
    let (body, trailer) = bytes.split_last_chunk::<16>()?;
    let (seed, rest) = body.split_first_chunk::<8>()?;
    let (block_bytes, sums) = rest.split_first_chunk::<8>()?;
    let hashing = Hashing {
        seed: u64::from_le_bytes(*seed),
        block_bytes: u64::from_le_bytes(*block_bytes),
    };
    let hashing = hashing.checked().ok().filter(|_| hash(body) == *trailer)?;
    Some((hashing, sums.as_chunks::<16>().0))
}

/// Reads a whole tree, and describes the first file that is unreadable or differs from
/// [`Target::checksums`](super::Target::checksums). It does not notice missing files. `proceed` cancels it by
/// returning an error.
pub fn find_damaged_file(
    root: &Path,
    checksums: &[u8],
    proceed: &mut dyn FnMut() -> io::Result<()>,
) -> Result<Option<String>> {
    let Some((hashing, sums)) = decode(checksums) else {
        return Ok(Some("its checksums are damaged".to_owned()));
    };
    let mut reader = BlockReader::new(hashing);
    let walked = walk(&Inode::root(root)?, &mut |visit| {
        proceed().map_err(Error::Stream)?;
        if visit.link_to.is_some() {
            return Ok(());
        }
        let path = visit.path;
        let kind = visit.inode.entry(path)?.kind;
        let mut blocks = Blocks::new();
        if matches!(kind, Kind::File { .. }) {
            // Cached pages would hide what the disk has done to the file.
            let file = visit.inode.open(OFlags::RDONLY).context("open", path)?;
            let _ = rustix::fs::fadvise(&file, 0, None, Advice::DontNeed);
            blocks = reader.hash_file(path, visit.inode, None, &mut |_| {
                proceed().map_err(Error::Stream)
            })?;
        }
        match checksum(path, &kind, &blocks) {
            Some(sum) if sums.binary_search(&sum).is_err() => Err(Error::Mismatch(format!(
                "the content of {path} has changed since it was received"
            ))),
            _ => Ok(()),
        }
    });
    match walked {
        Ok(()) => Ok(None),
        Err(Error::Mismatch(damage)) => Ok(Some(damage)),
        Err(error) if error.is_permanent() => Ok(Some(error.to_string())),
        Err(error) => Err(error),
    }
}

/// Returns a number that changes when any program changes a tree. It reads no file.
pub fn tree_stamp(root: &Path) -> Result<u64> {
    let mut sum = 0_u64;
    walk(&Inode::root(root)?, &mut |visit| {
        let stamp = visit.inode.stamp();
        let fields = [
            stamp.inode,
            stamp.changed.seconds.cast_unsigned(),
            stamp.changed.nanos.cast_unsigned(),
        ];
        let bytes = fields.map(u64::to_le_bytes);
        sum = sum.wrapping_add(XxHash3_128::oneshot(bytes.as_flattened()) as u64);
        Ok(())
    })?;
    Ok(sum)
}
