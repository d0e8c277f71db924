//! Distinguishes a torn write at the end of a segment from corruption.

use super::{Damage, HOLE_BYTES, SECTOR_BYTES, damage, padding};
use crate::log::record::{self, Fault, Frame, HEADER_BYTES};

/// Classifies the invalid record at `offset`, from which on there are not only zeros. Returns a
/// description if it is part of a torn last write, or an error if it is corruption.
///
/// `batch` is the number of the batch that the record must have belonged to. An intact record of a
/// later batch proves that the invalid record was once durable, so it is corruption. A torn write
/// either ends early or leaves whole sectors unwritten, which read as zeros. If the segment
/// `is_padded`, the zeros at its end are not part of any write.
pub(super) fn classify_tail(
    number: u64,
    bytes: &[u8],
    offset: usize,
    batch: u32,
    is_padded: bool,
) -> Result<String, Damage> {
    let written = if is_padded {
        padding::trim(bytes)
    } else {
        bytes
    };
    let fault = record::frame(&written[offset..], number, offset as u64).err();
    let fault = &fault.unwrap_or(Fault::Checksum);
    let mut next = next_record(number, bytes, offset + 1);
    let first = next.as_ref().map(|frame| frame.location.offset as usize);
    while let Some(frame) = next {
        if frame.batch != batch {
            return Err(damage(offset, fault, "and later writes are intact"));
        }
        let end = frame.location.offset as usize + frame.location.bytes as usize;
        next = next_record(number, bytes, end);
    }
    let end = first.map_or(written.len(), |first| first.min(sector_of_kind(first)));
    if has_hole(bytes, offset, end) {
        return Ok("sectors of the last write are missing".into());
    }
    match (fault, first) {
        (Fault::Short, None) if !has_only_corrupt_length(number, written, offset) => {
            Ok("the last write was truncated".into())
        }
        _ => Err(damage(offset, fault, "and it is not a torn write")),
    }
}

/// Returns the first intact record that starts at any byte at or after `from`.
fn next_record(number: u64, bytes: &[u8], from: usize) -> Option<Frame<'_>> {
    let last = bytes.len().checked_sub(HEADER_BYTES)?;
    (from..=last)
        .filter(|offset| record::may_start_record(&bytes[*offset..]))
        .find_map(|offset| record::frame(&bytes[offset..], number, offset as u64).ok())
}

/// Returns the start of the sector that holds the kind byte of the record at `offset`. The kind is
/// never zero, so that sector was written.
const fn sector_of_kind(offset: usize) -> usize {
    (offset + record::KIND_AT) / SECTOR_BYTES * SECTOR_BYTES
}

/// Returns whether the rest of the file is a record with only its length field wrong. A torn write
/// cannot cause that.
fn has_only_corrupt_length(number: u64, bytes: &[u8], offset: usize) -> bool {
    let mut whole = bytes[offset..].to_vec();
    let length = whole.len().checked_sub(HEADER_BYTES);
    let Some(length) = length.and_then(|length| u32::try_from(length).ok()) else {
        return false;
    };
    whole[..4].copy_from_slice(&length.to_le_bytes());
    record::frame(&whole, number, offset as u64).is_ok()
}

/// Returns whether `from..to` contains an unwritten sector: one whose overlap with the range is at
/// least `HOLE_BYTES` long and all zeros.
fn has_hole(bytes: &[u8], from: usize, to: usize) -> bool {
    let mut start = from;
    while start < to {
        let end = ((start / SECTOR_BYTES + 1) * SECTOR_BYTES).min(to);
        if end - start >= HOLE_BYTES && bytes[start..end].iter().all(|byte| *byte == 0) {
            return true;
        }
        start = end;
    }
    false
}
