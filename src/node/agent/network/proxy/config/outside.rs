//! The backends of routes that the managers do not list: manual endpoints, and the addresses behind
//! external names.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use swarmr_spec::namespace::qualify;
use swarmr_spec::selector::service_of_dns_name;
use swarmr_spec::service::Protocol;
use swarmr_state::assignment::{AssignedRoute, AssignedSelector, Assignment};
use swarmr_state::objects::selector::route_id;

use crate::network::desired::selectors::{serving_members, target};
use crate::network::gossip_health::Exclusions;
use crate::network::manual_endpoints::EndpointFilter;
use crate::network::proxy::external_names::Addresses;

pub(super) struct OutsideBackends<'a> {
    assignment: &'a Assignment,
    exclusions: &'a Exclusions,
    resolved: &'a Addresses,
    /// Kubernetes' Services, by name.
    services: BTreeMap<&'a str, &'a AssignedSelector>,
}

/// Returns the external names that routes lead to, except those of the cluster's own Services.
pub(in crate::network::proxy) fn names_to_resolve(assignment: &Assignment) -> BTreeSet<&str> {
    let routed = BTreeSet::from_iter(assignment.routing.routes.iter().map(|it| it.service));
    let aliases = assignment
        .selectors
        .iter()
        .filter(|it| !it.external_name.is_empty());
    let aliases = aliases.filter(|it| routed.contains(&route_id(&it.name)));
    let names = aliases.map(|it| it.external_name.as_str());
    names
        .filter(|it| service_of_dns_name(it).is_none())
        .collect()
}

impl<'a> OutsideBackends<'a> {
    pub(super) fn new(
        assignment: &'a Assignment,
        exclusions: &'a Exclusions,
        resolved: &'a Addresses,
    ) -> Self {
        let services = assignment.selectors.iter().filter(|it| it.kubernetes);
        let services = services.map(|it| (it.name.as_str(), &**it)).collect();
        Self {
            assignment,
            exclusions,
            resolved,
            services,
        }
    }

    pub(super) fn of(&self, assigned: &AssignedRoute) -> Vec<(Ipv4Addr, u16)> {
        let port = assigned.route.port;
        let service = self.services.get(assigned.service_name.as_str());
        // A workload may have the name of a Service.
        let Some(service) = service.filter(|it| route_id(&it.name) == assigned.service) else {
            return Vec::new();
        };
        if service.external_name.is_empty() {
            let position = position_of(service, port);
            return position.map_or_else(Vec::new, |it| self.filter(service).backends(it));
        }
        let Some((namespace, name)) = service_of_dns_name(&service.external_name) else {
            let addresses = self.resolved.get(&service.external_name);
            return self.allowed(service, addresses.into_iter().flatten().copied(), port);
        };
        let aliased = self.services.get(qualify(namespace, name).as_str());
        let aliased = aliased.filter(|it| it.namespace == service.namespace);
        aliased.map_or_else(Vec::new, |it| self.behind_name(it, port))
    }

    /// Returns what a client reaches when it connects to `port` at a Service's name.
    fn behind_name(&self, service: &AssignedSelector, port: u16) -> Vec<(Ipv4Addr, u16)> {
        if service.address.is_none() {
            let members = serving_members(service, None, self.exclusions).into_iter();
            let manual = service.endpoints.iter().map(|it| it.address);
            return self.allowed(service, members.map(|it| it.address).chain(manual), port);
        }
        let Some(position) = position_of(service, port) else {
            return Vec::new();
        };
        let members = serving_members(service, Some(position), self.exclusions).into_iter();
        let members = members.filter_map(|it| Some((it.address, target(it, position)?)));
        members
            .chain(self.filter(service).backends(position))
            .collect()
    }

    fn allowed(
        &self,
        service: &AssignedSelector,
        addresses: impl Iterator<Item = Ipv4Addr>,
        port: u16,
    ) -> Vec<(Ipv4Addr, u16)> {
        let filter = self.filter(service);
        let allowed = addresses.filter(|it| filter.allows(*it, Protocol::Tcp, port));
        allowed.map(|it| (it, port)).collect()
    }

    const fn filter<'b>(&'b self, service: &'b AssignedSelector) -> EndpointFilter<'b> {
        EndpointFilter::new(self.assignment, service, self.exclusions)
    }
}

fn position_of(service: &AssignedSelector, port: u16) -> Option<usize> {
    let mut ports = service.ports.iter();
    ports.position(|it| it.protocol == Protocol::Tcp && it.port == port)
}
