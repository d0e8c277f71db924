//! Namespaces, and the objects that every namespace has without a document.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_kube_model::k8s;
use swarmr_kube_model::names::ROOT_CA;
use swarmr_spec::Timestamp;
use swarmr_spec::namespace::DEFAULT;
use swarmr_state::{Document, Namespace, State};

use crate::delta::{Delta, Key, covers, key};
use crate::json::{self, computed, condition};

/// The type, reason and message of each condition that reports a failure which swarmr cannot have.
const ABSENT_FAILURES: [[&str; 3]; 3] = [
    [
        "NamespaceDeletionDiscoveryFailure",
        "ResourcesDiscovered",
        "All resources successfully discovered",
    ],
    [
        "NamespaceDeletionGroupVersionParsingFailure",
        "ParsedGroupVersions",
        "All legacy kube types successfully parsed",
    ],
    [
        "NamespaceDeletionContentFailure",
        "ContentDeleted",
        "All content successfully deleted, may be waiting on finalization",
    ],
];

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
    let version = if let Some(deleted) = document.filter(|it| it.content.deleting) {
        let mut status = namespace.status();
        status.phase().set("Terminating");
        let conditions = deletion_conditions(state, name, deleted.meta.updated_at);
        status.conditions().set_unless_empty(conditions);
        // The conditions also change with the removal of a document, which leaves no version behind.
        state.index()
    } else {
        namespace.status().set(json!({"phase": "Active"}));
        let written = document.map_or(1, |it| it.meta.version);
        written.max(native.meta.version)
    };
    json::set_version(&mut object, version);
    Some(object)
}

/// Returns the conditions that name the objects and the finalizers for which a deleted namespace
/// waits, if there are any.
fn deletion_conditions(state: &State, name: &str, since: Timestamp) -> Vec<Value> {
    let mut resources = BTreeMap::<&str, u64>::new();
    let mut finalizers = BTreeMap::<String, u64>::new();
    for document in (state.deleting_documents()).filter(|it| it.key.namespace == name) {
        *resources.entry(&document.key.resource).or_default() += 1;
        for finalizer in k8s::metadata(&document.json()).finalizers() {
            *finalizers.entry(finalizer.to_owned()).or_default() += 1;
        }
    }
    if resources.is_empty() {
        return Vec::new();
    }
    let resources = resources.iter().map(|(resource, count)| {
        let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
        format!("{plural}.{group} has {count} resource instances")
    });
    let finalizers = finalizers
        .iter()
        .map(|(finalizer, count)| format!("{finalizer} in {count} resource instances"));
    let content = format!(
        "Some resources are remaining: {}",
        Vec::from_iter(resources).join(", ")
    );
    let holders = format!(
        "Some content in the namespace has finalizers remaining: {}",
        Vec::from_iter(finalizers).join(", ")
    );
    let absent = ABSENT_FAILURES
        .map(|[kind, reason, message]| condition(kind, "False", since, (reason, message)));
    let remaining = [
        ["NamespaceContentRemaining", "SomeResourcesRemain", &content],
        [
            "NamespaceFinalizersRemaining",
            "SomeFinalizersRemain",
            &holders,
        ],
    ];
    let remaining =
        remaining.map(|[kind, reason, message]| condition(kind, "True", since, (reason, message)));
    absent.into_iter().chain(remaining).collect()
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
    if kind == Kind::Namespace {
        let [old, new] = delta
            .states()
            .map(|it| it.deleting_documents().map(Arc::as_ptr));
        if old.ne(new) {
            let deleted = delta.after.deleting_documents();
            let deleted = deleted.filter(|it| it.key.resource == kind.key());
            affected.extend(deleted.map(|it| key_in(kind, &it.key.name)));
        }
    }
    if delta.changes_cluster() {
        affected.extend(keys(delta.after, kind, delta.scope));
    }
    affected
}
