//! The HTTP routes in an assignment, with their backends, certificates and passwords.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::extension::AlertThresholds;
use swarmr_spec::nullable::is_default;
use swarmr_spec::routing::{HttpRoute, Routing};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{NetworkId, NodeId, ServiceId, TaskId};

use super::entry_point::AssignedEntryPoint;
use super::request_share::{request_share, split};
use super::selectors::AssignedSelector;
use crate::objects::node::Node;
use crate::objects::selector::SelectorService;
use crate::objects::service::Service;
use crate::{Feature, State};

/// Everything that a node's proxy needs. It is the same for all nodes that support level 3, and
/// empty for older ones.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AssignedRouting {
    /// `Some` while the nodes run proxies.
    pub settings: Option<Routing>,
    /// Ordered by service ID. If two routes conflict, the first one applies.
    pub routes: Vec<AssignedRoute>,
    pub certificates: Vec<AssignedCertificate>,
    /// The token and the answer of each pending HTTP-01 challenge.
    pub challenges: Vec<(String, String)>,
    /// The secrets for basic authentication and the roots of backend TLS, by name. A missing secret
    /// is empty, so that it admits no user and no certificate.
    pub passwords: Vec<(String, SecretPayload)>,
    /// Unlike the rest, it differs between nodes and is also set while there are no routes.
    #[serde(skip_serializing_if = "is_default")]
    pub entry_point: AssignedEntryPoint,
    /// The services whose routes show the maintenance page.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub maintenance: BTreeSet<ServiceId>,
}

/// One route of one service or selector service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedRoute {
    /// For a selector service, its `route_id`.
    pub service: ServiceId,
    pub service_name: String,
    /// Its host and path are normalised.
    pub route: HttpRoute,
    /// The network through which the backends are reached.
    pub network: NetworkId,
    /// The serving tasks on live nodes, ordered by ID.
    pub backends: Vec<RouteBackend>,
    /// Whether the service can scale to zero. While it has no backend, requests are held.
    pub wakes: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alerts: Option<Box<AlertThresholds>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteBackend {
    pub task: TaskId,
    pub node: NodeId,
    pub address: Ipv4Addr,
    /// Its relative share of the service's requests. With 0, it gets none.
    pub weight: u32,
    /// The port of each route that it serves, with its own. Empty if it serves all routes on their ports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<(u16, u16)>,
}

impl RouteBackend {
    /// Returns the port at which it takes a route's requests. `None` if it lacks a named port, or
    /// if the route only redirects.
    pub fn port(&self, route: &HttpRoute) -> Option<u16> {
        let target = self.targets.iter().find(|it| it.0 == route.port);
        if route.redirect_to.is_some() {
            None
        } else if self.targets.is_empty() {
            Some(route.port)
        } else {
            target.map(|it| it.1)
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedCertificate {
    pub host: String,
    /// The chain and the private key.
    pub pem: SecretPayload,
}

/// All routes of one service. They have the same backends, which are kept and sent only once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RoutedService {
    pub(super) service: ServiceId,
    pub(super) name: String,
    pub(super) routes: Vec<HttpRoute>,
    pub(super) network: NetworkId,
    pub(super) backends: Vec<RouteBackend>,
    pub(super) wakes: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) alerts: Option<Box<AlertThresholds>>,
}

impl RoutedService {
    /// Joins a service's entries of [`State::route_table`] for the nodes. Those select a route's backends only by
    /// its port, so each route gets a number of its own, which `targets` maps back to the real port.
    pub(super) fn join(mut entries: Vec<Self>) -> Option<Self> {
        if entries.len() < 2 {
            return entries.pop().filter(|it| !it.routes.is_empty());
        }
        let mut numbers = BTreeSet::new();
        let mut routes = Vec::new();
        let mut backends: BTreeMap<TaskId, RouteBackend> = BTreeMap::new();
        for entry in &entries {
            for route in &entry.routes {
                let port = (route.port..=u16::MAX)
                    .chain(1..route.port)
                    .find(|it| numbers.insert(*it))?;
                for backend in &entry.backends {
                    if let Some(own) = backend.port(route) {
                        let blank = || RouteBackend {
                            targets: Vec::new(),
                            ..backend.clone()
                        };
                        backends
                            .entry(backend.task)
                            .or_insert_with(blank)
                            .targets
                            .push((port, own));
                    }
                }
                routes.push(HttpRoute {
                    port,
                    ..route.clone()
                });
            }
        }
        Some(Self {
            routes,
            backends: backends.into_values().collect(),
            ..entries.pop()?
        })
    }

    pub(super) fn option_secrets(&self) -> impl Iterator<Item = &str> {
        self.routes.iter().flat_map(|route| route.option_secrets())
    }

    pub(super) fn assigned(&self) -> impl Iterator<Item = AssignedRoute> {
        self.routes.iter().map(|route| AssignedRoute {
            service: self.service,
            service_name: self.name.clone(),
            route: route.clone(),
            network: self.network,
            backends: Vec::from_iter(
                self.backends
                    .iter()
                    .filter(|it| it.port(route).is_some())
                    .cloned(),
            ),
            wakes: self.wakes && route.redirect_to.is_none(),
            alerts: self.alerts.clone(),
        })
    }
}

impl State {
    /// Returns the routes of all services and selector services, ordered by their IDs.
    pub fn assigned_routes(&self) -> Vec<AssignedRoute> {
        let entries = self.all_route_entries().into_values().flatten();
        entries
            .flat_map(|it| Vec::from_iter(it.assigned()))
            .collect()
    }

    fn all_route_entries(&self) -> BTreeMap<ServiceId, Vec<RoutedService>> {
        let mut table = self.route_table(self.services().map(Arc::as_ref));
        let selectors = self.routed_selectors();
        let selectors =
            selectors.filter_map(|it| self.routed_members(it, &self.assigned_selector(it)?));
        table.extend(selectors.map(|it| (it.service, vec![it])));
        table
    }

    /// Returns whether a route has a task, a manual endpoint or an external name to lead to, starts
    /// a task on demand, or redirects.
    pub fn has_destination(&self, assigned: &AssignedRoute) -> bool {
        let leads_outside = self
            .routed_selector(assigned.service)
            .is_some_and(|selector| {
                let spec = &selector.spec;
                let position = spec.routed_port(&assigned.route);
                let mut endpoints = spec.endpoints.iter();
                !spec.external_name.is_empty()
                    || position.is_some_and(|at| endpoints.any(|it| it.target(at).is_some()))
            });
        let redirects = assigned.route.redirect_to.is_some();
        !assigned.backends.is_empty() || assigned.wakes || leads_outside || redirects
    }

    /// Returns whether a node's release can serve the routes. One that would ignore an
    /// authentication service serves none, because it would admit every client.
    pub fn can_serve_routes(&self, node: &Node) -> bool {
        let level = node.description.level();
        let mut routes = self.route_index.routes.values().flat_map(|it| it.iter());
        level.supports(Feature::ExtendedRouteOptions)
            || (level.supports(Feature::Routes) && routes.all(|it| it.forward_auth.is_none()))
    }

    /// Returns the routing settings if the node has to run a proxy.
    pub(super) fn routing_settings(&self, node: &Node) -> Option<Routing> {
        let serves = self.needs_proxies() && self.can_serve_routes(node);
        let cluster = self.cluster().filter(|_| serves)?;
        Some(cluster.spec.routing().clone())
    }

    /// Computes a node's routing from scratch.
    pub(super) fn assigned_routing(&self, node: &Node) -> AssignedRouting {
        let Some(settings) = self.routing_settings(node) else {
            return AssignedRouting::default();
        };
        let entries = self.all_route_entries().into_values();
        let entries = Vec::from_iter(entries.filter_map(RoutedService::join));
        let routes = Vec::from_iter(entries.iter().flat_map(RoutedService::assigned));
        // A route of a current spec may not be in effect yet.
        let declared = self.route_index.routes.values().flat_map(|it| it.iter());
        let all = Vec::from_iter(routes.iter().map(|it| &it.route).chain(declared));
        let mut hosts: BTreeMap<&str, Option<&HttpRoute>> = BTreeMap::new();
        hosts.extend(all.iter().rev().map(|it| (it.host.as_str(), Some(*it))));
        hosts.extend(self.ui_host().map(|host| (host, None)));
        let passwords = BTreeSet::from_iter(all.iter().flat_map(|it| it.option_secrets()));
        let password = |name: &str| Some((name.to_owned(), self.assigned_passwords(name, true)?));
        AssignedRouting {
            settings: Some(settings),
            certificates: Vec::from_iter(
                hosts
                    .iter()
                    .filter_map(|(host, route)| self.assigned_certificate(host, *route)),
            ),
            challenges: Vec::from_iter(hosts.keys().filter_map(|it| self.assigned_challenge(it))),
            passwords: passwords.into_iter().filter_map(password).collect(),
            routes,
            ..AssignedRouting::default()
        }
    }

    /// Returns a selector service's routes, with the serving members of `assigned` as backends.
    pub(super) fn routed_members(
        &self,
        selector: &SelectorService,
        assigned: &AssignedSelector,
    ) -> Option<RoutedService> {
        let spec = Some(&selector.spec).filter(|it| !it.routes.is_empty())?;
        let id = selector.route_id();
        let routes = self.route_index.routes.get(&id)?;
        let positions: BTreeSet<usize> = routes
            .iter()
            .filter_map(|it| spec.routed_port(it))
            .collect();
        let serving = assigned.members.iter().filter(|it| it.serving);
        let backends = serving.filter_map(|member| {
            let target = |at: &usize| Some((spec.ports[*at].port, (*member.targets.get(*at)?)?));
            let targets: Vec<(u16, u16)> = positions.iter().filter_map(target).collect();
            let maps_ports = !spec.ports.is_empty() || member.on_host;
            (!targets.is_empty() || !maps_ports).then_some(RouteBackend {
                task: member.task,
                node: member.node,
                address: member.address,
                weight: 1,
                targets,
            })
        });
        let mut backends: Vec<RouteBackend> = backends.collect();
        backends.sort_by_key(|backend| backend.task);
        Some(RoutedService {
            service: id,
            name: spec.name.clone(),
            routes: routes.to_vec(),
            network: selector.network,
            backends,
            wakes: false,
            alerts: None,
        })
    }

    pub(super) fn route_backends(
        &self,
        service: &Service,
        network: NetworkId,
    ) -> Vec<RouteBackend> {
        let serving = self.tasks_of(service.id).filter(|it| self.is_backend(it));
        let backends = serving.filter_map(|task| {
            let attachment = task.attachments.iter().find(|it| it.network == network)?;
            let node = task.node?;
            let backend = RouteBackend {
                task: task.id,
                node,
                address: attachment.address,
                weight: self.weight(task, node).into(),
                targets: Vec::new(),
            };
            Some((task.spec_version == service.spec_version, backend))
        });
        let mut new = Vec::new();
        let mut old = Vec::new();
        for (is_new, backend) in backends {
            if is_new {
                new.push(backend)
            } else {
                old.push(backend)
            }
        }
        if let Some(percent) = request_share(service) {
            split(percent, &mut new, &mut old);
        }
        new.append(&mut old);
        new.sort_by_key(|backend| backend.task);
        new
    }

    /// Returns the certificate that a host's incumbent or first route asks for, if it exists. `in_effect` decides
    /// for a host that no current spec has.
    pub(super) fn assigned_certificate(
        &self,
        host: &str,
        in_effect: Option<&HttpRoute>,
    ) -> Option<AssignedCertificate> {
        let first = self.routes_for_host(host).first().map(|(_, route)| *route);
        let source = self
            .incumbent_route(host)
            .or(first)
            .or(in_effect)?
            .certificate_source();
        let pem = match source? {
            source if !source.is_issued() => self.supplied_certificate(&source)?.clone(),
            source => {
                let stored = self
                    .route_certificate(host)
                    .filter(|it| it.source == source);
                match stored.and_then(|it| it.issued.as_ref()) {
                    Some(issued) => issued.pem(),
                    None => self.route_secret(&self.interim_certificate(host)?)?.clone(),
                }
            }
        };
        let host = host.to_owned();
        Some(AssignedCertificate { host, pem })
    }

    /// Returns the token and the answer of a routed host's challenge.
    pub(super) fn assigned_challenge(&self, host: &str) -> Option<(String, String)> {
        let challenge = self.route_challenge(host)?;
        let is_routed = !self.routes_for_host(host).is_empty() || self.ui_host() == Some(host);
        is_routed.then(|| (challenge.token.clone(), challenge.answer.clone()))
    }

    /// Returns the value of a secret if a route uses it for basic authentication or backend TLS: one of a current
    /// spec, or one that `is_in_effect`.
    pub(super) fn assigned_passwords(
        &self,
        name: &str,
        is_in_effect: bool,
    ) -> Option<SecretPayload> {
        let users = self.route_index.secret_users(name);
        let mut routes = users.flat_map(|id| self.route_index.routes_of(id));
        let is_used =
            is_in_effect || routes.any(|route| route.option_secrets().any(|it| it == name));
        is_used.then(|| self.route_secret(name).cloned().unwrap_or_default())
    }
}
