//! The format of a log segment: its header, its records, and the classification of invalid ones.
//!
//! Pure: recovery passes in a file's content, and tests pass in synthetic content.

pub(super) mod padding;
mod torn;

use self::torn::classify_tail;
use super::record::{self, Fault, Stored};
use crate::seal::{Seal, Sealing};

pub(super) const SEGMENT_HEADER_BYTES: usize = 32;
const MAGIC: &[u8; 8] = b"RAFTLOG\n";
const VERSION: u32 = 1;

/// The unit that a disk writes atomically. A torn write lacks whole sectors.
const SECTOR_BYTES: usize = 512;

/// Minimum length of a run of zeros that counts as an unwritten sector. Shorter runs are treated as
/// data.
const HOLE_BYTES: usize = 16;

/// Number of bytes at the end of a record that are assumed not to be all zeros, because they hold
/// its log ID or user data.
const TAIL_BYTES: usize = 24;

/// Minimum size of a closed segment that may end in an incomplete batch. The first release could
/// write those, but closed segments only at this size or more. In a smaller closed segment, an
/// incomplete batch is corruption.
const FIRST_SEGMENT_BYTES: u64 = 16 << 20;

/// The result of scanning a segment.
#[derive(Debug)]
pub(super) struct Scan {
    pub(super) records: Vec<Stored>,
    /// Number of the segment's first batch, which continues from the previous segment.
    pub(super) first_batch: u32,
    /// Offset of the end of the last valid record.
    pub(super) good_bytes: u64,
    /// Number of the next batch.
    pub(super) next_batch: u32,
    /// The reason to truncate at `good_bytes`, if anything but zeros follows.
    pub(super) torn: Option<String>,
}

/// Corruption that a torn write cannot explain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Damage {
    pub(super) offset: u64,
    pub(super) what: String,
}

pub(super) fn file_name(number: u64) -> String {
    format!("{number:016x}.log")
}

pub(super) fn number_of(file_name: &str) -> Option<u64> {
    let digits = file_name.strip_suffix(".log")?;
    (digits.len() == 16)
        .then(|| u64::from_str_radix(digits, 16).ok())
        .flatten()
}

pub(super) fn encode_header(number: u64, first_batch: u32) -> [u8; SEGMENT_HEADER_BYTES] {
    let mut header = [0; SEGMENT_HEADER_BYTES];
    header[..8].copy_from_slice(MAGIC);
    header[8..12].copy_from_slice(&VERSION.to_le_bytes());
    header[12..16].copy_from_slice(&first_batch.to_le_bytes());
    header[16..24].copy_from_slice(&number.to_le_bytes());
    let sum = crc32c::crc32c(&header[..24]);
    header[24..28].copy_from_slice(&sum.to_le_bytes());
    header
}

/// Returns whether a write can safely end at `offset`. It cannot if the sector at `offset` would
/// hold only a few bytes of this write or of the next one. If those bytes were zeros, recovery
/// could not distinguish them from an unwritten sector.
pub(super) fn is_safe_write_boundary(offset: u64) -> bool {
    let in_sector = offset as usize % SECTOR_BYTES;
    in_sector == 0 || (TAIL_BYTES..=SECTOR_BYTES - HOLE_BYTES).contains(&in_sector)
}

/// Parses a segment. `last` marks the newest segment, whose tail may be torn. The others were
/// complete and durable before their successors were created.
///
/// Returns `Ok(None)` if the segment's creation was interrupted and it holds nothing.
pub(super) fn scan(
    number: u64,
    bytes: &[u8],
    last: bool,
    sealing: Option<&Sealing>,
) -> Result<Option<Scan>, Damage> {
    let first_batch = match read_header(number, bytes) {
        Ok(batch) => batch,
        // No record is written before the header is durable.
        Err(_) if last && bytes.len() <= SEGMENT_HEADER_BYTES => return Ok(None),
        Err(damage) => return Err(damage),
    };
    let mut scan = Scan {
        records: Vec::new(),
        first_batch,
        good_bytes: SEGMENT_HEADER_BYTES as u64,
        next_batch: first_batch,
        torn: None,
    };
    // The end of the last complete batch.
    let mut whole_records = 0;
    let mut whole_bytes = scan.good_bytes;
    let mut offset = SEGMENT_HEADER_BYTES;
    while offset < bytes.len() {
        match record::decode(&bytes[offset..], number, offset as u64, sealing) {
            Ok(stored) => {
                offset += stored.location.bytes as usize;
                scan.good_bytes = offset as u64;
                scan.next_batch = stored.batch;
                let is_end = stored.batch_end;
                scan.records.push(stored);
                if is_end {
                    scan.next_batch = scan.next_batch.wrapping_add(1);
                    whole_records = scan.records.len();
                    whole_bytes = scan.good_bytes;
                }
            }
            Err(Fault::Unknown(what)) => {
                return Err(Damage {
                    offset: offset as u64,
                    what: format!("{what} is invalid or was written by a newer version"),
                });
            }
            // The checksum is valid, so this is not a torn write.
            Err(Fault::Undecryptable(reason)) => {
                return Err(Damage {
                    offset: offset as u64,
                    what: format!("cannot read a record with this member's key: {reason}"),
                });
            }
            Err(_) if last && padding::trim(bytes).len() <= offset => break,
            Err(_) if last => {
                let is_padded = sealing.is_some();
                let torn = classify_tail(number, bytes, offset, scan.next_batch, is_padded)?;
                scan.torn = Some(torn);
                break;
            }
            Err(fault) => return Err(damage(offset, &fault, "and the log continues after it")),
        }
    }
    if whole_records < scan.records.len() {
        if last {
            // Drop the incomplete batch, which was never acknowledged. If it were kept and a later
            // crash tore the next batch's first record, recovery would attribute that record to
            // this batch and report it as lost durable data.
            scan.records.truncate(whole_records);
            scan.good_bytes = whole_bytes;
            let reason = || "the last write is incomplete".into();
            scan.torn.get_or_insert_with(reason);
        } else if scan.good_bytes < FIRST_SEGMENT_BYTES {
            return Err(Damage {
                offset: scan.good_bytes,
                what: "a write is incomplete, and the log continues after it".into(),
            });
        } else {
            // Advance the batch number, so that the next batch is not mistaken for the rest of this
            // incomplete one.
            scan.next_batch = scan.next_batch.wrapping_add(1);
        }
    }
    Ok(Some(scan))
}

/// Re-encodes a segment with every record encrypted by `seal`.
pub(super) fn reseal(number: u64, scan: &Scan, seal: &Seal) -> Vec<u8> {
    let mut bytes = encode_header(number, scan.first_batch).to_vec();
    for stored in &scan.records {
        let offset = bytes.len() as u64;
        let batch = (stored.batch, stored.batch_end);
        record::encode(
            &stored.record,
            number,
            offset,
            batch,
            Some(seal),
            &mut bytes,
        );
    }
    bytes
}

fn damage(offset: usize, fault: &Fault, reason: &str) -> Damage {
    let what = match fault {
        Fault::Short => "a record extends past the end of the file",
        Fault::Checksum => "a record fails its checksum",
        Fault::Unknown(_) | Fault::Undecryptable(_) => "a record is not recognized",
    };
    Damage {
        offset: offset as u64,
        what: format!("{what}, {reason}"),
    }
}

fn read_header(number: u64, bytes: &[u8]) -> Result<u32, Damage> {
    let bad = |what: &str| Damage {
        offset: 0,
        what: what.to_owned(),
    };
    let header = bytes
        .get(..SEGMENT_HEADER_BYTES)
        .ok_or_else(|| bad("the segment header is truncated"))?;
    let field = |at: usize| u32::from_le_bytes(header[at..at + 4].try_into().expect("four bytes"));
    if field(24) != crc32c::crc32c(&header[..24]) || &header[..8] != MAGIC || field(28) != 0 {
        return Err(bad("the segment header fails its checksum"));
    }
    if field(8) != VERSION {
        return Err(bad("unsupported segment format version"));
    }
    if header[16..24] != number.to_le_bytes() {
        return Err(bad("the segment header has the wrong segment number"));
    }
    Ok(field(12))
}

#[cfg(test)]
mod tests {
    use super::super::payload;
    use super::super::record::Record;
    use super::*;
    use crate::types::{Entry, log_id};

    fn scan(number: u64, bytes: &[u8], last: bool) -> Result<Option<Scan>, Damage> {
        super::scan(number, bytes, last, None)
    }

    /// Returns the offset of the record that contains `byte`, or 0 for the header.
    fn start_of(starts: &[usize], byte: usize) -> u64 {
        let start = starts.iter().rfind(|start| **start <= byte);
        start.map_or(0, |start| *start as u64)
    }

    /// Builds a segment from batches of records with the given payload sizes.
    fn segment(batches: &[&[usize]]) -> (Vec<u8>, Vec<usize>) {
        let mut bytes = encode_header(1, 5).to_vec();
        let mut starts = Vec::new();
        let mut index = 0;
        for (number, sizes) in batches.iter().enumerate() {
            for (position, size) in sizes.iter().enumerate() {
                let record = Record::Entry(Entry {
                    log_id: log_id(1, 1, index),
                    payload: payload::normal(vec![0xa5; *size].into()),
                });
                index += 1;
                starts.push(bytes.len());
                let offset = bytes.len() as u64;
                let end = position + 1 == sizes.len();
                let batch = (5 + number as u32, end);
                record::encode(&record, 1, offset, batch, None, &mut bytes);
            }
        }
        (bytes, starts)
    }

    #[test]
    fn intact_segment_yields_all_records() {
        let (bytes, _) = segment(&[&[10], &[20, 30], &[40]]);
        let scan = scan(1, &bytes, true).unwrap().unwrap();
        assert_eq!(scan.records.len(), 4);
        assert_eq!(scan.good_bytes, bytes.len() as u64);
        assert_eq!(scan.next_batch, 8);
        assert_eq!(scan.torn, None);
    }

    #[test]
    fn the_last_record_cut_at_every_byte_is_dropped_and_the_rest_kept() {
        let (bytes, starts) = segment(&[&[10], &[20], &[700]]);
        for len in starts[2]..bytes.len() {
            let scan = scan(1, &bytes[..len], true).unwrap().unwrap();
            assert_eq!(scan.records.len(), 2, "cut at {len}");
            assert_eq!(scan.good_bytes, starts[2] as u64);
        }
    }

    #[test]
    fn a_sector_that_was_never_written_is_a_torn_write() {
        let (bytes, starts) = segment(&[&[10], &[3000]]);
        for sector in (starts[1] / SECTOR_BYTES + 1)..(bytes.len() / SECTOR_BYTES) {
            let mut torn = bytes.clone();
            torn[sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES].fill(0);
            let scan = scan(1, &torn, true).unwrap().unwrap();
            assert_eq!(scan.records.len(), 1, "sector {sector}");
        }
    }

    #[test]
    fn a_batch_that_lacks_a_sector_or_its_end_is_dropped_whole() {
        let (bytes, starts) = segment(&[&[10], &[100, 2000, 100]]);
        let mut torn = bytes.clone();
        torn[1024..1536].fill(0);
        for torn in [&torn[..], &bytes[..starts[2]], &bytes[..starts[3]]] {
            let scan = scan(1, torn, true).unwrap().unwrap();
            assert_eq!(scan.records.len(), 1);
            assert_eq!(scan.good_bytes, starts[1] as u64);
            assert_eq!(scan.next_batch, 6);
            assert!(scan.torn.is_some());
        }
        let error = scan(1, &bytes[..starts[2]], false).err().unwrap();
        assert!(
            error.what.contains("a write is incomplete"),
            "{}",
            error.what
        );
    }

    #[test]
    fn unterminated_batch_in_a_full_legacy_segment_is_accepted() {
        let (bytes, starts) = segment(&[&[10], &[16 << 20, 10]]);
        let scan = scan(1, &bytes[..starts[2]], false).unwrap().unwrap();
        assert_eq!((scan.records.len(), scan.next_batch), (2, 7));
    }

    #[test]
    fn every_flipped_bit_before_the_last_batch_is_damage() {
        let (bytes, starts) = segment(&[&[10], &[20, 5], &[30]]);
        for byte in 0..starts[3] {
            let mut bad = bytes.clone();
            bad[byte] ^= 1 << (byte % 8);
            for last in [true, false] {
                let damage = scan(1, &bad, last).err().map(|it| it.offset);
                assert_eq!(
                    damage,
                    Some(start_of(&starts, byte)),
                    "byte {byte}, last={last}"
                );
            }
        }
    }

    #[test]
    fn a_flipped_bit_in_a_complete_last_record_is_damage() {
        let (bytes, starts) = segment(&[&[10], &[30]]);
        for byte in starts[1]..bytes.len() {
            let mut bad = bytes.clone();
            bad[byte] ^= 0x10;
            let damage = scan(1, &bad, true).err().map(|it| it.offset);
            assert_eq!(damage, Some(start_of(&starts, byte)), "byte {byte}");
        }
    }

    /// Computing a checksum at every byte offset would make this take a minute.
    #[test]
    fn long_garbage_after_the_last_record_is_checked_quickly() {
        let (mut bytes, _) = segment(&[&[10]]);
        let good = bytes.len() as u64;
        let noise = std::iter::successors(Some(1_u64), |last| {
            Some(last.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1))
        });
        // A length beyond the end of the file, as after a torn write.
        bytes.extend_from_slice(&[0xff; 4]);
        bytes.extend(noise.take(16 << 20).map(|it| (it >> 56) as u8));
        let scan = scan(1, &bytes, true).unwrap().unwrap();
        assert_eq!((scan.good_bytes, scan.records.len()), (good, 1));
        assert!(scan.torn.is_some());
    }

    #[test]
    fn zeros_behind_the_last_record_are_cut_off() {
        let (mut bytes, _) = segment(&[&[10]]);
        let good = bytes.len() as u64;
        bytes.extend_from_slice(&[0; 4096]);
        let scan = scan(1, &bytes, true).unwrap().unwrap();
        assert_eq!((scan.good_bytes, scan.records.len()), (good, 1));
        assert_eq!(scan.torn, None);
    }

    #[test]
    fn a_segment_whose_creation_was_interrupted_holds_nothing() {
        let header = encode_header(1, 5);
        for len in 0..SEGMENT_HEADER_BYTES {
            assert!(scan(1, &header[..len], true).unwrap().is_none());
            let error = scan(1, &header[..len], false).err().unwrap();
            assert!(error.what.contains("header is truncated"), "{}", error.what);
        }
        assert!(scan(1, &[0; SEGMENT_HEADER_BYTES], true).unwrap().is_none());
        let error = scan(1, &[0; 4096], true).err().unwrap();
        assert!(
            error.what.contains("header fails its checksum"),
            "{}",
            error.what
        );
    }

    #[test]
    fn a_segment_under_another_name_is_refused() {
        let (bytes, _) = segment(&[&[10]]);
        let error = scan(2, &bytes, false).err().unwrap();
        assert!(
            error.what.contains("wrong segment number"),
            "{}",
            error.what
        );
    }

    #[test]
    fn file_names_are_numbers() {
        assert_eq!(number_of(&file_name(255)), Some(255));
        assert_eq!(number_of("x.log"), None);
        assert_eq!(number_of("1.log"), None);
    }
}
