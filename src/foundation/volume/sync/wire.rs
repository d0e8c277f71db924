//! The messages of a round. Each is framed as a length followed by its bincode encoding. A `Data`
//! message is followed by raw bytes.

use std::io::{BufReader, Read, Write};
use std::time::{Duration, Instant};

use bincode::config::{Configuration, Limit, LittleEndian, Varint};
use serde::{Deserialize, Serialize};

use super::index::{Blocks, Hash, Hashing};
use crate::entry::{Entry, Metadata, Time};
use crate::error::{Error, Result};
use crate::path::TreePath;

/// What a target of this release understands. Version 1 adds blocks of 8 KiB and `Rename`.
pub const PROTOCOL_VERSION: u32 = 1;
const MESSAGE_BYTES_MAX: usize = 2 << 20;
const CONFIG: Configuration<LittleEndian, Varint, Limit<MESSAGE_BYTES_MAX>> =
    bincode::config::standard().with_limit();
/// Small messages are collected up to this size.
const BUFFER_BYTES: usize = 64 << 10;
/// Interval at which a busy side sends progress messages. Sending them also detects a cancelled
/// stream.
const PROGRESS_EVERY: Duration = Duration::from_millis(200);

/// A message of the transfer protocol. The variants are listed in the order of a round, and are
/// sent by the source unless noted otherwise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Message {
    Begin {
        hashing: Hashing,
        total: u64,
    },
    /// From the target: the digest of its index.
    Digest(Hash),
    /// Whether the source needs the target's index, because it does not know that digest.
    NeedIndex(bool),
    /// From the target: one entry of its index. It follows the `Blocks` messages of that entry.
    Indexed(TreePath, Entry),
    /// From the target: block hashes of the next `Indexed` entry.
    Blocks(Blocks),
    /// From the target: its whole index has been sent.
    EndOfIndex,
    Remove(TreePath),
    /// Creates or replaces an entry of any type other than a regular file.
    Put {
        path: TreePath,
        entry: Entry,
        accessed: Time,
    },
    /// Starts the changes to a regular file. Unless `is_new` is set, the file keeps the content
    /// that it has on the target.
    Open {
        path: TreePath,
        is_new: bool,
    },
    /// File content to write at `offset`. The message is followed by `length` raw bytes.
    Data {
        offset: u64,
        length: u64,
    },
    /// Makes the block with this number a hole.
    Hole(u64),
    Close {
        size: u64,
        metadata: Metadata,
        accessed: Time,
    },
    /// Ends the changes, and carries the digest that the target's index must now have.
    End(Hash),
    /// Sent first by the source, to confirm that what it sent is final, and then by the target, to
    /// confirm that the copy is verified.
    Confirm,
    /// Sent by either side at any time. The source reports the number of bytes that it has
    /// compared.
    Progress(u64),
    /// Aborts the round. It may be sent at any time.
    Error {
        message: String,
        is_permanent: bool,
    },
    /// Gives a regular file another name in its directory. It precedes the other changes.
    Rename {
        from: TreePath,
        to: TreePath,
    },
}

pub(crate) fn encode(value: &impl Serialize, buffer: &mut Vec<u8>) -> Result<()> {
    let encoded = bincode::serde::encode_into_std_write(value, buffer, CONFIG);
    encoded
        .map(drop)
        .map_err(|error| Error::Invalid(format!("cannot encode a message: {error}")))
}

pub(super) fn unexpected() -> Error {
    Error::Invalid("the other node sent a message out of order".to_owned())
}

/// One side of a round's stream.
pub(crate) struct Channel<S> {
    stream: BufReader<S>,
    outgoing: Vec<u8>,
    incoming: Vec<u8>,
    last_progress: Instant,
}

impl<S: Read + Write> Channel<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self {
            stream: BufReader::with_capacity(BUFFER_BYTES, stream),
            outgoing: Vec::new(),
            incoming: Vec::new(),
            last_progress: Instant::now(),
        }
    }

    pub(crate) fn send(&mut self, message: &Message) -> Result<()> {
        let start = self.outgoing.len();
        self.outgoing.extend_from_slice(&[0; 4]);
        encode(message, &mut self.outgoing)?;
        let length = (self.outgoing.len() - start - 4) as u32;
        self.outgoing[start..start + 4].copy_from_slice(&length.to_le_bytes());
        if self.outgoing.len() >= BUFFER_BYTES {
            self.flush()
        } else {
            Ok(())
        }
    }

    pub(crate) fn send_data(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        let length = bytes.len() as u64;
        self.send(&Message::Data { offset, length })?;
        if bytes.len() <= BUFFER_BYTES {
            self.outgoing.extend_from_slice(bytes);
            return Ok(());
        }
        self.flush()?;
        let written = self.stream.get_mut().write_all(bytes);
        written.map_err(Error::Stream)
    }

    /// Sends progress if it is due.
    pub(super) fn progress(&mut self, bytes: u64) -> Result<()> {
        if self.last_progress.elapsed() >= PROGRESS_EVERY {
            self.send(&Message::Progress(bytes))?;
            self.flush()?;
            self.last_progress = Instant::now();
        }
        Ok(())
    }

    pub(crate) fn flush(&mut self) -> Result<()> {
        if self.outgoing.is_empty() {
            return Ok(());
        }
        let stream = self.stream.get_mut();
        let written = stream.write_all(&self.outgoing);
        self.outgoing.clear();
        written.and_then(|()| stream.flush()).map_err(Error::Stream)
    }

    /// The next message other than progress.
    pub(super) fn receive(&mut self) -> Result<Message> {
        loop {
            match self.receive_any()? {
                Message::Progress(_) => {}
                message => return Ok(message),
            }
        }
    }

    pub(crate) fn receive_any(&mut self) -> Result<Message> {
        self.flush()?;
        let mut length = [0; 4];
        self.stream.read_exact(&mut length).map_err(closed)?;
        let bytes = self.receive_bytes(u32::from_le_bytes(length).into())?;
        match bincode::serde::decode_from_slice(bytes, CONFIG) {
            Ok((
                Message::Error {
                    message,
                    is_permanent,
                },
                _,
            )) => Err(Error::Peer {
                message,
                is_permanent,
            }),
            Ok((message, _)) => Ok(message),
            Err(error) => Err(Error::Invalid(format!(
                "the other node sent an invalid message: {error}"
            ))),
        }
    }

    pub(super) fn receive_bytes(&mut self, length: u64) -> Result<&[u8]> {
        if length > MESSAGE_BYTES_MAX as u64 {
            return Err(Error::Invalid(format!(
                "the other node sent a message of {length} bytes; the limit is {MESSAGE_BYTES_MAX}"
            )));
        }
        let length = length as usize;
        if self.incoming.len() < length {
            self.incoming.resize(length, 0);
        }
        let bytes = &mut self.incoming[..length];
        self.stream.read_exact(bytes).map_err(closed)?;
        Ok(bytes)
    }
}

fn closed(error: std::io::Error) -> Error {
    match error.kind() {
        kind @ std::io::ErrorKind::UnexpectedEof => Error::Stream(std::io::Error::new(
            kind,
            "the other node closed the stream",
        )),
        _ => Error::Stream(error),
    }
}
