//! Allocation of subnets, VNIs, addresses and published ports. All allocation happens while a
//! command is applied, so no resource can be allocated twice.

mod conflicts;
mod entry_point;
mod inherited;
mod outgoing;
mod ports;
mod prefix_set;
pub(crate) mod routes;
mod subnets;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use swarmr_spec::network::is_nodes_own;
use swarmr_spec::service::PublishMode;
use swarmr_spec::{NetworkId, NetworkSpec, NodeId, ServiceId, ServiceSpec, TaskId};

use crate::objects::level::ClusterVersion;
use crate::objects::local_network::LocalNetwork;
use crate::objects::network::{Holder, Layout, Network};
use crate::objects::rejected::Rejected;
use crate::objects::service::Endpoint;
use crate::objects::task::Task;
use crate::{Feature, State};

impl Network {
    /// Allocates the next free address to `holder`, or to a returning node its previous gateway
    /// address. Returns `None` if the pool is exhausted.
    pub fn hold(&mut self, holder: Holder) -> Option<Ipv4Addr> {
        if let Holder::Gateway(node) = holder
            && let Some(offset) = self.previous_gateway(node)
        {
            self.allocate_at(offset, holder);
            return self.subnet.host(offset);
        }
        let pool = self.pool();
        // Continue after the last allocated address, and wrap around at the end of the pool.
        let start = self.next_offset.max(pool.start).min(pool.end);
        for offset in (start..pool.end).chain(pool.start..start) {
            if self.held.contains_key(&offset) {
                continue;
            }
            let address = self.subnet.host(offset)?;
            self.allocate_at(offset, holder);
            self.next_offset = offset + 1;
            return Some(address);
        }
        None
    }

    /// Allocates the free address at `offset`.
    pub(crate) fn allocate_at(&mut self, offset: u32, holder: Holder) {
        self.held.insert(offset, holder);
        if self.former_gateways.contains_key(&offset) {
            self.former_gateways.remove(&offset);
        }
        if self.former_services.contains_key(&offset) {
            self.former_services.remove(&offset);
        }
    }

    /// Allocates a virtual IP, which is the previous one of that name if it is still free.
    fn hold_for_service(&mut self, service: ServiceId, name: &str) -> Option<Ipv4Addr> {
        let previous = self.former_services.iter().find(|it| it.1 == name);
        let Some(offset) = previous.map(|it| *it.0) else {
            return self.hold(Holder::Service(service));
        };
        self.allocate_at(offset, Holder::Service(service));
        self.subnet.host(offset)
    }

    fn previous_gateway(&self, node: NodeId) -> Option<u32> {
        let found = self.former_gateways.iter().find(|it| *it.1 == node);
        found.map(|it| *it.0)
    }

    /// Returns a node's gateway address to the pool.
    fn release_gateway(&mut self, node: NodeId, level: ClusterVersion) {
        let Some(offset) = self.gateway(node).and_then(|it| self.subnet.offset(it)) else {
            return;
        };
        self.held.remove(offset);
        if level.supports(Feature::GatewayReuse) {
            self.former_gateways.insert(offset, node);
        }
    }

    /// Returns an address to the pool.
    pub fn release(&mut self, address: Ipv4Addr) {
        if let Some(offset) = self.subnet.offset(address) {
            self.held.remove(offset);
        }
    }
}

impl State {
    /// Returns the overlays that tasks with this spec attach to. A service that lists no overlay
    /// attaches to the ingress network if it has routes or publishes ports through the routing mesh.
    pub fn networks_of(&self, spec: &ServiceSpec) -> Vec<NetworkId> {
        let named = named_networks(spec).filter(|id| !self.local_networks.contains_key(id));
        let named: Vec<NetworkId> = named.collect();
        if !named.is_empty() || !(spec.publishes_in_mesh() || self.is_routed(spec)) {
            return named;
        }
        self.ingress()
            .map(|network| network.id)
            .into_iter()
            .collect()
    }

    /// Returns the node-local networks that tasks with this spec attach to.
    pub fn local_networks_of(
        &self,
        spec: &ServiceSpec,
    ) -> impl Iterator<Item = &Arc<LocalNetwork>> {
        named_networks(spec).filter_map(|id| self.local_networks.get(&id))
    }

    /// Returns the overlays and node-local networks that tasks with this spec attach to.
    pub fn all_networks_of(&self, spec: &ServiceSpec) -> Vec<NetworkId> {
        let mut networks = self.networks_of(spec);
        networks.extend(self.local_networks_of(spec).map(|network| network.id));
        networks
    }

    /// Returns the ingress network, which the routing mesh uses.
    pub fn ingress(&self) -> Option<&Arc<Network>> {
        self.network(self.lookups.ingress?)
    }

    /// Allocates a service's published ports and virtual IPs. Allocations in `former`, the
    /// service's previous endpoint, are kept if the spec still needs them.
    pub(crate) fn allocate_endpoint(
        &mut self,
        service: ServiceId,
        spec: &ServiceSpec,
        previous: &Endpoint,
    ) -> Result<Endpoint, Rejected> {
        let ports = self.allocate_ports(service, spec, &previous.ports)?;
        let desired: BTreeSet<NetworkId> = if spec.wants_vip() {
            self.networks_of(spec).into_iter().collect()
        } else {
            BTreeSet::new()
        };
        // Check that every network has a free address before changing anything.
        for id in &desired {
            if previous.virtual_addresses.contains_key(id) {
                continue;
            }
            let network = self.networks.get(id).ok_or_else(|| Rejected::NotFound {
                kind: crate::objects::rejected::Kind::Network,
                name: id.to_string(),
            })?;
            if network.free() == 0 {
                return Err(Rejected::AddressesExhausted {
                    network: network.name().to_owned(),
                    subnet: network.subnet,
                });
            }
        }
        let outgoing_networks = self.outgoing_networks(service, spec);
        let mut virtual_addresses = previous.virtual_addresses.clone();
        for (id, address) in &previous.virtual_addresses {
            if !desired.contains(id) && !outgoing_networks.contains(id) {
                virtual_addresses.remove(id);
                self.release_virtual_address(*id, *address, spec);
            }
        }
        for id in desired {
            if virtual_addresses.contains_key(&id) {
                continue;
            }
            let allocated =
                self.change_network(id, |network| network.hold_for_service(service, &spec.name));
            if let Some(address) = allocated.flatten() {
                virtual_addresses.insert(id, address);
            }
        }
        let mut endpoint = Endpoint {
            ports,
            virtual_addresses,
            outgoing_networks,
            inherited_addresses: previous.inherited_addresses.clone(),
        };
        self.prune_inherited_addresses(&mut endpoint);
        Ok(endpoint)
    }

    /// Returns a service's virtual IP to the pool.
    pub(crate) fn release_virtual_address(
        &mut self,
        id: NetworkId,
        address: Ipv4Addr,
        spec: &ServiceSpec,
    ) {
        // Every one-off command is a job with a name that never returns.
        let may_return = self.supports(Feature::VirtualAddressReuse) && !spec.mode.is_job();
        self.change_network(id, |network| {
            network.release(address);
            if let Some(offset) = network.subnet.offset(address).filter(|_| may_return) {
                network.former_services.insert(offset, spec.name.clone());
            }
        });
    }

    /// Allocates an address for a task on each of `networks`, and a gateway address for its node on
    /// each one where the node has none yet. If a network has too few free addresses, allocates
    /// nothing and returns that network's ID as the error.
    pub(crate) fn allocate_task(
        &mut self,
        task: TaskId,
        node: NodeId,
        networks: &[NetworkId],
    ) -> Result<Vec<crate::objects::task::Attachment>, NetworkId> {
        if let Some(full) = networks.iter().find(|id| {
            self.networks
                .get(*id)
                .is_none_or(|network| network.free() < network.needed_by(node))
        }) {
            return Err(*full);
        }
        let mut attachments = Vec::with_capacity(networks.len());
        for network in networks {
            let allocated =
                self.change_network(*network, |network| network.hold(Holder::Task(task)));
            if let Some(address) = allocated.flatten() {
                attachments.push(crate::objects::task::Attachment {
                    network: *network,
                    address,
                });
            }
            self.change_network(*network, |network| {
                if network.gateway(node).is_none() {
                    network.hold(Holder::Gateway(node));
                }
            });
        }
        Ok(attachments)
    }

    /// Releases the addresses of a task that has ended. Also releases its node's gateway address on
    /// each network that the node no longer needs for another task, a standalone container or the
    /// routing mesh.
    pub(crate) fn release_addresses(&mut self, task: &Task) {
        for attachment in &task.attachments {
            let id = attachment.network;
            self.change_network(id, |network| network.release(attachment.address));
            let Some(node) = task.node else { continue };
            let is_needed = self.tasks.uses_network(node, id)
                || self.is_attached(node, id)
                || self.is_meshed(id);
            if !is_needed {
                let level = self.level();
                self.change_network(id, |network| network.release_gateway(node, level));
            }
        }
    }

    /// Reconciles the gateway addresses of these networks: allocates one for each node that needs
    /// it and releases the others. A node needs one if it has a task or a standalone container on
    /// the network. Every node needs one if the routing mesh uses the network.
    pub(crate) fn settle_gateways(&mut self, ids: &BTreeSet<NetworkId>) {
        for id in ids {
            let Some(network) = self.networks.get(id) else {
                continue;
            };
            let desired = self.participants(network);
            let current: BTreeSet<NodeId> = network.gateways().map(|(node, _)| node).collect();
            if current == desired {
                continue;
            }
            let level = self.level();
            self.change_network(*id, |network| {
                for node in current.difference(&desired) {
                    network.release_gateway(*node, level);
                }
                for node in desired.difference(&current) {
                    network.hold(Holder::Gateway(*node));
                }
            });
        }
    }

    /// Forgets the previous gateway addresses of a removed node.
    pub(crate) fn forget_gateways(&mut self, node: NodeId) {
        let previous = |it: &Arc<Network>| Some((it.id, it.previous_gateway(node)?));
        let previous: Vec<_> = self.networks.values().filter_map(previous).collect();
        for (id, offset) in previous {
            self.change_network(id, |network| network.former_gateways.remove(&offset));
        }
    }

    /// Returns whether published ports or routes lead into a network. If so, every node is on it.
    pub(crate) fn is_meshed(&self, network: NetworkId) -> bool {
        self.service_index.is_meshed(network) || self.selector_index.is_meshed(network)
    }

    fn participants(&self, network: &Network) -> BTreeSet<NodeId> {
        let is_meshed = self.is_meshed(network.id);
        let participates = |node: &NodeId| {
            is_meshed
                || self.tasks.uses_network(*node, network.id)
                || network.held.has_container_on(*node)
        };
        self.nodes.keys().copied().filter(participates).collect()
    }

    /// Returns the network through which the routing mesh reaches a service's tasks, which is the
    /// service's first overlay. Returns `None` if the service has no routes and publishes no port in
    /// the mesh.
    pub fn mesh_network(&self, service: &crate::objects::service::Service) -> Option<NetworkId> {
        if let Some(network) = self.host_pod_network(&service.spec) {
            return Some(network);
        }
        let meshed = service
            .endpoint
            .ports
            .iter()
            .any(|port| port.publish_mode == PublishMode::Ingress);
        (meshed || self.is_routed(&service.spec))
            .then(|| self.networks_of(&service.spec).first().copied())
            .flatten()
    }

    /// Returns the network `kube` if the spec is that of Kubernetes pods on the host network. They
    /// reach Services and the cluster's DNS only from a node on it, so all nodes join it.
    pub(crate) fn host_pod_network(&self, spec: &ServiceSpec) -> Option<NetworkId> {
        let mut networks = spec.is_host_network_pod().then(|| self.networks())?;
        let found = networks.find(|it| it.name() == swarmr_spec::kubernetes::NETWORK);
        found.map(|it| it.id)
    }

    /// Returns the networks that the routing mesh uses. Every node has a gateway address on them,
    /// so they change when a node joins or is removed.
    pub(crate) fn mesh_networks(&self) -> BTreeSet<NetworkId> {
        self.services
            .values()
            .flat_map(|service| self.mesh_networks_of(service))
            .flatten()
            .chain(self.selector_index.meshed_networks())
            .collect()
    }

    pub(crate) fn change_network<R>(
        &mut self,
        id: NetworkId,
        change: impl FnOnce(&mut Network) -> R,
    ) -> Option<R> {
        self.networks
            .get_mut(&id)
            .map(|network| change(Arc::make_mut(network)))
    }

    pub(crate) fn new_network(
        &self,
        id: NetworkId,
        spec: NetworkSpec,
        meta: crate::objects::meta::Meta,
    ) -> Result<Network, Rejected> {
        let (subnet, subnet6, vni) = self.allocate_network(&spec)?;
        let layout = Layout::of(&spec, subnet).filter(|_| self.supports(Feature::AddressLayouts));
        let gateway = layout.map_or(Layout::GATEWAY, |it| it.gateway);
        Ok(Network {
            id,
            meta,
            spec,
            subnet,
            subnet6,
            vni,
            held: std::iter::once((gateway, Holder::Reserved)).collect(),
            next_offset: Layout::GATEWAY + 1,
            layout,
            former_gateways: imbl::OrdMap::new(),
            former_services: imbl::OrdMap::new(),
        })
    }
}

/// Returns the IDs of the cluster networks that a spec lists. Skips the engine's predefined
/// networks, which the spec stores by name.
fn named_networks(spec: &ServiceSpec) -> impl Iterator<Item = NetworkId> {
    let targets = spec.networks().iter().map(|network| &network.target);
    let targets = targets.filter(|target| !is_nodes_own(target));
    targets.filter_map(|target| target.parse().ok())
}
