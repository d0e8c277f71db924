//! Computes the proxy's configuration from an assignment. Pure.

mod outside;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use self::outside::OutsideBackends;
pub(super) use self::outside::names_to_resolve;
use super::external_names::Addresses;
use swarmr_proxy::{Backend, Certificate, Config, Route, Target};
use swarmr_spec::routing::{BackendProtocol, HttpRoute};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Nanos, NetworkId, NodeId};
use swarmr_state::assignment::{AssignedRoute, Assignment, RouteBackend};

use crate::network::backend_selection;
use crate::network::gossip_health::{Exclusions, PeerFailure};

/// Returns the configuration, or `None` if there are no routes. Backends that `exclusions` excludes, and
/// those on networks that are not `installed`, get no requests.
pub(super) fn proxy_config(
    assignment: &Assignment,
    exclusions: &Exclusions,
    installed: &BTreeSet<NetworkId>,
    resolved: &Addresses,
) -> Option<Config> {
    let routing = &assignment.routing;
    let settings = routing.settings.as_ref()?;
    let services = backend_selection::services(assignment);
    let secrets = Secrets {
        passwords: BTreeMap::from_iter(routing.passwords.iter().map(|(name, it)| (&**name, it))),
        certified: routing.certificates.iter().map(|it| &*it.host).collect(),
    };
    let outside = OutsideBackends::new(assignment, exclusions, resolved);
    let mut groups: BTreeMap<(String, String), Group> = BTreeMap::new();
    for assigned in &routing.routes {
        let service = services.get(&(assigned.network, assigned.service));
        let preferred = service
            .filter(|it| it.prefer_local)
            .map(|_| assignment.node);
        let backends = if installed.contains(&assigned.network) {
            select_backends(&assigned.backends, exclusions, preferred)
        } else {
            Vec::new()
        };
        let options = options(&assigned.route, &secrets);
        let mut target = target(assigned, &backends);
        if installed.contains(&assigned.network) {
            let backends = outside.of(assigned).into_iter().map(SocketAddr::from);
            target.backends.extend(backends.map(|address| Backend {
                task: address.to_string(),
                address,
                weight: 1,
            }));
        }
        let is_weighted = assigned.route.weight.is_some();
        match groups.entry((options.host.clone(), assigned.route.pattern())) {
            Entry::Vacant(entry) => {
                entry.insert(Group {
                    options,
                    is_weighted,
                    targets: vec![target],
                });
            }
            // Otherwise the routes conflict, and the first wins. Sharing the first's options could
            // expose a service without its password.
            Entry::Occupied(mut entry) => {
                let group = entry.get_mut();
                if is_weighted && group.is_weighted && group.options == options {
                    group.targets.push(target);
                }
            }
        }
    }
    let routes = groups.into_values().map(|group| Route {
        targets: group.targets,
        ..group.options
    });
    let certificates = routing.certificates.iter().map(|it| Certificate {
        host: it.host.clone(),
        pem: text(&it.pem),
    });
    Some(Config {
        http_port: settings.http_port(),
        https_port: settings.https_port(),
        trusted_proxies: settings.trusted_proxies.clone(),
        access_log: settings.access_log,
        routes: routes.collect(),
        certificates: certificates.collect(),
        challenges: routing.challenges.iter().cloned().collect(),
    })
}

/// The services that share a host and a path.
struct Group {
    /// The route without its targets.
    options: Route,
    is_weighted: bool,
    targets: Vec<Target>,
}

struct Secrets<'a> {
    passwords: BTreeMap<&'a str, &'a SecretPayload>,
    /// The hosts that have a certificate.
    certified: BTreeSet<&'a str>,
}

fn options(route: &HttpRoute, secrets: &Secrets<'_>) -> Route {
    let host = route.host();
    // A missing secret gives an empty list of users, which admits nobody.
    let passwords = |name: &str| secrets.passwords.get(name).map(|it| text(it));
    // By default, clients are not sent to HTTPS before it works.
    let may_redirect = route.redirect == Some(true) || secrets.certified.contains(&*host);
    let mut allow = route.allow.clone();
    allow.sort();
    Route {
        path: route.path().to_owned(),
        exact: route.exact,
        targets: Vec::new(),
        sticky: route.sticky,
        strip_prefix: route.strip_prefix,
        passwords: (route.basic_auth.as_deref()).map(|name| passwords(name).unwrap_or_default()),
        allow,
        timeout: route.timeout().map(Nanos::to_std),
        idle_timeout: route.idle_timeout().map(Nanos::to_std),
        max_body_bytes: route.max_body_bytes,
        tls: route.certificate_source().is_some(),
        redirect: route.redirects() && may_redirect,
        host,
    }
}

fn target(assigned: &AssignedRoute, backends: &[&RouteBackend]) -> Target {
    let route = &assigned.route;
    let backends = backends.iter().map(|backend| Backend {
        task: backend.task.to_string(),
        address: (backend.address, backend.port(route).unwrap_or(route.port)).into(),
        weight: backend.weight,
    });
    Target {
        service: assigned.service.to_string(),
        weight: route.weight.unwrap_or(1),
        h2c: route.protocol == BackendProtocol::H2c,
        wakes: assigned.wakes,
        backends: backends.collect(),
    }
}

/// Selects backends by the same rules as for the kernel's load balancing. Those on suspected nodes,
/// and those that are not on the `preferred` node, are used only if no other takes requests.
fn select_backends<'a>(
    all: &'a [RouteBackend],
    exclusions: &Exclusions,
    preferred: Option<NodeId>,
) -> Vec<&'a RouteBackend> {
    let is_alive = |backend: &&RouteBackend| {
        !exclusions.dead.contains(&backend.task)
            && !exclusions.unready.contains(&backend.task)
            && exclusions.silent.get(&backend.node) != Some(&PeerFailure::Gone)
    };
    let mut chosen: Vec<&RouteBackend> = all.iter().filter(is_alive).collect();
    prefer(&mut chosen, |node| !exclusions.silent.contains_key(&node));
    prefer(&mut chosen, |node| Some(node) == preferred);
    chosen
}

fn prefer(backends: &mut Vec<&RouteBackend>, is_preferred: impl Fn(NodeId) -> bool) {
    if backends
        .iter()
        .any(|it| it.weight > 0 && is_preferred(it.node))
    {
        backends.retain(|it| is_preferred(it.node));
    }
}

fn text(payload: &SecretPayload) -> String {
    String::from_utf8_lossy(payload.expose()).into_owned()
}

#[cfg(test)]
pub(crate) mod tests;
