//! The working state of one maintenance pass, and the writes that its steps share.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use swarmr_kube_model::managed::Manager;
use swarmr_kube_model::{Kind, Registry, Resource, Status};
use swarmr_spec::Timestamp;
use swarmr_spec::budget::Budget;
use swarmr_state::{Document, DocumentContent, DocumentKey, DocumentWrite, State};

use crate::request::{DeleteOptions, Propagation};
use crate::store::{self, Plan, Update, replacement, write_of};

/// Maximum number of writes in one pass. The rest follow in the next one.
const WRITES_MAX: usize = 1024;
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Pass<'a> {
    pub(super) state: &'a State,
    /// An earlier state in which there was nothing to do. Steps may skip what is as it was then.
    pub(super) settled: Option<&'a State>,
    /// Whether a write is needed, but could not be planned.
    pub(super) has_failures: bool,
    pub(super) registry: &'a Registry,
    pub(super) now: Timestamp,
    pub(super) writes: Vec<DocumentWrite>,
    /// The deleted claims whose volumes can be removed.
    pub(super) unused_claims: Vec<Arc<Document>>,
    /// When the next pass is due even if the state does not change.
    pub(super) wake_after: Duration,
}

/// Returns the field manager of the API's own writes.
pub(super) const fn own_manager(now: Timestamp) -> Manager<'static> {
    Manager {
        name: "swarmr",
        subresource: "",
        now,
    }
}

/// Plans the creation of an object by the API itself.
pub(super) fn create(
    state: &State,
    resource: &Resource,
    object: Value,
    now: Timestamp,
) -> Result<Plan, Status> {
    let update = Update {
        state,
        resource,
        manager: own_manager(now),
        budget: &Budget::default(),
    };
    update.create(object)
}

/// Returns the write that shows why a deleted document is still there, unless it already does.
pub(super) fn explanation(state: &State, document: &Document, why: &str) -> Option<DocumentWrite> {
    let warnings = vec![format!("its deletion waits: {why}")];
    let content = (document.content.warnings != warnings).then(|| DocumentContent {
        warnings,
        ..document.content.clone()
    })?;
    Some(write_of(state, vec![replacement(document, Some(content))]))
}

impl<'a> Pass<'a> {
    pub(super) const fn new(state: &'a State, registry: &'a Registry, now: Timestamp) -> Self {
        Self {
            state,
            settled: None,
            has_failures: false,
            registry,
            now,
            writes: Vec::new(),
            unused_claims: Vec::new(),
            wake_after: IDLE_INTERVAL,
        }
    }

    pub(super) const fn is_full(&self) -> bool {
        self.writes.len() >= WRITES_MAX
    }

    pub(super) fn add(&mut self, write: Result<Option<DocumentWrite>, Status>) {
        match write {
            Ok(write) => self.writes.extend(write),
            Err(error) => {
                self.has_failures = true;
                tracing::debug!(%error, "cannot maintain a Kubernetes object");
            }
        }
    }

    /// Returns a document's resource and view. Those of a removed node or namespace are gone.
    pub(super) fn view(&self, document: &Document) -> Option<(&'a Resource, Value)> {
        let key = &document.key;
        let resource = self.registry.by_key(&document.key.resource)?;
        let view = swarmr_kube_view::get(self.state, resource, &key.namespace, &key.name)?;
        Some((resource, view))
    }

    /// Deletes a document as a client would.
    pub(super) fn delete(&mut self, document: &Document, propagation: Option<Propagation>) {
        if document.content.deleting || self.is_full() || self.protects_stopping_pods(document) {
            return;
        }
        let Some((resource, view)) = self.view(document) else {
            let removal = write_of(self.state, vec![replacement(document, None)]);
            return self.writes.push(removal);
        };
        let options = DeleteOptions {
            propagation,
            ..DeleteOptions::default()
        };
        let plan = store::delete(self.state, resource, view, &options, self.now);
        self.add(plan.map(|it| it.write));
    }

    /// Returns whether a document is a network policy of a deleted namespace that still has pods.
    fn protects_stopping_pods(&self, document: &Document) -> bool {
        let state = self.state;
        let namespace = &document.key.namespace;
        let is_terminating = || {
            let key = DocumentKey::new(Kind::Namespace.key(), "", namespace);
            state.document(&key).is_some_and(|it| it.content.deleting)
        };
        let has_pods = || {
            let services = state.services_and_departed();
            let mut in_namespace = services.filter(|it| state.namespace_of(it.name()) == namespace);
            // A workload that has not been removed can still start pods.
            in_namespace.any(|it| {
                state.service(it.id).is_some()
                    || state.tasks_of(it.id).any(|task| !task.has_ended())
            })
        };
        document.key.resource == Kind::NetworkPolicy.key() && is_terminating() && has_pods()
    }

    /// Changes a document's finalizers or owners.
    pub(super) fn edit(&mut self, document: &Document, change: impl FnOnce(&mut Value)) {
        let resource = self.registry.by_key(&document.key.resource);
        if let Some(resource) = resource.filter(|_| !self.is_full()) {
            self.add(store::edit(self.state, resource, document, change).map(Some));
        }
    }

    pub(super) fn explain(&mut self, document: &Document, why: &str) {
        self.writes.extend(explanation(self.state, document, why));
    }

    pub(super) fn add_pending_load_balancers(&mut self) {
        for lowered in swarmr_kube_lower::pending(self.state, rand::random()) {
            self.writes.push(DocumentWrite {
                effects: lowered.effects,
                guards: lowered.guards,
                ..write_of(self.state, Vec::new())
            });
        }
    }
}
