//! The annotation of client-side apply, which lets `kubectl apply` switch to server-side apply and back.

use serde_json::Value;

use super::compare::compare;
use super::field_set::FieldSet;
use super::structure::fields_of;
use crate::json::{entries, text};
use crate::k8s;
use crate::schema::Schema;

/// The only manager that takes over from client-side apply.
pub(super) const MANAGER: &str = "kubectl";
const ANNOTATION: &str = "kubectl.kubernetes.io/last-applied-configuration";
const ANNOTATIONS_BYTES_MAX: usize = 256 << 10;

/// Returns the fields that still have the values that client-side apply gave them. Changing them is no
/// conflict.
pub(super) fn unchanged_fields(live: &Value, schema: Schema<'_>) -> FieldSet {
    let applied = serde_json::from_str::<Value>(k8s::metadata(live).annotations().get(ANNOTATION));
    let Some(applied) = (applied.ok())
        .filter(|it| k8s::Object::new(it).api_version() == k8s::Object::new(live).api_version())
    else {
        return FieldSet::default();
    };
    let difference = compare(Some(&applied), Some(live), schema);
    let mut fields = fields_of(&applied, schema);
    fields.subtract(&difference.changed);
    fields.subtract(&difference.removed);
    fields
}

/// Stores the configuration in the annotation, if the object has one.
pub(super) fn refresh(object: &mut Value, configuration: &Value) {
    let path = "/metadata/annotations";
    let annotations = object.pointer_mut(path);
    let Some(annotations) = annotations.filter(|it| !text(&it[ANNOTATION]).is_empty()) else {
        return;
    };
    let mut applied = configuration.clone();
    if let Some(Value::Object(own)) = applied.pointer_mut(path) {
        own.remove(ANNOTATION);
    }
    annotations[ANNOTATION] = format!("{applied}\n").into();
    let sizes = entries(annotations).map(|(key, value)| key.len() + text(value).len());
    if sizes.sum::<usize>() > ANNOTATIONS_BYTES_MAX
        && let Value::Object(annotations) = annotations
    {
        annotations.remove(ANNOTATION);
    }
}
