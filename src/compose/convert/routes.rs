//! Converts the HTTP routes of services and selector services.

use swarmr_spec::routing::{BackendProtocol, HttpRoute, RouteTls};
use swarmr_spec::{ServiceSpec, parse};

use super::Scope;
use crate::fields::Fields;
use crate::node::{Node, Value};

/// Converts the value of the key `at`, a list of strings in command-line syntax and of maps.
pub(super) fn routes(scope: &Scope<'_>, at: &str, list: Node) -> Vec<HttpRoute> {
    let items = match list.value {
        Value::List(items) => items,
        Value::Null => Vec::new(),
        _ => {
            let message = format!("expected a list, got {}", list.kind());
            scope.findings.error(&list.place, at, message);
            Vec::new()
        }
    };
    let convert = |(index, item): (usize, Node)| route(scope, item, &format!("{at}[{index}]"));
    items.into_iter().enumerate().filter_map(convert).collect()
}

fn route(scope: &Scope<'_>, item: Node, at: &str) -> Option<HttpRoute> {
    let place = item.place.clone();
    let route = match item.as_text().map(str::parse::<HttpRoute>) {
        Some(Ok(route)) => route,
        Some(Err(error)) => {
            scope.findings.error(&place, at, error.to_string());
            return None;
        }
        None => long_form(Fields::new(item, at, scope.findings)),
    };
    for name in route.secrets() {
        if !scope.secrets.contains_key(name) {
            let message = format!(
                "{name:?} is not defined in the top-level \"secrets\": define it there, as external if it already \
                 exists"
            );
            scope.findings.error(&place, at, message);
        }
    }
    Some(route)
}

fn long_form(mut fields: Fields<'_>) -> HttpRoute {
    let max_body = fields.amount("max_body", parse::bytes);
    let protocol = fields.parsed("protocol", str::parse::<BackendProtocol>);
    let tls = fields.parsed("tls", str::parse::<RouteTls>);
    let route = HttpRoute {
        host: fields.text("host").unwrap_or_default(),
        path: fields.text("path").unwrap_or_default(),
        exact: fields.boolean("exact").unwrap_or(false),
        port: fields.number("port", "a port number").unwrap_or(0),
        protocol: protocol.unwrap_or_default(),
        weight: fields.number("weight", "a whole number"),
        sticky: fields.boolean("sticky").unwrap_or(false),
        strip_prefix: fields.boolean("strip_prefix").unwrap_or(false),
        basic_auth: fields.text("basic_auth"),
        allow: fields.strings("allow"),
        timeout: fields.duration("timeout"),
        idle_timeout: fields.duration("idle_timeout"),
        max_body_bytes: max_body.map(i64::unsigned_abs),
        tls: tls.unwrap_or_default(),
        redirect: fields.boolean("redirect"),
        ..HttpRoute::default()
    };
    fields.end();
    route
}

/// Replaces the file's secret names in all routes with those of the stack's objects. A label may
/// also name a secret that the file does not define, as it must for `docker stack deploy`.
pub(super) fn resolve_secrets(scope: &Scope<'_>, spec: &mut ServiceSpec) {
    spec.rename_route_secrets(|name| scope.secrets.get(name).map(|it| it.name.clone()));
}
