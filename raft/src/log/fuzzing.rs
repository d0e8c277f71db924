//! Fuzzes the log segment parser with arbitrary content that has valid checksums.

use super::record::{self, HEADER_BYTES};
use super::segment::{self, SEGMENT_HEADER_BYTES};
use crate::seal::{Former, Seal, Sealing};

const NUMBER: u64 = 1;

/// Fixes the checksums and scans the segment as recovery does. Panics if re-encrypting it changes
/// the records.
pub fn log_segment(bytes: &[u8]) -> Option<()> {
    let scan = segment::scan(NUMBER, &with_checksums(bytes), true, None);
    let scan = scan.ok()??;
    let sealing = Sealing {
        seal: Seal::new(&[7; Seal::KEY_BYTES]),
        former: Former::Nothing,
    };
    let sealed = segment::reseal(NUMBER, &scan, &sealing.seal);
    let again = segment::scan(NUMBER, &sealed, false, Some(&sealing));
    let again = again.ok().flatten().expect("what was sealed can be read");
    let records = |scan: &segment::Scan| -> Vec<record::Record> {
        let stored = scan.records.iter();
        stored.map(|stored| stored.record.clone()).collect()
    };
    assert_eq!(records(&again), records(&scan));
    Some(())
}

fn with_checksums(bytes: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    if let Some(header) = bytes.get_mut(..SEGMENT_HEADER_BYTES) {
        let sum = crc32c::crc32c(&header[..24]);
        header[24..28].copy_from_slice(&sum.to_le_bytes());
    }
    let mut at = SEGMENT_HEADER_BYTES;
    while let Some(length) = bytes.get(at..at + 4) {
        let length = length
            .iter()
            .rev()
            .fold(0, |sum, byte| sum << 8 | usize::from(*byte));
        let end = at + HEADER_BYTES + length;
        let Some(record) = bytes.get_mut(at..end) else {
            break;
        };
        let sum = record::checksum(record, NUMBER, at as u64);
        record[4..8].copy_from_slice(&sum.to_le_bytes());
        at = end;
    }
    bytes
}
