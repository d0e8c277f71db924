//! Handing out subnets, VNIs, addresses and published ports. All of it is decided while a command
//! is applied, so that it cannot be handed out twice.

mod conflicts;
mod ports;
mod subnets;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use swarmr_spec::network::is_nodes_own;
use swarmr_spec::service::PublishMode;
use swarmr_spec::{NetworkId, NetworkSpec, NodeId, ServiceId, ServiceSpec, TaskId};

use crate::State;
use crate::objects::level::ClusterVersion;
use crate::objects::local_network::LocalNetwork;
use crate::objects::network::{Holder, Layout, Network};
use crate::objects::rejected::Rejected;
use crate::objects::service::Endpoint;
use crate::objects::task::Task;

impl Network {
    /// The next free address, which `holder` has from now on. `None` when there is none.
    pub fn hold(&mut self, holder: Holder) -> Option<Ipv4Addr> {
        let pool = self.pool();
        // Goes round from where the last search ended.
        let start = self.next_offset.max(pool.start).min(pool.end);
        for offset in (start..pool.end).chain(pool.start..start) {
            if self.held.contains_key(&offset) {
                continue;
            }
            let address = self.subnet.host(offset)?;
            self.held.insert(offset, holder);
            self.next_offset = offset + 1;
            return Some(address);
        }
        None
    }

    /// Gives an address back.
    pub fn release(&mut self, address: Ipv4Addr) {
        if let Some(offset) = self.subnet.offset(address) {
            self.held.remove(offset);
        }
    }
}

impl State {
    /// The overlays that tasks of such a spec are on. A service that publishes ports and names no
    /// overlay is on the ingress network.
    pub fn networks_of(&self, spec: &ServiceSpec) -> Vec<NetworkId> {
        let named = named_networks(spec).filter(|id| !self.local_networks.contains_key(id));
        let named: Vec<NetworkId> = named.collect();
        if !named.is_empty() || !spec.publishes_in_mesh() {
            return named;
        }
        self.ingress()
            .map(|network| network.id)
            .into_iter()
            .collect()
    }

    /// The node-local networks that tasks of such a spec are on.
    pub fn local_networks_of(
        &self,
        spec: &ServiceSpec,
    ) -> impl Iterator<Item = &Arc<LocalNetwork>> {
        named_networks(spec).filter_map(|id| self.local_networks.get(&id))
    }

    /// The overlays and node-local networks that tasks of such a spec are on.
    pub fn all_networks_of(&self, spec: &ServiceSpec) -> Vec<NetworkId> {
        let mut networks = self.networks_of(spec);
        networks.extend(self.local_networks_of(spec).map(|network| network.id));
        networks
    }

    /// The network of the routing mesh.
    pub fn ingress(&self) -> Option<&Arc<Network>> {
        self.networks.values().find(|network| network.spec.ingress)
    }

    /// Ports and virtual addresses of a service, keeping what `former` has already.
    pub(crate) fn allocate_endpoint(
        &mut self,
        service: ServiceId,
        spec: &ServiceSpec,
        former: &Endpoint,
    ) -> Result<Endpoint, Rejected> {
        let ports = self.allocate_ports(service, spec, &former.ports)?;
        let wanted: BTreeSet<NetworkId> = if spec.wants_vip() {
            self.networks_of(spec).into_iter().collect()
        } else {
            BTreeSet::new()
        };
        // Nothing is changed before it is sure that everything fits.
        for id in &wanted {
            if former.virtual_addresses.contains_key(id) {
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
        let mut virtual_addresses = former.virtual_addresses.clone();
        for (id, address) in &former.virtual_addresses {
            if !wanted.contains(id) {
                virtual_addresses.remove(id);
                self.change_network(*id, |network| network.release(*address));
            }
        }
        for id in wanted {
            if virtual_addresses.contains_key(&id) {
                continue;
            }
            let held = self.change_network(id, |network| network.hold(Holder::Service(service)));
            if let Some(address) = held.flatten() {
                virtual_addresses.insert(id, address);
            }
        }
        Ok(Endpoint {
            ports,
            virtual_addresses,
        })
    }

    /// Allocates an address for a task on each of its networks, all or none, and leaves one free for
    /// the node if it has none yet. `Err` names the full network.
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
            let held = self.change_network(*network, |network| network.hold(Holder::Task(task)));
            if let Some(address) = held.flatten() {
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

    /// Takes back what a task held that has ended, and its node's own address where it was the
    /// last one there and nothing else is reached through the node.
    pub(crate) fn release_addresses(&mut self, task: &Task) {
        for attachment in &task.attachments {
            let id = attachment.network;
            self.change_network(id, |network| network.release(attachment.address));
            let Some(node) = task.node else { continue };
            let on_network = |other: &Task| other.attachments.iter().any(|it| it.network == id);
            let others = self
                .tasks_on(node)
                .any(|other| other.id != task.id && !other.has_ended() && on_network(other));
            if !others && !self.is_attached(node, id) && !self.is_meshed(id) {
                let gateway = self
                    .networks
                    .get(&id)
                    .and_then(|network| network.gateway(node));
                if let Some(address) = gateway {
                    self.change_network(id, |network| network.release(address));
                }
            }
        }
    }

    /// Whether published ports are reached through a network: then every node takes part in it.
    fn is_meshed(&self, id: NetworkId) -> bool {
        self.services
            .values()
            .any(|service| self.mesh_network(service) == Some(id))
    }

    /// Gives each node that takes part in a network its address there, and takes it from those
    /// that no longer do. A node takes part when it runs tasks on it, or when services of the
    /// routing mesh are reached through it: then every node does.
    pub(crate) fn settle_gateways(&mut self, ids: &BTreeSet<NetworkId>) {
        for id in ids {
            let Some(network) = self.networks.get(id) else {
                continue;
            };
            let wanted = self.participants(*id);
            let have: BTreeSet<NodeId> = network.gateways().map(|(node, _)| node).collect();
            if have == wanted {
                continue;
            }
            self.change_network(*id, |network| {
                let gone: Vec<u32> = network
                    .held
                    .iter()
                    .filter(|(_, holder)| matches!(holder, Holder::Gateway(node) if !wanted.contains(node)))
                    .map(|(offset, _)| *offset)
                    .collect();
                for offset in gone {
                    network.held.remove(offset);
                }
                for node in wanted.difference(&have) {
                    network.hold(Holder::Gateway(*node));
                }
            });
        }
    }

    fn participants(&self, id: NetworkId) -> BTreeSet<NodeId> {
        if self.is_meshed(id) {
            return self.nodes.keys().copied().collect();
        }
        self.networks
            .get(&id)
            .into_iter()
            .flat_map(|network| network.held.values())
            .filter_map(|holder| match holder {
                Holder::Task(task) => self.tasks.get(*task)?.node,
                Holder::Container(node) => Some(*node),
                _ => None,
            })
            .filter(|node| self.nodes.contains_key(node))
            .collect()
    }

    /// The network through which a service's published ports reach its tasks: the first.
    pub fn mesh_network(&self, service: &crate::objects::service::Service) -> Option<NetworkId> {
        let meshed = service
            .endpoint
            .ports
            .iter()
            .any(|port| port.publish_mode == PublishMode::Ingress);
        meshed
            .then(|| self.networks_of(&service.spec).first().copied())
            .flatten()
    }

    /// Networks that a change of nodes shows in: those of the routing mesh.
    pub(crate) fn mesh_networks(&self) -> BTreeSet<NetworkId> {
        self.services
            .values()
            .filter_map(|service| self.mesh_network(service))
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
        let layout = Layout::of(&spec, subnet).filter(|_| self.level() >= ClusterVersion::THIRD);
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
        })
    }
}

/// The ids among a spec's networks. The engine's own networks are stored by name.
fn named_networks(spec: &ServiceSpec) -> impl Iterator<Item = NetworkId> {
    let targets = spec.networks().iter().map(|network| &network.target);
    let targets = targets.filter(|target| !is_nodes_own(target));
    targets.filter_map(|target| target.parse().ok())
}
