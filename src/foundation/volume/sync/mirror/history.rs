//! What recent rounds have written to the copy of a file, so that a transfer need not read the rest.

use std::ops::Range;

use crate::path::TreePath;

/// Limits the memory for one file, to 24 MiB.
const WRITES_MAX: usize = 1 << 20;

/// The state of a mirror's copy after one of its rounds.
#[derive(Debug, Clone, Copy)]
pub(in crate::sync) struct Version {
    pub(super) seed: u64,
    pub(super) round: u64,
}

#[derive(Debug)]
pub(super) struct History {
    /// The writes of all later rounds are listed.
    since: u64,
    /// Byte ranges with their rounds, oldest first.
    writes: Vec<(u64, Range<u64>)>,
    pub(super) renamed_from: Option<TreePath>,
}

impl History {
    pub(super) const fn starting_after(round: u64) -> Self {
        Self {
            since: round,
            writes: Vec::new(),
            renamed_from: None,
        }
    }

    pub(super) fn add(&mut self, round: u64, range: Range<u64>) {
        if self.writes.len() >= WRITES_MAX {
            self.forget_until(round);
        }
        if round > self.since {
            self.writes.push((round, range));
        }
    }

    pub(super) fn forget_until(&mut self, round: u64) {
        let count = self.count_until(round);
        if let Some((last, _)) = self.writes[..count].last() {
            self.since = *last;
            self.writes = self.writes.split_off(count);
        }
    }

    pub(super) fn writes_after(&self, round: u64) -> Option<Vec<Range<u64>>> {
        let writes = self.writes[self.count_until(round)..].iter();
        (self.since <= round).then(|| writes.map(|(_, range)| range.clone()).collect())
    }

    fn count_until(&self, round: u64) -> usize {
        self.writes
            .partition_point(|(written, _)| *written <= round)
    }
}
