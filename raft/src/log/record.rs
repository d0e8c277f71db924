//! The format of a log record: a fixed header followed by the payload.
//!
//! ```text
//!  0 length of payload u32      16 term u64
//!  4 crc32c u32                 24 leader u64
//!  8 kind u8                    32 index u64
//!  9 flags u8                   40 payload, plain or encrypted
//! 10 zero u16
//! 12 batch u32
//! ```
//! The checksum covers the segment number, the offset, the header and the payload, so a record is
//! valid only at its own location. Encryption authenticates the same data, against an attacker who
//! can recompute checksums. A batch is the set of records that one flush made durable. No batch
//! starts before the previous one is on disk, which lets recovery distinguish a torn write from
//! data loss without the key.

use bytes::Bytes;
use openraft::vote::RaftVote as _;

use super::payload::{self, Malformed};
use crate::seal::{self, Seal, Sealing};
use crate::types::{Entry, LeaderId, LogId, Payload, Vote, log_id};

pub(super) const HEADER_BYTES: usize = 40;
pub(super) const KIND_AT: usize = 8;

/// Set on the last record of a batch.
const FLAG_BATCH_END: u8 = 1;
const FLAG_SEALED: u8 = 2;

/// A record's location on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) segment: u64,
    pub(super) offset: u64,
    /// Size of the header and the payload together.
    pub(super) bytes: u32,
}

/// A record in the log.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Record {
    Entry(Entry),
    Vote(Vote),
    Committed(LogId),
    /// All entries up to this one are covered by a snapshot and removed.
    Purged(LogId),
    /// All entries after this one are discarded; `None` discards every entry.
    Truncated(Option<LogId>),
}

/// A decoded record with its location and batch information.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Stored {
    pub(super) record: Record,
    pub(super) location: Location,
    pub(super) batch: u32,
    pub(super) batch_end: bool,
    /// Whether the record's encryption matches the current configuration.
    pub(super) is_current: bool,
}

/// A record with a valid checksum, whose payload is not decrypted or decoded yet.
pub(super) struct Frame<'a> {
    pub(super) location: Location,
    pub(super) batch: u32,
    whole: &'a [u8],
}

/// An error reading a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The record extends beyond the end of the file.
    Short,
    Checksum,
    /// The record is intact, but this version does not understand it.
    Unknown(String),
    /// The record is intact, but is unexpectedly unencrypted or fails decryption.
    Undecryptable(String),
}

/// Encodes a record for `offset` in `segment`, appends it to `out` and returns its location.
pub(super) fn encode(
    record: &Record,
    segment: u64,
    offset: u64,
    (batch, batch_end): (u32, bool),
    seal: Option<&Seal>,
    out: &mut Vec<u8>,
) -> Location {
    let start = out.len();
    out.resize(start + HEADER_BYTES, 0);
    let (kind, id) = encode_payload(record, out);
    let extra_bytes = seal.map_or(0, |_| Seal::EXTRA_BYTES);
    let payload_bytes = out.len() - start - HEADER_BYTES + extra_bytes;
    let length = u32::try_from(payload_bytes).expect("the proposal size limit fits in u32");
    let head = &mut out[start..start + HEADER_BYTES];
    head[0..4].copy_from_slice(&length.to_le_bytes());
    head[KIND_AT] = kind as u8;
    head[9] = if batch_end { FLAG_BATCH_END } else { 0 };
    head[12..16].copy_from_slice(&batch.to_le_bytes());
    head[16..24].copy_from_slice(&id.leader_id.term.to_le_bytes());
    head[24..32].copy_from_slice(&id.leader_id.node_id.to_le_bytes());
    head[32..40].copy_from_slice(&id.index.to_le_bytes());
    if let Some(seal) = seal {
        head[9] |= FLAG_SEALED;
        let location = associated_data(head, segment, offset);
        seal.seal(&location, start + HEADER_BYTES, out);
    }
    let sum = checksum(&out[start..], segment, offset);
    out[start + 4..start + 8].copy_from_slice(&sum.to_le_bytes());
    Location {
        segment,
        offset,
        bytes: length + HEADER_BYTES as u32,
    }
}

/// Verifies the record at the start of `bytes`, which were read from `offset` in `segment`.
pub(super) fn frame(bytes: &[u8], segment: u64, offset: u64) -> Result<Frame<'_>, Fault> {
    let Some(head) = bytes.get(..HEADER_BYTES) else {
        return Err(Fault::Short);
    };
    let total = HEADER_BYTES + le_u32(&head[0..4]) as usize;
    let Some(whole) = bytes.get(..total) else {
        return Err(Fault::Short);
    };
    if le_u32(&head[4..8]) != checksum(whole, segment, offset) {
        return Err(Fault::Checksum);
    }
    Ok(Frame {
        location: Location {
            segment,
            offset,
            bytes: total as u32,
        },
        batch: le_u32(&head[12..16]),
        whole,
    })
}

/// Returns whether `bytes` could start with a record. This cheap check avoids most checksum
/// computations on garbage, where a random length field can make each one cover the rest of the
/// file.
pub(super) fn may_start_record(bytes: &[u8]) -> bool {
    matches!(bytes.get(10..12), Some([0, 0]))
}

/// Decodes the record at the start of `bytes`, which were read from `offset` in `segment`.
pub(super) fn decode(
    bytes: &[u8],
    segment: u64,
    offset: u64,
    sealing: Option<&Sealing>,
) -> Result<Stored, Fault> {
    let frame = frame(bytes, segment, offset)?;
    let (head, payload) = frame.whole.split_at(HEADER_BYTES);
    let id = log_id(
        le_u64(&head[16..24]),
        le_u64(&head[24..32]),
        le_u64(&head[32..40]),
    );
    // Reject the maximum index, because computing the next entry's index would overflow.
    if id.index == u64::MAX {
        return Err(Fault::Unknown("a record with the maximum index".to_owned()));
    }
    let flags = head[9];
    if flags & !(FLAG_BATCH_END | FLAG_SEALED) != 0 || head[10..12] != [0, 0] {
        return Err(Fault::Unknown(format!(
            "a record with flags {:?}",
            &head[9..12]
        )));
    }
    let is_sealed = flags & FLAG_SEALED != 0;
    let location = associated_data(head, segment, offset);
    let opened = seal::open(sealing, is_sealed, &location, payload)
        .map_err(|closed| Fault::Undecryptable(closed.to_string()))?;
    Ok(Stored {
        record: decode_payload(head[KIND_AT], id, opened.bytes.into())?,
        location: frame.location,
        batch: frame.batch,
        batch_end: flags & FLAG_BATCH_END != 0,
        is_current: opened.is_current,
    })
}

/// Returns the associated data for encrypting a payload: its location and its header.
fn associated_data(head: &[u8], segment: u64, offset: u64) -> [u8; 16 + HEADER_BYTES] {
    let mut location = [0; 16 + HEADER_BYTES];
    location[..8].copy_from_slice(&segment.to_le_bytes());
    location[8..16].copy_from_slice(&offset.to_le_bytes());
    location[16..].copy_from_slice(head);
    // The checksum covers the ciphertext, so it cannot be part of the associated data.
    location[20..24].fill(0);
    location
}

#[derive(Clone, Copy)]
#[repr(u8)]
enum Kind {
    Data = 1,
    Blank = 2,
    Membership = 3,
    Vote = 4,
    Committed = 5,
    Purged = 6,
    Truncated = 7,
}

fn encode_payload(record: &Record, out: &mut Vec<u8>) -> (Kind, LogId) {
    match record {
        Record::Entry(entry) => {
            let kind = match &entry.payload {
                Payload::Normal(data) => {
                    out.extend_from_slice(&data.0);
                    Kind::Data
                }
                Payload::Blank => Kind::Blank,
                Payload::Membership(membership) => {
                    payload::encode_membership(membership, out);
                    Kind::Membership
                }
            };
            (kind, entry.log_id)
        }
        Record::Vote(vote) => {
            out.push(u8::from(vote.committed));
            let leader = vote.leader_id;
            (Kind::Vote, log_id(leader.term, leader.node_id, 0))
        }
        Record::Committed(id) => (Kind::Committed, *id),
        Record::Purged(id) => (Kind::Purged, *id),
        Record::Truncated(after) => {
            out.push(u8::from(after.is_some()));
            (Kind::Truncated, after.unwrap_or(log_id(0, 0, 0)))
        }
    }
}

fn decode_payload(kind: u8, id: LogId, bytes: Bytes) -> Result<Record, Fault> {
    let entry = |payload| {
        Record::Entry(Entry {
            log_id: id,
            payload,
        })
    };
    let flag = || match &bytes[..] {
        [0] => Ok(false),
        [1] => Ok(true),
        _ => Err(Fault::Unknown(format!("a flag of {} bytes", bytes.len()))),
    };
    let malformed = |Malformed(what)| Fault::Unknown(what.to_owned());
    Ok(match kind {
        k if k == Kind::Data as u8 => entry(payload::normal(bytes)),
        k if k == Kind::Blank as u8 => entry(Payload::Blank),
        k if k == Kind::Membership as u8 => entry(Payload::Membership(
            payload::decode_membership(&bytes).map_err(malformed)?,
        )),
        k if k == Kind::Vote as u8 => Record::Vote(Vote::from_leader_id(
            LeaderId {
                term: id.leader_id.term,
                node_id: id.leader_id.node_id,
            },
            flag()?,
        )),
        k if k == Kind::Committed as u8 => Record::Committed(id),
        k if k == Kind::Purged as u8 => Record::Purged(id),
        k if k == Kind::Truncated as u8 => Record::Truncated(flag()?.then_some(id)),
        other => return Err(Fault::Unknown(format!("a record of kind {other}"))),
    })
}

/// Computes the checksum of a whole record, excluding the checksum field.
pub(super) fn checksum(record: &[u8], segment: u64, offset: u64) -> u32 {
    let mut location = [0; 16];
    location[..8].copy_from_slice(&segment.to_le_bytes());
    location[8..].copy_from_slice(&offset.to_le_bytes());
    let sum = crc32c::crc32c(&location);
    let sum = crc32c::crc32c_append(sum, &record[..4]);
    crc32c::crc32c_append(sum, &record[8..])
}

fn le_u32(bytes: &[u8]) -> u32 {
    u32::from_le_bytes(bytes.try_into().expect("called with four bytes"))
}

fn le_u64(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().expect("called with eight bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_disk_format_is_stable() {
        let record = Record::Entry(Entry {
            log_id: log_id(2, 3, 4),
            payload: payload::normal(Bytes::from_static(b"hi")),
        });
        let mut bytes = Vec::new();
        let location = encode(&record, 9, 32, (7, true), None, &mut bytes);
        assert_eq!(location.bytes, 42);
        let sum = crc32c::crc32c(
            &[
                &9u64.to_le_bytes()[..],
                &32u64.to_le_bytes(),
                &bytes[..4],
                &bytes[8..],
            ]
            .concat(),
        );
        let expected = [
            &2u32.to_le_bytes()[..],
            &sum.to_le_bytes(),
            &[1, 1, 0, 0],
            &7u32.to_le_bytes(),
            &2u64.to_le_bytes(),
            &3u64.to_le_bytes(),
            &4u64.to_le_bytes(),
            b"hi",
        ]
        .concat();
        assert_eq!(bytes, expected);
    }

    #[test]
    fn record_is_valid_only_at_its_location() {
        let record = Record::Committed(log_id(1, 1, 1));
        let mut bytes = Vec::new();
        encode(&record, 1, 32, (0, true), None, &mut bytes);
        assert_eq!(decode(&bytes, 1, 32, None).unwrap().record, record);
        assert_eq!(decode(&bytes, 2, 32, None), Err(Fault::Checksum));
        assert_eq!(decode(&bytes, 1, 33, None), Err(Fault::Checksum));
    }

    /// Recomputes a record's checksum for another location.
    fn with_checksum_at(mut bytes: Vec<u8>, segment: u64, offset: u64) -> Vec<u8> {
        let sum = checksum(&bytes, segment, offset);
        bytes[4..8].copy_from_slice(&sum.to_le_bytes());
        bytes
    }

    #[test]
    fn sealed_record_hides_payload_and_rejects_tampering() {
        let record = Record::Entry(Entry {
            log_id: log_id(2, 3, 4),
            payload: payload::normal(Bytes::from_static(b"hunter2")),
        });
        let sealing = Sealing {
            seal: Seal::new(&[7; 32]),
            former: seal::Former::Nothing,
        };
        let mut bytes = Vec::new();
        let sealing = Some(&sealing);
        let seal = sealing.map(|sealing| &sealing.seal);
        encode(&record, 1, 32, (0, true), seal, &mut bytes);
        assert!(!bytes.windows(6).any(|part| part == b"hunter"));
        let stored = decode(&bytes, 1, 32, sealing).unwrap();
        assert_eq!((stored.record, stored.is_current), (record, true));
        let closed = |bytes: &[u8], segment, offset| {
            let read = decode(bytes, segment, offset, sealing);
            assert!(matches!(read, Err(Fault::Undecryptable(_))), "{read:?}");
        };
        closed(&with_checksum_at(bytes.clone(), 2, 32), 2, 32);
        closed(&with_checksum_at(bytes.clone(), 1, 64), 1, 64);
        for byte in (8..10).chain(12..bytes.len()) {
            let mut bad = bytes.clone();
            // Flip only the lowest bit, because unknown flags are rejected before decryption.
            bad[byte] ^= 1;
            closed(&with_checksum_at(bad, 1, 32), 1, 32);
        }
    }

    #[test]
    fn maximum_index_is_rejected() {
        for (index, is_read) in [(u64::MAX - 1, true), (u64::MAX, false)] {
            let mut bytes = Vec::new();
            let record = Record::Purged(log_id(1, 1, index));
            encode(&record, 1, 32, (0, true), None, &mut bytes);
            assert_eq!(decode(&bytes, 1, 32, None).is_ok(), is_read);
        }
    }

    #[test]
    fn unknown_record_kind_is_not_corruption() {
        let mut bytes = Vec::new();
        encode(
            &Record::Committed(log_id(1, 1, 1)),
            1,
            32,
            (0, true),
            None,
            &mut bytes,
        );
        bytes[8] = 99;
        let sum = checksum(&bytes, 1, 32);
        bytes[4..8].copy_from_slice(&sum.to_le_bytes());
        let read = decode(&bytes, 1, 32, None);
        assert!(matches!(read, Err(Fault::Unknown(_))));
    }
}
