//! Repairs of the requests that common servers accept and hyper refuses. They are made in the bytes,
//! before hyper parses them.
//!
//! hyper still decides what is valid and where a request ends. Bytes that this module does not
//! understand pass unchanged, and so does the rest of their connection.

mod http1;
mod http2;
mod huffman;
mod target;

use bytes::{Buf, Bytes, BytesMut};
pub(crate) use http1::AMBIGUOUS_LENGTH;
pub(crate) use target::SentTarget;

/// What becomes of the bytes at the start of the input.
enum Step {
    Keep(usize),
    Replace { length: usize, with: Vec<u8> },
    Incomplete,
    GiveUp,
}

enum Protocol {
    Http1(http1::Messages),
    Http2(http2::Frames),
    Unknown,
}

impl Protocol {
    /// `bytes` is not empty. The result is neither `GiveUp` nor `Keep(0)`.
    fn step(&mut self, bytes: &[u8]) -> Step {
        let step = match self {
            Self::Http1(messages) => messages.step(bytes),
            Self::Http2(frames) => frames.step(bytes),
            Self::Unknown => Step::GiveUp,
        };
        if matches!(step, Step::GiveUp) {
            *self = Self::Unknown;
            return Step::Keep(bytes.len());
        }
        step
    }
}

/// The repairs of one connection.
pub(crate) struct Repair {
    protocol: Protocol,
    /// Output that comes before `held`.
    replacement: Bytes,
    /// Input that is incomplete, or that follows a replacement.
    held: BytesMut,
}

impl Repair {
    pub(crate) fn http1() -> Self {
        Self::new(Protocol::Http1(http1::Messages::default()))
    }

    pub(crate) fn http2() -> Self {
        Self::new(Protocol::Http2(http2::Frames::default()))
    }

    fn new(protocol: Protocol) -> Self {
        Self {
            protocol,
            replacement: Bytes::new(),
            held: BytesMut::new(),
        }
    }

    /// Notes that every request so far has its response, so none of them has become a tunnel.
    pub(crate) fn note_idle(&mut self) {
        if let Protocol::Http1(messages) = &mut self.protocol {
            messages.may_be_tunnel = false;
        }
    }

    /// Takes bytes from the client, and returns how many at their start pass unchanged. Usually all
    /// do, and nothing is copied. The others come from [`Self::next_output`], which must have
    /// returned `None` before the next call.
    pub(crate) fn feed(&mut self, input: &[u8]) -> usize {
        let mut passed = 0;
        let mut replaced = 0;
        while self.held.is_empty() && passed < input.len() {
            match self.protocol.step(&input[passed..]) {
                Step::Keep(length) => passed += length,
                Step::Replace { length, with } => {
                    self.replacement = with.into();
                    replaced = length;
                    break;
                }
                Step::Incomplete | Step::GiveUp => break,
            }
        }
        self.held.extend_from_slice(&input[passed + replaced..]);
        passed
    }

    /// Output comes in pieces, because a few bytes of HTTP/2 can expand to a long target.
    pub(crate) fn next_output(&mut self) -> Option<Bytes> {
        while self.replacement.is_empty() {
            if self.held.is_empty() {
                return None;
            }
            match self.protocol.step(&self.held) {
                Step::Keep(length) => return Some(self.held.split_to(length).freeze()),
                Step::Replace { length, with } => {
                    self.held.advance(length);
                    self.replacement = with.into();
                }
                Step::Incomplete | Step::GiveUp => return None,
            }
        }
        Some(std::mem::take(&mut self.replacement))
    }

    /// The bytes that have not been delivered.
    pub(crate) fn into_rest(self) -> Vec<u8> {
        [&self.replacement[..], &self.held[..]].concat()
    }

    /// The output for a whole connection whose input arrives in reads of `read_size` bytes.
    pub(crate) fn apply(mut self, input: &[u8], read_size: usize) -> Vec<u8> {
        let mut output = Vec::new();
        for read in input.chunks(read_size) {
            output.extend_from_slice(&read[..self.feed(read)]);
            while let Some(piece) = self.next_output() {
                output.extend_from_slice(&piece);
            }
        }
        output.extend(self.into_rest());
        output
    }
}
