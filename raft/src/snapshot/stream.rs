//! Streams of a snapshot's state, which hold only one piece of it in memory.

use std::io::{self, Read, Write};

use super::{Head, SnapshotFile};
use crate::sealed_file::SealedWriter;

/// Size of the pieces in which a state is read and written.
pub(super) const CHUNK_BYTES: usize = 1 << 20;

/// Reads a snapshot's state. Fails instead of returning the last piece if the checksum is wrong.
#[derive(Debug)]
pub(crate) struct StateReader {
    file: SnapshotFile,
    head: Head,
    piece: io::Cursor<Vec<u8>>,
    /// Length and checksum of the pieces read so far.
    bytes: u64,
    sum: u32,
}

impl StateReader {
    pub(super) fn new(file: SnapshotFile, head: Head) -> io::Result<Self> {
        if file.bytes().checked_sub(head.state_at) != Some(head.state_bytes) {
            return Err(file.corruption_error("its state fails the checksum"));
        }
        Ok(Self {
            file,
            head,
            piece: io::Cursor::default(),
            bytes: 0,
            sum: 0,
        })
    }

    fn read_chunk(&mut self) -> io::Result<()> {
        let offset = self.head.state_at + self.bytes;
        let piece = self.file.piece(offset, CHUNK_BYTES)?;
        self.bytes += piece.len() as u64;
        self.sum = crc32c::crc32c_append(self.sum, &piece);
        if self.bytes == self.head.state_bytes && self.sum != self.head.state_checksum {
            return Err(self.file.corruption_error("its state fails the checksum"));
        }
        self.piece = io::Cursor::new(piece);
        Ok(())
    }
}

impl Read for StateReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.piece.position() == self.piece.get_ref().len() as u64 {
            self.read_chunk()?;
        }
        self.piece.read(into)
    }
}

/// Appends a state to a file, and computes the length and checksum for the file's header.
pub(super) struct StateWriter<'a> {
    pub(super) file: &'a mut SealedWriter,
    pub(super) bytes: u64,
    pub(super) sum: u32,
}

impl Write for StateWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = &bytes[..bytes.len().min(CHUNK_BYTES)];
        self.file.append(piece)?;
        self.bytes += piece.len() as u64;
        self.sum = crc32c::crc32c_append(self.sum, piece);
        Ok(piece.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
