//! A file that is written sequentially and read at any offset, either plain or encrypted in blocks.
//! Readers see the same bytes in both cases.
//!
//! ```text
//!  0 "RAFTSEAL"            16 random file ID, 16 bytes
//!  8 version u32           32 encrypted blocks of 64 KiB; the last may be shorter
//! 12 zero u32
//! ```
//! Each block is authenticated with the file ID and its block number, so blocks cannot be moved or
//! swapped between files.

use std::io;
use std::sync::Arc;

use crate::disk::DiskFile;
use crate::seal::{self, Seal, Sealing};

const MAGIC: &[u8; 8] = b"RAFTSEAL";
const VERSION: u32 = 1;
const HEADER_BYTES: usize = 32;
const BLOCK_BYTES: usize = 64 << 10;
const SEALED_BLOCK_BYTES: usize = BLOCK_BYTES + Seal::EXTRA_BYTES;
/// A file is synced whenever it has grown by this much. One large sync at the end would stall the
/// log's flushes on the same disk.
const SYNC_BYTES: u64 = 16 << 20;

/// A random ID that, with the block number, forms each block's associated data.
type FileId = [u8; 16];

/// A plain or encrypted file that is open for reading.
#[derive(Debug)]
pub(crate) struct SealedFile {
    file: Arc<dyn DiskFile>,
    /// `None` if the file is not encrypted.
    id: Option<FileId>,
    sealing: Option<Sealing>,
    bytes: u64,
    is_current: bool,
}

/// A plain or encrypted file that is being written.
#[derive(Debug)]
pub(crate) struct SealedWriter {
    file: Arc<dyn DiskFile>,
    /// Number of bytes written to the file.
    length: u64,
    sealed: Option<(Seal, FileId)>,
    /// Buffered bytes that do not fill a block yet.
    rest: Vec<u8>,
    blocks: u64,
    /// The plaintext of the first block, once that is written.
    first_block: Vec<u8>,
}

impl SealedFile {
    /// Reads the header and, if the file is encrypted, verifies the first block.
    pub(crate) fn open(file: Arc<dyn DiskFile>, sealing: Option<&Sealing>) -> io::Result<Self> {
        let length = file.length()?;
        let mut header = [0; HEADER_BYTES];
        let is_sealed = length >= HEADER_BYTES as u64 && {
            file.read_exact_at(&mut header, 0)?;
            &header[..8] == MAGIC
        };
        if is_sealed && header[8..16] != (u64::from(VERSION)).to_le_bytes() {
            return Err(invalid("unsupported encryption format version"));
        }
        let mut opened = Self {
            file,
            id: is_sealed.then(|| header[16..].try_into().expect("sixteen bytes")),
            sealing: sealing.cloned(),
            bytes: if is_sealed {
                plain_bytes(length)
            } else {
                length
            },
            is_current: true,
        };
        opened.is_current = if is_sealed {
            opened.block(0)?.is_current
        } else {
            seal::open(sealing, false, &[], &[])
                .map_err(invalid)?
                .is_current
        };
        Ok(opened)
    }

    /// Returns the length of the plaintext.
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns whether the file is stored with the current encryption settings.
    pub(crate) const fn is_current(&self) -> bool {
        self.is_current
    }

    /// Reads up to `limit` bytes of plaintext from `offset`.
    pub(crate) fn read(&self, offset: u64, limit: usize) -> io::Result<Vec<u8>> {
        let left = usize::try_from(self.bytes.saturating_sub(offset)).unwrap_or(usize::MAX);
        let length = left.min(limit);
        if self.id.is_none() {
            let mut bytes = vec![0; length];
            self.file.read_exact_at(&mut bytes, offset)?;
            return Ok(bytes);
        }
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            let at = offset + bytes.len() as u64;
            let block = self.block(at / BLOCK_BYTES as u64)?.bytes;
            let skipped = (at % BLOCK_BYTES as u64) as usize;
            let found = block.get(skipped..).filter(|found| !found.is_empty());
            let found = found.ok_or_else(|| invalid("truncated block"))?;
            let taken = found.len().min(length - bytes.len());
            bytes.extend_from_slice(&found[..taken]);
        }
        Ok(bytes)
    }

    fn block(&self, number: u64) -> io::Result<seal::Opened> {
        let id = self.id.unwrap_or_default();
        let begin = number * BLOCK_BYTES as u64;
        let plain = (self.bytes.saturating_sub(begin)).min(BLOCK_BYTES as u64) as usize;
        let mut sealed = vec![0; plain + Seal::EXTRA_BYTES];
        let at = HEADER_BYTES as u64 + number * SEALED_BLOCK_BYTES as u64;
        self.file.read_exact_at(&mut sealed, at)?;
        seal::open(
            self.sealing.as_ref(),
            true,
            &associated_data(id, number),
            &sealed,
        )
        .map_err(invalid)
    }
}

impl SealedWriter {
    /// Starts writing to an empty file.
    pub(crate) fn begin(file: Arc<dyn DiskFile>, seal: Option<&Seal>) -> io::Result<Self> {
        let mut writer = Self {
            file,
            length: 0,
            sealed: None,
            rest: Vec::new(),
            blocks: 0,
            first_block: Vec::new(),
        };
        if let Some(seal) = seal {
            let mut id = FileId::default();
            aws_lc_rs::rand::fill(&mut id).map_err(io::Error::other)?;
            writer.write(&[&MAGIC[..], &u64::from(VERSION).to_le_bytes(), &id].concat())?;
            writer.sealed = Some((seal.clone(), id));
        }
        Ok(writer)
    }

    pub(crate) fn append(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        if self.sealed.is_none() {
            return self.write(bytes);
        }
        while !bytes.is_empty() {
            let taken = bytes.len().min(BLOCK_BYTES - self.rest.len());
            self.rest.extend_from_slice(&bytes[..taken]);
            bytes = &bytes[taken..];
            if self.rest.len() == BLOCK_BYTES {
                self.write_block()?;
            }
        }
        Ok(())
    }

    /// Replaces the first bytes of the content. They must have been appended, and fit in a block.
    pub(crate) fn overwrite_start(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some((seal, id)) = &self.sealed else {
            return self.file.write_all_at(bytes, 0);
        };
        if self.blocks == 0 {
            self.rest[..bytes.len()].copy_from_slice(bytes);
            return Ok(());
        }
        self.first_block[..bytes.len()].copy_from_slice(bytes);
        // Each encryption uses a new random nonce, so a block can be encrypted twice.
        let mut block = self.first_block.clone();
        seal.seal(&associated_data(*id, 0), 0, &mut block);
        self.file.write_all_at(&block, HEADER_BYTES as u64)
    }

    /// Writes the last block and syncs the file.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        if !self.rest.is_empty() {
            self.write_block()?;
        }
        self.file.sync_data()
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, self.length)?;
        let before = self.length;
        self.length += bytes.len() as u64;
        if before / SYNC_BYTES < self.length / SYNC_BYTES {
            self.file.sync_data()?;
        }
        Ok(())
    }

    fn write_block(&mut self) -> io::Result<()> {
        let mut block = std::mem::take(&mut self.rest);
        if self.blocks == 0 {
            self.first_block.clone_from(&block);
        }
        if let Some((seal, id)) = &self.sealed {
            seal.seal(&associated_data(*id, self.blocks), 0, &mut block);
        }
        self.blocks += 1;
        self.write(&block)?;
        block.clear();
        self.rest = block;
        Ok(())
    }
}

/// Returns the plaintext length of an encrypted file of `length` bytes.
fn plain_bytes(length: u64) -> u64 {
    let sealed = length - HEADER_BYTES as u64;
    let blocks = sealed.div_ceil(SEALED_BLOCK_BYTES as u64);
    sealed.saturating_sub(blocks * Seal::EXTRA_BYTES as u64)
}

fn associated_data(id: FileId, number: u64) -> [u8; 24] {
    let mut associated_data = [0; 24];
    associated_data[..16].copy_from_slice(&id);
    associated_data[16..].copy_from_slice(&number.to_le_bytes());
    associated_data
}

fn invalid(what: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_string())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::disk::{DiskPath, Open};
    use crate::seal::Former;

    fn sealing() -> Sealing {
        Sealing {
            seal: Seal::new(&[3; 32]),
            former: Former::Nothing,
        }
    }

    fn write(path: &Path, bytes: &[u8], piece: usize) {
        let file = DiskPath::from(path).open(Open::Empty).unwrap();
        let mut writer = SealedWriter::begin(file, Some(&sealing().seal)).unwrap();
        for piece in bytes.chunks(piece) {
            writer.append(piece).unwrap();
        }
        writer.finish().unwrap();
    }

    fn open(path: &Path) -> io::Result<SealedFile> {
        SealedFile::open(DiskPath::from(path).open(Open::Read)?, Some(&sealing()))
    }

    #[test]
    fn every_length_is_read_back_in_pieces_that_cross_blocks() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        for length in [1, 100, BLOCK_BYTES - 1, BLOCK_BYTES, 3 * BLOCK_BYTES + 5] {
            let bytes: Vec<u8> = (0..length).map(|at| (at / 7) as u8).collect();
            write(&path, &bytes, 70_001);
            let file = open(&path).unwrap();
            assert_eq!(file.bytes(), length as u64);
            assert_eq!(file.read(0, usize::MAX).unwrap(), bytes);
            let from = length / 2;
            let piece = file.read(from as u64, BLOCK_BYTES).unwrap();
            let wanted = &bytes[from..length.min(from + BLOCK_BYTES)];
            assert_eq!(piece, wanted);
            assert!(file.read(length as u64, 10).unwrap().is_empty());
        }
    }

    #[test]
    fn reordered_or_foreign_blocks_are_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let one = dir.path().join("one");
        let two = dir.path().join("two");
        let bytes = vec![5; 3 * BLOCK_BYTES];
        write(&one, &bytes, BLOCK_BYTES);
        write(&two, &bytes, BLOCK_BYTES);
        let good = fs::read(&one).unwrap();
        let other = fs::read(&two).unwrap();
        let block = |number: usize| {
            let begin = HEADER_BYTES + number * SEALED_BLOCK_BYTES;
            begin..begin + SEALED_BLOCK_BYTES
        };
        let mut moved = good.clone();
        moved[block(1)].copy_from_slice(&good[block(2)]);
        let mut mixed = good.clone();
        mixed[block(1)].copy_from_slice(&other[block(1)]);
        for bad in [moved, mixed] {
            fs::write(&one, bad).unwrap();
            let file = open(&one).unwrap();
            let error = file.read(0, usize::MAX).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
            assert_eq!(file.read(0, BLOCK_BYTES).unwrap(), &bytes[..BLOCK_BYTES]);
        }
    }
}
