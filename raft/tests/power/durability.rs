//! Tracks which states are valid after a crash.

/// The requested states of a value, in order. After a crash it must have one of them, no older than
/// the last acknowledged one.
#[derive(Debug)]
pub(super) struct DurabilityModel<T> {
    /// Each state, with the number of disk operations before it was requested.
    requested: Vec<(u64, T)>,
    /// Pairs of an operation count and the index of the state that was acknowledged at that point.
    acknowledged: Vec<(u64, usize)>,
}

impl<T> DurabilityModel<T> {
    pub(super) fn new(first: T) -> Self {
        Self {
            requested: vec![(0, first)],
            acknowledged: vec![(0, 0)],
        }
    }

    pub(super) fn request(&mut self, operations: u64, state: T) {
        self.requested.push((operations, state));
    }

    /// Marks the last requested state as acknowledged.
    pub(super) fn acknowledge(&mut self, operations: u64) {
        self.acknowledged
            .push((operations, self.requested.len() - 1));
    }

    pub(super) fn last(&self) -> &T {
        &self.requested[self.requested.len() - 1].1
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &T> {
        self.requested.iter().map(|(_, state)| state)
    }

    /// Returns the index of the last state acknowledged after `operations` disk operations.
    pub(super) fn acknowledged(&self, operations: u64) -> usize {
        let until = self
            .acknowledged
            .partition_point(|(at, _)| *at <= operations);
        self.acknowledged[until - 1].1
    }

    /// Returns the states that are valid after `operations` disk operations.
    pub(super) fn possible(&self, operations: u64) -> impl Iterator<Item = &T> {
        let until = self.requested.partition_point(|(at, _)| *at <= operations);
        let possible = &self.requested[self.acknowledged(operations)..until];
        possible.iter().map(|(_, state)| state)
    }
}
