//! Kubernetes objects and their status, computed from the state.
//!
//! A view is a stored document with the values that the core owns put in, or an object that is
//! derived from native ones. It depends on the state alone, so every manager serves the same
//! objects, and a watch is the difference between two states. Objects are in their stored version.
//!
//! `kinds` dispatches to the views in `workload`, `network` and `cluster`. `pod` and `events` derive
//! objects from tasks, `delta` finds what changed, and `table` has the columns of `kubectl get`.

pub mod cadvisor;
mod cluster;
mod delta;
mod events;
#[doc(hidden)]
pub mod fuzzing;
mod json;
mod kinds;
pub mod metrics;
mod network;
mod page;
mod pod;
mod redaction;
mod replication_controller;
mod table;
#[cfg(test)]
mod tests;
mod workload;

use std::sync::Arc;

use serde_json::Value;
use swarmr_kube_model::k8s;
use swarmr_kube_model::response::add_nulls;
use swarmr_kube_model::selector::Filter;
use swarmr_kube_model::{Kind, Resource};
use swarmr_state::{Service, State, Task};

pub use self::cluster::storage::{RECLAIM_POLICY, is_retained, provisioned_name};
use self::delta::Delta;
pub use self::page::{Listing, Page, PageRange, page};
pub use self::redaction::Redaction;
pub use self::table::table;
pub use self::workload::budget::blocking_budget;
pub use self::workload::scale::scale;

/// An object before and after a log entry. Each is `None` if it did not exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub before: Option<Value>,
    pub after: Option<Value>,
}

pub fn get(state: &State, resource: &Resource, namespace: &str, name: &str) -> Option<Value> {
    let namespace = if resource.namespaced { namespace } else { "" };
    match resource.kind {
        Kind::Pod => pod::get(state, namespace, name),
        Kind::Event => events::get(state, namespace, name),
        _ => kinds::get(state, resource, namespace, name),
    }
}

/// Returns the objects that pass the filter, ordered by namespace and name.
pub fn list(
    state: &State,
    resource: &Resource,
    namespace: Option<&str>,
    filter: &Filter,
) -> Vec<Value> {
    page(
        state,
        resource,
        namespace,
        filter,
        &PageRange::default(),
        &mut Listing::default(),
    )
    .objects
}

/// Appends the result of [`list`] as the JSON array of a list's items.
pub fn write_items(
    state: &State,
    resource: &Resource,
    namespace: Option<&str>,
    filter: &Filter,
    redaction: Redaction,
    out: &mut Vec<u8>,
) {
    if resource.kind == Kind::Pod && !filter.has_fields() {
        pod::write_items(state, namespace, filter, redaction, out)
    } else {
        let mut objects = list(state, resource, namespace, filter);
        for object in &mut objects {
            redaction.apply(object);
            add_nulls(resource, object);
        }
        json::write(out, &objects)
    }
}

/// Returns the objects that differ between two states, apart from their versions. All have the
/// version of `after`. A new UID under one name is a removal, followed by an addition.
pub fn changes(
    before: &State,
    after: &State,
    resource: &Resource,
    namespace: Option<&str>,
) -> Vec<Change> {
    let delta = Delta::new(before, after, namespace.filter(|_| resource.namespaced));
    let candidates = match resource.kind {
        Kind::Pod => pod::candidates(&delta),
        Kind::Event => events::candidates(&delta),
        _ => kinds::candidates(&delta, resource),
    };
    let mut changes = Vec::new();
    for mut change in candidates {
        for object in change.before.iter_mut().chain(&mut change.after) {
            json::set_version(object, after.index());
        }
        let is_replaced = (change.before.as_ref().zip(change.after.as_ref()))
            .is_some_and(|(old, new)| k8s::metadata(old).uid() != k8s::metadata(new).uid());
        if is_replaced {
            changes.push(Change {
                before: change.before.take(),
                after: None,
            });
        }
        if change.before != change.after {
            changes.push(change);
        }
    }
    changes
}

/// Returns whether any task of a service appears as a pod.
pub fn has_pods(state: &State, service: &Service) -> bool {
    pod::find::visible_tasks(state, service).next().is_some()
}

/// Returns the task of a pod. A pod that was only just created may have none yet.
pub fn pod_task(state: &State, namespace: &str, name: &str) -> Option<Arc<Task>> {
    pod::find::one(state, namespace, name)?.task.cloned()
}

/// Removes the fields that a view added to a document, and that lowering would take for a request.
pub fn remove_computed(state: &State, resource: &Resource, object: &mut Value) {
    let metadata = k8s::metadata(object);
    let namespace = metadata.namespace();
    let name = metadata.name();
    let stored = || json::document(state, resource.kind, namespace, name).map(|it| it.json());
    match resource.kind {
        Kind::Deployment => json::remove_annotation(object, workload::REVISION_ANNOTATION),
        Kind::Service | Kind::Ingress => {
            network::service::remove_computed_status(state, resource.kind, object);
        }
        Kind::Pod => {
            if let Some(stored) = stored() {
                pod::remove_computed(object, &stored);
            }
        }
        Kind::PersistentVolumeClaim => cluster::storage::remove_computed(state, object),
        _ => {}
    }
}
