//! A streaming tar reader and writer for the engine's image archives. Pure.
//!
//! Nothing is ever extracted by path, so a path in an archive is only a name.

use std::mem;

use bytes::{Buf as _, Bytes, BytesMut};

const BLOCK: usize = 512;
/// Maximum size of an extended header, which holds long names and other attributes.
const ATTRIBUTES_BYTES_MAX: u64 = 64 << 10;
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
    #[error("it is no tar file: a header at byte {at} is damaged")]
    Damaged { at: u64 },
    #[error("attributes of {bytes} bytes, at most {ATTRIBUTES_BYTES_MAX} are read")]
    Attributes { bytes: u64 },
    #[error("it breaks off after {at} bytes")]
    Truncated { at: u64 },
}

/// An incremental tar reader. `push` supplies bytes, and `next` returns parts.
#[derive(Debug, Default)]
pub(super) struct TarReader {
    buffer: BytesMut,
    /// Number of bytes consumed.
    at: u64,
    /// Remaining bytes of the current content, followed by those of its padding.
    content: u64,
    padding: u64,
    /// Set while the content is an extended header for the next entry.
    attribute: Option<(u8, BytesMut)>,
    attributes: Attributes,
    ended: bool,
}

/// Extended attributes that override the fields of the next header.
#[derive(Debug, Default)]
struct Attributes {
    path: Option<String>,
    link: Option<String>,
    bytes: Option<u64>,
}

impl TarReader {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        if !self.ended {
            self.buffer.extend_from_slice(bytes);
        }
    }

    /// Returns the next part, or `None` if more input is needed or the archive has ended.
    pub(super) fn next(&mut self) -> Result<Option<Part>, TarError> {
        loop {
            if self.content > 0 {
                let Some(data) = self.take(self.content) else {
                    return Ok(None);
                };
                self.content -= data.len() as u64;
                match &mut self.attribute {
                    Some((_, attribute)) => attribute.extend_from_slice(&data),
                    None => return Ok(Some(Part::Data(data))),
                }
            } else if self.padding > 0 {
                let Some(padding) = self.take(self.padding) else {
                    return Ok(None);
                };
                self.padding -= padding.len() as u64;
            } else if let Some((kind, attribute)) = self.attribute.take() {
                self.attributes.learn(kind, &attribute);
            } else if self.ended || self.buffer.len() < BLOCK {
                return Ok(None);
            } else if let Some(entry) = self.header()? {
                return Ok(Some(Part::Entry(entry)));
            }
        }
    }

    /// Fails if the archive is truncated. Call this at the end of the input.
    pub(super) const fn finish(&self) -> Result<(), TarError> {
        if self.ended {
            Ok(())
        } else {
            Err(TarError::Truncated { at: self.at })
        }
    }

    fn take(&mut self, most: u64) -> Option<Bytes> {
        let length =
            usize::try_from(most).map_or(self.buffer.len(), |most| most.min(self.buffer.len()));
        self.at += length as u64;
        (length > 0).then(|| self.buffer.split_to(length).freeze())
    }

    /// Parses a header. Returns `None` for an extended header or the end marker.
    fn header(&mut self) -> Result<Option<Entry>, TarError> {
        let damaged = TarError::Damaged { at: self.at };
        let mut header = [0; BLOCK];
        self.buffer.copy_to_slice(&mut header);
        self.at += BLOCK as u64;
        if header.iter().all(|byte| *byte == 0) {
            self.ended = true;
            self.buffer.clear();
            return Ok(None);
        }
        let sum = number(&header[148..156]);
        let bytes = number(&header[124..136]);
        let (Some(sum), Some(bytes)) = (sum, bytes) else {
            return Err(damaged);
        };
        if sum != checksum(&header) {
            return Err(damaged);
        }
        let kind = header[156];
        if matches!(kind, b'x' | b'g' | b'L' | b'K') {
            if bytes > ATTRIBUTES_BYTES_MAX {
                return Err(TarError::Attributes { bytes });
            }
            self.expect(bytes);
            self.attribute = Some((kind, BytesMut::new()));
            return Ok(None);
        }
        let attributes = mem::take(&mut self.attributes);
        let kind = match kind {
            0 | b'0' | b'7' => EntryKind::File,
            b'1' | b'2' => {
                EntryKind::Link(attributes.link.unwrap_or_else(|| text(&header[157..257])))
            }
            _ => EntryKind::Other,
        };
        let bytes = match kind {
            EntryKind::Link(_) => 0,
            EntryKind::File | EntryKind::Other => attributes.bytes.unwrap_or(bytes),
        };
        self.expect(bytes);
        Ok(Some(Entry {
            path: attributes.path.unwrap_or_else(|| path(&header)),
            kind,
            bytes,
        }))
    }

    const fn expect(&mut self, bytes: u64) {
        self.content = bytes;
        self.padding = padding(bytes);
    }
}

impl Attributes {
    fn learn(&mut self, kind: u8, attribute: &[u8]) {
        match kind {
            b'L' => self.path = Some(text(attribute)),
            b'K' => self.link = Some(text(attribute)),
            b'x' => {
                for (key, value) in records(attribute) {
                    match key {
                        "path" => self.path = Some(value.to_owned()),
                        "linkpath" => self.link = Some(value.to_owned()),
                        "size" => self.bytes = value.parse().ok(),
                        _ => {}
                    }
                }
            }
            // Global headers contain nothing relevant.
            _ => {}
        }
    }
}

/// Parses pax records: `LENGTH KEY=VALUE\n`, where the length covers the whole record.
fn records(mut bytes: &[u8]) -> Vec<(&str, &str)> {
    let mut records = Vec::new();
    while let Some(space) = bytes.iter().position(|byte| *byte == b' ') {
        let length = std::str::from_utf8(&bytes[..space]).ok();
        let length: Option<usize> = length.and_then(|length| length.parse().ok());
        let record = length.and_then(|length| bytes.get(space + 1..length));
        let (Some(length), Some(record)) = (length, record) else {
            break;
        };
        let record = std::str::from_utf8(record).ok();
        records.extend(record.and_then(|it| it.trim_end_matches('\n').split_once('=')));
        bytes = &bytes[length..];
    }
    records
}

/// Builds the header of a regular file. The path is limited to 100 bytes, which fits every name
/// that swarmr writes.
pub(super) fn file_header(path: &str, bytes: u64) -> [u8; BLOCK] {
    let mut header = [0; BLOCK];
    let mut put = |at: usize, value: &[u8]| header[at..at + value.len()].copy_from_slice(value);
    put(0, &path.as_bytes()[..path.len().min(100)]);
    put(100, b"0000644\0");
    put(108, b"0000000\0");
    put(116, b"0000000\0");
    if bytes < 1 << 33 {
        put(124, format!("{bytes:011o}\0").as_bytes());
    } else {
        put(124, &[0x80, 0, 0, 0]);
        put(128, &bytes.to_be_bytes());
    }
    put(136, b"00000000000\0");
    put(156, b"0");
    put(257, b"ustar\x0000");
    let sum = format!("{:06o}\0 ", checksum(&header));
    header[148..156].copy_from_slice(sum.as_bytes());
    header
}

/// Returns the padding that fills the last block after `bytes` bytes of content.
pub(super) const fn padding(bytes: u64) -> u64 {
    (BLOCK as u64 - bytes % BLOCK as u64) % BLOCK as u64
}

/// Sums a header's bytes, counting the checksum field as spaces.
fn checksum(header: &[u8; BLOCK]) -> u64 {
    let sum = |bytes: &[u8]| bytes.iter().map(|byte| u64::from(*byte)).sum::<u64>();
    sum(&header[..148]) + 8 * u64::from(b' ') + sum(&header[156..])
}

/// Parses a numeric field: octal digits, or base-256 for values too large for them.
fn number(field: &[u8]) -> Option<u64> {
    if let Some(0x80) = field.first() {
        let (high, low) = field[1..].split_at_checked(field.len().checked_sub(9)?)?;
        let low = low.try_into().ok()?;
        return high
            .iter()
            .all(|it| *it == 0)
            .then(|| u64::from_be_bytes(low));
    }
    let digits = text(field);
    let digits = digits.trim();
    if digits.is_empty() {
        return Some(0);
    }
    u64::from_str_radix(digits, 8).ok()
}

fn path(header: &[u8; BLOCK]) -> String {
    let name = text(&header[..100]);
    let prefix = match header[257..263] == *b"ustar\0" {
        true => text(&header[345..500]),
        false => String::new(),
    };
    if prefix.is_empty() {
        name
    } else {
        format!("{prefix}/{name}")
    }
}

/// Reads a NUL-terminated string field.
fn text(field: &[u8]) -> String {
    let end = field.iter().position(|byte| *byte == 0);
    String::from_utf8_lossy(&field[..end.unwrap_or(field.len())]).into_owned()
}

#[cfg(test)]
mod tests;
