//! Decoders of request bodies: JSON, YAML and Kubernetes' protobuf.

mod json;
mod protobuf;
mod yaml;

use std::cell::Cell;

use serde_json::Value;

use crate::Status;

/// The nesting limit of a body. Later passes recurse once for each level, and stored documents are
/// read by `serde_json`, which stops at 128 levels. `managedFields` repeats an object 4 levels down.
pub const MAX_DEPTH: usize = 100;
/// The number of objects and list items in a body. Each can take a kilobyte once it has its
/// defaults, and only a few bytes in the request.
const MAX_PARTS: usize = 100_000;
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
    decoded.map_err(|why| {
        Status::bad_request(format!("cannot decode the request body as {format}: {why}"))
    })
}

/// The count of the objects and list items that were read from one body.
#[derive(Default)]
struct Parts(Cell<usize>);

impl Parts {
    fn add(&self) -> Result<(), String> {
        self.0.set(self.0.get() + 1);
        if self.0.get() > MAX_PARTS {
            return Err(format!(
                "it has more than {MAX_PARTS} objects and list items"
            ));
        }
        Ok(())
    }
}

fn too_deep() -> String {
    format!("values are nested more than {MAX_DEPTH} levels deep")
}
