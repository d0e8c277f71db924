//! Splits the leader's own writes into log entries of bounded size.

use std::collections::VecDeque;

use serde::Serialize;
use swarmr_state::encoding::codec;

/// Limits of one log entry. They are far below Raft's, so that applying an entry is quick and
/// clients' writes can get in between.
const ITEMS_MAX: usize = 2_000;
const BYTES_MAX: usize = 1 << 20;

/// Removes the items for the next log entry from the front of `queue`. An item that exceeds the
/// size limit gets an entry of its own.
pub(super) fn take<T: Serialize>(queue: &mut VecDeque<T>) -> Vec<T> {
    let mut bytes = 0;
    let fits = |item: &&T| {
        bytes += codec::encode(*item).map_or(0, |it| it.len());
        bytes <= BYTES_MAX
    };
    let count = queue.iter().take(ITEMS_MAX).take_while(fits).count();
    queue.drain(..count.max(1).min(queue.len())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch_lengths(sizes: &[usize]) -> Vec<usize> {
        let mut queue: VecDeque<String> = sizes.iter().map(|size| "x".repeat(*size)).collect();
        let lengths = std::iter::from_fn(|| Some(take(&mut queue).len()));
        lengths.take_while(|length| *length > 0).collect()
    }

    #[test]
    fn batches_are_bounded_by_count_and_by_size() {
        assert_eq!(batch_lengths(&[1; 4_500]), [2_000, 2_000, 500]);
        assert_eq!(batch_lengths(&[400_000; 5]), [2, 2, 1]);
        assert_eq!(batch_lengths(&[1, 2 << 20, 1, 1]), [1, 1, 2]);
    }
}
