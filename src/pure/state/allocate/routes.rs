//! The network and the ports that HTTP routes occupy, and conflicts between routes.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::routing::{ANY_HOST, HttpRoute, Routing};
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::Protocol;
use swarmr_spec::{ClusterSpec, NetworkId, ServiceId, ServiceSpec};

use crate::objects::rejected::{Kind, Rejected};
use crate::objects::selector::route_id;
use crate::objects::service::Service;
use crate::{Feature, RouteOwner, State};

impl State {
    pub(crate) fn supports_routes(&self) -> bool {
        self.supports(Feature::Routes)
    }

    /// Returns whether a spec has routes, and tasks that can join an overlay.
    pub(crate) fn is_routed(&self, spec: &ServiceSpec) -> bool {
        self.supports_routes() && spec.has_routes() && exclusive_network(spec).is_none()
    }

    /// Returns the network through which the nodes' proxies reach the tasks of a routed spec.
    pub(crate) fn route_network(&self, spec: &ServiceSpec) -> Option<NetworkId> {
        let networks = self.is_routed(spec).then(|| self.networks_of(spec))?;
        networks.first().copied()
    }

    /// Returns the ports that the proxy holds once a service has this spec.
    pub(super) fn proxy_ports(&self, id: ServiceId, spec: &ServiceSpec) -> Vec<u16> {
        let is_held = self.is_routed(spec)
            || self.other_route_owner(id).is_some()
            || self.ui_host().is_some();
        let cluster = self.cluster().filter(|_| is_held);
        cluster.map_or_else(Vec::new, |it| ports_of(it.spec.routing()).to_vec())
    }

    fn other_route_owner(&self, id: ServiceId) -> Option<RouteOwner<'_>> {
        let mut others = self.route_index.routes.keys().filter(|it| **it != id);
        others.find_map(|it| self.route_owner(*it))
    }

    /// Returns the ports that the proxy holds now.
    pub(super) fn held_proxy_ports(&self) -> Vec<u16> {
        let cluster = self.cluster().filter(|_| self.needs_proxies());
        cluster.map_or_else(Vec::new, |it| ports_of(it.spec.routing()).to_vec())
    }

    /// Rejects a new route for a host that another namespace serves, exactly or through a wildcard.
    pub(crate) fn check_route_hosts(
        &self,
        id: ServiceId,
        spec: &ServiceSpec,
    ) -> Result<(), Rejected> {
        if !self.has_namespaces() {
            return Ok(());
        }
        self.check_hosts(&spec.name, &self.new_routes(id, spec))
    }

    /// The host `*` belongs to no namespace, so several can have paths on it.
    fn check_hosts(&self, owner: &str, added: &[HttpRoute]) -> Result<(), Rejected> {
        let namespace = self.namespace_of(owner);
        let taken = added.iter().filter(|it| it.host != ANY_HOST).find(|route| {
            let others = self.route_index.sharing_host(&route.host).into_iter();
            let mut others = others.filter_map(|id| self.route_owner(id));
            others.any(|other| self.namespace_of(other.name) != namespace)
        });
        taken.map_or(Ok(()), |route| {
            Err(Rejected::Conflict {
                problem: format!(
                    "host {} overlaps a route of another namespace; choose another host",
                    route.host
                ),
            })
        })
    }

    /// Checks the routes and ports that `spec` adds to a service. What the service already has is
    /// accepted, so that a conflict that an automatic rollback left does not block unrelated updates.
    pub(crate) fn check_routes(&self, id: ServiceId, spec: &ServiceSpec) -> Result<(), Rejected> {
        let added = self.new_routes(id, spec);
        if !added.is_empty() {
            self.check_route_network(spec)?;
            let all = self.effective_routes(spec);
            for route in &added {
                self.check_route(id, route)?;
                check_own_routes(route, &all)?;
            }
        }
        self.check_proxy_ports(id, spec)
    }

    /// Checks the routes of the selector services that Kubernetes owns, which one write may change
    /// together: an Ingress can move a path between them, or change the certificate of all.
    pub(crate) fn check_selector_routes(&self, before: &Self) -> Result<(), Rejected> {
        let mut written = self.changed_selector_services(before).filter_map(|it| it.1);
        written.try_for_each(|it| self.check_added_routes(&it.spec, before))
    }

    /// Checks the routes that `spec` adds to those of its selector service in `before`.
    pub(crate) fn check_added_routes(
        &self,
        spec: &SelectorServiceSpec,
        before: &Self,
    ) -> Result<(), Rejected> {
        let added = before.new_selector_routes(spec);
        if added.is_empty() {
            return Ok(());
        }
        self.check_hosts(&spec.name, &added)?;
        let id = route_id(&spec.name);
        added.iter().try_for_each(|it| self.check_route(id, it))?;
        let cluster = self
            .cluster()
            .filter(|_| before.route_index.routes_of(id).is_empty());
        let mut ports = cluster
            .into_iter()
            .flat_map(|it| ports_of(it.spec.routing()));
        reject_on_conflict(ports.find_map(|port| {
            let mut own = spec.ports.iter();
            let is_own = own.any(|it| (it.protocol, it.published) == (Protocol::Tcp, Some(port)));
            let selector = match self.selector_index.publisher(Protocol::Tcp, port) {
                _ if is_own => Some(spec.name.as_str()),
                other => other.filter(|name| *name != spec.name),
            };
            let user = match selector {
                Some(name) => format!("selector service {name}"),
                None => format!("service {}", self.tcp_publishers(port).next()?.name()),
            };
            Some(port_conflict_message(port, &user))
        }))
    }

    /// Returns whether a write of documents can give a route to the Kubernetes selector service `name`.
    /// The others of its namespace are no obstacle, because the same write updates them.
    pub fn admits_kubernetes_route(&self, name: &str, route: &HttpRoute) -> bool {
        let spec = SelectorServiceSpec {
            name: name.to_owned(),
            routes: vec![route.clone()],
            ..SelectorServiceSpec::default()
        };
        let added = self.new_selector_routes(&spec);
        let Some(route) = added.first() else {
            return true;
        };
        let is_sibling = |other: &RouteOwner<'_>| {
            let selector = self.selector_service(other.name);
            other.is_selector
                && selector.is_some_and(|it| it.spec.kubernetes)
                && self.namespace_of(other.name) == self.namespace_of(name)
        };
        let others = self.routes_for_host(&route.host);
        let has_conflict = others
            .iter()
            .any(|(owner, other)| !is_sibling(owner) && route_conflict(route, other).is_some());
        let cluster = self.cluster().into_iter();
        let mut ports = cluster.flat_map(|it| ports_of(it.spec.routing()));
        let is_port_taken = ports.any(|port| {
            self.selector_publishing(Protocol::Tcp, port).is_some()
                || self.tcp_publishers(port).next().is_some()
        });
        !has_conflict
            && !is_port_taken
            && self.check_hosts(name, &added).is_ok()
            && check_ui_host(self.ui_host(), route).is_ok()
    }

    fn check_route_network(&self, spec: &ServiceSpec) -> Result<(), Rejected> {
        if self.route_network(spec).is_some() {
            return Ok(());
        }
        let problem = match exclusive_network(spec) {
            Some(name) => format!("the proxy cannot reach tasks on network {name}: use an overlay"),
            None => {
                "the service has no overlay network, and there is no ingress network: attach it \
                     to one, or run docker network create --driver overlay --ingress NAME"
                    .to_owned()
            }
        };
        Err(Rejected::Invalid {
            field: "Swarmr.Routes".to_owned(),
            problem,
        })
    }

    fn check_route(&self, id: ServiceId, route: &HttpRoute) -> Result<(), Rejected> {
        check_ui_host(self.ui_host(), route)?;
        for name in route.secrets() {
            self.check_secret_exists(name)?;
        }
        if route.has_extended_options() {
            let feature = format!("the options of route {}", route.address());
            self.check_nodes_support(Feature::ExtendedRouteOptions, &feature)?;
        }
        let others = self.routes_for_host(&route.host).into_iter();
        let mut others = others.filter(|(owner, _)| owner.id != id);
        let found = others.find_map(|(owner, other)| {
            let address = route.address();
            let why = route_conflict(route, other)?;
            Some(format!(
                "route {address} conflicts with a route of {owner}: {why}"
            ))
        });
        reject_on_conflict(found)
    }

    pub(crate) fn check_secret_exists(&self, name: &str) -> Result<(), Rejected> {
        match self.route_secret(name) {
            Some(_) => Ok(()),
            None => Err(Rejected::NotFound {
                kind: Kind::Secret,
                name: name.to_owned(),
            }),
        }
    }

    fn check_proxy_ports(&self, id: ServiceId, spec: &ServiceSpec) -> Result<(), Rejected> {
        let is_routed = self.is_routed(spec);
        let adds_first_route = is_routed && self.route_index.routes_of(id).is_empty();
        let found = self.proxy_ports(id, spec).into_iter().find_map(|port| {
            let mut ports = spec.ports().iter();
            let publishes =
                ports.any(|it| (it.protocol, it.published_port) == (Protocol::Tcp, port));
            let published = self.tcp_publishers(port).any(|it| it.id == id);
            let other = self.tcp_publishers(port).find(|it| it.id != id);
            if publishes && (adds_first_route || !published) {
                let owner = if is_routed {
                    format!("service {}", spec.name)
                } else {
                    self.other_route_owner(id)
                        .map_or_else(|| "the web UI".to_owned(), |owner| owner.to_string())
                };
                Some(format!(
                    "port {port}/tcp is in use by the proxy, which serves the routes of \
                     {owner}; publish another port, use a route instead, or {MOVE_THE_PROXY}"
                ))
            } else {
                let user = (other.map(|it| format!("service {}", it.name())))
                    .or_else(|| self.selector_publishing(Protocol::Tcp, port))
                    .filter(|_| adds_first_route)?;
                Some(port_conflict_message(port, &user))
            }
        });
        reject_on_conflict(found)
    }

    /// Rejects cluster settings that move the proxy to a port that a service publishes, that a node
    /// is too old for, or that name a missing secret.
    pub(crate) fn check_routing_settings(&self, spec: &ClusterSpec) -> Result<(), Rejected> {
        let Some(cluster) = self.cluster().filter(|_| self.supports_routes()) else {
            return Ok(());
        };
        let stored = cluster.spec.routing();
        if stored.proxy_protocol_from.is_empty() && !spec.routing().proxy_protocol_from.is_empty() {
            self.check_nodes_support(Feature::ProxyProtocol, "the PROXY protocol")?;
        }
        if let Some(name) = spec.routing().dns_secret()
            && stored.dns_secret() != Some(name)
        {
            self.check_secret_exists(name)?;
        }
        let ui_host = spec.routing().ui_host.as_deref();
        if ui_host != self.ui_host() {
            let mut routes = self
                .route_index
                .routes
                .values()
                .flat_map(|routes| routes.iter());
            routes.try_for_each(|route| check_ui_host(ui_host, route))?;
        }
        let current = match ui_host {
            Some(_) => self.held_proxy_ports(),
            None => ports_of(stored).to_vec(),
        };
        let desired = ports_of(spec.routing()).into_iter();
        let found = desired.filter(|it| !current.contains(it)).find_map(|port| {
            let user = match self.selector_publishing(Protocol::Tcp, port) {
                Some(selector) => selector,
                None => format!("service {}", self.tcp_publishers(port).next()?.name()),
            };
            Some(format!(
                "the proxy cannot move to port {port}/tcp, because {user} publishes it; \
                 choose another port"
            ))
        });
        reject_on_conflict(found)
    }

    fn tcp_publishers(&self, port: u16) -> impl Iterator<Item = &Arc<Service>> {
        let ids = self.service_index.publishers(Protocol::Tcp, port);
        ids.filter_map(|id| self.service(id))
    }
}

const MOVE_THE_PROXY: &str = "move the proxy with swarmr update --http-port or --https-port";

/// Browsers send a host's cookies to all of its ports, so a route there would get the sessions.
fn check_ui_host(ui_host: Option<&str>, route: &HttpRoute) -> Result<(), Rejected> {
    let shared = ui_host.filter(|host| match route.host.strip_prefix("*.") {
        Some(domain) => host
            .split_once('.')
            .is_some_and(|(_, parent)| parent == domain),
        None => route.host == *host,
    });
    reject_on_conflict(shared.map(|host| {
        let address = route.address();
        format!("route {address} and the web UI cannot share {host}; choose another host")
    }))
}

fn port_conflict_message(port: u16, user: &str) -> String {
    format!(
        "routes need port {port}/tcp on every node, but {user} publishes it; remove that port, or \
         {MOVE_THE_PROXY}"
    )
}

fn ports_of(routing: &Routing) -> [u16; 2] {
    [routing.http_port(), routing.https_port()]
}

/// Returns the spec's network that cannot be combined with an overlay, if it has one.
fn exclusive_network(spec: &ServiceSpec) -> Option<&str> {
    let mut targets = spec.networks().iter().map(|it| it.target.as_str());
    targets.find(|target| matches!(*target, "host" | "none"))
}

fn reject_on_conflict(problem: Option<String>) -> Result<(), Rejected> {
    problem.map_or(Ok(()), |problem| Err(Rejected::RouteConflict { problem }))
}

/// Checks a route against all routes of its own service, among which it is.
fn check_own_routes(route: &HttpRoute, all: &[HttpRoute]) -> Result<(), Rejected> {
    let mut same_host = all.iter().filter(|it| it.host == route.host);
    let same_path = same_host
        .clone()
        .filter(|it| it.pattern() == route.pattern());
    let why = match same_path.count() {
        1 => same_host.find_map(|other| tls_conflict(route, other)),
        _ => Some("both have the same host and path; remove one".to_owned()),
    };
    let address = route.address();
    reject_on_conflict(
        why.map(|why| {
            format!("route {address} conflicts with another route of this service: {why}")
        }),
    )
}

/// Explains why two services cannot have these routes, which must be for the same host.
pub(crate) fn route_conflict(route: &HttpRoute, other: &HttpRoute) -> Option<String> {
    if route.pattern() != other.pattern() {
        return tls_conflict(route, other);
    }
    if route.weight.is_none() || other.weight.is_none() {
        return Some(
            "both have the same host and path; choose another, or give both routes a weight to \
             split the requests"
                .to_owned(),
        );
    }
    tls_conflict(route, other).or_else(|| {
        let option = differing_option(route, other)?;
        Some(format!(
            "routes that split requests must have the same options, but these differ in {option}; \
             to change it, remove one of the routes first"
        ))
    })
}

fn tls_conflict(route: &HttpRoute, other: &HttpRoute) -> Option<String> {
    (route.certificate_source() != other.certificate_source()).then(|| {
        format!(
            "all routes of a host must have the same TLS setting; use tls={}, or remove the other \
             route first",
            other.tls
        )
    })
}

/// Names an option of the route as a whole in which two routes differ.
fn differing_option(a: &HttpRoute, b: &HttpRoute) -> Option<&'static str> {
    let allows_same = BTreeSet::from_iter(&a.allow) == BTreeSet::from_iter(&b.allow);
    let options = [
        ("sticky", a.sticky == b.sticky),
        ("strip-prefix", a.strip_prefix == b.strip_prefix),
        ("basic-auth", a.basic_auth == b.basic_auth),
        ("allow", allows_same),
        ("timeout", a.timeout() == b.timeout()),
        ("idle-timeout", a.idle_timeout() == b.idle_timeout()),
        ("max-body", a.max_body_bytes == b.max_body_bytes),
        (
            "redirect",
            a.redirects_for_certificate() == b.redirects_for_certificate(),
        ),
        ("request-header", a.request_headers == b.request_headers),
        ("response-header", a.response_headers == b.response_headers),
        ("hsts", a.hsts == b.hsts),
        ("compress", a.compress == b.compress),
        ("rate-limit", a.rate_limit == b.rate_limit),
        ("forward-auth", a.forward_auth == b.forward_auth),
    ];
    let found = options.into_iter().find(|(_, is_same)| !is_same);
    found.map(|(name, _)| name)
}
