//! Finding documents by the names in their text, without knowing their schemas.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::inverted_index::{InvertedIndex, Term};
use crate::{Document, DocumentKey, State};

/// The resources that are searched during writes.
const INDEXED: [&str; 7] = [
    "endpointslices.discovery.k8s.io",
    "horizontalpodautoscalers.autoscaling",
    "ingresses.networking.k8s.io",
    "jobs.batch",
    "services",
    "statefulsets.apps",
    "storageclasses.storage.k8s.io",
];
/// Bounds the index's memory. A document with more names is read by every search.
const NAMES_MAX: usize = 512;
const NAME_BYTES_MAX: usize = 253;

#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct DocumentNames(InvertedIndex<Arc<DocumentKey>>);

impl DocumentNames {
    /// `body` is empty if the document was removed.
    pub(super) fn set(&mut self, key: &DocumentKey, body: &[u8]) {
        if INDEXED.contains(&key.resource.as_str()) {
            self.0
                .set(Arc::new(key.clone()), terms(&key.resource, body));
        }
    }

    /// Returns `None` if the index cannot answer.
    fn candidates(&self, resource: &str, name: &str) -> Option<BTreeSet<&Arc<DocumentKey>>> {
        (INDEXED.contains(&resource) && is_name(name)).then(|| {
            let unindexed = self.0.get(Term::of(resource));
            self.0
                .get(Term::of((resource, name)))
                .chain(unindexed)
                .collect()
        })
    }
}

fn is_name(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len())
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-.*_".contains(&byte))
}

fn terms(resource: &str, body: &[u8]) -> BTreeSet<Term> {
    let mut terms = BTreeSet::new();
    for text in str::from_utf8(body).unwrap_or_default().split('"') {
        let parents = text.match_indices('.').map(|(dot, _)| &text[dot + 1..]);
        let names = parents.chain([text]).filter(|name| is_name(name));
        terms.extend(names.map(|name| Term::of((resource, name))));
        if terms.len() > NAMES_MAX {
            return BTreeSet::from([Term::of(resource)]);
        }
    }
    terms
}

impl State {
    /// Like [`Self::documents`], for a superset of those in which a key or a string is `name` or a
    /// subdomain of it.
    pub fn documents_naming(
        &self,
        resource: &str,
        namespace: Option<&str>,
        name: &str,
    ) -> Vec<&Arc<Document>> {
        let mut documents: Vec<&Arc<Document>> =
            match self.documents.names.candidates(resource, name) {
                Some(keys) => keys
                    .into_iter()
                    .filter(|key| key.resource == resource)
                    .filter(|key| namespace.is_none_or(|only| key.namespace == only))
                    .filter_map(|key| self.document(key))
                    .collect(),
                None => self.documents(resource, namespace).collect(),
            };
        let ending = format!("{name}\"");
        documents.retain(|document| document.mentions(&ending));
        documents
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(names: &DocumentNames, name: &str) -> Option<usize> {
        names.candidates("services", name).map(|keys| keys.len())
    }

    #[test]
    fn finds_keys_strings_and_parent_domains_until_removal() {
        let key = DocumentKey::new("services", "default", "web");
        let mut names = DocumentNames::default();
        names.set(&key, br#"{"note":"\"","host":"*.shop.test"}"#);
        for name in ["host", "*.shop.test", "shop.test", "test"] {
            assert_eq!(count(&names, name), Some(1), "{name}");
        }
        assert_eq!(count(&names, "hop.test"), Some(0));
        assert_eq!(count(&names, "a/b"), None);
        assert_eq!(names.candidates("secrets", "host"), None);
        names.set(&key, b"");
        assert_eq!(names, DocumentNames::default());
    }

    #[test]
    fn a_document_with_too_many_names_is_always_a_candidate() {
        let many: Vec<String> = (0..=NAMES_MAX).map(|number| number.to_string()).collect();
        let key = DocumentKey::new("services", "default", "web");
        let mut names = DocumentNames::default();
        names.set(&key, format!("{many:?}").as_bytes());
        assert_eq!(count(&names, "other"), Some(1));
    }
}
