//! The HTTP routes that the Ingresses of one namespace define together.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use swarmr_kube_model::k8s::{self, checked};
use swarmr_kube_model::{FieldError, Kind};
use swarmr_spec::extension::PortRef;
use swarmr_spec::routing::{ANY_HOST, BackendProtocol, HttpRoute, RouteTls};
use swarmr_spec::selector::{SelectorPort, SelectorServiceSpec};
use swarmr_spec::validate::validate_selector_service;

use super::{annotations, ingress};
use crate::json::{name_of, port};
use crate::lowering::Lowering;
use crate::problems;

/// One path of an Ingress, or its default backend for one host.
struct Entry {
    ingress: String,
    /// The path of its field in the Ingress.
    field: String,
    service: String,
    /// The Service's port, by number or by name.
    port: PortRef,
    /// Its port is filled in from the Service.
    route: HttpRoute,
    /// The Ingress that had the same host and path first. Such an entry is not served.
    hidden_by: Option<String>,
}

pub(super) struct Routes(Vec<Entry>);

impl Routes {
    pub(super) fn of_namespace(lowering: &mut Lowering<'_>, namespace: &str) -> Self {
        let mut ingresses = lowering.objects(Kind::Ingress, namespace);
        ingresses.retain(|it| ingress::is_served(lowering, it));
        // The Ingress that is being written comes last, so it is the one that has the conflicts.
        let is_written =
            |it: &Value| lowering.resource.kind == Kind::Ingress && name_of(it) == lowering.name;
        ingresses.sort_by_key(is_written);
        let mut owners = BTreeMap::new();
        let mut entries = Vec::new();
        for mut entry in ingresses.iter().map(k8s::Ingress::new).flat_map(paths) {
            let address = entry.route.address();
            entry.hidden_by = owners.get(&address).cloned();
            owners
                .entry(address)
                .or_insert_with(|| entry.ingress.clone());
            entries.push(entry);
        }
        // What is not a conflict must come out the same for every write.
        ingresses.sort_by(|a, b| name_of(a).cmp(name_of(b)));
        for entry in ingresses.iter().map(k8s::Ingress::new).flat_map(fallbacks) {
            if owners
                .insert(entry.route.address(), entry.ingress.clone())
                .is_none()
            {
                entries.push(entry);
            }
        }
        // A host has one certificate, whichever Ingress names it.
        for Entry { route, .. } in &mut entries {
            let tls = ingresses
                .iter()
                .find_map(|it| certificate(k8s::Ingress::new(it), &route.host));
            route.redirect = route.redirect.filter(|_| tls.is_some());
            route.tls = tls.unwrap_or(RouteTls::Off);
        }
        Self(entries)
    }

    fn served(&self) -> impl Iterator<Item = &Entry> {
        self.0.iter().filter(|it| it.hidden_by.is_none())
    }

    pub(super) fn targets_service(&self, service: &str) -> bool {
        self.served().any(|it| it.service == service)
    }

    pub(super) fn services_of(&self, ingress: &str) -> BTreeSet<&str> {
        let own = self.served().filter(|it| it.ingress == ingress);
        own.map(|it| it.service.as_str()).collect()
    }

    /// Validates the routes of one Ingress, whether or not their Services exist.
    pub(super) fn errors_of(&self, ingress: &str) -> Vec<FieldError> {
        let mut errors = Vec::new();
        for entry in self.0.iter().filter(|it| it.ingress == ingress) {
            if let Some(other) = entry.hidden_by.as_ref().filter(|it| *it != ingress) {
                let why = format!(
                    "Ingress {other} already serves {}; remove one of the two",
                    entry.route.address()
                );
                errors.push(FieldError::forbidden(entry.field.as_str(), why));
            }
            let port = 1;
            let alone = SelectorServiceSpec {
                kubernetes: true,
                ports: vec![SelectorPort {
                    port,
                    ..SelectorPort::default()
                }],
                routes: vec![HttpRoute {
                    port,
                    ..entry.route.clone()
                }],
                ..SelectorServiceSpec::default()
            };
            let problems = validate_selector_service(&alone);
            let own = problems.iter().filter(|it| it.field.starts_with("Routes"));
            errors.extend(own.map(|it| {
                if it.field.contains(".Allow") {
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
            let is_wanted = |it: &k8s::ServicePort<'_>| match &entry.port {
                PortRef::Number(number) => port(it.port()) == *number,
                PortRef::Name(name) => it.name() == name,
            };
            let mut tcp = spec.ports().filter(|it| it.protocol() == "TCP");
            let found = tcp
                .find(is_wanted)
                .filter(|_| spec.type_() != "ExternalName");
            let Some(found) = found else {
                lowering.notice(format!(
                    "Ingress {} does not serve {}, because Service {name} lacks that TCP port or is an ExternalName",
                    entry.ingress,
                    entry.route.address()
                ));
                continue;
            };
            let mut route = entry.route.clone();
            route.port = port(found.port());
            if matches!(
                found.app_protocol().unwrap_or_default(),
                "kubernetes.io/h2c" | "grpc"
            ) {
                route.protocol = BackendProtocol::H2c;
            }
            routes.push(route);
        }
        // The order of Ingresses depends on which one is written, and must not change the spec.
        routes.sort_by_key(HttpRoute::address);
        routes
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
    Entry {
        ingress: ingress.metadata().name().to_owned(),
        field,
        service: backend.service().name().to_owned(),
        port: checked(wanted.number())
            .map_or_else(|| PortRef::Name(wanted.name().to_owned()), PortRef::Number),
        route,
        hidden_by: None,
    }
}

fn paths(ingress: k8s::Ingress<'_>) -> Vec<Entry> {
    let options = annotations::options(ingress);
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
            ..annotations::options(ingress)
        };
        entry(ingress, "spec.defaultBackend".to_owned(), backend, route)
    };
    hosts.into_iter().map(fallback).collect()
}

/// Returns the certificate that an Ingress names for a host.
fn certificate(ingress: k8s::Ingress<'_>, wanted: &str) -> Option<RouteTls> {
    let spec = ingress.spec();
    let domain = wanted.split_once('.').map(|(_, domain)| domain);
    let is_wanted = |listed: &str| {
        listed == wanted
            || listed
                .strip_prefix("*.")
                .is_some_and(|it| Some(it) == domain)
    };
    let covers = |tls: &k8s::IngressTLS<'_>| {
        if tls.hosts().is_empty() {
            spec.rules().any(|it| it.host() == wanted)
        } else {
            tls.hosts().any(is_wanted)
        }
    };
    Some(match spec.tls().find(covers)?.secret_name() {
        "" => RouteTls::Cluster,
        name => RouteTls::KubernetesSecret(name.to_owned()),
    })
}
