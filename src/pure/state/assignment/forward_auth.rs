//! Finds the authentication service of a route.
//!
//! Every node is on the networks that carry routes, and receives their services' endpoints. A
//! service on such a network therefore needs no table of its own in the assignment.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::routing::HttpRoute;
use swarmr_spec::selector::LabelSelector;
use swarmr_spec::service::Protocol;
use swarmr_spec::{NetworkId, ServiceId, ServiceSpec};

use super::{AssignedRoute, AssignedSelector, Assignment, NetworkService, RouteBackend};
use crate::State;
use crate::objects::selector::route_id;

impl Assignment {
    /// Returns the authentication service of `protected` in the form of a route to its port, or
    /// `None` if it has none or the proxy cannot reach it. The service must be in the route's
    /// namespace, and either be on the route's network or have a route itself.
    pub fn auth_route(&self, protected: &AssignedRoute) -> Option<AssignedRoute> {
        let auth = protected.route.forward_auth.as_ref()?;
        let namespace = self.owner_namespace(protected)?;
        let routes = self.routing.routes.iter();
        let own_routes = routes.filter(|it| it.service_name == auth.service);
        let networks = own_routes.map(|it| it.network);
        let mut networks = [protected.network].into_iter().chain(networks);
        networks.find_map(|network| {
            let selector = self
                .selectors_on(network)
                .find(|it| it.name == auth.service);
            let (service, backends) = match selector {
                Some(it) if it.namespace == namespace => {
                    (route_id(&it.name), member_backends(it, auth.port))
                }
                Some(_) => return None,
                None => {
                    let mut services = self.services_on(network);
                    let service = services.find(|it| {
                        it.name == auth.service && it.namespace == namespace && !it.is_workload
                    })?;
                    (service.service, task_backends(service))
                }
            };
            Some(AssignedRoute {
                service,
                service_name: auth.service.clone(),
                route: HttpRoute {
                    port: auth.port,
                    ..HttpRoute::default()
                },
                network,
                backends,
                wakes: false,
                alerts: None,
            })
        })
    }

    /// Returns the ports on which each authentication service is asked, or will be once it is ready.
    pub fn auth_ports(&self) -> BTreeMap<ServiceId, BTreeSet<u16>> {
        let mut ports: BTreeMap<ServiceId, BTreeSet<u16>> = BTreeMap::new();
        for auth in self
            .routing
            .routes
            .iter()
            .filter_map(|it| self.auth_route(it))
        {
            ports
                .entry(auth.service)
                .or_default()
                .insert(auth.route.port);
        }
        for service in self.networks.iter().flat_map(|network| &network.services) {
            for port in &service.auth_ports {
                ports.entry(service.service).or_default().insert(*port);
            }
        }
        ports
    }

    fn owner_namespace(&self, route: &AssignedRoute) -> Option<&str> {
        let mut services = self.services_on(route.network);
        if let Some(service) = services.find(|it| it.service == route.service) {
            return Some(&service.namespace);
        }
        let mut selectors = self.selectors_on(route.network);
        let selector = selectors.find(|it| it.name == route.service_name)?;
        Some(&selector.namespace)
    }

    fn services_on(&self, network: NetworkId) -> impl Iterator<Item = &NetworkService> {
        let networks = self.networks.iter().filter(move |it| it.id == network);
        networks.flat_map(|it| &it.services).map(|it| &**it)
    }

    fn selectors_on(&self, network: NetworkId) -> impl Iterator<Item = &AssignedSelector> {
        let selectors = self.selectors.iter().map(|it| &**it);
        selectors.filter(move |it| it.network == network)
    }
}

fn task_backends(service: &NetworkService) -> Vec<RouteBackend> {
    let serving = service.endpoints.iter().filter(|it| it.serving);
    let backends = serving.map(|endpoint| RouteBackend {
        task: endpoint.task,
        node: endpoint.node,
        address: endpoint.address,
        weight: endpoint.weight.into(),
        targets: Vec::new(),
    });
    backends.collect()
}

fn member_backends(selector: &AssignedSelector, port: u16) -> Vec<RouteBackend> {
    let mut ports = selector.ports.iter();
    let position = ports.position(|it| it.protocol == Protocol::Tcp && it.port == port);
    let serving = selector.members.iter().filter(|it| it.serving);
    let backends = serving.filter_map(|member| {
        let maps_ports = !selector.ports.is_empty() || selector.kubernetes || member.on_host;
        let target = if maps_ports {
            (*member.targets.get(position?)?)?
        } else {
            port
        };
        Some(RouteBackend {
            task: member.task,
            node: member.node,
            address: member.address,
            weight: 1,
            targets: vec![(port, target)],
        })
    });
    backends.collect()
}

impl State {
    /// Returns whether tasks of `spec` would answer for the service or selector service `name`. The
    /// caller compares the namespaces.
    pub fn answers_for(&self, spec: &ServiceSpec, name: &str) -> bool {
        spec.name == name
            || self.task_selector(name).is_some_and(|selector| {
                let stored = self.service_named(&spec.name).into_iter();
                let mut current = stored.flat_map(|service| self.possible_labels(service));
                self.spec_labels(spec, spec).satisfy(selector)
                    || current.any(|labels| labels.satisfy(selector))
            })
    }

    /// Returns the selector of a selector service that selects tasks.
    pub fn task_selector(&self, name: &str) -> Option<&LabelSelector> {
        let spec = &self.selector_service(name)?.spec;
        spec.selects_tasks().then_some(&spec.selector)
    }

    /// Explains why no task answers for the authentication service of a route that names one.
    pub fn auth_outage(&self, protected: &AssignedRoute) -> Option<String> {
        let auth = protected.route.forward_auth.as_ref()?;
        let name = &auth.service;
        self.auth_service_problem(protected).or_else(|| {
            let has_task = match self.selector_service(name) {
                Some(selector) => {
                    !member_backends(&self.assigned_selector(selector)?, auth.port).is_empty()
                }
                None => self
                    .tasks_of(self.service_named(name)?.id)
                    .any(|task| self.is_backend(task)),
            };
            (!has_task).then(|| format!("its authentication service {name} has no ready task"))
        })
    }

    /// Explains why [`Assignment::auth_route`] finds no service for a route that names one.
    pub fn auth_service_problem(&self, protected: &AssignedRoute) -> Option<String> {
        let name = &protected.route.forward_auth.as_ref()?.service;
        let selector = self.selector_service(name);
        let service = self.service_named(name);
        let service = service.filter(|it| !it.spec.is_workload());
        let is_inside = self.namespace_of(name) == self.namespace_of(&protected.service_name);
        if !is_inside || (selector.is_none() && service.is_none()) {
            return Some(format!(
                "its authentication service {name} does not exist; create it, or change forward-auth"
            ));
        }
        let selector_is_reached = selector
            .is_some_and(|it| it.network == protected.network || !it.spec.routes.is_empty());
        let service_is_reached = service.is_some_and(|it| {
            self.service_networks(it).contains(&protected.network)
                || !self.route_index.routes_of(it.id).is_empty()
        });
        (!selector_is_reached && !service_is_reached).then(|| {
            format!(
                "the proxy cannot reach its authentication service {name}; attach that service to the \
                 first network of {}, or give it a route",
                protected.service_name
            )
        })
    }
}
