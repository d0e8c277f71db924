//! Streaming of the engine's image archives with the `tar` crate.
//!
//! That crate buffers extended headers of any size and accepts an archive without an end marker, so
//! [`LimitedReader`] checks both. Nothing is extracted by path, so a path in an archive is only a name.

use std::cell::Cell;
use std::io::{self, Read};
use std::ops::ControlFlow;

use bytes::{Buf as _, Bytes};
use tar::{Archive, EntryType, Header};
use tokio::sync::mpsc;

const BLOCK: usize = 512;
/// Maximum size of all headers of one entry, including long names and pax records.
const HEADERS_BYTES_MAX: u64 = 192 << 10;
/// Maximum size of a [`Part::Data`].
const CHUNK_BYTES: usize = 64 << 10;
/// The end-of-archive marker: two zero blocks.
pub(super) const END: &[u8] = &[0; 2 * BLOCK];

/// An item of a tar archive, in stream order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Part {
    Entry(Entry),
    /// A chunk of the current entry's content.
    Data(Bytes),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) path: String,
    pub(super) kind: EntryKind,
    /// Size of the content that follows.
    pub(super) bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum EntryKind {
    File,
    Link(String),
    /// A directory, a device or any other type.
    Other,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TarError {
    #[error("invalid tar header before byte {at}: {reason}")]
    Damaged { at: u64, reason: String },
    #[error("the headers of a tar entry exceed the limit of {HEADERS_BYTES_MAX} bytes")]
    HeadersTooLarge,
    #[error("sparse files are not supported")]
    Sparse,
    #[error("the tar archive is truncated after {at} bytes")]
    Truncated { at: u64 },
}

/// Reads an archive up to its end marker, or until `emit` breaks. Blocks if `input` does.
pub(super) fn read_parts(
    input: impl Read,
    mut emit: impl FnMut(Part) -> ControlFlow<()>,
) -> Result<(), TarError> {
    let position = Cell::new(0);
    let limit = Cell::new(HEADERS_BYTES_MAX);
    let convert = |error: io::Error| {
        error.downcast().unwrap_or_else(|error| TarError::Damaged {
            at: position.get(),
            reason: error.to_string(),
        })
    };
    let mut archive = Archive::new(LimitedReader {
        input,
        position: &position,
        limit: &limit,
    });
    let mut buffer = vec![0; CHUNK_BYTES];
    for entry in archive.entries().map_err(convert)? {
        let mut entry = entry.map_err(convert)?;
        let mut part = Part::Entry(describe(&entry)?);
        // Raise the read limit by the entry's size. The loop below reads all of the content, so
        // none of that allowance is left for oversized headers in the next entry.
        let end = position.get().saturating_add(entry.size());
        limit.set(end.saturating_add(HEADERS_BYTES_MAX));
        loop {
            if emit(part).is_break() {
                return Ok(());
            }
            match entry.read(&mut buffer).map_err(convert)? {
                0 => break,
                length => part = Part::Data(Bytes::copy_from_slice(&buffer[..length])),
            }
        }
    }
    Ok(())
}

fn describe(entry: &tar::Entry<'_, impl Read>) -> Result<Entry, TarError> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let kind = match entry.header().entry_type() {
        EntryType::Regular | EntryType::Continuous => EntryKind::File,
        EntryType::Link | EntryType::Symlink => {
            EntryKind::Link(text(&entry.link_name_bytes().unwrap_or_default()))
        }
        // Engines never write sparse files, and the holes of one could expand to any size.
        EntryType::GNUSparse => return Err(TarError::Sparse),
        _ => EntryKind::Other,
    };
    Ok(Entry {
        path: text(&entry.path_bytes()),
        kind,
        bytes: entry.size(),
    })
}

/// A reader that fails at `limit` and at EOF. A complete archive is never read up to EOF, because
/// reading stops at its end marker.
struct LimitedReader<'a, R> {
    input: R,
    position: &'a Cell<u64>,
    limit: &'a Cell<u64>,
}

impl<R: Read> Read for LimitedReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let at = self.position.get();
        let allowed = self.limit.get().saturating_sub(at);
        match self.input.by_ref().take(allowed).read(buffer)? {
            0 if allowed == 0 => Err(io::Error::other(TarError::HeadersTooLarge)),
            0 if !buffer.is_empty() => Err(io::Error::other(TarError::Truncated { at })),
            length => {
                self.position.set(at + length as u64);
                Ok(length)
            }
        }
    }
}

/// A blocking reader of the chunks in a channel. Dropping the sender signals EOF.
pub(super) struct ChannelReader {
    chunks: mpsc::Receiver<Bytes>,
    current: Bytes,
}

impl ChannelReader {
    pub(super) const fn new(chunks: mpsc::Receiver<Bytes>) -> Self {
        let current = Bytes::new();
        Self { chunks, current }
    }
}

impl Read for ChannelReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            match self.chunks.blocking_recv() {
                Some(chunk) => self.current = chunk,
                None => return Ok(0),
            }
        }
        (&mut self.current).reader().read(buffer)
    }
}

/// Builds the header of a regular file. The path is limited to 100 bytes, which fits every name
/// that swarmr writes.
pub(super) fn file_header(path: &str, bytes: u64) -> [u8; BLOCK] {
    let mut header = Header::new_ustar();
    let name = &mut header.as_old_mut().name;
    let length = path.len().min(name.len());
    name[..length].copy_from_slice(&path.as_bytes()[..length]);
    header.set_entry_type(EntryType::Regular);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(bytes);
    header.set_cksum();
    *header.as_bytes()
}

/// Returns the padding that fills the last block after `bytes` bytes of content.
pub(super) const fn padding(bytes: u64) -> u64 {
    (BLOCK as u64 - bytes % BLOCK as u64) % BLOCK as u64
}

#[cfg(test)]
mod tests;
