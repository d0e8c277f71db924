//! Decoders of request bodies: JSON, YAML and Kubernetes' protobuf.

mod json;
mod protobuf;
mod yaml;

use serde_json::Value;
use std::borrow::Cow;
use swarmr_spec::budget::{Budget, BudgetExceeded, ITEM_BYTES};

use crate::Status;

/// The nesting limit of a body. Later passes recurse once for each level, and stored documents are
/// read by `serde_json`, which stops at 128 levels. `managedFields` repeats an object 4 levels down.
pub const MAX_DEPTH: usize = 100;
/// The number of duplicate keys that are reported.
const MAX_DUPLICATES: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decoded {
    pub value: Value,
    /// The paths of keys that occur more than once. The last value is the one kept.
    pub duplicates: Vec<String>,
}

/// Decodes a body by its `Content-Type`, which may be that of a patch. An empty one means JSON.
pub fn body(content_type: &str, bytes: &[u8]) -> Result<Decoded, Status> {
    body_within(content_type, bytes, &Budget::default())
}

/// Like [`body`], and charges `budget` for the result.
pub fn body_within(content_type: &str, bytes: &[u8], budget: &Budget) -> Result<Decoded, Status> {
    let media = content_type.split(';').next().unwrap_or_default();
    let (format, decoded) = match media.trim().to_ascii_lowercase().as_str() {
        ""
        | "application/json"
        | "application/json-patch+json"
        | "application/merge-patch+json"
        | "application/strategic-merge-patch+json" => ("JSON", json::decode(bytes)),
        // Clients send JSON under these types too, and its parser is much faster.
        "application/yaml" | "application/apply-patch+yaml" => {
            ("YAML", json::decode(bytes).or_else(|_| yaml::decode(bytes)))
        }
        "application/vnd.kubernetes.protobuf" => ("protobuf", protobuf::decode(bytes)),
        _ => {
            let message = "the body of the request was in an unknown format - accepted media types \
                           include: application/json, application/yaml, \
                           application/vnd.kubernetes.protobuf";
            return Err(Status::new(415, "UnsupportedMediaType", message));
        }
    };
    let decoded = decoded.map_err(|why| {
        Status::bad_request(format!("cannot decode the request body as {format}: {why}"))
    })?;
    budget.charge_value(&decoded.value)?;
    Ok(decoded)
}

/// The reason why a body is not valid in its format.
#[derive(Debug, thiserror::Error)]
enum DecodeError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Utf8(#[from] std::str::Utf8Error),
    #[error(transparent)]
    Budget(#[from] BudgetExceeded),
    #[error("{0}")]
    Malformed(Cow<'static, str>),
    #[error("line {line}: {error}")]
    AtLine { line: usize, error: Box<Self> },
}

impl DecodeError {
    fn at_line(self, line: usize) -> Self {
        Self::AtLine {
            line: line.max(1),
            error: Box::new(self),
        }
    }
}

fn malformed(why: impl Into<Cow<'static, str>>) -> DecodeError {
    DecodeError::Malformed(why.into())
}

/// Ends one attempt to decode a body once its structure alone exceeds a request's budget.
#[derive(Default)]
struct DecodeBudget(Budget);

impl DecodeBudget {
    fn add_item(&self) -> Result<(), BudgetExceeded> {
        self.0.charge_bytes(ITEM_BYTES)
    }

    /// Counts a new entry of an object that has `count` so far.
    fn add_entry(&self, key: &str, count: usize) -> Result<(), BudgetExceeded> {
        self.0.charge_entry(key, count)
    }
}

fn too_deep() -> String {
    format!("values are nested more than {MAX_DEPTH} levels deep")
}
