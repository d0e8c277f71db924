//! The parts of a file that a round has to read.

use std::ops::Range;

use super::index::Blocks;

/// Byte ranges of whole blocks. They are in order, and do not touch.
pub(super) struct BlockRanges {
    ranges: Vec<Range<u64>>,
    block_bytes: u64,
}

impl BlockRanges {
    pub(super) fn covering(ranges: impl IntoIterator<Item = Range<u64>>, block_bytes: u64) -> Self {
        let mut ranges: Vec<_> = ranges
            .into_iter()
            .filter(|range| !range.is_empty())
            .map(|range| {
                range.start - range.start % block_bytes..range.end.next_multiple_of(block_bytes)
            })
            .collect();
        ranges.sort_unstable_by_key(|range| range.start);
        ranges.dedup_by(|next, last| {
            let touches = next.start <= last.end;
            if touches {
                last.end = last.end.max(next.end);
            }
            touches
        });
        Self {
            ranges,
            block_bytes,
        }
    }

    /// Returns the parts that lie within `outer`.
    pub(super) fn within(&self, outer: Range<u64>) -> impl Iterator<Item = Range<u64>> + Clone {
        let first = self
            .ranges
            .partition_point(|range| range.end <= outer.start);
        self.ranges[first..]
            .iter()
            .take_while(move |range| range.start < outer.end)
            .map(move |range| range.start.max(outer.start)..range.end.min(outer.end))
    }

    pub(super) fn has_block(&self, number: u64) -> bool {
        let offset = number.saturating_mul(self.block_bytes);
        self.within(offset..offset.saturating_add(1))
            .next()
            .is_some()
    }
}

/// Returns the numbers of the blocks that differ. Some are listed twice.
pub(super) fn differing_blocks(ours: &Blocks, theirs: &Blocks) -> Vec<u64> {
    if ours == theirs {
        return Vec::new();
    }
    let only_ours = ours
        .iter()
        .filter(|block| theirs.binary_search(block).is_err());
    let only_theirs = theirs
        .iter()
        .filter(|block| ours.binary_search(block).is_err());
    only_ours
        .chain(only_theirs)
        .map(|(number, _)| *number)
        .collect()
}

pub(super) fn append(ranges: &mut Vec<Range<u64>>, range: Range<u64>) {
    match ranges.last_mut() {
        Some(last) if last.end == range.start => last.end = range.end,
        _ => ranges.push(range),
    }
}
