//! Writes fast-path responses directly into the send buffer. Pure.

use super::question::Question;
use super::{Answer, TTL_S, clamp_payload};

/// A compression pointer to the name in the question (RFC 1035, 4.1.4).
const QUESTION_NAME_POINTER: [u8; 2] = [0xc0, 12];
/// Record types.
const A: u16 = 1;
const AAAA: u16 = 28;
const PTR: u16 = 12;
/// Response codes.
const NO_ERROR: u8 = 0;
const NAME_ERROR: u8 = 3;
const REFUSED: u8 = 5;

/// Writes the response to `question` into `buffer` and returns its length. Returns `None` if it
/// does not fit or needs the slow path. `rotation` is a round-robin counter that selects which address
/// is listed first.
pub(super) fn write(
    question: &Question<'_>,
    answer: Answer<'_>,
    rotation: usize,
    buffer: &mut [u8],
) -> Option<usize> {
    let limit = question.limit().min(buffer.len());
    let mut message = Writer {
        buffer: &mut buffer[..limit],
        length: 0,
    };
    message.put(question.raw)?;
    let (code, records) = match answer {
        Answer::V4(addresses) => {
            let ordered = rotated(addresses, rotation);
            (NO_ERROR, message.records(A, ordered.map(|it| it.octets()))?)
        }
        Answer::V6(addresses) => {
            let ordered = rotated(addresses, rotation);
            let records = message.records(AAAA, ordered.map(|it| it.octets()))?;
            (NO_ERROR, records)
        }
        Answer::Pointer(name) => (NO_ERROR, message.pointer(name)?),
        Answer::Empty => (NO_ERROR, 0),
        Answer::NotFound | Answer::NotInZone => (NAME_ERROR, 0),
        Answer::Refused => (REFUSED, 0),
        Answer::Served(_) | Answer::Alias(_) | Answer::Forward => return None,
    };
    if let Some(payload) = question.payload {
        let payload = clamp_payload(payload).to_be_bytes();
        message.put(&[0, 0, 41, payload[0], payload[1], 0, 0, 0, 0, 0, 0])?;
    }
    let additional = u8::from(question.payload.is_some());
    let length = message.length;
    // Set QR and RA, and keep the client's RD and CD bits.
    let authoritative = if answer == Answer::NotInZone { 0x04 } else { 0 };
    buffer[2] = 0x80 | authoritative | (buffer[2] & 0x01);
    buffer[3] = 0x80 | (buffer[3] & 0x10) | code;
    let records = records.to_be_bytes();
    buffer[6..12].copy_from_slice(&[records[0], records[1], 0, 0, 0, additional]);
    Some(length)
}

/// Iterates over all items, starting at index `rotation` modulo their number and wrapping around.
fn rotated<T>(all: &[T], rotation: usize) -> impl Iterator<Item = &T> {
    let (later, first) = all.split_at(rotation % all.len().max(1));
    first.iter().chain(later)
}

struct Writer<'a> {
    buffer: &'a mut [u8],
    length: usize,
}

impl Writer<'_> {
    fn put(&mut self, bytes: &[u8]) -> Option<()> {
        let end = self.length + bytes.len();
        self.buffer
            .get_mut(self.length..end)?
            .copy_from_slice(bytes);
        self.length = end;
        Some(())
    }

    /// Writes the header of a record for the queried name.
    fn record(&mut self, kind: u16, data_bytes: u16) -> Option<()> {
        self.put(&QUESTION_NAME_POINTER)?;
        self.put(&kind.to_be_bytes())?;
        self.put(&[0, 1])?;
        self.put(&TTL_S.to_be_bytes())?;
        self.put(&data_bytes.to_be_bytes())
    }

    fn records<const N: usize>(
        &mut self,
        kind: u16,
        all: impl Iterator<Item = [u8; N]>,
    ) -> Option<u16> {
        let mut count: u16 = 0;
        for data in all {
            self.record(kind, u16::try_from(N).ok()?)?;
            self.put(&data)?;
            count = count.checked_add(1)?;
        }
        Some(count)
    }

    fn pointer(&mut self, name: &str) -> Option<u16> {
        let name = name.trim_end_matches('.');
        // A length before each label, and the root at the end.
        let bytes = u16::try_from(name.len() + 2).ok().filter(|it| *it <= 255)?;
        self.record(PTR, bytes)?;
        for label in name.split('.') {
            let length = u8::try_from(label.len()).ok();
            let length = length.filter(|length| (1..=63).contains(length))?;
            self.put(&[length])?;
            self.put(label.as_bytes())?;
        }
        self.put(&[0])?;
        Some(1)
    }
}
