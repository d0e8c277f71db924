//! The set of a node's task IDs.
//!
//! A large plan adds one or two tasks to each of thousands of nodes. Sorting each into its set
//! would miss the CPU cache several times, so additions are buffered and merged together.

use swarmr_spec::TaskId;

use super::id_map::IdMap;

/// Number of additions that are merged together.
const BUFFER_SIZE: usize = 32;

#[derive(Debug, Clone, Default)]
pub(super) struct TaskSet {
    merged: IdMap<TaskId, ()>,
    /// Additions that are not in `merged`, in no order.
    buffer: Vec<TaskId>,
}

impl TaskSet {
    pub(super) const fn is_empty(&self) -> bool {
        self.merged.is_empty() && self.buffer.is_empty()
    }

    /// Returns the IDs in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = TaskId> {
        let mut buffer = self.buffer.clone();
        buffer.sort_unstable();
        let mut buffer = buffer.into_iter().peekable();
        let mut merged = self.merged.iter().map(|(id, ())| *id).peekable();
        std::iter::from_fn(move || {
            let earlier = buffer.next_if(|id| merged.peek().is_none_or(|other| id < other));
            earlier.or_else(|| merged.next())
        })
    }

    /// Adds an ID that is not in the set.
    pub(super) fn insert(&mut self, id: TaskId) {
        self.buffer.push(id);
        if self.buffer.len() == BUFFER_SIZE {
            let entries = self.buffer.drain(..).map(|id| (id, ()));
            self.merged.insert_all(entries.collect());
        }
    }

    pub(super) fn remove(&mut self, id: TaskId) {
        if let Some(position) = self.buffer.iter().position(|it| *it == id) {
            self.buffer.swap_remove(position);
        } else {
            self.merged.remove(id);
        }
    }
}

impl PartialEq for TaskSet {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use swarmr_spec::id::Ids;

    use super::*;

    #[test]
    fn ids_are_ordered_whether_buffered_or_merged() {
        let mut random = Ids::new(1, 1);
        let mut set = TaskSet::default();
        let mut model = BTreeSet::new();
        for _ in 0..2_000 {
            let id = TaskId::from_bits(Ids::new(2, random.next_u64() % 400).next_bits());
            if model.insert(id) {
                set.insert(id);
            } else {
                model.remove(&id);
                set.remove(id);
            }
            assert!(set.iter().eq(model.iter().copied()));
        }
        for id in model {
            assert!(!set.is_empty());
            set.remove(id);
        }
        assert!(set.is_empty());
    }
}
