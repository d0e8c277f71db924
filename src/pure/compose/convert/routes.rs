//! Converts the HTTP routes of services and selector services.

use swarmr_spec::routing::{
    AcmeChallenge, BackendProtocol, BackendTls, ForwardAuth, HeaderChanges, Hsts, HttpRoute,
    RateLimit, RouteRedirect, RouteTls,
};
use swarmr_spec::selector::SelectorServiceSpec;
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
    let challenge = fields.parsed("challenge", str::parse::<AcmeChallenge>);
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
        challenge: challenge.unwrap_or_default(),
        redirect_to: redirect(&mut fields),
        request_headers: headers(&mut fields, "request_headers"),
        response_headers: headers(&mut fields, "response_headers"),
        hsts: hsts(&mut fields),
        compress: fields.boolean("compress").unwrap_or(false),
        rate_limit: rate_limit(&mut fields),
        forward_auth: forward_auth(&mut fields),
        backend_tls: backend_tls(&mut fields),
        ..HttpRoute::default()
    };
    fields.end();
    route
}

/// Returns whether an option has a single value, as in the command-line syntax, instead of a map.
fn is_short(route: &Fields<'_>, key: &str) -> bool {
    route.peek(key).is_some_and(|it| it.as_text().is_some())
}

fn redirect(route: &mut Fields<'_>) -> Option<RouteRedirect> {
    if is_short(route, "redirect_to") {
        return Some(RouteRedirect {
            target: route.text("redirect_to")?,
            ..RouteRedirect::default()
        });
    }
    let mut fields = route.inner("redirect_to")?;
    let redirect = RouteRedirect {
        target: fields.text("target").unwrap_or_default(),
        status: fields.number("status", "a status such as 301"),
        drop_path: fields.boolean("drop_path").unwrap_or(false),
        ..RouteRedirect::default()
    };
    fields.end();
    Some(redirect)
}

fn headers(route: &mut Fields<'_>, key: &'static str) -> HeaderChanges {
    let Some(mut fields) = route.inner(key) else {
        return HeaderChanges::default();
    };
    let changes = HeaderChanges {
        set: fields.pairs("set").into_iter().collect(),
        remove: fields.strings("remove"),
        ..HeaderChanges::default()
    };
    fields.end();
    changes
}

fn hsts(route: &mut Fields<'_>) -> Option<Hsts> {
    if is_short(route, "hsts") {
        return route.boolean("hsts")?.then(Hsts::default);
    }
    let mut fields = route.inner("hsts")?;
    let hsts = Hsts {
        max_age: fields.duration("max_age"),
        subdomains: fields.boolean("subdomains").unwrap_or(false),
        preload: fields.boolean("preload").unwrap_or(false),
        ..Hsts::default()
    };
    fields.end();
    Some(hsts)
}

fn rate_limit(route: &mut Fields<'_>) -> Option<RateLimit> {
    if is_short(route, "rate_limit") {
        return route.parsed("rate_limit", str::parse::<RateLimit>);
    }
    let mut fields = route.inner("rate_limit")?;
    let limit = RateLimit {
        requests: fields.number("requests", "a whole number").unwrap_or(0),
        period: fields.duration("period"),
        burst: fields.number("burst", "a whole number"),
        ..RateLimit::default()
    };
    fields.end();
    Some(limit)
}

fn forward_auth(route: &mut Fields<'_>) -> Option<ForwardAuth> {
    if is_short(route, "forward_auth") {
        return route.parsed("forward_auth", str::parse::<ForwardAuth>);
    }
    let mut fields = route.inner("forward_auth")?;
    let auth = ForwardAuth {
        service: fields.text("service").unwrap_or_default(),
        port: fields.number("port", "a port number").unwrap_or(0),
        path: fields.text("path").unwrap_or_default(),
        headers: fields.strings("headers"),
        ..ForwardAuth::default()
    };
    fields.end();
    Some(auth)
}

fn backend_tls(route: &mut Fields<'_>) -> Option<BackendTls> {
    if is_short(route, "backend_tls") {
        return route.parsed("backend_tls", str::parse::<BackendTls>);
    }
    let mut fields = route.inner("backend_tls")?;
    let tls = BackendTls {
        ca: fields.text("ca"),
        insecure: fields.boolean("insecure").unwrap_or(false),
        server_name: fields.text("server_name"),
        ..BackendTls::default()
    };
    fields.end();
    Some(tls)
}

/// Returns the full name of one of the file's services, or of the service whose tasks it runs in.
/// Any other name is that of a service outside the stack.
pub(super) fn auth_service(scope: &Scope<'_>, name: &str) -> Option<String> {
    let owner = scope.owners.get(name).map_or(name, String::as_str);
    scope.services.contains(name).then(|| scope.scoped(owner))
}

/// Replaces the file's names of secrets and services in all routes with those of the stack's objects.
/// A label may also name a secret that the file does not define, as it must for
/// `docker stack deploy`.
pub(super) fn resolve_secrets(scope: &Scope<'_>, spec: &mut ServiceSpec) {
    spec.rename_route_secrets(|name| scope.secrets.get(name).map(|it| it.name.clone()));
    spec.rename_auth_services(|name| auth_service(scope, name));
}

/// Writes out the update defaults of the services that have a route or authenticate one.
pub(super) fn insert_update_defaults(
    services: &mut [ServiceSpec],
    selectors: &[SelectorServiceSpec],
) {
    let routes = services.iter().flat_map(|it| it.routes());
    let mut auth_services: Vec<String> = routes
        .chain(selectors.iter().flat_map(|it| it.routes.clone()))
        .filter_map(|route| Some(route.forward_auth?.service))
        .collect();
    auth_services.sort_unstable();
    for spec in services {
        if spec.has_routes() || auth_services.binary_search(&spec.name).is_ok() {
            spec.insert_routed_update_defaults();
        }
    }
}
