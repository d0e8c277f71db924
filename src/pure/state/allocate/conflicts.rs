//! Prevents and detects overlaps between overlay subnets and the networks that the hosts use.
//!
//! Managers without [`Feature::SubnetChecks`] drop the hosts' networks from node descriptions, so
//! this module has no effect until the cluster supports that feature.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use swarmr_spec::{NetworkId, NodeId};

use super::prefix_set::PrefixSet;
use crate::objects::host_network::{BlockedNetwork, Prefix};
use crate::objects::network::{Holder, Network};
use crate::objects::node::Node;
use crate::objects::tunnel;
use crate::store::find::Named as _;
use crate::{Feature, State};

/// Ranges that no overlay can use, whatever the hosts report.
const RESERVED: [(IpAddr, u8, &str); 7] = [
    (v4(0, 0), 8, "unspecified"),
    (v4(127, 0), 8, "loopback"),
    (v4(169, 254), 16, "link-local"),
    (v4(224, 0), 4, "multicast"),
    (v6(0), 127, "loopback"),
    (v6(0xfe80), 10, "link-local"),
    (v6(0xff00), 8, "multicast"),
];

const fn v4(a: u8, b: u8) -> IpAddr {
    IpAddr::V4(Ipv4Addr::new(a, b, 0, 0))
}

const fn v6(a: u16) -> IpAddr {
    IpAddr::V6(Ipv6Addr::new(a, 0, 0, 0, 0, 0, 0, 0))
}

/// The ranges that a new overlay must avoid, each with a description for error messages.
#[derive(Debug, Default)]
pub(super) struct UsedRanges {
    descriptions: BTreeMap<Prefix, String>,
    /// The same ranges. Every candidate for a new subnet is checked against those of all nodes.
    index: PrefixSet,
}

impl UsedRanges {
    /// Describes the widest range that overlaps `subnet`.
    pub(super) fn overlap(&self, subnet: impl Into<Prefix>) -> Option<&str> {
        let subnet = subnet.into();
        if !self.contains_part_of(subnet) {
            return None;
        }
        let mut ranges = self.descriptions.iter();
        let found = ranges.find(|(range, _)| range.overlaps(subnet));
        found.map(|(_, description)| description.as_str())
    }

    pub(super) fn contains_part_of(&self, subnet: impl Into<Prefix>) -> bool {
        self.index.overlaps(subnet.into())
    }

    fn add(&mut self, range: Prefix, describe: impl FnOnce() -> String) {
        self.descriptions.entry(range).or_insert_with(describe);
    }

    fn add_node(&mut self, node: &Node) {
        let name = node.name_text();
        let host = &node.description.host_network;
        for route in &host.routes {
            let range = route.destination;
            let device = &route.device;
            self.add(range, || match device.as_str() {
                "" => format!("the route {range} of node {name}"),
                device => format!("the route {range} ({device}) of node {name}"),
            });
        }
        let own = host.addresses.iter().map(|it| it.address);
        let own = own.chain(node.advertised_addresses());
        let gateways = host.gateways.iter().copied();
        let resolvers = host.resolvers.iter().chain(&node.description.engine_dns);
        let all = own
            .map(|address| (address, "address"))
            .chain(gateways.map(|address| (address, "gateway")))
            .chain(resolvers.map(|address| (*address, "DNS server")));
        for (address, role) in all {
            let length = if address.is_ipv4() { 32 } else { 128 };
            self.add(Prefix { length, address }, || {
                format!("the {role} {address} of node {name}")
            });
        }
    }
}

impl State {
    pub(super) fn used_ranges(&self) -> UsedRanges {
        let mut used = UsedRanges::default();
        if !self.supports(Feature::SubnetChecks) {
            return used;
        }
        for (address, length, kind) in RESERVED {
            let range = Prefix { length, address };
            used.add(range, || format!("the {kind} range {range}"));
        }
        let tunnel = tunnel::range();
        used.add(tunnel.into(), || {
            format!("the range {tunnel} of the encrypted tunnels")
        });
        for node in self.present_nodes() {
            used.add_node(node);
        }
        for &address in self.floating_ips() {
            let length = if address.is_ipv4() { 32 } else { 128 };
            used.add(Prefix { length, address }, || {
                format!("the floating IP address {address}")
            });
        }
        used.index = used.descriptions.keys().copied().collect();
        used
    }

    fn present_nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.values().filter(|node| !node.status.has_left())
    }

    /// Recomputes which networks each node cannot set up. Returns each node whose list changed,
    /// with the node object from before the change.
    pub(crate) fn refresh_blocked_networks(&mut self) -> Vec<(NodeId, Option<Arc<Node>>)> {
        if !self.supports(Feature::SubnetChecks) {
            return Vec::new();
        }
        self.renumber_unused_networks();
        let overlays = self.networks.values().flat_map(|network| network.ranges());
        let overlays: PrefixSet = overlays.collect();
        let peers = self.present_nodes();
        let peers = peers.flat_map(|node| node.advertised_addresses());
        let peers: Vec<IpAddr> = peers.filter(|peer| overlays.contains(*peer)).collect();
        let changed: Vec<_> = self
            .nodes
            .values()
            .map(|node| {
                (
                    node.clone(),
                    self.blocked_networks_of(node, &overlays, &peers),
                )
            })
            .filter(|(node, blocked)| node.blocked_networks != *blocked)
            .collect();
        let mut before = Vec::with_capacity(changed.len());
        for (node, blocked_networks) in changed {
            let updated = Node {
                blocked_networks,
                ..Node::clone(&node)
            };
            self.nodes.insert(node.id, Arc::new(updated));
            before.push((node.id, Some(node)));
        }
        before
    }

    fn blocked_networks_of(
        &self,
        node: &Node,
        overlays: &PrefixSet,
        peers: &[IpAddr],
    ) -> BTreeMap<NetworkId, BlockedNetwork> {
        let description = &node.description;
        let blocked = |name: &str, conflict| BlockedNetwork {
            name: name.to_owned(),
            conflict,
        };
        let host = &description.host_network;
        let dns = &description.engine_dns;
        // Most nodes have no conflict, and are not compared with each network.
        let mut needed = host.needed_addresses(dns, peers);
        let has_conflict = needed.any(|(address, _)| overlays.contains(address));
        let candidates = has_conflict.then(|| self.networks.values());
        let overlays = candidates.into_iter().flatten().filter_map(|network| {
            let mut ranges = network.ranges();
            let conflict = ranges.find_map(|range| host.conflict(range, dns, peers))?;
            Some((network.id, blocked(network.name(), Some(conflict))))
        });
        let is_too_old = !description.supports(Feature::LocalNetworks);
        let local = self.local_networks.values().filter(|_| is_too_old);
        let local = local.map(|network| (network.id, blocked(network.name(), None)));
        overlays.chain(local).collect()
    }

    /// Moves an overlay to a free subnet if its subnet overlaps a range that a host uses. This
    /// applies only if no address in the overlay is allocated and the user did not choose the
    /// subnet. It is mainly for `ingress`, which is created before the other nodes have joined.
    fn renumber_unused_networks(&mut self) {
        let is_movable = |network: &&Arc<Network>| {
            network.spec.subnet_asked(false).is_none()
                && network.held.values().all(|it| *it == Holder::Reserved)
        };
        let movable: Vec<_> = self.networks.values().filter(is_movable).cloned().collect();
        if movable.is_empty() {
            return;
        }
        let used = self.used_ranges();
        for network in movable {
            if used.contains_part_of(network.subnet)
                && let Ok(subnet) = self.free_subnet(&used)
                && network.subnet6.is_none_or(|it| it.is_as_large_as(subnet))
            {
                self.change_network(network.id, |network| network.subnet = subnet);
            }
        }
    }
}
