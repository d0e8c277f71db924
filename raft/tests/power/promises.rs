//! Tracks which states are valid after a crash.

/// The requested states of a value, in order. After a crash it must have one of them, no older than
/// the last acknowledged one.
#[derive(Debug)]
pub(super) struct Promises<T> {
    /// Each state, with the number of disk operations before it was requested.
    asked: Vec<(u64, T)>,
    /// Pairs of an operation count and the index of the state that was acknowledged at that point.
    promised: Vec<(u64, usize)>,
}

impl<T> Promises<T> {
    pub(super) fn new(first: T) -> Self {
        Self {
            asked: vec![(0, first)],
            promised: vec![(0, 0)],
        }
    }

    pub(super) fn ask(&mut self, operations: u64, state: T) {
        self.asked.push((operations, state));
    }

    /// Marks the last requested state as acknowledged.
    pub(super) fn promise(&mut self, operations: u64) {
        self.promised.push((operations, self.asked.len() - 1));
    }

    pub(super) fn last(&self) -> &T {
        &self.asked[self.asked.len() - 1].1
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &T> {
        self.asked.iter().map(|(_, state)| state)
    }

    /// Returns the index of the last state acknowledged after `operations` disk operations.
    pub(super) fn promised(&self, operations: u64) -> usize {
        let until = self.promised.partition_point(|(at, _)| *at <= operations);
        self.promised[until - 1].1
    }

    /// Returns the states that are valid after `operations` disk operations.
    pub(super) fn possible(&self, operations: u64) -> impl Iterator<Item = &T> {
        let until = self.asked.partition_point(|(at, _)| *at <= operations);
        let possible = &self.asked[self.promised(operations)..until];
        possible.iter().map(|(_, state)| state)
    }
}
