//! The context of one write: the documents as they will be afterwards, and the result so far.

use std::sync::Arc;

use serde_json::Value;
use swarmr_kube_model::{FieldError, Kind, Resource, Status};
use swarmr_spec::id::Ids;
use swarmr_spec::kubernetes::NETWORK;
use swarmr_state::{Document, DocumentKey, DocumentScope, Network, Op, State};

use crate::json::{name_of, namespace_of};
use crate::{Lowered, workload};

/// Every read of other documents goes through this type, which adds the guard that the read needs.
pub(crate) struct Lowering<'a> {
    pub(crate) state: &'a State,
    pub(crate) resource: &'a Resource,
    pub(crate) namespace: String,
    pub(crate) name: String,
    /// The object after the write. `None` for a removal, and during admission.
    pub(crate) object: Option<&'a Value>,
    pub(crate) ids: Ids,
    pub(crate) lowered: Lowered,
}

impl<'a> Lowering<'a> {
    pub(crate) fn new(
        state: &'a State,
        resource: &'a Resource,
        object: &Value,
        seed: u128,
    ) -> Self {
        let namespace = resource.namespaced.then_some(namespace_of(object));
        Self {
            state,
            resource,
            namespace: namespace.unwrap_or_default().to_owned(),
            name: name_of(object).to_owned(),
            object: None,
            ids: ids(seed),
            lowered: Lowered {
                is_stored: true,
                ..Lowered::default()
            },
        }
    }

    /// Returns the object's document before the write.
    pub(crate) fn stored(&self) -> Option<&'a Arc<Document>> {
        let key = DocumentKey::new(self.resource.key(), &self.namespace, &self.name);
        self.state.document(&key)
    }

    /// Returns the object before and after the write, as far as it exists.
    pub(crate) fn versions(&self) -> Vec<Value> {
        let before = self.stored().map(|it| it.json());
        before.into_iter().chain(self.object.cloned()).collect()
    }

    /// Returns whether an existing object only shows a task or another native object.
    pub(crate) fn is_native_view(&self) -> bool {
        let kind = self.resource.kind;
        let is_lowered = workload::kind_of(kind).is_some()
            || matches!(kind, Kind::Service | Kind::NetworkPolicy);
        is_lowered && self.stored().is_none()
    }

    /// Makes the write depend on all documents of a resource. An empty namespace means all.
    pub(crate) fn guard(&mut self, resource: &str, namespace: &str) {
        let mut guards = self.lowered.guards.iter();
        if !guards.any(|it| it.resource == resource && it.namespace == namespace) {
            self.lowered.guards.push(DocumentScope {
                resource: resource.to_owned(),
                namespace: namespace.to_owned(),
            });
        }
    }

    /// Returns the stored documents of a resource. An empty namespace means all.
    pub(crate) fn stored_documents(
        &mut self,
        resource: &str,
        namespace: &str,
    ) -> Vec<&'a Arc<Document>> {
        self.guard(resource, namespace);
        let namespace = Some(namespace).filter(|it| !it.is_empty());
        self.state.documents(resource, namespace).collect()
    }

    /// Returns the objects of a kind as they are after the write, by name.
    pub(crate) fn objects(&mut self, kind: Kind, namespace: &str) -> Vec<Value> {
        self.objects_where(kind, namespace, |_| true)
    }

    /// Like [`Self::objects`], without the stored ones that `filter` rules out.
    pub(crate) fn objects_where(
        &mut self,
        kind: Kind,
        namespace: &str,
        filter: impl Fn(&Document) -> bool,
    ) -> Vec<Value> {
        let mut stored = self.stored_documents(kind.key(), namespace);
        stored.retain(|document| filter(document));
        self.objects_among(kind, namespace, stored)
    }

    /// Like [`Self::objects`], with only the stored ones that [`State::documents_naming`] finds.
    pub(crate) fn objects_naming(&mut self, kind: Kind, namespace: &str, name: &str) -> Vec<Value> {
        let state = self.state;
        let only = (!namespace.is_empty()).then_some(namespace);
        let stored = state.documents_naming(kind.key(), only, name);
        self.objects_among(kind, namespace, stored)
    }

    /// Like [`Self::objects`], with only these of the stored ones.
    pub(crate) fn objects_among(
        &mut self,
        kind: Kind,
        namespace: &str,
        stored: Vec<&Arc<Document>>,
    ) -> Vec<Value> {
        self.guard(kind.key(), namespace);
        let has_own = kind == self.resource.kind && namespace == self.namespace;
        let others = stored
            .into_iter()
            .filter(|document| !has_own || document.key.name != self.name);
        let mut objects = Vec::from_iter(others.map(|it| it.json()));
        objects.extend(self.object.filter(|_| has_own).cloned());
        objects.sort_by(|a, b| name_of(a).cmp(name_of(b)));
        objects
    }

    /// Returns one object as it is after the write.
    pub(crate) fn find(&mut self, kind: Kind, namespace: &str, name: &str) -> Option<Value> {
        if kind == self.resource.kind && namespace == self.namespace && name == self.name {
            return self.object.cloned();
        }
        self.guard(kind.key(), namespace);
        let key = DocumentKey::new(kind.key(), namespace, name);
        self.state.document(&key).map(|it| it.json())
    }

    pub(crate) fn network(&self) -> Result<&'a Arc<Network>, Status> {
        let found = self.state.networks().find(|it| it.name() == NETWORK);
        found.ok_or_else(|| {
            let message = format!(
                "the overlay network {NETWORK} of the pods does not exist yet; try again, or create it with \
                 docker network create --driver overlay --attachable --subnet SUBNET {NETWORK}"
            );
            Status::new(503, "ServiceUnavailable", message)
        })
    }

    pub(crate) fn emit(&mut self, op: Op) {
        self.lowered.effects.push(op);
    }

    pub(crate) fn notice(&mut self, text: String) {
        if !self.lowered.notices.contains(&text) {
            self.lowered.notices.push(text);
        }
    }

    pub(crate) fn invalid(&self, errors: Vec<FieldError>) -> Status {
        Status::invalid(self.resource, &self.name, errors)
    }

    /// Returns the 422 for one field that must not have its value.
    pub(crate) fn refused(&self, path: impl Into<String>, why: impl Into<String>) -> Status {
        self.invalid(vec![FieldError::forbidden(path, why)])
    }

    pub(crate) fn forbidden(&self, why: impl Into<String>) -> Status {
        Status::forbidden(self.resource, &self.name, why)
    }
}

pub(crate) const fn ids(seed: u128) -> Ids {
    Ids::new(seed as u64, (seed >> 64) as u64)
}
