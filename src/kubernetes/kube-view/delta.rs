//! The native objects and documents that differ between two states.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::{NodeId, ServiceId};
use swarmr_state::{Document, Node, SelectorService, Service, State, Task};

/// The namespace and name of an object. The namespace of a cluster-scoped one is empty.
pub(crate) type Key = (String, String);

pub(crate) fn key(namespace: &str, name: &str) -> Key {
    (namespace.to_owned(), name.to_owned())
}

/// Returns whether a namespace is in `scope`, which is one namespace or all of them.
pub(crate) fn covers(scope: Option<&str>, namespace: &str) -> bool {
    scope.is_none_or(|scope| scope == namespace)
}

/// Returns the keys of the stored documents of a resource.
pub(crate) fn document_keys(state: &State, resource: &str, scope: Option<&str>) -> Vec<Key> {
    let documents = state.documents(resource, scope);
    documents.map(|it| key_of(it)).collect()
}

pub(crate) fn key_of(document: &Document) -> Key {
    key(&document.key.namespace, &document.key.name)
}

/// Two states, and the namespace in which they are compared. The methods return the old and the new
/// value of what changed, each with its state, at a cost that is proportional to the change.
pub(crate) struct Delta<'a> {
    pub(crate) before: &'a State,
    pub(crate) after: &'a State,
    pub(crate) scope: Option<&'a str>,
}

impl<'a> Delta<'a> {
    pub(crate) const fn new(before: &'a State, after: &'a State, scope: Option<&'a str>) -> Self {
        Self {
            before,
            after,
            scope,
        }
    }

    pub(crate) const fn states(&self) -> [&'a State; 2] {
        [self.before, self.after]
    }

    /// Returns the same states for all namespaces.
    pub(crate) const fn all_namespaces(&self) -> Self {
        Self::new(self.before, self.after, None)
    }

    fn sides<T>(
        &self,
        differences: impl IntoIterator<Item = (Option<&'a Arc<T>>, Option<&'a Arc<T>>)>,
        namespace: impl Fn(&'a State, &'a T) -> &'a str,
    ) -> Vec<(&'a State, &'a T)> {
        let pairs = differences.into_iter();
        let sides = pairs.flat_map(|(old, new)| [(self.before, old), (self.after, new)]);
        let sides = sides.filter_map(|(state, it)| Some((state, &**it?)));
        sides
            .filter(|(state, it)| self.scope.is_none() || self.scope == Some(namespace(state, it)))
            .collect()
    }

    pub(crate) fn documents(&self, resource: &str) -> Vec<(&'a State, &'a Document)> {
        let changed = self.after.changed_documents(self.before, resource);
        self.sides(changed, |_, it| &it.key.namespace)
    }

    pub(crate) fn document_keys(&self, resource: &str) -> Vec<Key> {
        let documents = self.documents(resource).into_iter();
        documents.map(|(_, it)| key_of(it)).collect()
    }

    pub(crate) fn services(&self) -> Vec<(&'a State, &'a Service)> {
        let mut changed = Vec::from_iter(self.after.changed_services(self.before));
        // Adopted objects change their namespace without being written.
        if self.after.has_adopted_since(self.before) {
            let all = self.after.services();
            changed.extend(all.map(|new| (self.before.service(new.id), Some(new))));
        }
        self.sides(changed, |state, it| state.namespace_of(it.name()))
    }

    pub(crate) fn selector_services(&self) -> Vec<(&'a State, &'a SelectorService)> {
        let mut changed = Vec::from_iter(self.after.changed_selector_services(self.before));
        if self.after.has_adopted_since(self.before) {
            let all = self.after.selector_services();
            changed.extend(all.map(|new| (self.before.selector_service(new.name()), Some(new))));
        }
        self.sides(changed, |state, it| state.namespace_of(it.name()))
    }

    /// Returns the tasks that changed, and those on [`Self::nodes`]. A task can appear twice.
    pub(crate) fn tasks(&self) -> Vec<(&'a State, &'a Task)> {
        let mut changed = self.after.changed_tasks(self.before);
        if self.after.has_adopted_since(self.before) {
            let all = self.after.tasks();
            changed.extend(all.map(|task| (self.before.task(task.id), Some(task))));
        }
        for node in self.nodes() {
            let tasks = self.after.tasks_on(node);
            changed.extend(tasks.map(|task| (self.before.task(task.id), Some(task))));
        }
        self.sides(changed, |state, it| state.namespace_of_service(it.service))
    }

    /// Returns the services that changed, or that have one of [`Self::tasks`].
    pub(crate) fn touched_services(&self) -> BTreeSet<ServiceId> {
        let task_services = self.tasks().into_iter().map(|it| it.1.service);
        let services = self.services().into_iter().map(|it| it.1.id);
        services.chain(task_services).collect()
    }

    /// Returns the nodes whose name, addresses or liveness changed, which other objects show.
    pub(crate) fn nodes(&self) -> BTreeSet<NodeId> {
        let mut nodes = BTreeSet::new();
        let mut hostnames = BTreeSet::new();
        for (old, new) in self.after.changed_nodes(self.before) {
            if old.map(|it| rendered_fields(it)) != new.map(|it| rendered_fields(it)) {
                for node in old.into_iter().chain(new) {
                    nodes.insert(node.id);
                    hostnames.insert(normalized_hostname(node));
                }
            }
        }
        if !nodes.is_empty() {
            // Nodes with the same host name affect each other's names.
            let same_hostname = self
                .after
                .nodes()
                .filter(|it| hostnames.contains(&normalized_hostname(it)));
            nodes.extend(same_hostname.map(|it| it.id));
        }
        nodes
    }

    pub(crate) fn changes_any_node(&self) -> bool {
        self.after.changed_nodes(self.before).next().is_some()
    }

    pub(crate) fn changes_unbound_ports(&self) -> bool {
        let mut changed = self.after.changed_nodes(self.before);
        changed.any(|(old, new)| {
            old.zip(new).is_some_and(|(old, new)| {
                old.description.condition.unbound_ports != new.description.condition.unbound_ports
            })
        })
    }

    pub(crate) fn changes_cluster(&self) -> bool {
        self.before.cluster().map(Arc::as_ptr) != self.after.cluster().map(Arc::as_ptr)
    }
}

fn rendered_fields(node: &Node) -> impl PartialEq {
    let hostname = &node.description.hostname;
    let status = &node.status;
    let naming = (hostname, status.has_left(), node.meta.created_at);
    let down_since = node.is_down().then_some(status.since);
    let outage = node.description.condition.engine_outage.clone();
    (naming, node.advertised_addresses(), down_since, outage)
}

fn normalized_hostname(node: &Node) -> String {
    letters(&node.description.hostname).collect()
}

/// Returns the characters of a native name that are kept when it becomes a Kubernetes name.
fn letters(name: &str) -> impl Iterator<Item = char> {
    let kept = name.chars().filter(char::is_ascii_alphanumeric);
    kept.map(|it| it.to_ascii_lowercase())
}
