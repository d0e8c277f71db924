//! Translates the Traefik routers of one service to routes.

use std::collections::BTreeMap;

use swarmr_spec::ServiceSpec;
use swarmr_spec::routing::{
    ANY_HOST, BackendProtocol, BackendTls, HttpRoute, MAX_ROUTES, RouteTls,
};

use super::labels::Section;
use super::middleware::Translation;
use super::rule::{self, Match};
use crate::Stack;

/// One item of a service's list of routes.
#[derive(Debug, Default)]
pub(super) struct Suggestion {
    pub(super) route: Option<HttpRoute>,
    /// What the user must do or know.
    pub(super) notes: Vec<String>,
    /// Why the route cannot be used as it is.
    pub(super) problems: Vec<String>,
}

impl Suggestion {
    fn problem(text: String) -> Self {
        Self {
            problems: vec![text],
            ..Self::default()
        }
    }
}

/// `labels` are those of the service, and `all_labels` those of the whole stack.
pub(super) fn suggestions<'a>(
    stack: &Stack,
    spec: &ServiceSpec,
    labels: &Section<'a>,
    all_labels: &Section<'a>,
) -> Vec<Suggestion> {
    let mut suggestions = Vec::new();
    let mut routes = BTreeMap::new();
    let routers = labels.children_of("http.routers");
    for router in routers.chain(labels.get("frontend")).take(MAX_ROUTES) {
        let text = router.value("rule").unwrap_or_default();
        let Some(matches) = rule::parse(text).or_else(|| rule::parse_frontend(text)) else {
            suggestions.push(Suggestion::problem(format!(
                "The router {} was not translated, because routes match only a host and a path. Its rule is: {text}",
                router.name
            )));
            continue;
        };
        for matched in matches {
            let mut translation = translate(spec, labels, router, matched);
            translation.apply_all(stack, all_labels, router.list("middlewares"));
            insert_preferred(&mut routes, translation);
        }
    }
    suggestions.extend(routes.into_values().map(finish));
    for protocol in ["tcp", "udp"] {
        suggestions.extend(
            labels.get(protocol).map(|_| {
                Suggestion::problem(format!("For the {protocol} routers, publish a port."))
            }),
        );
    }
    if suggestions.is_empty() {
        let text = "The labels have no rule. A route is HOST=PORT, such as shop.example.com=8080.";
        suggestions.push(Suggestion::problem(text.to_owned()));
    }
    suggestions
}

/// Translates everything but the middlewares.
fn translate(
    spec: &ServiceSpec,
    labels: &Section<'_>,
    router: &Section<'_>,
    matched: Match<'_>,
) -> Translation {
    let mut translation = Translation::default();
    let route = &mut translation.route;
    route.host = matched.host.unwrap_or(ANY_HOST).to_lowercase();
    matched.path.unwrap_or_default().clone_into(&mut route.path);
    route.exact = matched.exact;
    // Other entry points may have TLS in Traefik's own configuration.
    let is_plain = matches!(router.list("entrypoints")[..], ["web" | "http"]);
    if is_plain && !router.is_enabled("tls") {
        route.tls = RouteTls::Off;
    }

    let named_service = router.value("service").and_then(|name| {
        let name = name.split('@').next().unwrap_or_default();
        labels.get(&format!("http.services.{name}"))
    });
    let service = named_service.or_else(|| only(labels.children_of("http.services")));
    let setting = |path| service?.value(path);
    let stated_port = setting("loadbalancer.server.port").or(labels.value("port"));
    let published_port = || only(spec.ports().iter()).map(|it| it.target_port);
    route.port = stated_port
        .map_or_else(published_port, |it| it.parse().ok())
        .unwrap_or_default();
    route.sticky = service.is_some_and(|it| it.is_enabled("loadbalancer.sticky.cookie"));
    match setting("loadbalancer.server.scheme") {
        Some("h2c") => route.protocol = BackendProtocol::H2c,
        Some("https") => {
            route.backend_tls = Some(BackendTls {
                insecure: true,
                ..BackendTls::default()
            });
            let note = "To verify the tasks' certificates, use backend-tls=ca:SECRET.";
            translation.notes.push(note.to_owned());
        }
        _ => {}
    }
    if router.get("auth").or(router.get("whitelist")).is_some() {
        let problem = "The frontend's access rules were not translated.";
        translation.problems.push(problem.to_owned());
    }
    translation
}

fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}

/// Traefik needs one router for HTTP and one for HTTPS, where one route serves both. The one for
/// HTTPS has the options.
fn insert_preferred(routes: &mut BTreeMap<String, Translation>, new: Translation) {
    let is_for_http = |it: &Translation| it.redirects_scheme || it.route.tls == RouteTls::Off;
    let address = new.route.address();
    match routes.get_mut(&address) {
        Some(old) if is_for_http(old) && !is_for_http(&new) => *old = new,
        Some(old) if is_for_http(old) == is_for_http(&new) && old.route != new.route => {
            let problem = format!("Several routers match {address}, with different settings.");
            old.problems.push(problem);
        }
        Some(_) => {}
        None => {
            routes.insert(address, new);
        }
    }
}

fn finish(translation: Translation) -> Suggestion {
    let Translation {
        mut route,
        notes,
        mut problems,
        ..
    } = translation;
    if route.redirect_to.is_some() {
        // A redirect takes none of the options for forwarding.
        route = HttpRoute {
            host: route.host,
            path: route.path,
            exact: route.exact,
            tls: route.tls,
            hsts: route.hsts,
            redirect_to: route.redirect_to,
            ..HttpRoute::default()
        };
    }
    if route.port == 0 && route.redirect_to.is_none() {
        problems.push("Replace 0 with the port on which the container listens.".to_owned());
    } else if let Err(error) = route.to_string().parse::<HttpRoute>() {
        problems.push(error.to_string());
    }
    Suggestion {
        route: Some(route),
        notes,
        problems,
    }
}
