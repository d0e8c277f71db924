//! A cache of parsed documents, so that a write of one does not parse the others again.

use std::sync::Arc;

use serde_json::Value;
use swarmr_kube_model::Kind;
use swarmr_state::{Document, State};

/// The documents of one kind, ordered by key.
pub(crate) struct Parsed<T>(Vec<(Arc<Document>, T)>);

impl<T> Default for Parsed<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Parsed<T> {
    /// Follows `state`, which may also be older than the last one.
    pub(crate) fn update(&mut self, state: &State, kind: Kind, parse: impl Fn(&Value) -> T) {
        let mut known = std::mem::take(&mut self.0).into_iter().peekable();
        for document in state.documents(kind.key(), None) {
            let is_same = |entry: &(Arc<Document>, T)| Arc::ptr_eq(&entry.0, document);
            while known
                .next_if(|entry| !is_same(entry) && entry.0.key <= document.key)
                .is_some()
            {}
            let entry = known.next_if(is_same);
            self.0
                .push(entry.unwrap_or_else(|| (document.clone(), parse(&document.json()))));
        }
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(_, value)| value)
    }
}
