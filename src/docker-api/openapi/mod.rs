//! Generates the OpenAPI 3.1 description from the code. The authorization table lists the requests
//! and the roles they need, `route` maps each request to its handler, and the body schemas are
//! derived from the Rust types. Performs no I/O.

mod describe;
mod families;
mod operation;
mod paths;

use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};
use swarmr_api_types::ErrorBody;

use self::operation::Operation;
use self::paths::Request;
use crate::HandlerResult;
use crate::http::query::ApiVersion;
use crate::http::reply;

/// Handles `GET /swarmr/v1/openapi.json`.
pub(crate) fn answer() -> HandlerResult {
    reply::ok(&document())
}

/// Returns the OpenAPI description as JSON.
pub fn document() -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
    });
    let mut schemas = settings.into_generator();
    let mut paths: Map<String, Value> = Map::new();
    for request in swarmr_access::rules().flat_map(Request::of) {
        let route = request.route();
        let operation = match describe::describe(&route) {
            operation if route.proposes() => operation.changes_the_cluster(),
            operation if route.shows_state() => operation.shows_the_cluster(),
            operation => operation,
        };
        let path = paths.entry(request.template()).or_insert_with(|| json!({}));
        path[request.method.to_lowercase()] = operation.render(&request, &mut schemas);
    }
    let error = schemas.subschema_for::<ErrorBody>();
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "swarmr",
            "version": env!("CARGO_PKG_VERSION"),
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
            "description": format!(
                "Docker's Engine API {}, plus swarmr's own endpoints under /swarmr/v1. Any path may have a version \
                 prefix, as in /v{}/services. x-swarmr-role is the minimum role that a remote client needs; any user \
                 with access to the daemon's socket is an admin. Operations marked x-swarmr-engine, and requests that \
                 are not listed, are forwarded to a node's engine.",
                ApiVersion::OURS,
                ApiVersion::OURS
            )
        },
        "servers": [{"url": "/"}],
        "paths": paths,
        "components": {
            "schemas": schemas.take_definitions(true),
            "responses": {
                Operation::ERROR: {
                    "description": "The request failed. The message contains the reason.",
                    "content": {"application/json": {"schema": error}}
                }
            }
        }
    })
}

#[cfg(test)]
mod tests;
