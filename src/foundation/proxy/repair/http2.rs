//! Repairs of `:path` in the header blocks of HTTP/2 (RFC 9113 and RFC 7541).
//!
//! Other fields are skipped without being decoded. Where the client adds a moved target to the dynamic
//! table, hyper's table gets the placeholder. That is never longer, so hyper keeps every entry that the
//! client keeps, under the same index.

use std::borrow::Cow;
use std::collections::VecDeque;

use bytes::Bytes;

use super::{Step, huffman, target};

const PREFACE_BYTES: usize = 24;
const FRAME_HEADER_BYTES: usize = 9;
/// The defaults of `SETTINGS_MAX_FRAME_SIZE` and `SETTINGS_HEADER_TABLE_SIZE`, which the proxy keeps.
const MAX_FRAME_BYTES: usize = 16_384;
const TABLE_BYTES: usize = 4_096;
/// What an entry of the dynamic table takes beside its name and value.
const ENTRY_OVERHEAD_BYTES: usize = 32;
/// More than a header block within the limits needs.
const MAX_BLOCK_FRAMES: usize = 8;

const HEADERS: u8 = 0x1;
const CONTINUATION: u8 = 0x9;
const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;

/// The static table has `:path` at this index and the next.
const PATH_INDEX: u8 = 4;
const FIRST_DYNAMIC_INDEX: usize = 62;
/// The first bits of a field that is an index, of a literal that enters the table, and of a change of
/// the table's size.
const INDEXED: u8 = 0x80;
const INSERTED: u8 = 0x40;
const SIZE_UPDATE: u8 = 0x20;
const HUFFMAN: u8 = 0x80;

pub(super) struct Frames {
    /// The bytes before the next frame.
    skip: usize,
    table: DynamicTable,
}

impl Default for Frames {
    fn default() -> Self {
        Self {
            skip: PREFACE_BYTES,
            table: DynamicTable::default(),
        }
    }
}

#[derive(Clone, Copy)]
struct FrameHeader {
    length: usize,
    kind: u8,
    flags: u8,
    stream: [u8; 4],
}

impl FrameHeader {
    fn read(bytes: &[u8]) -> Option<Self> {
        let [high, middle, low, kind, flags, stream @ ..] =
            *bytes.first_chunk::<FRAME_HEADER_BYTES>()?;
        Some(Self {
            length: u32::from_be_bytes([0, high, middle, low]) as usize,
            kind,
            flags,
            stream,
        })
    }
}

impl Frames {
    pub(super) fn step(&mut self, bytes: &[u8]) -> Step {
        if self.skip == 0 {
            match FrameHeader::read(bytes) {
                None => return Step::Incomplete,
                Some(first) if first.kind == HEADERS => return self.header_block(first, bytes),
                Some(other) => self.skip = FRAME_HEADER_BYTES + other.length,
            }
        }
        let length = self.skip.min(bytes.len());
        self.skip -= length;
        Step::Keep(length)
    }

    fn header_block(&mut self, first: FrameHeader, bytes: &[u8]) -> Step {
        let mut payloads: [&[u8]; MAX_BLOCK_FRAMES] = Default::default();
        let mut length = 0;
        for count in 1..=MAX_BLOCK_FRAMES {
            let Some(frame) = FrameHeader::read(&bytes[length..]) else {
                return Step::Incomplete;
            };
            let continues = frame.kind == CONTINUATION && frame.stream == first.stream;
            if frame.length > MAX_FRAME_BYTES || (count > 1 && !continues) {
                break;
            }
            let start = length + FRAME_HEADER_BYTES;
            length = start + frame.length;
            let Some(payload) = bytes.get(start..length) else {
                return Step::Incomplete;
            };
            payloads[count - 1] = payload;
            if frame.flags & END_HEADERS != 0 {
                let block = join(first.flags, &payloads[..count]);
                return match block.and_then(|block| self.table.repair(&block)) {
                    Some(Block::Unchanged) => Step::Keep(length),
                    Some(Block::Repaired(block)) => Step::Replace {
                        length,
                        with: frames(first, &block),
                    },
                    None => Step::GiveUp,
                };
            }
        }
        Step::GiveUp
    }
}

/// The header block in the payloads of a HEADERS frame and its continuations.
fn join<'a>(flags: u8, payloads: &[&'a [u8]]) -> Option<Cow<'a, [u8]>> {
    let (&(mut first), others) = payloads.split_first()?;
    if flags & PADDED != 0 {
        let (&padding, rest) = first.split_first()?;
        first = &rest[..rest.len().checked_sub(padding.into())?];
    }
    if flags & PRIORITY != 0 {
        first = first.get(PRIORITY_BYTES..)?;
    }
    let mut block = Cow::Borrowed(first);
    for payload in others {
        block.to_mut().extend_from_slice(payload);
    }
    Some(block)
}

/// The frames for a repaired block. They have no priority, which hyper ignores.
fn frames(first: FrameHeader, block: &[u8]) -> Vec<u8> {
    let mut output = Vec::new();
    let mut kind = HEADERS;
    let mut flags = first.flags & END_STREAM;
    let mut payloads = block.chunks(MAX_FRAME_BYTES).peekable();
    while let Some(payload) = payloads.next() {
        if payloads.peek().is_none() {
            flags |= END_HEADERS;
        }
        output.extend_from_slice(&(payload.len() as u32).to_be_bytes()[1..]);
        output.extend([kind, flags]);
        output.extend(first.stream);
        output.extend_from_slice(payload);
        kind = CONTINUATION;
        flags = 0;
    }
    output
}

enum Block {
    Unchanged,
    Repaired(Vec<u8>),
}

/// The moved targets in the client's dynamic table.
#[derive(Default)]
struct DynamicTable {
    /// The number of entries of any kind that the client has added.
    inserted: usize,
    /// Oldest first.
    moved: VecDeque<Entry>,
}

struct Entry {
    /// The value of `inserted` while it was the newest.
    number: usize,
    target: Bytes,
}

impl DynamicTable {
    /// `None` if the block is malformed.
    fn repair(&mut self, block: &[u8]) -> Option<Block> {
        let mut repaired = Vec::new();
        // The block's bytes before this position are in `repaired`.
        let mut copied = 0;
        let mut moved = None;
        let mut rest = block;
        while let Some(&first) = rest.first() {
            let start = block.len() - rest.len();
            if first & INDEXED != 0 {
                moved = self.moved_at(read_integer(&mut rest, 7)?).or(moved);
                continue;
            }
            let is_inserted = first & INSERTED != 0;
            if !is_inserted && first & SIZE_UPDATE != 0 {
                read_integer(&mut rest, 5)?;
                continue;
            }
            let is_path = match read_integer(&mut rest, if is_inserted { 6 } else { 4 })? {
                0 => Literal::read(&mut rest)?.is_path_name(),
                index => index == usize::from(PATH_INDEX) || index == usize::from(PATH_INDEX) + 1,
            };
            let value = Literal::read(&mut rest)?;
            self.inserted += usize::from(is_inserted);
            if !is_path {
                continue;
            }
            let path = value.decode()?;
            if target::must_move(&path) {
                let path = Bytes::from(path.into_owned());
                if is_inserted {
                    self.remember(path.clone());
                }
                moved = Some(path);
                repaired.extend_from_slice(&block[copied..start]);
                repaired.push((first & INSERTED) | PATH_INDEX);
                write_literal(&mut repaired, target::PLACEHOLDER.as_bytes());
                copied = block.len() - rest.len();
            }
        }
        let Some(moved) = moved else {
            return Some(Block::Unchanged);
        };
        repaired.extend_from_slice(&block[copied..]);
        // A field with a literal name, which does not enter the table.
        repaired.push(0);
        write_literal(&mut repaired, target::HEADER.as_bytes());
        write_literal(&mut repaired, &moved);
        Some(Block::Repaired(repaired))
    }

    fn moved_at(&self, index: usize) -> Option<Bytes> {
        let age = index.checked_sub(FIRST_DYNAMIC_INDEX)?;
        let number = self.inserted.checked_sub(age)?;
        let entry = self.moved.iter().find(|entry| entry.number == number)?;
        Some(entry.target.clone())
    }

    /// Also forgets the entries that no longer fit into the client's table.
    fn remember(&mut self, target: Bytes) {
        let number = self.inserted;
        self.moved.push_back(Entry { number, target });
        let size = |entry: &Entry| entry.target.len() + ENTRY_OVERHEAD_BYTES;
        let mut total: usize = self.moved.iter().map(size).sum();
        while total > TABLE_BYTES
            && let Some(oldest) = self.moved.pop_front()
        {
            total -= size(&oldest);
        }
    }
}

/// A string as it is in a block.
struct Literal<'a> {
    bytes: &'a [u8],
    is_huffman: bool,
}

impl<'a> Literal<'a> {
    fn read(rest: &mut &'a [u8]) -> Option<Self> {
        let is_huffman = rest.first()? & HUFFMAN != 0;
        let length = read_integer(rest, 7)?;
        let bytes = rest.split_off(..length)?;
        Some(Self { bytes, is_huffman })
    }

    fn decode(&self) -> Option<Cow<'a, [u8]>> {
        if self.is_huffman {
            huffman::decode(self.bytes).map(Cow::Owned)
        } else {
            Some(Cow::Borrowed(self.bytes))
        }
    }

    fn is_path_name(&self) -> bool {
        const NAME: &[u8] = b":path";
        self.bytes.len() <= NAME.len() && self.decode().is_some_and(|name| &*name == NAME)
    }
}

/// An integer that starts in the last `prefix_bits` of a byte (RFC 7541, section 5.1).
fn read_integer(rest: &mut &[u8], prefix_bits: u32) -> Option<usize> {
    let limit = (1 << prefix_bits) - 1;
    let mut value = usize::from(*rest.split_off_first()?) & limit;
    if value < limit {
        return Some(value);
    }
    for shift in [0, 7, 14, 21] {
        let byte = *rest.split_off_first()?;
        value += usize::from(byte & 0x7F) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

fn write_literal(output: &mut Vec<u8>, bytes: &[u8]) {
    let mut length = bytes.len();
    if length >= 0x7F {
        output.push(0x7F);
        length -= 0x7F;
        while length >= 0x80 {
            output.push(0x80 | (length & 0x7F) as u8);
            length >>= 7;
        }
    }
    output.push(length as u8);
    output.extend_from_slice(bytes);
}
