//! Access to the metadata of Kubernetes objects, and their resource versions.

use serde::{Serialize, Serializer};
use serde_json::{Map, Value};
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, Resource, Status, convert};
use swarmr_state::DocumentKey;

/// An object whose fields in `first` are written in that order, before the others.
struct Ordered<'a> {
    value: &'a Value,
    first: &'static [&'static str],
}

impl Serialize for Ordered<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Some(fields) = self.value.as_object().filter(|_| !self.first.is_empty()) else {
            return self.value.serialize(serializer);
        };
        let rank = |name: &str| self.first.iter().position(|it| *it == name);
        let mut fields = Vec::from_iter(fields);
        fields.sort_by_key(|(name, _)| rank(name).unwrap_or(usize::MAX));
        serializer.collect_map(fields.into_iter().map(|(name, value)| {
            let first: &[&str] = match name.as_str() {
                "details" => &["name", "group", "kind", "uid"],
                _ => &[],
            };
            (name, Self { value, first })
        }))
    }
}

/// Writes an object's type first, and a `Status` exactly as Kubernetes does. Clients show and
/// compare that text.
pub(crate) fn to_json(value: &Value) -> Vec<u8> {
    let first: &[&str] = match k8s::Object::new(value).kind() {
        "Status" => &[
            "kind",
            "apiVersion",
            "metadata",
            "status",
            "message",
            "reason",
            "details",
        ],
        _ => &["kind", "apiVersion"],
    };
    serde_json::to_vec(&Ordered { value, first }).unwrap_or_default()
}

/// Sets the field at `path` and creates its parents, or removes it if `value` is null.
pub(crate) fn set(object: &mut Value, path: &[&str], value: Value) {
    let Some((first, rest)) = path.split_first() else {
        *object = value;
        return;
    };
    if !value.is_null() && !object.is_object() {
        *object = Map::new().into();
    }
    let Some(fields) = object.as_object_mut() else {
        return;
    };
    match (fields.get_mut(*first), value) {
        (Some(_), Value::Null) if rest.is_empty() => drop(fields.remove(*first)),
        (Some(field), value) => set(field, rest, value),
        (None, Value::Null) => {}
        (None, value) => set(fields.entry(*first).or_insert(Value::Null), rest, value),
    }
}

pub(crate) fn finalizers(object: &Value) -> Vec<String> {
    k8s::metadata(object).finalizers().to_strings()
}

pub(crate) fn has_finalizer(object: &Value, finalizer: &str) -> bool {
    k8s::metadata(object).finalizers().any(|it| it == finalizer)
}

pub(crate) fn remove_finalizer(object: &mut Value, finalizer: &str) {
    let mut rest = finalizers(object);
    rest.retain(|it| it != finalizer);
    k8s::Object::edit(object)
        .metadata()
        .finalizers()
        .set_unless_empty(rest);
}

pub(crate) fn key_of(resource: &Resource, object: &Value) -> DocumentKey {
    let namespace = k8s::metadata(object).namespace();
    let name = k8s::metadata(object).name();
    DocumentKey::new(resource.key(), namespace, name)
}

/// Returns whether objects of this resource may be stored in another API version.
pub(crate) fn needs_conversion(resource: &Resource) -> bool {
    resource.kind == Kind::Custom || {
        let stored = resource.kind.resource();
        stored.group != resource.group || stored.version != resource.version
    }
}

/// Converts a view to the API version of `resource`.
pub(crate) fn from_storage(resource: &Resource, mut object: Value) -> Value {
    if needs_conversion(resource) {
        convert::from_storage(resource, &mut object);
    }
    object
}

/// Returns the version of an object that was written by the log entry `index`.
pub(crate) fn object_version(index: u64) -> String {
    (2 * index).to_string()
}

/// Returns the version of a list that includes all changes of the log entry `index`.
pub(crate) const fn list_version(index: u64) -> u64 {
    2 * index + 1
}

/// Parses a resource version. An empty one is `None`.
pub(crate) fn parse_version(text: &str) -> Result<Option<u64>, Status> {
    let parsed = (!text.is_empty()).then(|| text.parse()).transpose();
    parsed.map_err(|_| {
        Status::bad_request(format!(
            "invalid resource version: resourceVersion: Invalid value: {text:?}: expected the \
             resourceVersion of an object or a list"
        ))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn setting_a_field_creates_its_parents_and_removing_one_does_not() {
        let mut object = json!({"spec": 1});
        set(&mut object, &["spec", "a", "b"], json!(2));
        set(&mut object, &["status", "a"], Value::Null);
        assert_eq!(object, json!({"spec": {"a": {"b": 2}}}));
        set(&mut object, &["spec", "a", "b"], Value::Null);
        assert_eq!(object, json!({"spec": {"a": {}}}));
    }

    #[test]
    fn removing_the_last_finalizer_removes_the_list() {
        let mut object = json!({"metadata": {"finalizers": ["a", "b"]}});
        remove_finalizer(&mut object, "a");
        assert!(has_finalizer(&object, "b") && !has_finalizer(&object, "a"));
        remove_finalizer(&mut object, "b");
        assert_eq!(object, json!({"metadata": {}}));
    }
}
