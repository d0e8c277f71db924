//! The index of HTTP routes, so that nothing that concerns one host or secret scans all services.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use swarmr_spec::routing::{ANY_HOST, CertificateSource, HttpRoute, RouteTls};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::{ServiceId, ServiceSpec};

use crate::objects::selector::{SelectorService, route_id};
use crate::objects::service::Service;
use crate::{State, Table};

const FIRST_SERVICE: ServiceId = ServiceId::from_bits(0);
const WILDCARD: &str = "*";

/// Derived from the services, selector services and secrets, and never stored. Empty below level 3.
/// A selector service appears under its [`route_id`], and a Kubernetes Secret as `NAMESPACE/NAME`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct RouteIndex {
    /// The normalised routes of each routed service.
    pub(crate) routes: Table<ServiceId, Vec<HttpRoute>>,
    /// The names of the routed selector services.
    selectors: OrdMap<ServiceId, String>,
    /// The number of their routes.
    selector_routes: usize,
    /// Each host with the services that have routes for it. A host is split into its parent domain
    /// and its first label, so that the hosts that a wildcard covers are adjacent.
    hosts: OrdSet<(String, String, ServiceId)>,
    /// The name of each authentication service with the services whose routes use it.
    auth_users: OrdSet<(String, ServiceId)>,
    /// The name of each secret with the services whose routes use it.
    secret_users: OrdSet<(String, ServiceId)>,
    /// The newest values of those secrets, unless they are missing.
    pub(crate) secrets: OrdMap<String, SecretPayload>,
}

/// The service or selector service that a route leads to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RouteOwner<'a> {
    pub id: ServiceId,
    pub name: &'a str,
    pub is_selector: bool,
}

impl fmt::Display for RouteOwner<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.is_selector { "selector " } else { "" };
        write!(f, "{prefix}service {}", self.name)
    }
}

impl RouteIndex {
    pub(crate) fn routes_of(&self, service: ServiceId) -> &[HttpRoute] {
        self.routes.get(&service).map_or(&[], |it| it.as_slice())
    }

    /// Returns the services whose routes use a secret, ordered by ID.
    pub(crate) fn secret_users(&self, name: &str) -> impl Iterator<Item = ServiceId> {
        self.secret_users
            .range((name.to_owned(), FIRST_SERVICE)..)
            .take_while(move |it| it.0 == name)
            .map(|it| it.1)
    }

    /// Returns the services with routes for the host `label.parent`, or for any host directly below
    /// `parent`.
    fn services_at(&self, parent: &str, label: Option<&str>) -> impl Iterator<Item = ServiceId> {
        let first = label.unwrap_or_default().to_owned();
        self.hosts
            .range((parent.to_owned(), first, FIRST_SERVICE)..)
            .take_while(move |it| it.0 == parent && label.is_none_or(|label| it.1 == label))
            .map(|it| it.2)
    }

    /// Returns the owners of routes that can match the same requests as a route for `host`. The host
    /// `*` gets only the requests that no other host matches.
    pub(crate) fn sharing_host(&self, host: &str) -> BTreeSet<ServiceId> {
        let (parent, label) = split(host);
        let is_wildcard = label == WILDCARD && host != ANY_HOST;
        let exact = self.services_at(parent, (!is_wildcard).then_some(label));
        let wildcard = self.services_at(parent, Some(WILDCARD));
        exact
            .chain(wildcard.filter(|_| !parent.is_empty()))
            .collect()
    }
}

/// Returns a host's parent domain and its first label.
fn split(host: &str) -> (&str, &str) {
    let (label, parent) = host.split_once('.').unwrap_or((host, ""));
    (parent, label)
}

/// Returns the keys of all secrets that an indexed route uses.
fn secret_keys(route: &HttpRoute) -> impl Iterator<Item = &str> {
    let document = match &route.tls {
        RouteTls::KubernetesSecret(key) => Some(key.as_str()),
        _ => None,
    };
    route.secrets().chain(document)
}

fn host_key(route: &HttpRoute, service: ServiceId) -> (String, String, ServiceId) {
    let (parent, label) = split(&route.host);
    (parent.to_owned(), label.to_owned(), service)
}

impl State {
    pub fn has_routes(&self) -> bool {
        !self.route_index.routes.is_empty()
    }

    /// Returns the web UI's public host name, which no route matches.
    pub fn ui_host(&self) -> Option<&str> {
        self.cluster()?.spec.routing().ui_host.as_deref()
    }

    /// Returns whether the nodes run proxies, which also answer the challenges for [`Self::ui_host`].
    pub fn needs_proxies(&self) -> bool {
        self.has_routes() || self.ui_host().is_some()
    }

    /// Returns whether a route of its own namespace names a service for forward authentication.
    pub(crate) fn authenticates_routes(&self, name: &str) -> bool {
        !self.route_index.auth_users.is_empty() && self.auth_users(name).next().is_some()
    }

    /// Returns the ports on which the routes of its own namespace ask a service for authentication.
    pub(crate) fn auth_ports_of(&self, service: &Service) -> Vec<u16> {
        let name = service.name();
        if self.route_index.auth_users.is_empty() || service.spec.is_workload() {
            return Vec::new();
        }
        let ports: BTreeSet<u16> = self
            .auth_users(name)
            .flat_map(|owner| self.route_index.routes_of(owner.id))
            .filter_map(|route| route.forward_auth.as_ref())
            .filter(|auth| auth.service == name)
            .map(|auth| auth.port)
            .collect();
        ports.into_iter().collect()
    }

    fn auth_users<'a>(&'a self, name: &'a str) -> impl Iterator<Item = RouteOwner<'a>> {
        self.route_index
            .auth_users
            .range((name.to_owned(), FIRST_SERVICE)..)
            .take_while(move |it| it.0 == name)
            .filter_map(move |it| self.route_owner(it.1))
            .filter(move |owner| self.namespace_of(owner.name) == self.namespace_of(name))
    }

    /// Returns the name of each authentication service with each service whose routes it protects.
    pub fn protected_services(&self) -> impl Iterator<Item = (&str, &Arc<Service>)> {
        let users = self.route_index.auth_users.iter();
        users.filter_map(|(name, id)| Some((name.as_str(), self.service(*id)?)))
    }

    /// Returns the services that have routes, ordered by ID.
    pub fn routed_services(&self) -> impl Iterator<Item = &Arc<Service>> {
        let ids = self.route_index.routes.keys();
        ids.filter_map(|id| self.service(*id))
    }

    /// Returns the selector services that have routes, ordered by their [`route_id`].
    pub fn routed_selectors(&self) -> impl Iterator<Item = &Arc<SelectorService>> {
        let names = self.route_index.selectors.values();
        names.filter_map(|name| self.selector_service(name))
    }

    /// Returns the number of routes of all selector services.
    pub const fn selector_route_count(&self) -> u64 {
        self.route_index.selector_routes as u64
    }

    pub(crate) fn routed_selector(&self, id: ServiceId) -> Option<&Arc<SelectorService>> {
        self.selector_service(self.route_index.selectors.get(&id)?)
    }

    pub(crate) fn route_owner(&self, id: ServiceId) -> Option<RouteOwner<'_>> {
        let selector = self.route_index.selectors.get(&id).map(String::as_str);
        Some(RouteOwner {
            id,
            name: selector.or_else(|| Some(self.service(id)?.name()))?,
            is_selector: selector.is_some(),
        })
    }

    /// Returns the routes of a normalised host with their owners, ordered by the owners' IDs.
    pub fn routes_for_host(&self, host: &str) -> Vec<(RouteOwner<'_>, &HttpRoute)> {
        let (parent, label) = split(host);
        let ids = self.route_index.services_at(parent, Some(label));
        let routes = ids.filter_map(|id| self.route_owner(id)).flat_map(|owner| {
            let routes = self.route_index.routes_of(owner.id).iter();
            routes.map(move |route| (owner, route))
        });
        routes.filter(|(_, route)| route.host == host).collect()
    }

    /// Returns whether a route of a normalised host needs the DNS-01 challenge.
    pub fn uses_dns_challenge(&self, host: &str) -> bool {
        if self.ui_host() == Some(host) {
            return self
                .cluster()
                .is_some_and(|cluster| cluster.spec.routing().acme_dns.is_some());
        }
        let mut routes = self.routes_for_host(host).into_iter();
        routes.any(|(_, route)| route.uses_dns_challenge())
    }

    /// Returns the services with routes that can match the same requests as a route for `host`,
    /// either exactly or through a wildcard.
    pub fn services_sharing_host(&self, host: &str) -> Vec<&Arc<Service>> {
        let ids = self.route_index.sharing_host(host).into_iter();
        ids.filter_map(|id| self.service(id)).collect()
    }

    /// Like [`Self::services_sharing_host`], for selector services.
    pub fn selectors_sharing_host(&self, host: &str) -> Vec<&Arc<SelectorService>> {
        let ids = self.route_index.sharing_host(host).into_iter();
        ids.filter_map(|id| self.routed_selector(id)).collect()
    }

    /// Returns the selector services whose routes use a secret.
    pub fn selectors_using_secret(&self, name: &str) -> Vec<&Arc<SelectorService>> {
        let ids = self.route_index.secret_users(name);
        ids.filter_map(|id| self.routed_selector(id)).collect()
    }

    /// Returns the route whose certificate a host keeps until the running release has ended.
    pub(crate) fn incumbent_route(&self, host: &str) -> Option<&HttpRoute> {
        let mut routes = self.routes_for_host(host).into_iter();
        let found = routes.find(|(owner, _)| {
            self.service(owner.id)
                .is_some_and(|service| self.is_incumbent(service))
        });
        found.map(|(_, route)| route)
    }

    /// Returns the hosts that need a certificate, each with its source. If routes disagree outside of a
    /// release, the first one decides.
    pub fn certificate_hosts(&self) -> BTreeMap<String, CertificateSource> {
        let mut first: BTreeMap<&String, &HttpRoute> = BTreeMap::new();
        for route in self.route_index.routes.values().flat_map(|it| it.iter()) {
            let chosen = first.entry(&route.host).or_insert(route);
            if chosen.tls != route.tls
                && let Some(incumbent) = self.incumbent_route(&route.host)
            {
                // A host stores one issued certificate. Unless the incumbent needs it, its successor's is
                // ordered ahead of time.
                let issued = [incumbent, *chosen, route].into_iter().find(|route| {
                    route
                        .certificate_source()
                        .is_some_and(|source| source.is_issued())
                });
                *chosen = issued.unwrap_or(incumbent);
            }
        }
        let routes = first.into_values();
        routes
            .filter_map(|route| Some((route.host.clone(), route.certificate_source()?)))
            .chain(
                self.ui_host()
                    .map(|host| (host.to_owned(), CertificateSource::Acme)),
            )
            .collect()
    }

    /// Returns the normalised routes of `spec` that the service `id` does not have yet.
    pub(crate) fn new_routes(&self, id: ServiceId, spec: &ServiceSpec) -> Vec<HttpRoute> {
        let present = self.route_index.routes_of(id);
        let mut routes = self.effective_routes(spec);
        routes.retain(|route| !present.contains(route));
        routes
    }

    /// Returns a spec's normalised routes. Below level 3, the route label is an ordinary label.
    pub(crate) fn effective_routes(&self, spec: &ServiceSpec) -> Vec<HttpRoute> {
        if !self.supports_routes() {
            return Vec::new();
        }
        let routes = spec.routes().into_iter();
        routes.map(|route| route.normalized()).collect()
    }

    /// Like [`Self::new_routes`], for a selector service.
    pub fn new_selector_routes(&self, spec: &SelectorServiceSpec) -> Vec<HttpRoute> {
        let present = self.route_index.routes_of(route_id(&spec.name));
        let mut routes = self.selector_routes(spec);
        routes.retain(|route| !present.contains(route));
        routes
    }

    /// Returns a selector service's routes as the index holds them.
    fn selector_routes(&self, spec: &SelectorServiceSpec) -> Vec<HttpRoute> {
        let mut routes: Vec<HttpRoute> = spec.routes.iter().map(HttpRoute::normalized).collect();
        for route in &mut routes {
            if let RouteTls::KubernetesSecret(name) = &mut route.tls {
                *name = format!("{}/{name}", self.namespace_of(&spec.name));
            }
        }
        routes
    }

    /// Updates the index after a selector service was created, changed or removed.
    pub(crate) fn index_selector_routes(&mut self, name: &str) {
        let selector = self.selector_service(name);
        let new = selector.map_or_else(Vec::new, |it| self.selector_routes(&it.spec));
        let id = route_id(name);
        if new.is_empty() {
            self.replace_routes(id, new);
            self.route_index.selectors.remove(&id);
        } else {
            self.route_index.selectors.insert(id, name.to_owned());
            self.replace_routes(id, new);
        }
    }

    /// Updates the index after a service was created, changed or removed.
    pub(crate) fn index_routes(&mut self, id: ServiceId) {
        let spec = self.service(id).map(|service| &service.spec);
        let spec = spec.filter(|spec| self.route_network(spec).is_some());
        let new = spec.map_or_else(Vec::new, |spec| self.effective_routes(spec));
        self.replace_routes(id, new);
    }

    /// Lets others take an owner's routes, apart from `kept`, until the owner is indexed again.
    pub(crate) fn unindex_routes_except(&mut self, id: ServiceId, kept: &[HttpRoute]) {
        let kept: Vec<HttpRoute> = kept.iter().map(|it| it.clone().normalized()).collect();
        let mut routes = self.route_index.routes_of(id).to_vec();
        routes.retain(|route| kept.contains(route));
        self.replace_routes(id, routes);
    }

    fn replace_routes(&mut self, id: ServiceId, new: Vec<HttpRoute>) {
        let index = &mut self.route_index;
        if index.routes_of(id) == new {
            return;
        }
        let old = index.routes.remove(&id).unwrap_or_default();
        if index.selectors.contains_key(&id) {
            index.selector_routes = (index.selector_routes + new.len()).saturating_sub(old.len());
        }
        for route in old.iter() {
            index.hosts.remove(&host_key(route, id));
            if let Some(auth) = &route.forward_auth {
                index.auth_users.remove(&(auth.service.clone(), id));
            }
            for name in secret_keys(route) {
                index.secret_users.remove(&(name.to_owned(), id));
            }
        }
        for route in &new {
            index.hosts.insert(host_key(route, id));
            if let Some(auth) = &route.forward_auth {
                index.auth_users.insert((auth.service.clone(), id));
            }
            for name in secret_keys(route) {
                index.secret_users.insert((name.to_owned(), id));
            }
        }
        for name in old.iter().chain(&new).flat_map(secret_keys) {
            self.index_route_secret(name);
        }
        if !new.is_empty() {
            self.route_index.routes.insert(id, Arc::new(new));
        }
    }

    /// Updates the index after a secret's value or its users changed. Returns whether a route uses
    /// it.
    pub(crate) fn index_route_secret(&mut self, name: &str) -> bool {
        let is_used = self.route_index.secret_users(name).next().is_some();
        let value = match name.split_once('/') {
            _ if !is_used => None,
            Some((namespace, name)) => self.certificate_in_document(namespace, name),
            None => self.route_secret(name).cloned(),
        };
        match value {
            Some(value) => self.route_index.secrets.insert(name.to_owned(), value),
            None => self.route_index.secrets.remove(name),
        };
        is_used
    }
}
