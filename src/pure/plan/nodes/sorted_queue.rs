//! A sorted set that is fastest when used as a queue.
//!
//! Spreading takes the best nodes and returns each with one more task, which mostly makes it the
//! worst. Such keys pass through a queue in constant time, and only the others need a tree.

use std::collections::{BTreeSet, VecDeque};

#[derive(Debug, Clone)]
pub(super) struct SortedQueue<K> {
    /// Keys that were inserted in ascending order, each with whether it is still in the set. The
    /// first and the last always are.
    run: VecDeque<(K, bool)>,
    /// Number of keys in `run` that are not in the set.
    removed: usize,
    others: BTreeSet<K>,
}

impl<K> Default for SortedQueue<K> {
    fn default() -> Self {
        Self {
            run: VecDeque::new(),
            removed: 0,
            others: BTreeSet::new(),
        }
    }
}

impl<K: Ord> SortedQueue<K> {
    pub(super) fn is_empty(&self) -> bool {
        self.run.is_empty() && self.others.is_empty()
    }

    pub(super) fn first(&self) -> Option<&K> {
        if self.run_is_first() {
            self.run.front().map(|(key, _)| key)
        } else {
            self.others.first()
        }
    }

    pub(super) fn pop_first(&mut self) -> Option<K> {
        if !self.run_is_first() {
            return self.others.pop_first();
        }
        let (key, _) = self.run.pop_front()?;
        self.trim();
        Some(key)
    }

    /// Inserts a key that is not in the set.
    pub(super) fn insert(&mut self, key: K) {
        if self.run.back().is_none_or(|(last, _)| *last < key) {
            self.run.push_back((key, true));
        } else {
            self.others.insert(key);
        }
    }

    pub(super) fn remove(&mut self, key: &K) {
        if self.others.remove(key) {
            return;
        }
        if let Ok(position) = self.run.binary_search_by(|(other, _)| other.cmp(key)) {
            self.removed += usize::from(std::mem::take(&mut self.run[position].1));
            self.trim();
        }
    }

    fn run_is_first(&self) -> bool {
        let other = self.others.first();
        other.is_none_or(|other| self.run.front().is_some_and(|(key, _)| key < other))
    }

    /// Drops removed keys from the ends of `run`, and from all of it once they are the majority.
    fn trim(&mut self) {
        if self.removed == 0 {
            return;
        }
        let before = self.run.len();
        if self.removed * 2 > before {
            self.run.retain(|(_, is_in)| *is_in);
        }
        while self.run.pop_front_if(|(_, is_in)| !*is_in).is_some() {}
        while self.run.pop_back_if(|(_, is_in)| !*is_in).is_some() {}
        self.removed -= before - self.run.len();
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::id::Ids;

    use super::*;

    #[test]
    fn behaves_like_a_sorted_set() {
        let mut random = Ids::new(1, 1);
        let mut queue = SortedQueue::default();
        let mut model = BTreeSet::new();
        for step in 0..20_000 {
            let nearby = step - random.next_u64() % 40.min(step + 1);
            // Phases of growth alternate with phases that empty the set.
            match (random.next_u64() % 4, step / 500 % 2) {
                (0, 0) if model.insert(step) => queue.insert(step),
                (1, _) if model.insert(nearby) => queue.insert(nearby),
                (0, 1) | (2, 1) => assert_eq!(queue.pop_first(), model.pop_first()),
                _ => {
                    model.remove(&nearby);
                    queue.remove(&nearby);
                }
            }
            assert_eq!(queue.first(), model.first());
            assert_eq!(queue.is_empty(), model.is_empty());
            let removed = queue.run.iter().filter(|(_, is_in)| !is_in).count();
            assert_eq!(queue.removed, removed);
            assert!(removed * 2 <= queue.run.len() + 1);
        }
    }
}
