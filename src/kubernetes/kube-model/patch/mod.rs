//! JSON patch, JSON merge patch and strategic merge patch. Server-side apply is in [`crate::managed`].

mod operations;
mod order;
mod strategic;
#[cfg(test)]
mod tests;

use serde_json::Value;
use swarmr_spec::budget::Budget;

use crate::{Kind, Resource, Status};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PatchType {
    Json,
    Merge,
    Strategic,
    Apply,
}

impl PatchType {
    pub fn from_content_type(content_type: &str) -> Option<Self> {
        let media_type = content_type.split(';').next()?.trim();
        match media_type.to_ascii_lowercase().as_str() {
            "application/json-patch+json" => Some(Self::Json),
            "application/merge-patch+json" => Some(Self::Merge),
            "application/strategic-merge-patch+json" => Some(Self::Strategic),
            "application/apply-patch+yaml" => Some(Self::Apply),
            _ => None,
        }
    }
}

/// Returns the patched object, which must then be pruned, completed and validated like a new one.
pub fn apply(
    resource: &Resource,
    kind: PatchType,
    current: &Value,
    patch: &Value,
) -> Result<Value, Status> {
    apply_within(resource, kind, current, patch, &Budget::default())
}

/// Like [`apply`], and charges `budget` for copies and for merging lists.
pub fn apply_within(
    resource: &Resource,
    kind: PatchType,
    current: &Value,
    patch: &Value,
    budget: &Budget,
) -> Result<Value, Status> {
    let mut object = current.clone();
    match (kind, patch) {
        (PatchType::Json, _) => operations::apply(&mut object, patch, budget)?,
        // A custom resource's schema has no merge keys.
        (PatchType::Strategic, _) if resource.kind == Kind::Custom => {
            let message = "the body of the request was in an unknown format - accepted media types \
                           include: application/json-patch+json, application/merge-patch+json, \
                           application/apply-patch+yaml";
            return Err(Status::new(415, "UnsupportedMediaType", message));
        }
        (PatchType::Merge, Value::Object(_)) => json_patch::merge(&mut object, patch),
        (PatchType::Strategic, Value::Object(patch)) => {
            if let Value::Object(object) = &mut object {
                strategic::merge_map(object, patch, Some(resource.schema()), budget)?;
            }
        }
        (PatchType::Merge | PatchType::Strategic, _) => {
            return Err(Status::bad_request(
                "error decoding patch: a merge patch must be a JSON object",
            ));
        }
        (PatchType::Apply, _) => {
            return Err(Status::bad_request(
                "server-side apply needs a field manager",
            ));
        }
    }
    if object.is_object() {
        Ok(object)
    } else {
        Err(Status::bad_request(
            "the patch replaces the object with a value that is not an object",
        ))
    }
}
