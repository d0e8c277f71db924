//! An inverted index: from the hashes of keys to the objects that have those keys.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

/// The hash of a key. Hashes can collide and differ between releases, so the reader of an index
/// must test each object that it returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Term(u64);

impl Term {
    pub(super) fn of(key: impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        Self(hasher.finish())
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct InvertedIndex<Id: Ord + Clone> {
    /// The ID is `None` only in the lower bound of a search.
    entries: OrdSet<(Term, Option<Id>)>,
    /// Sorted. Objects without terms have no entry.
    terms: OrdMap<Id, Arc<[Term]>>,
}

impl<Id: Ord + Clone> Default for InvertedIndex<Id> {
    fn default() -> Self {
        Self {
            entries: OrdSet::new(),
            terms: OrdMap::new(),
        }
    }
}

impl<Id: Ord + Clone> InvertedIndex<Id> {
    /// Returns the objects that have a term, in order.
    pub(super) fn get(&self, term: Term) -> impl Iterator<Item = &Id> {
        let first: (Term, Option<Id>) = (term, None);
        self.entries
            .range(first..)
            .take_while(move |entry| entry.0 == term)
            .filter_map(|entry| entry.1.as_ref())
    }

    pub(super) fn contains(&self, term: Term) -> bool {
        self.get(term).next().is_some()
    }

    /// Replaces the terms of an object.
    pub(super) fn set(&mut self, id: Id, new: BTreeSet<Term>) {
        let old = self.terms.get(&id).cloned().unwrap_or_default();
        if old.iter().eq(&new) {
            return;
        }
        for term in old.iter().filter(|term| !new.contains(*term)) {
            self.entries.remove(&(*term, Some(id.clone())));
        }
        for term in new.iter().filter(|term| old.binary_search(term).is_err()) {
            self.entries.insert((*term, Some(id.clone())));
        }
        if new.is_empty() {
            self.terms.remove(&id);
        } else {
            self.terms.insert(id, new.into_iter().collect());
        }
    }
}
