//! The HTTP routes that the Ingresses of one namespace define together.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use swarmr_kube_model::k8s::{self, checked};
use swarmr_kube_model::{FieldError, Kind};
use swarmr_spec::extension::PortRef;
use swarmr_spec::routing::{ANY_HOST, BackendProtocol, HttpRoute, RouteRedirect, RouteTls};
use swarmr_spec::selector::{SelectorPort, SelectorServiceSpec, service_of_dns_name};
use swarmr_spec::validate::validate_selector_service;
use swarmr_state::{DocumentKey, State};

use super::annotations::Settings;
use super::rewrite::{Deviation, matches_only_below};
use super::scope::Scope;
use super::{certificates, ingress};
use crate::json::{name_of, namespace_of, port};
use crate::lowering::Lowering;
use crate::problems;

/// The paths at which solvers, such as cert-manager's, answer ACME's HTTP-01 challenges.
const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";
/// The annotation by which Helm marks the objects of a release.
const HELM_RELEASE: &str = "meta.helm.sh/release-name";
/// The fields of a route that come from annotations, and that validation may refuse.
const ANNOTATED_FIELDS: [&str; 5] = [
    ".Allow",
    ".RedirectTo",
    ".RequestHeaders",
    ".RateLimit",
    ".ForwardAuth",
];

/// One path of an Ingress, or its default backend for one host.
struct Entry {
    ingress: String,
    /// The Helm release of the Ingress.
    release: Option<String>,
    /// The path of its field in the Ingress.
    field: String,
    service: String,
    /// The Service's port, by number or by name.
    port: PortRef,
    /// Its port is filled in from the Service.
    route: HttpRoute,
    /// The Ingress that had the same host and path first. Such an entry is not served.
    hidden_by: Option<String>,
    /// Whether it names an authentication service in another namespace.
    has_foreign_auth: bool,
    deviation: Option<Deviation>,
}

impl Entry {
    /// Helm creates a renamed Ingress before it deletes the old one, so those of one release may
    /// overlap. Anyone can claim a release, so a write must not take a path that it has not `held`.
    fn conflicts_with(&self, other: &Self, held: &BTreeSet<String>) -> bool {
        let may_overlap = || {
            (self.release.is_some() && self.release == other.release)
                && (self.hidden_by.is_some() || held.contains(&self.route.address()))
        };
        self.ingress != other.ingress
            && self.route.host == other.route.host
            && self.route.address() == other.route.address()
            && !may_overlap()
    }

    /// Returns the port that the Service declares for it, and the number to which requests go.
    fn port_in<'a>(
        &self,
        service: k8s::Service<'a>,
    ) -> (Option<k8s::ServicePort<'a>>, Option<u16>) {
        let spec = service.spec();
        let is_wanted = |it: &k8s::ServicePort<'_>| match &self.port {
            PortRef::Number(number) => port(it.port()) == *number,
            PortRef::Name(name) => it.name() == name,
        };
        let mut tcp = spec.ports().filter(|it| it.protocol() == "TCP");
        let found = tcp.find(is_wanted);
        let number = if spec.type_() == "ExternalName" {
            external_port(found, &self.port)
        } else {
            found.map(|it| port(it.port()))
        };
        (found, number)
    }

    /// Returns the route to a port. A redirect has none, and no options that concern forwarding.
    fn route_to(&self, port: u16) -> HttpRoute {
        let route = self.route.clone();
        let Some(mut redirect) = route.redirect_to.clone() else {
            return HttpRoute { port, ..route };
        };
        // nginx's `$request_uri` is the whole path, but a target's path replaces the route's prefix.
        if !redirect.drop_path && !redirect.parts().path.is_empty() {
            let base = redirect.target.trim_end_matches('/');
            redirect.target = format!("{base}{}", route.path());
        }
        HttpRoute {
            host: route.host,
            path: route.path,
            exact: route.exact,
            allow: route.allow,
            tls: route.tls,
            redirect: route.redirect,
            rate_limit: route.rate_limit,
            redirect_to: Some(redirect),
            ..HttpRoute::default()
        }
    }
}

pub(super) struct Routes {
    entries: Vec<Entry>,
    /// How many of the first entries are paths. The others only fill gaps, so they have no conflicts.
    paths: usize,
}

impl Routes {
    /// The result is right only for the Services in `scope`, and for the Ingress that is written.
    pub(super) fn of(lowering: &mut Lowering<'_>, namespace: &str, scope: &Scope) -> Self {
        let mut ingresses = scope.ingresses(lowering, namespace);
        ingresses.retain(|it| ingress::is_served(lowering, it) && !ingress::is_canary(it));
        // The oldest Ingress serves a path that several have. One that is being created comes last.
        ingresses.sort_by_cached_key(|it| {
            let key = DocumentKey::new(Kind::Ingress.key(), namespace, name_of(it));
            let created = lowering.state.document(&key).map(|it| it.meta.created_at);
            (created.is_none(), created, key.name)
        });
        let mut owners = BTreeMap::new();
        let mut entries = Vec::new();
        let typed = ingresses.iter().map(k8s::Ingress::new);
        for mut entry in typed.flat_map(rewritten_paths) {
            let address = entry.route.address();
            entry.hidden_by = owners.get(&address).cloned();
            owners
                .entry(address)
                .or_insert_with(|| entry.ingress.clone());
            entries.push(entry);
        }
        let paths = entries.len();
        ingresses.sort_by(|a, b| name_of(a).cmp(name_of(b)));
        let sorted = || ingresses.iter().map(k8s::Ingress::new);
        for entry in sorted().flat_map(fallbacks) {
            if owners
                .insert(entry.route.address(), entry.ingress.clone())
                .is_none()
            {
                entries.push(entry);
            }
        }
        for entry in sorted().flat_map(www_redirects) {
            if entries.iter().all(|it| it.route.host != entry.route.host) {
                entries.push(entry);
            }
        }
        // A host has one certificate, whichever Ingress names it.
        for Entry { route, .. } in &mut entries {
            route.tls = certificates::of_host(lowering.state, &ingresses, &route.host);
            if route.tls == RouteTls::Off {
                route.redirect = None;
            } else if route.path.starts_with(CHALLENGE_PATH) {
                // The certificate that is being renewed may have expired.
                route.redirect = Some(false);
            }
        }
        Self { entries, paths }
    }

    fn served(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(|it| it.hidden_by.is_none())
    }

    pub(super) fn targets_service(&self, service: &str) -> bool {
        self.served().any(|it| it.service == service)
    }

    /// Returns the Service of each path, whether or not it exists.
    pub(super) fn services(&self) -> impl Iterator<Item = &str> {
        self.served().map(|it| it.service.as_str())
    }

    pub(super) fn services_of(&self, ingress: &str) -> BTreeSet<&str> {
        let own = self.served().filter(|it| it.ingress == ingress);
        own.map(|it| it.service.as_str()).collect()
    }

    pub(super) fn warnings_of(&self, ingress: &str) -> Vec<String> {
        let own = self.entries.iter().filter(|entry| entry.ingress == ingress);
        let warnings = own.filter_map(|entry| match entry.deviation {
            _ if entry.hidden_by.as_deref() == Some(ingress) => Some(format!(
                "{}: ignored, because another path already serves {}; remove one of the two",
                entry.field,
                entry.route.address()
            )),
            Some(Deviation::Warning(why)) => Some(format!("{}: {why}", entry.field)),
            _ => None,
        });
        warnings.collect()
    }

    /// Describes the paths of one Ingress that wait for an older one to go. These are no warnings,
    /// because those are stored, and would outlast the older Ingress.
    pub(super) fn notices_of(&self, ingress: &str) -> Vec<String> {
        let own = self.entries.iter().filter(|entry| entry.ingress == ingress);
        let notices = own.filter_map(|entry| {
            let older = entry.hidden_by.as_ref().filter(|it| *it != ingress)?;
            Some(format!(
                "{}: Ingress {older} serves {} for as long as it has that path",
                entry.field,
                entry.route.address()
            ))
        });
        notices.collect()
    }

    /// Validates the routes of one Ingress, whether or not their Services exist. `held` are the
    /// addresses that it had before the write.
    pub(super) fn errors_of(&self, ingress: &str, held: &BTreeSet<String>) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let paths = &self.entries[..self.paths];
        let entries = self.entries.iter().enumerate();
        for (index, entry) in entries.filter(|(_, it)| it.ingress == ingress) {
            if index < paths.len()
                && let Some(other) = paths.iter().find(|it| entry.conflicts_with(it, held))
            {
                let why = format!(
                    "Ingress {} already serves {}; remove one of the two",
                    other.ingress,
                    entry.route.address()
                );
                errors.push(FieldError::forbidden(entry.field.as_str(), why));
            }
            if entry.has_foreign_auth {
                let why = "auth-url must name a Service in the Ingress's own namespace".to_owned();
                errors.push(FieldError::forbidden("metadata.annotations", why));
            }
            if let Some(Deviation::Refusal(why)) = entry.deviation {
                errors.push(FieldError::forbidden(entry.field.as_str(), why));
            }
            let port = 1;
            let alone = SelectorServiceSpec {
                kubernetes: true,
                ports: vec![SelectorPort {
                    port,
                    ..SelectorPort::default()
                }],
                routes: vec![entry.route_to(port)],
                ..SelectorServiceSpec::default()
            };
            let problems = validate_selector_service(&alone);
            let own = problems.iter().filter(|it| it.field.starts_with("Routes"));
            errors.extend(own.map(|it| {
                if ANNOTATED_FIELDS
                    .iter()
                    .any(|field| it.field.contains(field))
                {
                    problems::at("metadata.annotations", it)
                } else {
                    problems::at(entry.field.as_str(), it)
                }
            }));
        }
        errors
    }

    /// Returns the routes that lead to a Service.
    pub(super) fn to_service(
        &self,
        lowering: &mut Lowering<'_>,
        service: &Value,
    ) -> Vec<HttpRoute> {
        let name = name_of(service);
        let spec = k8s::Service::new(service).spec();
        let mut routes = Vec::new();
        for entry in self.served().filter(|it| it.service == name) {
            let (found, number) = entry.port_in(k8s::Service::new(service));
            let Some(number) = number else {
                lowering.notice(format!(
                    "Ingress {} does not serve {}, because Service {name} lacks that TCP port",
                    entry.ingress,
                    entry.route.address()
                ));
                continue;
            };
            let mut route = entry.route_to(number);
            if route.redirect_to.is_none()
                && matches!(
                    found.and_then(|it| it.app_protocol()).unwrap_or_default(),
                    "kubernetes.io/h2c" | "grpc"
                )
            {
                route.protocol = BackendProtocol::H2c;
            }
            routes.push(route);
        }
        let aliased = service_of_dns_name(spec.external_name()).filter(|_| !routes.is_empty());
        if aliased.is_some_and(|(namespace, _)| namespace != namespace_of(service)) {
            lowering.notice(format!(
                "Ingresses cannot reach another namespace through the ExternalName Service {name}; create the Ingress in that namespace"
            ));
        }
        // The order of Ingresses depends on which one is written, and must not change the spec.
        routes.sort_by_key(HttpRoute::address);
        routes
    }

    /// Returns the routes to the Service `name` that [`Self::to_service`] leaves out, or all of them
    /// if there is no such `service`. They lead to `port` instead.
    pub(super) fn without_backend(
        &self,
        name: &str,
        service: Option<&Value>,
        port: u16,
    ) -> Vec<HttpRoute> {
        let mut routes = Vec::new();
        for entry in self.served().filter(|it| it.service == name) {
            if service.is_none_or(|it| entry.port_in(k8s::Service::new(it)).1.is_none()) {
                routes.push(entry.route_to(port));
            }
        }
        routes.sort_by_key(HttpRoute::address);
        routes
    }
}

/// Describes the first path of an Ingress whose Service or port is missing.
pub(super) fn missing_backend(state: &State, ingress: &Value) -> Option<String> {
    let typed = k8s::Ingress::new(ingress);
    let mut entries = rewritten_paths(typed);
    entries.extend(fallbacks(typed));
    let mut addresses = BTreeSet::new();
    entries.retain(|entry| addresses.insert(entry.route.address()));
    entries.iter().find_map(|entry| {
        let name = &entry.service;
        let key = DocumentKey::new(Kind::Service.key(), namespace_of(ingress), name);
        let why = match state.document(&key).map(|document| document.json()) {
            None => "does not exist".to_owned(),
            Some(service) if entry.port_in(k8s::Service::new(&service)).1.is_some() => return None,
            Some(_) => match &entry.port {
                PortRef::Number(number) => format!("has no TCP port {number}"),
                PortRef::Name(port_name) => format!("has no TCP port {port_name}"),
            },
        };
        let address = entry.route.address();
        Some(format!(
            "does not serve {address}, because Service {name} {why}"
        ))
    })
}

/// Returns the hosts and paths that an Ingress lists.
pub(super) fn addresses(ingress: &Value) -> BTreeSet<String> {
    let entries = rewritten_paths(k8s::Ingress::new(ingress));
    entries.iter().map(|it| it.route.address()).collect()
}

/// Returns the port at an external name. Such a Service need not declare the ports that are given by number.
fn external_port(declared: Option<k8s::ServicePort<'_>>, wanted: &PortRef) -> Option<u16> {
    match (declared, wanted) {
        (Some(declared), _) => match declared.target_port() {
            Some(k8s::IntOrString::Int(number)) => checked(Some(number)),
            _ => checked(declared.port()),
        },
        (None, PortRef::Number(number)) => Some(*number),
        (None, PortRef::Name(_)) => None,
    }
}

fn host(rule: k8s::IngressRule<'_>) -> &str {
    Some(rule.host())
        .filter(|it| !it.is_empty())
        .unwrap_or(ANY_HOST)
}

fn entry(
    ingress: k8s::Ingress<'_>,
    field: String,
    backend: k8s::IngressBackend<'_>,
    route: HttpRoute,
) -> Entry {
    let wanted = backend.service().port();
    let auth_namespace =
        (route.forward_auth.as_ref()).and_then(|_| Settings::of(ingress).auth_namespace);
    Entry {
        ingress: ingress.metadata().name().to_owned(),
        release: (ingress.metadata().annotations().find(HELM_RELEASE)).map(str::to_owned),
        field,
        service: backend.service().name().to_owned(),
        port: checked(wanted.number())
            .map_or_else(|| PortRef::Name(wanted.name().to_owned()), PortRef::Number),
        route,
        hidden_by: None,
        deviation: None,
        has_foreign_auth: auth_namespace.is_some_and(|it| it != ingress.metadata().namespace()),
    }
}

fn paths(ingress: k8s::Ingress<'_>) -> Vec<Entry> {
    let options = Settings::of(ingress).route;
    let mut entries = Vec::new();
    for (rule_index, rule) in ingress.spec().rules().enumerate() {
        for (index, path) in rule.http().paths().enumerate() {
            let written = path.path();
            let route = HttpRoute {
                host: host(rule).to_owned(),
                exact: path.path_type() == Some("Exact"),
                // Cloud load balancers write a prefix as a pattern.
                path: match written.strip_suffix("/*") {
                    Some(prefix) if path.path_type() == Some("ImplementationSpecific") => {
                        prefix.to_owned()
                    }
                    _ => written.to_owned(),
                },
                ..options.clone()
            };
            let field = format!("spec.rules[{rule_index}].http.paths[{index}]");
            entries.push(entry(ingress, field, path.backend(), route));
        }
    }
    entries
}

fn rewritten_paths(ingress: k8s::Ingress<'_>) -> Vec<Entry> {
    let rewrite = Settings::of(ingress).rewrite;
    let mut entries = paths(ingress);
    if rewrite.is_set() {
        // ingress-nginx tries the longest path first, and a shorter one gets what is left.
        entries.sort_by_key(|entry| Reverse(entry.route.path.len()));
        let written = paths(ingress);
        for Entry { route, .. } in &mut entries {
            if written
                .iter()
                .any(|other| matches_only_below(&other.route, route))
            {
                route.exact = true;
            }
        }
    }
    for entry in entries.iter_mut().filter(|_| rewrite.is_set()) {
        entry.deviation = rewrite.apply(&mut entry.route);
    }
    entries
}

/// Returns a redirect to each host from its counterpart with or without `www.`.
fn www_redirects(ingress: k8s::Ingress<'_>) -> Vec<Entry> {
    if !Settings::of(ingress).redirects_www {
        return Vec::new();
    }
    let named = paths(ingress).into_iter();
    let named = named.filter(|it| !it.route.host.starts_with('*'));
    let redirect = |entry: Entry| {
        let host = &entry.route.host;
        let route = HttpRoute {
            host: (host.strip_prefix("www.")).map_or_else(|| format!("www.{host}"), str::to_owned),
            redirect_to: Some(RouteRedirect {
                target: host.clone(),
                ..RouteRedirect::default()
            }),
            ..HttpRoute::default()
        };
        Entry {
            route,
            has_foreign_auth: false,
            deviation: None,
            ..entry
        }
    };
    named.map(redirect).collect()
}

fn fallbacks(ingress: k8s::Ingress<'_>) -> Vec<Entry> {
    let Some(backend) = ingress.spec().default_backend().if_set() else {
        return Vec::new();
    };
    let mut hosts = BTreeSet::from_iter(ingress.spec().rules().map(host));
    if hosts.is_empty() {
        hosts.insert(ANY_HOST);
    }
    let fallback = |host: &str| {
        let route = HttpRoute {
            host: host.to_owned(),
            ..Settings::of(ingress).route
        };
        entry(ingress, "spec.defaultBackend".to_owned(), backend, route)
    };
    hosts.into_iter().map(fallback).collect()
}
