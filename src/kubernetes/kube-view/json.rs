//! Builders for the JSON of Kubernetes objects.

use serde_json::{Value, json};
use swarmr_kube_model::json::is_zero;
pub(crate) use swarmr_kube_model::json::{lookup, text};
use swarmr_kube_model::k8s::{self, checked};
use swarmr_kube_model::quantity::Quantity;
use swarmr_kube_model::{Kind, selector, time};
pub(crate) use swarmr_spec::kubernetes::hash;
use swarmr_spec::{Timestamp, kubernetes};
use swarmr_state::{Document, DocumentKey, State};

/// Converts a count that is missing when it is zero.
pub(crate) fn number(value: Option<i64>) -> u64 {
    checked(value).unwrap_or_default()
}

/// Formats the JSON of a label selector.
pub(crate) fn selector_text(value: k8s::LabelSelector<'_>) -> String {
    selector::from_json(value).map_or_else(|_| "<error>".to_owned(), |it| selector::to_text(&it))
}

pub(crate) fn stamp(at: Timestamp) -> Value {
    time::format(at).into()
}

pub(crate) fn cpu(nano_cpus: i64) -> Value {
    let milli = nano_cpus.saturating_add(999_999) / 1_000_000;
    Quantity::from_milli(milli).to_string().into()
}

/// Formats a size in the shorter of the binary and the decimal notation, which is most likely the
/// one in which it was written.
pub(crate) fn bytes(bytes: i64) -> Value {
    let binary = Quantity::from_bytes(bytes).to_string();
    let decimal = (bytes.checked_mul(1000)).map(|it| Quantity::from_milli(it).to_string());
    let shorter = decimal.filter(|it| it.len() < binary.len());
    shorter.unwrap_or(binary).into()
}

/// Removes the fields that Kubernetes omits when they are empty, except those in `required`.
pub(crate) fn compact(mut object: Value, required: &[&str]) -> Value {
    if let Value::Object(fields) = &mut object {
        fields.retain(|key, value| !is_zero(value) || required.contains(&key.as_str()));
    }
    object
}

pub(crate) fn remove(object: &mut Value, key: &str) {
    if let Value::Object(fields) = object {
        fields.remove(key);
    }
}

/// Sets the version of an object that last changed at log index `index`.
pub(crate) fn set_version(object: &mut Value, index: u64) {
    k8s::Object::edit(object)
        .metadata()
        .resource_version()
        .set(version(index));
}

pub(crate) fn version(index: u64) -> String {
    index.saturating_mul(2).to_string()
}

pub(crate) fn document<'a>(
    state: &'a State,
    kind: Kind,
    namespace: &str,
    name: &str,
) -> Option<&'a Document> {
    let key = DocumentKey::new(kind.key(), namespace, name);
    state.document(&key).map(AsRef::as_ref)
}

/// Returns a document as it is stored, with its version.
pub(crate) fn stored(document: &Document) -> Value {
    let mut object = document.json();
    set_version(&mut object, document.meta.version);
    object
}

/// Returns the type and metadata of an object that has no document.
pub(crate) fn computed(
    kind: Kind,
    namespace: &str,
    name: &str,
    uid: &str,
    created_at: Timestamp,
) -> Value {
    let resource = kind.resource();
    let mut metadata = json!({"name": name, "uid": uid, "creationTimestamp": stamp(created_at)});
    if resource.namespaced {
        k8s::ObjectMeta::edit(&mut metadata)
            .namespace()
            .set(namespace);
    }
    json!({"apiVersion": resource.api_version(), "kind": resource.kind_name, "metadata": metadata})
}

/// Returns a UID that is the same on every manager, for an object that has no document.
pub(crate) fn derived_uid(parts: &[&str]) -> String {
    kubernetes::uid(hash(parts))
}

/// Returns the owner references of an object that the given one controls.
pub(crate) fn controlled_by(kind: Kind, name: &str, uid: &str) -> Value {
    let resource = kind.resource();
    json!([{
        "apiVersion": resource.api_version(),
        "kind": resource.kind_name,
        "name": name,
        "uid": uid,
        "controller": true,
        "blockOwnerDeletion": true,
    }])
}

pub(crate) const fn condition_status(holds: bool) -> &'static str {
    if holds { "True" } else { "False" }
}

/// Returns an entry of `status.conditions`.
pub(crate) fn condition(
    kind: &str,
    status: &str,
    since: Timestamp,
    (reason, message): (&str, &str),
) -> Value {
    let condition = json!({
        "type": kind,
        "status": status,
        "lastTransitionTime": stamp(since),
        "reason": reason,
        "message": message,
    });
    compact(condition, &[])
}

pub(crate) fn remove_annotation(object: &mut Value, key: &str) {
    let mut object = k8s::Object::edit(object);
    let mut metadata = object.metadata();
    let mut annotations = metadata.annotations().take();
    remove(&mut annotations, key);
    metadata.annotations().set_unless_empty(annotations);
}

pub(crate) fn write(out: &mut Vec<u8>, value: &impl serde::Serialize) {
    serde_json::to_writer(out, value).expect("views have only string keys");
}
