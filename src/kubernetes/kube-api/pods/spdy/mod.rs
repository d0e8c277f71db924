//! The frames of SPDY/3.1 that Kubernetes uses, from the server's side. Performs no I/O.

mod dictionary;
#[cfg(test)]
pub(super) mod test_client;

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes, BytesMut};
use flate2::{Decompress, FlushDecompress};

use self::dictionary::{CHECKSUM, dictionary};

/// The first two bytes of a control frame: its marker, and version 3.
const CONTROL: u16 = 0x8003;
const SYN_STREAM: u16 = 1;
const SYN_REPLY: u16 = 2;
const RST_STREAM: u16 = 3;
const PING: u16 = 6;
const GOAWAY: u16 = 7;
const HEADERS: u16 = 8;
const FIN: u8 = 1;
const STREAM_BITS: u32 = 0x7fff_ffff;
/// Maximum size of a control frame, and of its headers after decompression.
const CONTROL_BYTES_MAX: usize = 16 << 10;
/// A longer data frame is delivered in pieces.
const PIECE_BYTES: usize = 32 << 10;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    Open {
        stream: u32,
        /// The names are in lower case.
        headers: BTreeMap<String, String>,
    },
    Data {
        stream: u32,
        data: Bytes,
        is_last: bool,
    },
    Reset {
        stream: u32,
    },
    Ping(u32),
    /// A frame that needs no reaction, such as one of flow control.
    Other,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid SPDY frame: {0}")]
pub(crate) struct ProtocolError(&'static str);

const TRUNCATED: ProtocolError = ProtocolError("it is truncated");

pub(crate) struct Decoder {
    pending: BytesMut,
    /// The data frame that is being read: its stream, its remaining length, and whether it is the last.
    data: Option<(u32, usize, bool)>,
    /// All headers of a connection are one zlib stream.
    inflater: Option<Decompress>,
}

impl Decoder {
    pub(crate) fn new() -> Self {
        Self {
            pending: BytesMut::new(),
            data: None,
            inflater: None,
        }
    }

    pub(crate) fn add(&mut self, bytes: &[u8]) {
        self.pending.extend_from_slice(bytes);
    }

    /// Returns the next frame, or `None` if that needs more bytes.
    pub(crate) fn next_frame(&mut self) -> Result<Option<Frame>, ProtocolError> {
        if self.data.is_some() {
            return Ok(self.next_piece());
        }
        let Some(mut header) = self.pending.get(..8) else {
            return Ok(None);
        };
        let first = header.get_u32();
        let flags = header.get_u8();
        let length = header.get_uint(3) as usize;
        if first <= STREAM_BITS {
            self.pending.advance(8);
            self.data = Some((first, length, flags & FIN != 0));
            return Ok(self.next_piece());
        }
        if first >> 16 != u32::from(CONTROL) {
            return Err(ProtocolError("its version is not 3"));
        }
        if length > CONTROL_BYTES_MAX {
            return Err(ProtocolError("it is too long"));
        }
        if self.pending.len() < 8 + length {
            return Ok(None);
        }
        let frame = self.pending.split_to(8 + length);
        self.control(first as u16, &frame[8..]).map(Some)
    }

    fn next_piece(&mut self) -> Option<Frame> {
        let (stream, left, is_last) = self.data?;
        let length = left.min(self.pending.len()).min(PIECE_BYTES);
        if length == 0 && left > 0 {
            return None;
        }
        // A copy, because a queued slice would keep the whole buffer alive.
        let data = Bytes::copy_from_slice(&self.pending[..length]);
        self.pending.advance(length);
        self.data = (length < left).then_some((stream, left - length, is_last));
        Some(Frame::Data {
            stream,
            data,
            is_last: is_last && length == left,
        })
    }

    fn control(&mut self, kind: u16, mut body: &[u8]) -> Result<Frame, ProtocolError> {
        let first = number(&mut body);
        Ok(match kind {
            SYN_STREAM => Frame::Open {
                stream: first? & STREAM_BITS,
                // The associated stream, the priority and the slot come first.
                headers: self.headers(body.get(6..).ok_or(TRUNCATED)?)?,
            },
            // Later headers may refer to these.
            SYN_REPLY | HEADERS => self.headers(body).map(|_| Frame::Other)?,
            RST_STREAM => Frame::Reset {
                stream: first? & STREAM_BITS,
            },
            PING => Frame::Ping(first?),
            _ => Frame::Other,
        })
    }

    fn headers(&mut self, compressed: &[u8]) -> Result<BTreeMap<String, String>, ProtocolError> {
        let block = self.inflate(compressed)?;
        let mut rest = &block[..];
        let mut headers = BTreeMap::new();
        for _ in 0..number(&mut rest)? {
            let name = text(&mut rest)?.to_ascii_lowercase();
            headers.insert(name, text(&mut rest)?);
        }
        Ok(headers)
    }

    fn inflate(&mut self, mut compressed: &[u8]) -> Result<Vec<u8>, ProtocolError> {
        const CORRUPT: ProtocolError = ProtocolError("its headers cannot be decompressed");
        let inflater = match &mut self.inflater {
            Some(inflater) => inflater,
            none => {
                // The zlib header has two bytes of flags, and then names the dictionary.
                compressed = compressed.get(2..).ok_or(TRUNCATED)?;
                if number(&mut compressed)? != CHECKSUM {
                    return Err(ProtocolError("its headers do not use SPDY's dictionary"));
                }
                let mut inflater = Decompress::new(false);
                inflater
                    .set_dictionary(&dictionary())
                    .map_err(|_| CORRUPT)?;
                none.insert(inflater)
            }
        };
        let mut block = Vec::with_capacity(CONTROL_BYTES_MAX);
        let inflated = inflater.decompress_vec(compressed, &mut block, FlushDecompress::Sync);
        inflated.map_err(|_| CORRUPT)?;
        if block.len() < CONTROL_BYTES_MAX {
            Ok(block)
        } else {
            Err(ProtocolError("its headers are too long"))
        }
    }
}

fn number(bytes: &mut &[u8]) -> Result<u32, ProtocolError> {
    let (number, rest) = bytes.split_first_chunk().ok_or(TRUNCATED)?;
    *bytes = rest;
    Ok(u32::from_be_bytes(*number))
}

fn text(bytes: &mut &[u8]) -> Result<String, ProtocolError> {
    let length = number(bytes)? as usize;
    let (text, rest) = bytes.split_at_checked(length).ok_or(TRUNCATED)?;
    *bytes = rest;
    Ok(String::from_utf8_lossy(text).into_owned())
}

/// Writes the frames that have headers. The server sends none, so it needs no compressor.
#[derive(Default)]
pub(super) struct Encoder {
    has_begun: bool,
}

impl Encoder {
    /// Accepts a stream.
    pub(super) fn reply(&mut self, stream: u32) -> Bytes {
        /// The start of a zlib stream with a preset dictionary.
        const ZLIB: [u8; 2] = [0x78, 0x20];
        /// A stored block with a count of zero, and the empty block that flushes it.
        const NO_HEADERS: [u8; 14] = [0, 4, 0, 0xfb, 0xff, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff];
        let mut body = stream.to_be_bytes().to_vec();
        if !std::mem::replace(&mut self.has_begun, true) {
            body.extend(ZLIB.into_iter().chain(CHECKSUM.to_be_bytes()));
        }
        body.extend(NO_HEADERS);
        control(SYN_REPLY, &body)
    }
}

pub(super) fn data(stream: u32, data: &[u8], is_last: bool) -> Bytes {
    encode(stream, if is_last { FIN } else { 0 }, data)
}

pub(super) fn ping(id: u32) -> Bytes {
    control(PING, &id.to_be_bytes())
}

pub(super) fn refusal(stream: u32) -> Bytes {
    const REFUSED_STREAM: u32 = 3;
    control(
        RST_STREAM,
        &[stream, REFUSED_STREAM].map(u32::to_be_bytes).concat(),
    )
}

pub(super) fn protocol_error() -> Bytes {
    const PROTOCOL_ERROR: u32 = 1;
    control(GOAWAY, &[0, PROTOCOL_ERROR].map(u32::to_be_bytes).concat())
}

fn control(kind: u16, body: &[u8]) -> Bytes {
    encode((u32::from(CONTROL) << 16) | u32::from(kind), 0, body)
}

/// The body must be shorter than 16 MiB.
fn encode(first: u32, flags: u8, body: &[u8]) -> Bytes {
    let second = (u32::from(flags) << 24) | body.len() as u32;
    [&first.to_be_bytes()[..], &second.to_be_bytes()[..], body]
        .concat()
        .into()
}
