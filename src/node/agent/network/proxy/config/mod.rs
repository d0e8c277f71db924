//! Computes the proxy's configuration from an assignment. Pure.

mod options;
mod outside;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use self::options::{Secrets, backend_tls, options, text};
use self::outside::OutsideBackends;
pub(super) use self::outside::names_to_resolve;
use super::external_names::Addresses;
use swarmr_proxy::{Backend, Certificate, Config, Route, Target};
use swarmr_spec::routing::BackendProtocol;
use swarmr_spec::{NetworkId, NodeId};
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
    let secrets = Secrets::new(assignment);
    let outside = OutsideBackends::new(assignment, exclusions, resolved);
    let target_of = |assigned: &AssignedRoute| {
        let service = services.get(&(assigned.network, assigned.service));
        let preferred = service
            .filter(|it| it.prefer_local)
            .map(|_| assignment.node);
        let backends = if installed.contains(&assigned.network) {
            select_backends(&assigned.backends, exclusions, preferred)
        } else {
            Vec::new()
        };
        let mut target = target(assigned, &backends, &secrets);
        if installed.contains(&assigned.network) {
            let backends = outside.of(assigned).into_iter().map(SocketAddr::from);
            target.backends.extend(backends.map(|address| Backend {
                task: address.to_string(),
                address,
                weight: 1,
            }));
        }
        target
    };
    let mut groups: BTreeMap<(String, String), Group> = BTreeMap::new();
    for assigned in &routing.routes {
        let auth = assignment.auth_route(assigned).map(|it| target_of(&it));
        let options = options(&assigned.route, auth, &secrets);
        let target = target_of(assigned);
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
    let closed = BTreeSet::from_iter(routing.maintenance.iter().map(ToString::to_string));
    let routes = groups.into_values().map(|group| {
        let route = Route {
            targets: group.targets,
            ..group.options
        };
        with_maintenance(route, &closed)
    });
    let certificates = routing.certificates.iter().map(|it| Certificate {
        host: it.host.clone(),
        pem: text(&it.pem),
    });
    Some(Config {
        http_port: settings.http_port(),
        https_port: settings.https_port(),
        trusted_proxies: settings.trusted_proxies.clone(),
        proxy_protocol_from: settings.proxy_protocol_from.clone(),
        access_log: settings.access_log,
        routes: routes.collect(),
        certificates: certificates.collect(),
        challenges: routing.challenges.iter().cloned().collect(),
        readiness: None,
    })
}

/// Shows the page if all services that get a route's requests are `closed`. Otherwise the others take them.
fn with_maintenance(mut route: Route, closed: &BTreeSet<String>) -> Route {
    let is_closed = |target: &Target| closed.contains(&target.service);
    let mut receiving = route.targets.iter().filter(|target| target.weight > 0);
    route.maintenance = route.targets.iter().any(is_closed) && receiving.all(is_closed);
    if !route.maintenance {
        route.targets.retain(|target| !is_closed(target));
    }
    route
}

/// The services that share a host and a path.
struct Group {
    /// The route without its targets.
    options: Route,
    is_weighted: bool,
    targets: Vec<Target>,
}

fn target(assigned: &AssignedRoute, backends: &[&RouteBackend], secrets: &Secrets<'_>) -> Target {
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
        tls: backend_tls(route, secrets),
        wakes: assigned.wakes,
        backends: backends.collect(),
    }
}

/// Selects backends by the same rules as for the kernel's load balancing. Those on silent nodes,
/// and those that are not on the `preferred` node, are used only if no other takes requests.
fn select_backends<'a>(
    all: &'a [RouteBackend],
    exclusions: &Exclusions,
    preferred: Option<NodeId>,
) -> Vec<&'a RouteBackend> {
    let is_alive = |backend: &&RouteBackend| {
        !exclusions.dead.contains(&backend.task) && !exclusions.unready.contains(&backend.task)
    };
    let mut chosen: Vec<&RouteBackend> = all.iter().filter(is_alive).collect();
    prefer(&mut chosen, |node| {
        exclusions.silent.get(&node) != Some(&PeerFailure::Gone)
    });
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

#[cfg(test)]
pub(crate) mod tests;
