//! A persistent ordered map keyed by ID, for the tables that grow with the number of tasks.
//!
//! It is a trie over the leading bits of the IDs, whose leaves are sorted arrays. IDs are random,
//! so it stays balanced by itself. Unlike a general B-tree, it descends without comparing keys,
//! builds whole leaves from a batch, and allocates no spare capacity.

#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::sync::Arc;
use std::{mem, slice, vec};

use swarmr_spec::{NodeId, TaskId};

/// Number of bits of the key that each level consumes.
const LEVEL_BITS: u32 = 3;
const FANOUT: usize = 1 << LEVEL_BITS;

/// An ID that is ordered like its bits.
pub(crate) trait Key: Copy + Ord {
    fn bits(self) -> u128;

    /// Returns the child that leads to this key from a branch at `depth`.
    fn digit(self, depth: u32) -> usize {
        // The second shift leaves only `LEVEL_BITS` bits, so the cast is lossless.
        (self.bits() << (depth * LEVEL_BITS) >> (u128::BITS - LEVEL_BITS)) as usize
    }
}

impl Key for TaskId {
    fn bits(self) -> u128 {
        Self::bits(self)
    }
}

impl Key for NodeId {
    fn bits(self) -> u128 {
        Self::bits(self)
    }
}

/// A map whose clones share their contents. Every leaf and branch has at least one entry.
#[derive(Debug, Clone, Default)]
pub(crate) enum IdMap<K, V> {
    #[default]
    Empty,
    Leaf(Arc<Vec<(K, V)>>),
    Branch(Arc<[Self; FANOUT]>),
}

impl<K: Key, V: Clone> IdMap<K, V> {
    /// Maximum number of entries in a leaf. Copying a leaf clones each value, so a set can afford
    /// larger ones.
    const LEAF_SIZE: usize = if size_of::<V>() == 0 { 128 } else { 32 };

    pub(crate) const fn is_empty(&self) -> bool {
        matches!(self, Self::Empty)
    }

    pub(crate) fn get(&self, key: K) -> Option<&V> {
        let mut map = self;
        let mut depth = 0;
        loop {
            match map {
                Self::Empty => return None,
                Self::Leaf(entries) => return Some(&entries[search(entries, key).ok()?].1),
                Self::Branch(children) => map = &children[key.digit(depth)],
            }
            depth += 1;
        }
    }

    pub(crate) fn get_mut(&mut self, key: K) -> Option<&mut V> {
        let mut map = self;
        let mut depth = 0;
        loop {
            match map {
                Self::Empty => return None,
                Self::Leaf(entries) => {
                    let position = search(entries, key).ok()?;
                    return Some(&mut Arc::make_mut(entries)[position].1);
                }
                Self::Branch(children) => map = &mut Arc::make_mut(children)[key.digit(depth)],
            }
            depth += 1;
        }
    }

    /// Returns the value of the smallest key.
    pub(crate) fn first(&self) -> Option<&V> {
        match self {
            Self::Empty => None,
            Self::Leaf(entries) => entries.first().map(|(_, value)| value),
            Self::Branch(children) => children.iter().find_map(Self::first),
        }
    }

    /// Returns the entries, ordered by key.
    pub(crate) fn iter(&self) -> Iter<'_, K, V> {
        let mut iter = Iter {
            leaf: [].iter(),
            pending: Vec::new(),
        };
        iter.enter(self);
        iter
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Inserts entries, which replace those with the same keys. Their own keys should be distinct;
    /// of several with the same key, any one is kept.
    pub(crate) fn insert_all(&mut self, mut entries: Vec<(K, V)>) {
        entries.sort_unstable_by_key(|(key, _)| key.bits());
        entries.dedup_by_key(|(key, _)| *key);
        let count = entries.len();
        if count > 0 {
            self.merge(0, &mut entries.into_iter(), count);
        }
    }

    /// Moves the next `count` entries of `sorted` into this subtree, to which they must belong.
    fn merge(&mut self, depth: u32, sorted: &mut vec::IntoIter<(K, V)>, mut count: usize) {
        match self {
            Self::Empty if count <= Self::LEAF_SIZE => {
                let mut entries = Vec::with_capacity(count);
                entries.extend(sorted.take(count));
                *self = Self::Leaf(Arc::new(entries));
            }
            Self::Empty => {
                *self = Self::Branch(Arc::default());
                self.merge(depth, sorted, count);
            }
            Self::Leaf(entries) => {
                let entries = Arc::make_mut(entries);
                entries.reserve_exact(count);
                for entry in sorted.take(count) {
                    match search(entries, entry.0) {
                        Ok(position) => entries[position] = entry,
                        Err(position) => entries.insert(position, entry),
                    }
                }
                let total = entries.len();
                if total > Self::LEAF_SIZE {
                    let mut all = mem::take(entries).into_iter();
                    *self = Self::Empty;
                    self.merge(depth, &mut all, total);
                }
            }
            Self::Branch(children) => {
                let children = Arc::make_mut(children);
                while let rest @ [(first, _), ..] = &sorted.as_slice()[..count] {
                    let digit = first.digit(depth);
                    let share = rest.partition_point(|(key, _)| key.digit(depth) == digit);
                    children[digit].merge(depth + 1, sorted, share);
                    count -= share;
                }
            }
        }
    }

    pub(crate) fn remove(&mut self, key: K) -> Option<V> {
        self.remove_at(0, key)
    }

    fn remove_at(&mut self, depth: u32, key: K) -> Option<V> {
        match self {
            Self::Empty => None,
            Self::Leaf(entries) => {
                let position = search(entries, key).ok()?;
                let entries = Arc::make_mut(entries);
                let (_, value) = entries.remove(position);
                if entries.is_empty() {
                    *self = Self::Empty;
                }
                Some(value)
            }
            Self::Branch(children) => {
                let children = Arc::make_mut(children);
                let value = children[key.digit(depth)].remove_at(depth + 1, key)?;
                if Self::are_sparse(children) {
                    let entries = self.iter().cloned().collect();
                    *self = Self::Empty;
                    self.insert_all(entries);
                }
                Some(value)
            }
        }
    }

    /// Returns whether the children of a branch would fill at most half a leaf. The margin keeps a
    /// leaf from being split and joined in turn.
    fn are_sparse(children: &[Self]) -> bool {
        let remaining =
            children
                .iter()
                .try_fold(Self::LEAF_SIZE / 2, |remaining, child| match child {
                    Self::Empty => Some(remaining),
                    Self::Leaf(entries) => remaining.checked_sub(entries.len()),
                    Self::Branch(_) => None,
                });
        remaining.is_some()
    }
}

impl<K: Key, V: Clone + PartialEq> IdMap<K, V> {
    /// Appends the old and new value of each key that differs from `former`, ordered by key. Shared
    /// subtrees are skipped.
    pub(crate) fn changes<'a>(
        &'a self,
        previous: &'a Self,
        changes: &mut Vec<(Option<&'a V>, Option<&'a V>)>,
    ) {
        if self.is_shared_with(previous) {
            return;
        }
        if let (Self::Branch(old), Self::Branch(new)) = (previous, self) {
            for (old, new) in old.iter().zip(new.iter()) {
                new.changes(old, changes);
            }
            return;
        }
        let mut old = previous.iter().peekable();
        let mut new = self.iter().peekable();
        loop {
            let order = match (old.peek(), new.peek()) {
                (None, None) => return,
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(old), Some(new)) => old.0.cmp(&new.0),
            };
            let before = old.next_if(|_| order.is_le()).map(|(_, value)| value);
            let after = new.next_if(|_| order.is_ge()).map(|(_, value)| value);
            if before != after {
                changes.push((before, after));
            }
        }
    }

    fn is_shared_with(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Empty, Self::Empty) => true,
            (Self::Leaf(one), Self::Leaf(other)) => Arc::ptr_eq(one, other),
            (Self::Branch(one), Self::Branch(other)) => Arc::ptr_eq(one, other),
            _ => false,
        }
    }
}

/// Compares the entries, because the shape depends on the history of the map.
impl<K: Key, V: Clone + PartialEq> PartialEq for IdMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.is_shared_with(other)
            || match (self, other) {
                (Self::Branch(one), Self::Branch(other)) => one == other,
                _ => self.iter().eq(other.iter()),
            }
    }
}

fn search<K: Key, V>(entries: &[(K, V)], key: K) -> Result<usize, usize> {
    entries.binary_search_by_key(&key.bits(), |(key, _)| key.bits())
}

#[derive(Debug)]
pub(crate) struct Iter<'a, K, V> {
    leaf: slice::Iter<'a, (K, V)>,
    /// The subtrees that follow the current leaf, the next one last.
    pending: Vec<&'a IdMap<K, V>>,
}

impl<'a, K, V> Iter<'a, K, V> {
    fn enter(&mut self, map: &'a IdMap<K, V>) {
        match map {
            IdMap::Empty => {}
            IdMap::Leaf(entries) => self.leaf = entries.iter(),
            IdMap::Branch(children) => self.pending.extend(children.iter().rev()),
        }
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = &'a (K, V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(entry) = self.leaf.next() {
                return Some(entry);
            }
            let next = self.pending.pop()?;
            self.enter(next);
        }
    }
}
