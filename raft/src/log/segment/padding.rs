//! Zeros ahead of the last record of an encrypted log.
//!
//! A write that lands on them changes neither the file's length nor its extents, so its flush needs
//! no metadata and no journal commit. Recovery has always discarded zeros at the end of the log.

/// A batch is followed by room for this many more of its size, within the limits below.
const BATCHES: u64 = 16;
const MIN_BYTES: u64 = 32 << 10;
const MAX_BYTES: u64 = 512 << 10;
/// Larger batches gain too little to be worth writing every block twice.
const MAX_BATCH_BYTES: u64 = MAX_BYTES / 4;
const BLOCK_BYTES: u64 = 4 << 10;

/// Returns the length to which a file is padded after a batch of `batch_bytes` that ends at `end`.
/// It is at most `segment_bytes`, so that a full segment has no padding.
pub(in crate::log) fn padded_length(end: u64, batch_bytes: u64, segment_bytes: u64) -> u64 {
    if batch_bytes > MAX_BATCH_BYTES {
        return end;
    }
    let room = (batch_bytes * BATCHES).clamp(MIN_BYTES, MAX_BYTES);
    let length = (end + room).next_multiple_of(BLOCK_BYTES);
    length.min(segment_bytes).max(end)
}

/// Returns whether an encrypted batch may end in this byte. Recovery takes the last byte that is
/// not zero for the end of the write, so it must stay that even if one bit flips.
pub(in crate::log) const fn may_end_batch(byte: u8) -> bool {
    byte.count_ones() >= 2
}

/// Returns `bytes` without the zeros at their end.
pub(super) fn trim(bytes: &[u8]) -> &[u8] {
    let last = bytes.iter().rposition(|byte| *byte != 0);
    &bytes[..last.map_or(0, |last| last + 1)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_grows_with_the_batch_and_ends_with_the_segment() {
        for (end, batch_bytes, expected) in [
            (700, 600, 36 << 10),
            (1 << 20, 8 << 10, (1 << 20) + (128 << 10)),
            (1 << 20, 128 << 10, (1 << 20) + (512 << 10)),
            (1 << 20, 129 << 10, 1 << 20),
            ((16 << 20) - 1, 600, 16 << 20),
            ((16 << 20) + 1, 600, (16 << 20) + 1),
        ] {
            assert_eq!(padded_length(end, batch_bytes, 16 << 20), expected);
        }
    }
}
