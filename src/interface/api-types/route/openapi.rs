//! Generates the OpenAPI 3.1 description from the table of endpoints. The schemas of bodies are
//! derived from the Rust types.

use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};
use swarmr_spec::remote::ClientRole;

use super::Route;
use super::endpoint::{Endpoint, endpoints};
use super::operation::Operation;
use crate::ErrorBody;

/// Maps a path segment to the name of the path parameter that follows it.
const NAMES: [(&str, &str); 24] = [
    ("clients", "client"),
    ("configs", "config"),
    ("containers", "container"),
    ("distribution", "image"),
    ("exec", "exec"),
    ("images", "image"),
    ("namespaces", "namespace"),
    ("network-policies", "policy"),
    ("networks", "network"),
    ("nodes", "node"),
    ("operations", "operation"),
    ("plugins", "plugin"),
    ("registries", "registry"),
    ("releases", "release"),
    ("revisions", "revision"),
    ("secrets", "secret"),
    ("selector-services", "selector"),
    ("services", "service"),
    ("stacks", "stack"),
    ("tasks", "task"),
    ("tokens", "token"),
    ("users", "user"),
    ("volumes", "volume"),
    ("webhooks", "webhook"),
];

/// Returns the OpenAPI description as JSON. `api_version` is that of Docker's Engine API.
pub fn document(api_version: &str) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
    });
    let mut schemas = settings.into_generator();
    let mut paths: Map<String, Value> = Map::new();
    for endpoint in endpoints() {
        let request = Request::of(endpoint);
        let route = &request.route;
        let operation = match endpoint.describe() {
            _ if *route == Route::Unknown => continue,
            operation if route.proposes() => operation.with_idempotency_key(),
            operation if route.shows_state() => operation.with_stale_parameter(),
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
                api_version,
                api_version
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

/// An endpoint, with a name for each path parameter.
pub(super) struct Request {
    pub(super) method: &'static str,
    pub(super) role: ClientRole,
    pub(super) route: Route,
    segments: Vec<&'static str>,
}

impl Request {
    fn of(endpoint: &Endpoint) -> Self {
        let (method, pattern, role, _) = endpoint.rule;
        Self {
            method,
            role,
            route: endpoint.example_route(),
            segments: pattern.split('/').skip(1).collect(),
        }
    }

    /// Returns the name of the path parameter at a position, unless that segment is fixed.
    fn parameter(&self, position: usize) -> Option<&'static str> {
        let previous = self.segments[..position].last()?;
        let name = NAMES.iter().find(|(segment, _)| segment == previous);
        let is_parameter = self.segments[position].starts_with('{');
        is_parameter.then(|| name.map_or("name", |(_, name)| name))
    }

    /// Returns the names of the path parameters, and whether each may contain slashes.
    pub(super) fn parameters(&self) -> impl Iterator<Item = (&'static str, bool)> {
        let segments = self.segments.iter().enumerate();
        segments
            .filter_map(|(position, segment)| Some((self.parameter(position)?, *segment == "{..}")))
    }

    /// Returns the path as an OpenAPI template.
    fn template(&self) -> String {
        let segments = self.segments.iter().enumerate();
        let segments = segments.map(|(position, segment)| match self.parameter(position) {
            Some(name) => format!("/{{{name}}}"),
            None => format!("/{segment}"),
        });
        segments.collect()
    }

    /// Returns the unique operation ID, such as `get_services_service_logs`.
    pub(super) fn id(&self) -> String {
        let path = self
            .template()
            .replace(['{', '}'], "")
            .replace(['/', '.'], "_");
        format!("{}{path}", self.method.to_lowercase())
    }

    /// Returns the tag, such as `services`.
    pub(super) fn tag(&self) -> &'static str {
        let mut segments = self.segments.iter().copied();
        segments
            .find(|it| !matches!(*it, "swarmr" | "v1"))
            .unwrap_or_default()
    }
}
