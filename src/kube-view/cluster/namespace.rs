//! Namespaces, and the objects that every namespace has without a document.

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_kube_model::k8s;
use swarmr_kube_model::names::ROOT_CA;
use swarmr_spec::Timestamp;
use swarmr_spec::namespace::DEFAULT;
use swarmr_state::{Document, Namespace, State};

use crate::delta::{Delta, Key, covers, key};
use crate::json::{self, computed};

/// Returns the key of the object of a kind that exists because a namespace does.
fn key_in(kind: Kind, namespace: &str) -> Key {
    match kind {
        Kind::ConfigMap => key(namespace, ROOT_CA),
        Kind::ServiceAccount => key(namespace, "default"),
        _ => key("", namespace),
    }
}

fn view_without_document(state: &State, kind: Kind, namespace: &Namespace) -> Value {
    let cluster = state.cluster();
    let created_at = match namespace.name() {
        DEFAULT => cluster.map_or(Timestamp::default(), |it| it.meta.created_at),
        _ => namespace.meta.created_at,
    };
    let uid = state.implied_uid(kind.key(), namespace);
    let key = key_in(kind, namespace.name());
    computed(kind, &key.0, &key.1, &uid, created_at)
}

pub(crate) fn get(state: &State, name: &str, document: Option<&Document>) -> Option<Value> {
    let native = state.namespace(name)?;
    let mut object = document.map_or_else(
        || view_without_document(state, Kind::Namespace, native),
        Document::json,
    );
    let mut namespace = k8s::Namespace::edit(&mut object);
    namespace.metadata().labels().set(json!(native.spec.labels));
    namespace
        .metadata()
        .labels()
        .insert("kubernetes.io/metadata.name", name);
    if document.is_none() {
        namespace.spec().finalizers().push("kubernetes".into());
    }
    let is_deleting = document.is_some_and(|it| it.content.deleting);
    namespace
        .status()
        .set(json!({"phase": if is_deleting { "Terminating" } else { "Active" }}));
    let written = document.map_or(1, |it| it.meta.version);
    json::set_version(&mut object, written.max(native.meta.version));
    Some(object)
}

/// Returns a namespace's ServiceAccount `default`, or its ConfigMap of the trusted roots.
pub(crate) fn implied(state: &State, kind: Kind, (namespace, name): (&str, &str)) -> Option<Value> {
    let native = state
        .namespace(namespace)
        .filter(|_| key_in(kind, namespace).1 == name)?;
    let mut object = view_without_document(state, kind, native);
    let mut version = native.meta.version.max(1);
    if kind == Kind::ConfigMap {
        k8s::ConfigMap::edit(&mut object)
            .data()
            .set(json!({"ca.crt": state.cluster_ca()}));
        version = version.max(state.cluster().map_or(0, |it| it.meta.version));
    }
    json::set_version(&mut object, version);
    Some(object)
}

pub(crate) fn keys(state: &State, kind: Kind, scope: Option<&str>) -> Vec<Key> {
    let namespaces = state.namespaces().filter(|it| covers(scope, it.name()));
    namespaces.map(|it| key_in(kind, it.name())).collect()
}

pub(crate) fn affected(delta: &Delta<'_>, kind: Kind) -> Vec<Key> {
    let changed = delta.after.changed_namespaces(delta.before);
    let changed = changed.filter_map(|(old, new)| old.or(new));
    let changed = changed.filter(|it| covers(delta.scope, it.name()));
    let mut affected = Vec::from_iter(changed.map(|it| key_in(kind, it.name())));
    if delta.changes_cluster() {
        affected.extend(keys(delta.after, kind, delta.scope));
    }
    affected
}
