//! The addresses that a namespace may make backends by listing them, or by a name that resolves to them.
//!
//! The proxy and the relays connect from the node, which reaches every container on it and passes
//! network policies as a node. Each node checks for itself, because an address can pass to another
//! task at any time, and because only the node knows its local networks.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use swarmr_spec::selector::ManualEndpoint;
use swarmr_spec::service::Protocol;
use swarmr_state::assignment::{AssignedSelector, Assignment};

use super::gossip_health::Exclusions;

/// Filters the addresses of one selector service.
pub(super) struct EndpointFilter<'a> {
    assignment: &'a Assignment,
    selector: &'a AssignedSelector,
    exclusions: &'a Exclusions,
    own_tasks: OnceCell<BTreeSet<Ipv4Addr>>,
}

impl<'a> EndpointFilter<'a> {
    pub(super) const fn new(
        assignment: &'a Assignment,
        selector: &'a AssignedSelector,
        exclusions: &'a Exclusions,
    ) -> Self {
        Self {
            assignment,
            selector,
            exclusions,
            own_tasks: OnceCell::new(),
        }
    }

    /// Returns the manual endpoints whose addresses are allowed.
    pub(super) fn endpoints(&self) -> impl Iterator<Item = &'a ManualEndpoint> {
        let endpoints = self.selector.endpoints.iter();
        endpoints.filter(|it| self.allows_address(it.address))
    }

    /// Returns the manual backends of the selector service's port at `position`.
    pub(super) fn backends(&self, position: usize) -> Vec<(Ipv4Addr, u16)> {
        let Some(port) = self.selector.ports.get(position) else {
            return Vec::new();
        };
        let endpoints = self.selector.endpoints.iter();
        let backends = endpoints.filter_map(|it| Some((it.address, it.target(position)?)));
        let allowed =
            backends.filter(|(address, target)| self.allows(*address, port.protocol, *target));
        Vec::from_iter(BTreeSet::from_iter(allowed))
    }

    pub(super) fn allows(&self, address: Ipv4Addr, protocol: Protocol, port: u16) -> bool {
        self.allows_address(address) && !(self.is_node(address) && self.is_balanced(protocol, port))
    }

    fn allows_address(&self, address: Ipv4Addr) -> bool {
        let mut overlays = self.assignment.networks.iter();
        if overlays.any(|it| it.subnet.contains(address)) {
            return self
                .own_tasks
                .get_or_init(|| self.find_own_tasks())
                .contains(&address);
        }
        let mut local = self.exclusions.engine_subnets.iter();
        ManualEndpoint::is_routable(address)
            && !local.any(|it| it.contains(address.into()))
            && (self.assignment.host_access || !self.is_node(address))
    }

    fn is_node(&self, address: Ipv4Addr) -> bool {
        self.assignment.node_addresses.contains(&address)
    }

    /// Returns whether a port of the nodes leads to tasks. They may be another namespace's, and the
    /// port may also lead back to this selector service, in a loop.
    fn is_balanced(&self, protocol: Protocol, port: u16) -> bool {
        let assignment = self.assignment;
        let mut proxy = assignment.routing.settings.iter();
        let mut of_services = assignment.published.iter();
        let mut of_selectors = assignment.selectors.iter().flat_map(|it| &it.ports);
        proxy.any(|it| {
            protocol == Protocol::Tcp && [it.http_port(), it.https_port()].contains(&port)
        }) || of_services.any(|it| it.protocol == protocol && it.published == port)
            || of_selectors.any(|it| it.protocol == protocol && it.published == Some(port))
    }

    /// Returns the addresses of the namespace's live tasks on the selector service's network.
    fn find_own_tasks(&self) -> BTreeSet<Ipv4Addr> {
        let networks = self.assignment.networks.iter();
        let networks = networks.filter(|it| it.id == self.selector.network);
        let services = networks.flat_map(|it| &it.services);
        let own = services.filter(|it| it.namespace == self.selector.namespace);
        let tasks = own.flat_map(|it| &it.endpoints);
        let live = tasks.filter(|it| !self.exclusions.dead.contains(&it.task));
        live.map(|it| it.address).collect()
    }
}
