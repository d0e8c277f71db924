//! The dispatch to each kind's view, for all kinds except pods and events.
//!
//! A kind is defined by three functions: one renders an object by name, one lists the names that have
//! no document, and one lists the names that a change of other objects can affect. Both lists may
//! contain names that do not exist.

use std::collections::BTreeSet;

use serde_json::Value;
use swarmr_kube_model::{Kind, Resource};
use swarmr_state::{DocumentKey, State};

use crate::cluster::{api_service, component, namespace, node, quota, storage};
use crate::delta::{Delta, Key, document_keys};
use crate::network::{endpoints, service};
use crate::workload::{self, autoscaler, budget, revision};
use crate::{Change, json, replication_controller};

pub(crate) fn get(
    state: &State,
    resource: &Resource,
    namespace: &str,
    name: &str,
) -> Option<Value> {
    let kind = resource.kind;
    let key = (namespace, name);
    let document = state.document(&DocumentKey::new(resource.key(), namespace, name));
    let document = document.map(AsRef::as_ref);
    let stored = || document.map(json::stored);
    match kind {
        Kind::Deployment | Kind::StatefulSet | Kind::DaemonSet | Kind::Job | Kind::CronJob => {
            workload::get(state, kind, key)
        }
        Kind::ReplicaSet | Kind::ControllerRevision => revision::get(state, kind, key),
        Kind::ReplicationController => Some(replication_controller::view(state, document?)),
        Kind::HorizontalPodAutoscaler => Some(autoscaler::view(state, document?)),
        Kind::PodDisruptionBudget => Some(budget::view(state, document?)),
        Kind::Service => Some(service::view(state, document?)),
        Kind::Ingress => Some(service::ingress(state, document?)),
        Kind::Endpoints => stored().or_else(|| endpoints::get(state, key)),
        Kind::EndpointSlice => stored().or_else(|| endpoints::slice(state, key)),
        Kind::PersistentVolumeClaim => Some(storage::claim(state, document?)),
        Kind::PersistentVolume => storage::volume(state, name),
        Kind::ResourceQuota => Some(quota::view(state, document?)),
        Kind::Namespace => namespace::get(state, name, document),
        Kind::ConfigMap | Kind::ServiceAccount => {
            stored().or_else(|| namespace::implied(state, kind, key))
        }
        Kind::Node => node::get(state, name, document),
        Kind::Lease => stored().or_else(|| node::lease(state, key)),
        Kind::APIService => api_service::get(state, name),
        Kind::ComponentStatus => component::get(state, name),
        _ => stored(),
    }
}

/// Returns a superset of the keys of a resource's objects, except for computed EndpointSlices.
pub(crate) fn keys(state: &State, resource: &Resource, scope: Option<&str>) -> BTreeSet<Key> {
    let kind = resource.kind;
    let computed = match kind {
        Kind::Deployment | Kind::DaemonSet | Kind::Job => workload::keys(state, kind, scope),
        Kind::ReplicaSet | Kind::ControllerRevision => revision::keys(state, kind, scope),
        Kind::Endpoints => document_keys(state, Kind::Service.key(), scope),
        Kind::PersistentVolume => storage::volume_keys(state),
        Kind::Namespace | Kind::ConfigMap | Kind::ServiceAccount => {
            namespace::keys(state, kind, scope)
        }
        Kind::Node | Kind::Lease => node::keys(state, kind, scope),
        Kind::APIService => api_service::keys(),
        Kind::ComponentStatus => component::keys(),
        _ => Vec::new(),
    };
    let stored = document_keys(state, resource.key(), scope);
    stored.into_iter().chain(computed).collect()
}

/// Returns a superset of the keys of the objects that changed.
pub(crate) fn changed_keys(delta: &Delta<'_>, resource: &Resource) -> BTreeSet<Key> {
    let kind = resource.kind;
    let affected = match kind {
        Kind::Deployment | Kind::StatefulSet | Kind::DaemonSet | Kind::Job | Kind::CronJob => {
            workload::affected(delta, kind)
        }
        Kind::ReplicaSet | Kind::ControllerRevision => revision::affected(delta, kind),
        Kind::ReplicationController => {
            let mut keys = workload::affected(delta, Kind::Deployment);
            keys.extend(delta.document_keys(Kind::Deployment.key()));
            keys
        }
        Kind::HorizontalPodAutoscaler => autoscaler::affected(delta),
        Kind::PodDisruptionBudget => budget::affected(delta),
        Kind::Service => service::affected(delta),
        Kind::Ingress => service::affected_ingresses(delta),
        Kind::Endpoints => Vec::from_iter(endpoints::affected(delta)),
        Kind::EndpointSlice => endpoints::affected_slices(delta),
        Kind::PersistentVolumeClaim => storage::affected_claims(delta),
        Kind::PersistentVolume => storage::affected_volumes(delta),
        Kind::ResourceQuota => quota::affected(delta),
        Kind::Namespace | Kind::ConfigMap | Kind::ServiceAccount => {
            namespace::affected(delta, kind)
        }
        Kind::Node | Kind::Lease => node::affected(delta, kind),
        _ => Vec::new(),
    };
    let stored = delta.document_keys(resource.key());
    stored.into_iter().chain(affected).collect()
}

/// Returns the objects that may have changed.
pub(crate) fn candidates(delta: &Delta<'_>, resource: &Resource) -> Vec<Change> {
    let keys = changed_keys(delta, resource).into_iter();
    let changes = keys.map(|(namespace, name)| Change {
        before: get(delta.before, resource, &namespace, &name),
        after: get(delta.after, resource, &namespace, &name),
    });
    changes.collect()
}
