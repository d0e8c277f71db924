//! Repairs of HTTP/1 request lines and headers. Bodies are followed only to find the next request.

use std::io::BufRead;

use super::{Step, target};
use crate::limits::MAX_HEADER_BYTES;

/// The header that is added to a request with both `Content-Length` and `Transfer-Encoding`.
///
/// hyper serves such a request as chunked, closes the connection, and leaves no trace of the length.
/// RFC 9112 allows that, but a proxy in front may have believed the length, so it should be refused.
pub(crate) const AMBIGUOUS_LENGTH: &str = "swarmr-ambiguous-length";
const LENGTH: &[u8] = b"content-length";
const ENCODING: &[u8] = b"transfer-encoding";

#[derive(Default)]
pub(super) struct Messages {
    /// The kind of the next line.
    state: State,
    /// The bytes of a body or chunk that come before that line.
    skip: u64,
    head: Head,
    /// Whether an upgrade is pending, so that what follows may not be HTTP, and must not change.
    pub(super) may_be_tunnel: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    RequestLine,
    Header,
    ChunkSize,
    Trailer,
}

#[derive(Default)]
struct Head {
    bytes: usize,
    length: Option<u64>,
    is_chunked: bool,
    has_upgrade: bool,
}

/// What becomes of one line.
enum Line {
    Keep,
    Replace(Vec<u8>),
}

impl Messages {
    pub(super) fn step(&mut self, bytes: &[u8]) -> Step {
        if self.skip > 0 {
            let length = self.skip.min(bytes.len() as u64);
            self.skip -= length;
            return Step::Keep(length as usize);
        }
        // Another protocol, such as TLS, may never send a line break, and should fail at once.
        let may_start_request = is_token(bytes[0]) || b"\r\n".contains(&bytes[0]);
        let mut unsearched = bytes;
        let length = unsearched.skip_until(b'\n').unwrap_or(bytes.len());
        if self.head.bytes + length > MAX_HEADER_BYTES
            || (self.state == State::RequestLine && !may_start_request)
        {
            return Step::GiveUp;
        }
        let Some(line) = bytes[..length].strip_suffix(b"\n") else {
            return Step::Incomplete;
        };
        let may_change = !self.may_be_tunnel;
        let result = match self.state {
            State::RequestLine | State::Header => {
                self.head.bytes += length;
                self.head_line(line.strip_suffix(b"\r").unwrap_or(line))
            }
            State::ChunkSize | State::Trailer => self.chunk_line(line),
        };
        match result {
            Some(Line::Replace(with)) if may_change => Step::Replace { length, with },
            Some(_) => Step::Keep(length),
            None => Step::GiveUp,
        }
    }

    fn head_line(&mut self, line: &[u8]) -> Option<Line> {
        match (self.state, line) {
            (State::RequestLine, []) => Some(Line::Keep),
            (State::RequestLine, _) => {
                self.state = State::Header;
                request_line(line)
            }
            (_, []) => Some(self.end_head()),
            _ => self.header(line),
        }
    }

    fn header(&mut self, line: &[u8]) -> Option<Line> {
        let name_end = line.iter().position(|&byte| !is_token(byte));
        let (name, rest) = line.split_at(name_end.unwrap_or(line.len()));
        let Some(value) = rest.strip_prefix(b":").filter(|_| !name.is_empty()) else {
            return may_be_repaired(line).then(|| Line::Replace(Vec::new()));
        };
        if name.eq_ignore_ascii_case(LENGTH) {
            // hyper refuses an invalid length, or else ignores it beside `Transfer-Encoding`.
            self.head.length = Some(number(value.trim_ascii(), 10).unwrap_or(0));
        }
        self.head.is_chunked |= name.eq_ignore_ascii_case(ENCODING);
        self.head.has_upgrade |= name.eq_ignore_ascii_case(b"upgrade");

        // Without an early exit, the compiler checks many bytes at once.
        if value.iter().filter(|&&byte| is_control(byte)).count() == 0 {
            return Some(Line::Keep);
        }
        let spaced = line
            .iter()
            .map(|&byte| if is_control(byte) { b' ' } else { byte });
        may_be_repaired(line).then(|| Line::Replace(spaced.chain(*b"\r\n").collect()))
    }

    fn end_head(&mut self) -> Line {
        let head = std::mem::take(&mut self.head);
        self.may_be_tunnel |= head.has_upgrade;
        if head.is_chunked {
            self.state = State::ChunkSize;
        } else {
            self.state = State::RequestLine;
            self.skip = head.length.unwrap_or(0);
        }
        if head.is_chunked && head.length.is_some() {
            Line::Replace(format!("{AMBIGUOUS_LENGTH}: 1\r\n\r\n").into_bytes())
        } else {
            Line::Keep
        }
    }

    /// Servers disagree about other line breaks than CRLF within a body, so those are not followed.
    fn chunk_line(&mut self, line: &[u8]) -> Option<Line> {
        let line = line.strip_suffix(b"\r").filter(|it| !it.contains(&b'\r'))?;
        if self.state == State::ChunkSize {
            let digits = line.split(|byte| !byte.is_ascii_hexdigit()).next()?;
            match number(digits, 16)? {
                0 => self.state = State::Trailer,
                size => self.skip = size.checked_add(2)?,
            }
        } else if line.is_empty() {
            self.state = State::RequestLine;
        }
        Some(Line::Keep)
    }
}

fn request_line(line: &[u8]) -> Option<Line> {
    let mut words = line.split(|&byte| byte == b' ').filter(|it| !it.is_empty());
    let method = words.next()?;
    let sent_target = words.next()?;
    let sent_version = words.next()?;
    let minor = sent_version.strip_prefix(b"HTTP/1.")?;
    if words.next().is_some() || minor.is_empty() || !minor.iter().all(u8::is_ascii_digit) {
        return None;
    }
    // RFC 9110, section 2.5: a higher minor version is treated as the highest that is known.
    let is_oldest = minor.iter().all(|&digit| digit == b'0');
    let version: &[u8] = if is_oldest { b"HTTP/1.0" } else { b"HTTP/1.1" };
    let has_single_spaces = line.len() == method.len() + sent_target.len() + sent_version.len() + 2;
    let parts: &[&[u8]] = if target::must_move(sent_target) {
        &[
            method,
            b" ",
            target::PLACEHOLDER.as_bytes(),
            b" ",
            version,
            b"\r\n",
            target::HEADER.as_bytes(),
            b": ",
            sent_target,
            b"\r\n",
        ]
    } else if has_single_spaces && version == sent_version {
        return Some(Line::Keep);
    } else {
        &[method, b" ", sent_target, b" ", version, b"\r\n"]
    };
    Some(Line::Replace(parts.concat()))
}

/// Whether an invalid header line is harmless. It is not if a proxy in front could have read it as
/// two lines, as the continuation of another, or as the framing of the body.
fn may_be_repaired(line: &[u8]) -> bool {
    let name = line.split(|&byte| byte == b':').next().unwrap_or_default();
    let mentions = |word: &[u8]| {
        name.windows(word.len())
            .any(|it| it.eq_ignore_ascii_case(word))
    };
    !name.is_empty()
        && name.iter().all(|&byte| byte > b' ' && byte != 0x7F)
        && !line.iter().any(|byte| b"\0\r".contains(byte))
        && !mentions(LENGTH)
        && !mentions(ENCODING)
}

fn number(digits: &[u8], radix: u32) -> Option<u64> {
    u64::from_str_radix(str::from_utf8(digits).ok()?, radix).ok()
}

/// RFC 9110, section 5.6.2.
fn is_token(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'-' || b"!#$%&'*+.^_`|~".contains(&byte)
}

fn is_control(byte: u8) -> bool {
    byte.is_ascii_control() && byte != b'\t'
}
