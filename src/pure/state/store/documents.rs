//! The table of documents and its indexes.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use super::difference::{Difference, between};
use super::document_names::DocumentNames;
use crate::objects::document::{
    Document, DocumentKey, DocumentScope, PERSISTENT_VOLUMES, token_key_document,
};
use crate::{State, Table};

/// Keys are reference-counted, because every change to a shared map clones some of them.
type DocumentTable = Table<Arc<DocumentKey>, Document>;

#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Documents {
    by_resource: OrdMap<Arc<str>, Collection>,
    /// This field and the following ones are indexes, which are never stored.
    by_uid: Table<Arc<str>, Document>,
    deleting: DocumentTable,
    owned: DocumentTable,
    warned: DocumentTable,
    /// Each local volume with the names of the PersistentVolumes that represent it.
    provisioned: OrdSet<(String, String)>,
    pub(super) names: DocumentNames,
    bytes: usize,
}

/// The documents of one resource.
#[derive(Debug, Clone, PartialEq, Default)]
struct Collection {
    all: DocumentTable,
    /// The log index of the last write or removal.
    written: u64,
    /// The same for each namespace.
    written_in: OrdMap<Arc<str>, u64>,
}

impl Documents {
    /// Builds the table from its documents and from [`Self::writes`].
    pub(crate) fn new(
        documents: impl IntoIterator<Item = Arc<Document>>,
        writes: Vec<(DocumentScope, u64)>,
    ) -> Self {
        let mut table = Self::default();
        for (scope, index) in writes {
            table.record_write(&scope.resource, &scope.namespace, index);
        }
        for document in documents {
            table.insert(document);
        }
        table
    }

    /// Returns a copy with only some resources, and without indexes.
    pub(crate) fn only(&self, resources: &[&str]) -> Self {
        let mut copy = Self::default();
        for resource in resources {
            if let Some(collection) = self.by_resource.get(*resource) {
                copy.by_resource
                    .insert(Arc::from(*resource), collection.clone());
            }
        }
        copy
    }

    /// Returns the log index of the last write in each scope.
    pub(crate) fn writes(&self) -> Vec<(DocumentScope, u64)> {
        let mut writes = Vec::new();
        for (resource, collection) in &self.by_resource {
            let namespaces = collection
                .written_in
                .iter()
                .map(|(name, index)| (&**name, *index));
            for (namespace, index) in namespaces.chain([("", collection.written)]) {
                let resource = resource.to_string();
                let namespace = namespace.to_owned();
                writes.push((
                    DocumentScope {
                        resource,
                        namespace,
                    },
                    index,
                ));
            }
        }
        writes
    }

    pub(crate) fn written(&self, resource: &str, namespace: &str) -> u64 {
        self.by_resource
            .get(resource)
            .map_or(0, |collection| match namespace {
                "" => collection.written,
                _ => collection.written_in.get(namespace).copied().unwrap_or(0),
            })
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a document, or replaces the one with its key.
    pub(crate) fn insert(&mut self, document: Arc<Document>) {
        let key = Arc::new(document.key.clone());
        self.record_write(&key.resource, &key.namespace, document.meta.version);
        let collection = self.by_resource.get_mut(key.resource.as_str());
        if let Some(previous) =
            collection.and_then(|it| it.all.insert(key.clone(), document.clone()))
        {
            self.unindex(&previous, &document.content.uid);
        }
        let content = &document.content;
        self.bytes += content.size();
        self.names.set(&key, content.body.expose());
        for (index, belongs) in [
            (&mut self.deleting, content.deleting),
            (&mut self.owned, !content.owners.is_empty()),
            (&mut self.warned, !content.warnings.is_empty()),
        ] {
            if belongs {
                index.insert(key.clone(), document.clone());
            }
        }
        if let Some(entry) = provisioned_entry(&document) {
            self.provisioned.insert(entry);
        }
        if !content.uid.is_empty() {
            self.by_uid
                .insert(content.uid.as_str().into(), document.clone());
        }
    }

    /// Removes a document at log index `index`, if it exists.
    pub(crate) fn remove(&mut self, key: &DocumentKey, index: u64) {
        let collection = self.by_resource.get_mut(key.resource.as_str());
        if let Some(previous) = collection.and_then(|it| it.all.remove(key)) {
            self.record_write(&key.resource, &key.namespace, index);
            self.unindex(&previous, "");
            self.names.set(key, b"");
        }
    }

    /// Drops the records of writes in a namespace that no longer exists.
    pub(crate) fn forget_namespace(&mut self, namespace: &str) {
        for resource in self.by_resource.clone().keys() {
            if let Some(collection) = self.by_resource.get_mut(resource) {
                collection.written_in.remove(namespace);
            }
        }
    }

    fn record_write(&mut self, resource: &str, namespace: &str, index: u64) {
        let collection = match self.by_resource.get_mut(resource) {
            Some(collection) => collection,
            None => self.by_resource.entry(resource.into()).or_default(),
        };
        collection.written = collection.written.max(index);
        match collection.written_in.get_mut(namespace) {
            Some(written) => *written = index.max(*written),
            None if namespace.is_empty() => {}
            None => drop(collection.written_in.insert(namespace.into(), index)),
        }
    }

    /// Removes a document from the indexes, except for its UID if that is `next_uid`.
    fn unindex(&mut self, previous: &Document, next_uid: &str) {
        self.bytes -= previous.content.size();
        for index in [&mut self.deleting, &mut self.owned, &mut self.warned] {
            if index.contains_key(&previous.key) {
                index.remove(&previous.key);
            }
        }
        if let Some(entry) = provisioned_entry(previous) {
            self.provisioned.remove(&entry);
        }
        if previous.content.uid != next_uid {
            self.by_uid.remove(previous.content.uid.as_str());
        }
    }
}

fn provisioned_entry(document: &Document) -> Option<(String, String)> {
    let volume = document.persistent_volume()?.provisioned()?;
    Some((volume.to_owned(), document.key.name.clone()))
}

impl Collection {
    fn in_namespace<'a>(
        &'a self,
        resource: &str,
        namespace: Option<&str>,
    ) -> impl Iterator<Item = &'a Arc<Document>> + use<'a> {
        let first = Arc::new(DocumentKey::new(
            resource,
            namespace.unwrap_or_default(),
            "",
        ));
        let only = namespace.map(str::to_owned);
        let documents = self.all.range(first..).map(|(_, document)| document);
        documents.take_while(move |it| only.as_ref().is_none_or(|only| it.key.namespace == *only))
    }
}

impl State {
    pub fn document(&self, key: &DocumentKey) -> Option<&Arc<Document>> {
        self.documents
            .by_resource
            .get(key.resource.as_str())?
            .all
            .get(key)
    }

    pub fn document_by_uid(&self, uid: &str) -> Option<&Arc<Document>> {
        self.documents.by_uid.get(uid)
    }

    /// Returns the documents of a resource in one namespace or in all, ordered by namespace and name.
    pub fn documents<'a>(
        &'a self,
        resource: &str,
        namespace: Option<&str>,
    ) -> impl Iterator<Item = &'a Arc<Document>> + use<'a> {
        let collection = self.documents.by_resource.get(resource);
        collection
            .map(|it| it.in_namespace(resource, namespace))
            .into_iter()
            .flatten()
    }

    /// Returns all documents, ordered by key.
    pub fn all_documents(&self) -> impl Iterator<Item = &Arc<Document>> {
        self.documents
            .by_resource
            .values()
            .flat_map(|it| it.all.values())
    }

    /// Returns the documents of all resources in a namespace, ordered by key.
    pub fn documents_in<'a>(
        &'a self,
        namespace: &str,
    ) -> impl Iterator<Item = &'a Arc<Document>> + use<'a> {
        let namespace = namespace.to_owned();
        let collections = self.documents.by_resource.iter();
        collections.flat_map(move |(resource, it)| it.in_namespace(resource, Some(&namespace)))
    }

    /// Returns the stored PersistentVolume of a claim's local volume.
    pub fn provisioned_volume(&self, volume: &str) -> Option<&Arc<Document>> {
        let first = self
            .documents
            .provisioned
            .get_next(&(volume.to_owned(), String::new()));
        let (_, name) = first.filter(|entry| entry.0 == volume)?;
        self.document(&DocumentKey::new(PERSISTENT_VOLUMES, "", name))
    }

    /// Returns the documents that wait for their finalizers.
    pub fn deleting_documents(&self) -> impl Iterator<Item = &Arc<Document>> {
        self.documents.deleting.values()
    }

    /// Returns the documents that have owners.
    pub fn owned_documents(&self) -> impl Iterator<Item = &Arc<Document>> {
        self.documents.owned.values()
    }

    /// Returns the documents that have fields without effect.
    pub fn warned_documents(&self) -> impl Iterator<Item = &Arc<Document>> {
        self.documents.warned.values()
    }

    /// Returns the log index of the last write or removal of a document of `resource`, or 0.
    pub fn documents_written(&self, resource: &str) -> u64 {
        self.documents.written(resource, "")
    }

    /// Returns the resources of which a document was written or removed after log index `index`.
    pub fn resources_written_since(&self, index: u64) -> impl Iterator<Item = &str> {
        let collections = self.documents.by_resource.iter();
        collections
            .filter(move |(_, collection)| collection.written > index)
            .map(|(resource, _)| &**resource)
    }

    /// Returns the documents of a resource that changed since `previous`, ordered by key.
    pub fn changed_documents<'a>(
        &'a self,
        previous: &'a Self,
        resource: &str,
    ) -> Vec<Difference<'a, Document>> {
        match [previous, self].map(|it| it.documents.by_resource.get(resource)) {
            [Some(old), Some(new)] => between(&old.all, &new.all).collect(),
            [None, Some(new)] => new.all.values().map(|it| (None, Some(it))).collect(),
            [Some(old), None] => old.all.values().map(|it| (Some(it), None)).collect(),
            [None, None] => Vec::new(),
        }
    }

    /// Returns a state with nothing but these resources, to keep for [`Self::changed_documents`].
    pub fn only_documents(&self, resources: &[&str]) -> Self {
        Self {
            documents: self.documents.only(resources),
            ..Self::default()
        }
    }

    /// Returns the key that signs the tokens of service accounts, once the API has created it.
    pub fn token_key(&self) -> Option<&[u8]> {
        Some(self.document(&token_key_document())?.content.body.expose())
    }
}
