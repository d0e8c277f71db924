//! In-place parser for plain DNS queries, on the fast path. Pure.
//!
//! It accepts only what it fully understands. Anything else, such as several questions, unusual
//! characters or updates, is not a [`Question`] and goes to hickory.

use super::{Kind, clamp_payload};

/// Size of the DNS header.
const HEADER: usize = 12;
/// Maximum response size without EDNS (RFC 1035, 4.2.1).
const MAX_BYTES_WITHOUT_EDNS: usize = 512;
/// The longest name in a message (RFC 1035, 2.3.4).
const NAME_BYTES: usize = 255;
/// Class IN.
const CLASS_IN: [u8; 2] = [0, 1];
/// The first bytes of an EDNS record: the root name, then the type OPT (RFC 6891, 6.1.2).
const OPT: [u8; 3] = [0, 0, 41];
/// Size of an OPT record without options, in bytes.
const OPT_BYTES: usize = 11;

/// A query with one question of class IN and at most an EDNS record.
pub(super) struct Question<'a> {
    /// The message up to the end of the question, which the response repeats.
    pub(super) raw: &'a [u8],
    pub(super) kind: Kind,
    /// The client's maximum response size in bytes, or `None` without EDNS.
    pub(super) payload: Option<u16>,
    name: [u8; NAME_BYTES],
    name_length: usize,
}

impl<'a> Question<'a> {
    /// Parses `message`, or returns `None` if it is not a plain query.
    pub(super) fn read(message: &'a [u8]) -> Option<Self> {
        let header = message.first_chunk::<HEADER>()?;
        // A standard query that is not truncated. The AD and CD bits are ignored.
        let is_query = header[2] & 0b1111_1110 == 0 && header[3] & 0b1100_1111 == 0;
        let additional = match header[4..] {
            [0, 1, 0, 0, 0, 0, 0, additional] if additional <= 1 => additional,
            _ => return None,
        };
        if !is_query {
            return None;
        }
        let mut name = [0; NAME_BYTES];
        let (name_length, end) = read_name(message, &mut name)?;
        let (kind, class) = message.get(end..end + 4)?.split_at(2);
        if class != CLASS_IN {
            return None;
        }
        let (raw, rest) = message.split_at(end + 4);
        let payload = match additional {
            0 => rest.is_empty().then_some(None)?,
            _ => Some(read_payload(rest)?),
        };
        Some(Self {
            raw,
            kind: kind_of([kind[0], kind[1]]),
            payload,
            name,
            name_length,
        })
    }

    /// Returns the name in lower case, without a trailing dot.
    pub(super) fn name(&self) -> &str {
        // The parser accepts only ASCII.
        std::str::from_utf8(&self.name[..self.name_length]).unwrap_or_default()
    }

    /// Returns the maximum response size, in bytes.
    pub(super) fn limit(&self) -> usize {
        self.payload.map_or(MAX_BYTES_WITHOUT_EDNS, |payload| {
            usize::from(clamp_payload(payload))
        })
    }
}

/// Maps a record type number to its kind (RFC 1035, 3.2.2; RFC 3596; RFC 2782). ANY is answered
/// with addresses only (RFC 8482).
fn kind_of(number: [u8; 2]) -> Kind {
    match u16::from_be_bytes(number) {
        1 | 255 => Kind::V4,
        28 => Kind::V6,
        12 => Kind::Pointer,
        33 => Kind::Served,
        _ => Kind::Other,
    }
}

/// Copies the name that follows the header into `name`, with dots and in lower case. Returns its
/// length and the offset after it in `message`.
fn read_name(message: &[u8], name: &mut [u8; NAME_BYTES]) -> Option<(usize, usize)> {
    let mut at = HEADER;
    let mut length = 0;
    loop {
        let label = usize::from(*message.get(at)?);
        at += 1;
        if label == 0 {
            return Some((length, at));
        }
        // A larger value is a compression pointer or an extended label type.
        if label > 63 {
            return None;
        }
        if length > 0 {
            *name.get_mut(length)? = b'.';
            length += 1;
        }
        let letters = message.get(at..at + label)?;
        // No host name has a label that starts with a hyphen, and hickory would format that label
        // differently. Leave it to the slow path.
        if letters.starts_with(b"-") {
            return None;
        }
        for letter in letters {
            let is_plain = letter.is_ascii_alphanumeric() || matches!(letter, b'-' | b'_');
            if !is_plain {
                return None;
            }
            // The limit includes the first length byte and the root label.
            if length + 2 >= NAME_BYTES {
                return None;
            }
            name[length] = letter.to_ascii_lowercase();
            length += 1;
        }
        at += label;
    }
}

/// Returns the client's UDP payload size, if `rest` is exactly one OPT record.
fn read_payload(rest: &[u8]) -> Option<u16> {
    let record = rest.first_chunk::<OPT_BYTES>()?;
    let (kind, fields) = record.split_first_chunk::<3>()?;
    let [high, low, extended, version, _, _, data_high, data_low] = *fields else {
        return None;
    };
    let data = usize::from(u16::from_be_bytes([data_high, data_low]));
    let is_known = *kind == OPT && extended == 0 && version == 0;
    let is_whole = rest.len() == OPT_BYTES + data;
    (is_known && is_whole).then(|| u16::from_be_bytes([high, low]))
}

#[cfg(test)]
mod tests {
    use hickory_server::proto::op::{Edns, Message, MessageType, OpCode, Query};
    use hickory_server::proto::rr::{Name, RecordType};
    use proptest::prelude::*;

    use super::*;

    fn message(name: &str, kind: RecordType) -> Message {
        let mut message = Message::new(77, MessageType::Query, OpCode::Query);
        message.metadata.recursion_desired = true;
        message.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
        message
    }

    #[test]
    fn a_plain_question_is_read() {
        let bytes = message("Tasks.Web.", RecordType::A).to_vec().unwrap();
        let question = Question::read(&bytes).unwrap();
        assert_eq!(question.name(), "tasks.web");
        assert_eq!(question.kind, Kind::V4);
        assert_eq!(question.raw, bytes);
        assert_eq!((question.payload, question.limit()), (None, 512));
    }

    #[test]
    fn edns_sets_the_response_size_limit() {
        for (advertised, limit) in [(0, 512), (900, 900), (4096, 1232)] {
            let mut message = message("web.", RecordType::AAAA);
            let mut edns = Edns::new();
            edns.set_max_payload(advertised);
            message.set_edns(edns);
            let bytes = message.to_vec().unwrap();
            let question = Question::read(&bytes).unwrap();
            assert_eq!(question.kind, Kind::V6);
            assert_eq!(question.limit(), limit);
        }
    }

    #[test]
    fn unusual_queries_fall_back_to_the_slow_path() {
        let is_read = |message: &Message| Question::read(&message.to_vec().unwrap()).is_some();
        let plain = message("web.", RecordType::A);
        assert!(is_read(&plain));
        let mut two = plain.clone();
        two.add_query(plain.queries[0].clone());
        assert!(!is_read(&two));
        let mut response = plain.clone();
        response.metadata.message_type = MessageType::Response;
        assert!(!is_read(&response));
        let mut update = plain.clone();
        update.metadata.op_code = OpCode::Update;
        assert!(!is_read(&update));
        let mut newer = plain.clone();
        let mut edns = Edns::new();
        edns.set_version(1);
        newer.set_edns(edns);
        assert!(!is_read(&newer));
        let mut trailing = plain.to_vec().unwrap();
        trailing.push(0);
        assert!(Question::read(&trailing).is_none());
        let space = Name::from_labels([&b"a b"[..]]).unwrap();
        let mut odd = Message::new(1, MessageType::Query, OpCode::Query);
        odd.add_query(Query::query(space, RecordType::A));
        assert!(!is_read(&odd));
    }

    proptest! {
        #[test]
        fn arbitrary_input_is_parsed_or_ignored(bytes in proptest::collection::vec(any::<u8>(), 0..600)) {
            let _ = Question::read(&bytes);
        }

        #[test]
        fn corrupt_queries_are_parsed_or_ignored(
            labels in proptest::collection::vec("[a-zA-Z0-9_][a-zA-Z0-9_-]{0,62}", 1..5),
            at in any::<prop::sample::Index>(),
            value in any::<u8>(),
        ) {
            let Ok(name) = Name::from_ascii(format!("{}.", labels.join("."))) else {
                return Ok(());
            };
            let mut message = Message::new(5, MessageType::Query, OpCode::Query);
            message.add_query(Query::query(name, RecordType::A));
            let mut bytes = message.to_vec().unwrap();
            let read = Question::read(&bytes).unwrap().name().to_owned();
            prop_assert_eq!(read, labels.join(".").to_ascii_lowercase());
            let at = at.index(bytes.len());
            bytes[at] = value;
            // Whatever this parser accepts, hickory must parse the same way.
            if let Some(question) = Question::read(&bytes) {
                let read = Message::from_vec(&bytes).unwrap();
                let name = read.queries[0].name().to_ascii().to_ascii_lowercase();
                prop_assert_eq!(name.trim_end_matches('.'), question.name());
            }
        }
    }
}
