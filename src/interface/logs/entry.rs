//! Log entries: decoded from an engine's stream, and encoded for a client. Performs no I/O.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use regex_lite::Regex;
use swarmr_spec::Timestamp;

/// Size of a frame header: the stream, three zeros and the payload length. TTY logs have no headers.
const HEADER_BYTES: usize = 8;
/// Minimum length of a timestamp, as in `2026-11-23T00:00:00Z`.
const SHORTEST_TIME: usize = 20;
/// Longer TTY lines are split, because some programs never write a newline.
const MAX_LINE_BYTES: usize = 64 << 10;
/// Maximum size of an entry. Engines split output into much shorter entries, so a longer one means
/// that the stream is corrupt.
const MAX_ENTRY_BYTES: usize = 4 << 20;

/// The source of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Output,
    Errors,
    /// A message from the daemon about the log itself.
    Daemon,
}

/// One entry of a task's log, usually a line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) origin: Origin,
    /// The engine's timestamp. These strings sort chronologically.
    pub(super) at: Bytes,
    pub(super) text: Bytes,
    /// `name=value,…`, as selected by the log options `labels`, `env` and `tag`.
    pub(super) attributes: Bytes,
}

impl Entry {
    pub(super) fn time(&self) -> Option<Timestamp> {
        std::str::from_utf8(&self.at).ok()?.parse().ok()
    }

    /// Returns whether the line, without its ending, matches. Without a pattern, every line does.
    pub(super) fn matches(&self, pattern: Option<&Regex>) -> bool {
        pattern.is_none_or(|pattern| {
            let text = String::from_utf8_lossy(&self.text);
            pattern.is_match(text.trim_end_matches(['\r', '\n']))
        })
    }

    /// Splits the attributes from the text of an entry that was requested with details.
    pub(super) fn split_attributes(mut self) -> Self {
        if let Some(space) = self.text.iter().position(|byte| *byte == b' ') {
            self.attributes = self.text.split_to(space);
            self.text.advance(1);
        }
        self
    }
}

/// Splits a stream into entries. Timestamps are always requested from the engine.
#[derive(Debug)]
pub(super) struct EntryDecoder {
    pending: BytesMut,
    /// Whether the log is from a TTY, whose lines have no headers.
    is_raw: bool,
}

impl EntryDecoder {
    pub(super) fn new(is_raw: bool) -> Self {
        Self {
            pending: BytesMut::new(),
            is_raw,
        }
    }

    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.pending.extend_from_slice(bytes);
    }

    /// Returns the next complete entry.
    pub(super) fn take(&mut self) -> Option<Entry> {
        if self.is_raw {
            let mut line = self.pending.iter().take(MAX_LINE_BYTES);
            let end = match line.position(|byte| *byte == b'\n') {
                Some(last) => last + 1,
                None if self.pending.len() >= MAX_LINE_BYTES => MAX_LINE_BYTES,
                None => return None,
            };
            return Some(entry(Origin::Output, self.pending.split_to(end).freeze()));
        }
        let length: [u8; 4] = self.pending.get(4..HEADER_BYTES)?.try_into().ok()?;
        let length = u32::from_be_bytes(length) as usize;
        if length > MAX_ENTRY_BYTES {
            self.pending.clear();
            let text = format!(
                "the log stream is corrupt: an entry of {length} bytes exceeds the limit\n"
            );
            return Some(entry(Origin::Daemon, text.into()));
        }
        let end = HEADER_BYTES + length;
        if self.pending.len() < end {
            return None;
        }
        let mut payload = self.pending.split_to(end).freeze();
        let origin = match payload.first() {
            Some(2) => Origin::Errors,
            Some(3) => Origin::Daemon,
            _ => Origin::Output,
        };
        payload.advance(HEADER_BYTES);
        Some(entry(origin, payload))
    }

    /// Returns a TTY's unterminated last line.
    pub(super) fn rest(&mut self) -> Option<Entry> {
        let rest = self.pending.split().freeze();
        (self.is_raw && !rest.is_empty()).then(|| entry(Origin::Output, rest))
    }
}

fn entry(origin: Origin, mut payload: Bytes) -> Entry {
    let space = payload.iter().position(|byte| *byte == b' ');
    let time = space
        .filter(|space| *space >= SHORTEST_TIME && payload.first().is_some_and(u8::is_ascii_digit));
    let at = time.map_or_else(Bytes::new, |space| {
        let at = payload.split_to(space);
        payload.advance(1);
        at
    });
    Entry {
        origin,
        at,
        text: payload,
        attributes: Bytes::new(),
    }
}

/// The output format that a client requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Style {
    pub(super) timestamps: bool,
    /// Whether to prefix each entry with the details of its task.
    pub(super) details: bool,
    /// Whether to omit headers, as for a TTY.
    pub(super) is_raw: bool,
}

impl Style {
    pub(super) fn write(self, entry: &Entry, details: &str) -> Bytes {
        let mut payload = BytesMut::with_capacity(entry.text.len() + details.len() + 64);
        if self.timestamps && !entry.at.is_empty() {
            payload.extend_from_slice(&entry.at);
            payload.put_u8(b' ');
        }
        if self.details && entry.origin != Origin::Daemon {
            payload.extend_from_slice(details.as_bytes());
            if !entry.attributes.is_empty() {
                payload.put_u8(b',');
                payload.extend_from_slice(&entry.attributes);
            }
            payload.put_u8(b' ');
        }
        payload.extend_from_slice(&entry.text);
        if self.is_raw {
            return payload.freeze();
        }
        let origin = match entry.origin {
            Origin::Output => 1,
            Origin::Errors => 2,
            Origin::Daemon => 3,
        };
        let mut framed = BytesMut::with_capacity(HEADER_BYTES + payload.len());
        framed.extend_from_slice(&[origin, 0, 0, 0]);
        framed.put_u32(u32::try_from(payload.len()).unwrap_or(u32::MAX));
        framed.extend_from_slice(&payload);
        framed.freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT: &str = "2026-11-23T00:00:00.000000001Z";

    fn frame(payload: &str) -> Vec<u8> {
        let mut bytes = vec![1, 0, 0, 0, 0, 0, 0, u8::try_from(payload.len()).unwrap()];
        bytes.extend_from_slice(payload.as_bytes());
        bytes
    }

    fn output(at: &str, text: &str) -> Entry {
        Entry {
            origin: Origin::Output,
            at: Bytes::copy_from_slice(at.as_bytes()),
            text: Bytes::copy_from_slice(text.as_bytes()),
            attributes: Bytes::new(),
        }
    }

    fn decode_bytewise(is_raw: bool, wire: &[u8]) -> Vec<Entry> {
        let mut decoder = EntryDecoder::new(is_raw);
        let mut found = Vec::new();
        for byte in wire {
            decoder.add(&[*byte]);
            found.extend(decoder.take());
        }
        found.extend(decoder.rest());
        found
    }

    #[test]
    fn entries_are_reassembled_across_chunk_boundaries() {
        let mut wire = frame(&format!("{AT} one two\n"));
        wire.extend(frame("no time\n"));
        let expected = [output(AT, "one two\n"), output("", "no time\n")];
        assert_eq!(decode_bytewise(false, &wire), expected);
        let raw = format!("{AT} one\r\n{AT} $ ");
        assert_eq!(
            decode_bytewise(true, raw.as_bytes()),
            [output(AT, "one\r\n"), output(AT, "$ ")]
        );
    }

    #[test]
    fn endless_lines_and_incomplete_entries_use_bounded_memory() {
        let mut decoder = EntryDecoder::new(true);
        decoder.add(&vec![b'\r'; 2 * MAX_LINE_BYTES + 1]);
        let pieces: Vec<usize> = std::iter::from_fn(|| decoder.take())
            .map(|entry| entry.text.len())
            .collect();
        assert_eq!(pieces, [MAX_LINE_BYTES; 2]);
        assert_eq!(decoder.rest(), Some(output("", "\r")));
        let mut decoder = EntryDecoder::new(false);
        decoder.add(&[1, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, b'x']);
        assert_eq!(decoder.take().unwrap().origin, Origin::Daemon);
        assert_eq!(decoder.take(), None);
    }

    #[test]
    fn the_engines_attributes_join_the_details() {
        let style = Style {
            timestamps: false,
            details: true,
            is_raw: true,
        };
        let write = |text| style.write(&output("", text).split_attributes(), "task=1");
        assert_eq!(write("env=prod two words"), "task=1,env=prod two words");
        assert_eq!(write(" two words"), "task=1 two words");
    }

    #[test]
    fn details_come_between_time_and_text() {
        let write = |timestamps, details| {
            let style = Style {
                timestamps,
                details,
                is_raw: false,
            };
            style.write(&output(AT, "hello\n"), "a=1,b=2").to_vec()
        };
        assert_eq!(write(false, false), frame("hello\n"));
        assert_eq!(write(false, true), frame("a=1,b=2 hello\n"));
        assert_eq!(write(true, true), frame(&format!("{AT} a=1,b=2 hello\n")));
    }
}
