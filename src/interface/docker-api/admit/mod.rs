//! Decodes and validates request bodies before anything is proposed. Performs no I/O.
//!
//! Docker's alternative spellings are normalized here, so that a spec that a client reads and sends
//! back unchanged is not a change. Unimplemented features are rejected by name.

pub(crate) mod build;
mod cluster;
mod destination;
mod file;
mod network;
mod oidc;
mod registry;
mod service;
mod user;
mod webhook;

use serde_json::Value;
use swarmr_http_server::error::ApiError;
use swarmr_spec::NodeSpec;
use swarmr_spec::validate::{self, Problem};

use crate::http::lenient::{decode, is_trivial, parse};

pub(crate) use cluster::{cluster, init, join};
pub(crate) use destination::{
    cluster_restore, destination, destination_update, without_credentials,
};
pub(crate) use file::{config, config_update, secret, secret_update};
pub(crate) use network::{local_network, network};
pub(crate) use oidc::{oidc, without_client_secret};
pub(crate) use registry::{registry, registry_name};
pub(crate) use service::{AdmittedService, decode_service, service, with_name};
pub(crate) use user::{user, user_update, without_password};
pub(crate) use webhook::webhook;

/// Decodes a node spec. Role and availability are required, because a client that omits one would
/// otherwise demote or activate the node.
pub(crate) fn node(body: &[u8]) -> Result<NodeSpec, ApiError> {
    let mut value = parse(body)?;
    refuse_swarmr_extension(&value)?;
    let mut problems = Vec::new();
    for (field, words) in [
        ("Role", ["worker", "manager"].as_slice()),
        ("Availability", ["active", "pause", "drain"].as_slice()),
    ] {
        if let Some(Value::String(word)) = value.get_mut(field) {
            word.make_ascii_lowercase();
        }
        let got = value.get(field).and_then(Value::as_str).unwrap_or_default();
        if !words.contains(&got) {
            problems.push(Problem {
                field: field.to_owned(),
                got: format!("{got:?}"),
                allowed: format!("expected {}", words.join(", ")),
                fix: "send the whole node spec".to_owned(),
            });
        }
    }
    if !problems.is_empty() {
        return Err(ApiError::invalid("node", problems));
    }
    let spec: NodeSpec = decode(value)?;
    let problems = validate::validate_node(&spec);
    if problems.is_empty() {
        Ok(spec)
    } else {
        Err(ApiError::invalid("node", problems))
    }
}

fn problem(field: &str, got: &str, allowed: &str) -> Problem {
    Problem {
        field: field.to_owned(),
        got: got.to_owned(),
        allowed: allowed.to_owned(),
        fix: String::new(),
    }
}

fn unknown_field(path: &str) -> String {
    format!(
        "{}: the field is unknown and has no effect",
        path.escape_debug()
    )
}

/// Rejects a `Swarmr` object in a spec that has no swarmr extensions.
fn refuse_swarmr_extension(value: &Value) -> Result<(), ApiError> {
    match value.get("Swarmr") {
        Some(extension) if !is_trivial(extension) => {
            let names: Vec<&str> = extension
                .as_object()
                .into_iter()
                .flat_map(serde_json::Map::keys)
                .map(String::as_str)
                .collect();
            Err(ApiError::not_built(&format!(
                "Swarmr settings {}",
                names.join(", ")
            )))
        }
        _ => Ok(()),
    }
}
