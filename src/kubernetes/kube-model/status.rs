//! Errors in the form and with the texts that Kubernetes' clients expect.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::{Value, json};
use swarmr_spec::budget::{BudgetExceeded, ERROR_MESSAGE_BYTES, shorten};

use crate::Resource;

/// The number of field errors in one response. A large invalid body could otherwise cause a much
/// larger response.
pub(crate) const MAX_CAUSES: usize = 100;
/// The number of characters of a value that an error repeats.
const MAX_SHOWN: usize = 4096;
/// The sizes of a field error's path and message, and of an object's name in the details.
pub(crate) const MAX_PATH_BYTES: usize = 1 << 10;
const MAX_MESSAGE_BYTES: usize = 8 << 10;

/// A failed request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Status {
    pub code: u16,
    pub reason: String,
    pub message: String,
    /// Null if there are none.
    pub details: Value,
}

impl Status {
    pub fn new(code: u16, reason: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            code,
            reason: reason.into(),
            message: shortened(message, ERROR_MESSAGE_BYTES),
            details: Value::Null,
        }
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(400, "BadRequest", message)
    }

    pub fn not_found(resource: &Resource, name: &str) -> Self {
        let message = format!("{} {name:?} not found", plural(resource));
        Self::new(404, "NotFound", message).with_details(resource, &resource.plural, name)
    }

    pub fn already_exists(resource: &Resource, name: &str) -> Self {
        let message = format!("{} {name:?} already exists", plural(resource));
        Self::new(409, "AlreadyExists", message).with_details(resource, &resource.plural, name)
    }

    pub fn conflict(resource: &Resource, name: &str, why: impl Into<String>) -> Self {
        let plural = plural(resource);
        let why = why.into();
        let message = format!("Operation cannot be fulfilled on {plural} {name:?}: {why}");
        Self::new(409, "Conflict", message).with_details(resource, &resource.plural, name)
    }

    /// `name` is empty for a collection.
    pub fn forbidden(resource: &Resource, name: &str, why: impl Into<String>) -> Self {
        let plural = plural(resource);
        let why = why.into();
        let message = match name {
            "" => format!("{plural} is forbidden: {why}"),
            _ => format!("{plural} {name:?} is forbidden: {why}"),
        };
        Self::new(403, "Forbidden", message).with_details(resource, &resource.plural, name)
    }

    pub fn invalid(resource: &Resource, name: &str, mut errors: Vec<FieldError>) -> Self {
        errors.truncate(MAX_CAUSES);
        let mut seen = BTreeSet::new();
        let mut texts = Vec::from_iter(errors.iter().map(FieldError::to_string));
        texts.retain(|text| seen.insert(text.clone()));
        let list = match texts.as_slice() {
            [only] => only.clone(),
            _ => format!("[{}]", texts.join(", ")),
        };
        let kind = qualified(&resource.kind_name, &resource.group);
        let message = format!("{kind} {name:?} is invalid: {list}");
        let mut status =
            Self::new(422, "Invalid", message).with_details(resource, &resource.kind_name, name);
        status.details["causes"] = errors
            .iter()
            .map(|it| json!({"reason": it.reason, "message": it.message, "field": it.path}))
            .collect();
        status
    }

    /// Names the object that the error is about.
    #[must_use]
    pub fn with_details(mut self, resource: &Resource, kind: &str, name: &str) -> Self {
        let details = [("name", name), ("group", &resource.group), ("kind", kind)];
        let present = details.into_iter().filter(|(_, it)| !it.is_empty());
        self.details = present
            .map(|(key, it)| (key, shortened(it, MAX_PATH_BYTES)))
            .collect();
        self
    }

    pub fn to_json(&self) -> Value {
        let mut status = json!({
            "kind": "Status",
            "apiVersion": "v1",
            "metadata": {},
            "status": "Failure",
            "message": self.message,
            "code": self.code,
        });
        if !self.reason.is_empty() {
            status["reason"] = self.reason.as_str().into();
        }
        if !self.details.is_null() {
            status["details"] = self.details.clone();
        }
        status
    }
}

impl From<BudgetExceeded> for Status {
    fn from(error: BudgetExceeded) -> Self {
        Self::new(
            413,
            "RequestEntityTooLarge",
            format!("Request entity too large: {error}"),
        )
    }
}

pub(crate) fn shortened(text: impl Into<String>, bytes: usize) -> String {
    let mut text = text.into();
    shorten(&mut text, bytes);
    text
}

fn plural(resource: &Resource) -> String {
    qualified(&resource.plural, &resource.group)
}

pub(crate) fn qualified(name: &str, group: &str) -> String {
    match group {
        "" => name.to_owned(),
        _ => format!("{name}.{group}"),
    }
}

/// One cause of a 422 response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldError {
    /// Such as `spec.containers[0].image`.
    pub path: String,
    /// Such as `FieldValueRequired`.
    pub reason: &'static str,
    pub message: String,
}

impl FieldError {
    pub(crate) fn new(
        path: impl Into<String>,
        reason: &'static str,
        summary: &str,
        detail: &str,
    ) -> Self {
        let message = match detail {
            "" => summary.to_owned(),
            _ => format!("{summary}: {detail}"),
        };
        Self {
            path: shortened(path, MAX_PATH_BYTES),
            reason,
            message: shortened(message, MAX_MESSAGE_BYTES),
        }
    }

    pub fn required(path: impl Into<String>, detail: impl Into<String>) -> Self {
        Self::new(path, "FieldValueRequired", "Required value", &detail.into())
    }

    pub fn invalid(path: impl Into<String>, value: &Value, detail: impl Into<String>) -> Self {
        let summary = format!("Invalid value: {}", display_value(value));
        Self::new(path, "FieldValueInvalid", &summary, &detail.into())
    }

    pub fn forbidden(path: impl Into<String>, detail: impl Into<String>) -> Self {
        Self::new(path, "FieldValueForbidden", "Forbidden", &detail.into())
    }

    pub fn unsupported(path: impl Into<String>, value: &Value, supported: &[&str]) -> Self {
        let quoted = Vec::from_iter(supported.iter().map(|it| format!("{it:?}")));
        let detail = match quoted.as_slice() {
            [] => String::new(),
            _ => format!("supported values: {}", quoted.join(", ")),
        };
        let summary = format!("Unsupported value: {}", display_value(value));
        Self::new(path, "FieldValueNotSupported", &summary, &detail)
    }

    pub fn duplicate(path: impl Into<String>, value: &Value) -> Self {
        Self::new(
            path,
            "FieldValueDuplicate",
            "Duplicate value",
            &display_value(value),
        )
    }

    pub fn not_found(path: impl Into<String>, value: &Value) -> Self {
        Self::new(
            path,
            "FieldValueNotFound",
            "Not found",
            &display_value(value),
        )
    }

    pub fn too_long(path: impl Into<String>, limit: usize) -> Self {
        let unit = if limit == 1 { "byte" } else { "bytes" };
        let detail = format!("may not be more than {limit} {unit}");
        Self::new(path, "FieldValueTooLong", "Too long", &detail)
    }

    pub fn too_many(path: impl Into<String>, count: usize, limit: usize) -> Self {
        let unit = if limit == 1 { "item" } else { "items" };
        let detail = format!("{count}: must have at most {limit} {unit}");
        Self::new(path, "FieldValueTooMany", "Too many", &detail)
    }
}

fn display_value(value: &Value) -> String {
    let mut text = value.to_string();
    if let Some((end, _)) = text.char_indices().nth(MAX_SHOWN) {
        text.replace_range(end.., "...");
    }
    text
}

impl fmt::Display for FieldError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path, self.message)
    }
}
