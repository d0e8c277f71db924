//! The difference between two versions of a persistent map.

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::{Deserialize, Serialize};

/// The keys to remove, and the entries to add or replace. Each entry contains its key.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct MapDelta<K, T> {
    remove: Vec<K>,
    insert: Vec<T>,
}

impl<K, T> Default for MapDelta<K, T> {
    fn default() -> Self {
        Self {
            remove: Vec::new(),
            insert: Vec::new(),
        }
    }
}

impl<K: Ord + Clone, T> MapDelta<K, T> {
    pub(super) const fn is_empty(&self) -> bool {
        self.remove.is_empty() && self.insert.is_empty()
    }

    /// Returns the changes from `old` to `new`, skipping the structure that the two share. `encode`
    /// converts an entry that is new or has changed.
    pub(super) fn between<V: PartialEq>(
        old: &OrdMap<K, V>,
        new: &OrdMap<K, V>,
        encode: impl Fn(K, &V) -> T,
    ) -> Self {
        let mut remove = Vec::new();
        let mut insert = Vec::new();
        for item in old.diff(new) {
            match item {
                DiffItem::Remove(key, _) => remove.push(key.clone()),
                DiffItem::Add(key, value)
                | DiffItem::Update {
                    new: (key, value), ..
                } => insert.push(encode(key.clone(), value)),
            }
        }
        Self { remove, insert }
    }

    /// Applies the changes to `old`. `decode` reverses the `encode` of [`Self::between`]. Returns
    /// `None` if a key to remove is missing, or if `decode` fails.
    pub(super) fn patch<V: Clone>(
        self,
        old: &OrdMap<K, V>,
        decode: impl Fn(T) -> Option<(K, V)>,
    ) -> Option<OrdMap<K, V>> {
        let mut new = old.clone();
        for key in self.remove {
            new.remove(&key)?;
        }
        for entry in self.insert {
            let (key, value) = decode(entry)?;
            new.insert(key, value);
        }
        Some(new)
    }
}
