//! Overlay networks and the allocation of their addresses.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::ops::{Deref, Range};

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use swarmr_spec::network::Subnet;
use swarmr_spec::subnet6::Subnet6;
use swarmr_spec::{NetworkId, NetworkSpec, NodeId, ServiceId, TaskId};

use super::host_network::Prefix;
use super::meta::Meta;

/// One overlay network.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Network {
    pub id: NetworkId,
    pub meta: Meta,
    pub spec: NetworkSpec,
    pub subnet: Subnet,
    /// The IPv6 subnet, if any. Each IPv4 address has a derived address in it, at the same offset.
    #[serde(default)]
    pub subnet6: Option<Subnet6>,
    /// VXLAN network identifier.
    pub vni: u32,
    /// Addresses in use, by their offset in the subnet.
    pub held: Held,
    /// The offset at which the search for a free address continues, so that a freed address is not
    /// reused while peers may still have its previous owner cached.
    pub next_offset: u32,
    /// Set if the spec has an IP range or a gateway, and the cluster's format level supports these
    /// options.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub layout: Option<Layout>,
    /// The released gateway addresses by offset, each with its node, until they are allocated again.
    /// A returning node gets the same one, because the gateway of an engine network cannot change.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub former_gateways: OrdMap<u32, NodeId>,
    /// The released virtual IPs by offset, each with its service's name, until they are allocated again.
    /// A returning service gets the same one, because clients such as nginx resolve a name only once.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub former_services: OrdMap<u32, String>,
}

/// The allocation range and the gateway of a subnet, as set by `--ip-range` and `--gateway`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// If set, addresses are allocated only from this range.
    pub range: Option<Subnet>,
    /// The offset of the address that is reserved as the gateway.
    pub gateway: u32,
}

impl Layout {
    /// The default offset of the gateway. Network listings show this address as the gateway, so it
    /// is never allocated.
    pub(crate) const GATEWAY: u32 = 1;

    /// Reads the layout from a spec. Returns `None` if the spec uses the default range and the
    /// default gateway.
    pub fn of(spec: &NetworkSpec, subnet: Subnet) -> Option<Self> {
        let config = spec.ipam.config.iter().find(|it| !it.is_ipv6())?;
        let range = config.ip_range.parse::<Subnet>().ok();
        let range = range.filter(|it| it.overlaps(&subnet) && it.prefix() >= subnet.prefix());
        let gateway = config.gateway.parse().ok().and_then(|it| subnet.offset(it));
        let gateway = gateway.filter(|offset| *offset > 0 && subnet.host(*offset).is_some());
        let gateway = gateway.unwrap_or(Self::GATEWAY);
        (range.is_some() || gateway != Self::GATEWAY).then_some(Self { range, gateway })
    }
}

/// The owner of an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Holder {
    /// A node's own address on its bridge for this network, which is the gateway of that node's
    /// containers.
    Gateway(NodeId),
    /// A service's virtual address.
    Service(ServiceId),
    Task(TaskId),
    /// The address that Docker's listings show as the gateway. No node holds it.
    Reserved,
    /// Standalone containers of that node.
    Container(NodeId),
    /// A selector service's virtual address.
    Selector,
}

/// A network's addresses in use, by their offset in the subnet.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(from = "OrdMap<u32, Holder>", into = "OrdMap<u32, Holder>")]
pub struct Held {
    holders: OrdMap<u32, Holder>,
    /// An index of `holders`: the offset of each node's gateway address.
    gateways: OrdMap<NodeId, u32>,
    /// An index of `holders`: the addresses of each node's standalone containers.
    containers: OrdSet<(NodeId, u32)>,
}

impl Held {
    pub fn insert(&mut self, offset: u32, holder: Holder) {
        self.remove(offset);
        match holder {
            Holder::Gateway(node) => drop(self.gateways.insert(node, offset)),
            Holder::Container(node) => drop(self.containers.insert((node, offset))),
            Holder::Service(_) | Holder::Task(_) | Holder::Reserved | Holder::Selector => {}
        }
        self.holders.insert(offset, holder);
    }

    pub fn remove(&mut self, offset: u32) {
        match self.holders.remove(&offset) {
            Some(Holder::Gateway(node)) => drop(self.gateways.remove(&node)),
            Some(Holder::Container(node)) => drop(self.containers.remove(&(node, offset))),
            _ => {}
        }
    }

    /// Returns whether a standalone container on `node` holds an address.
    pub(crate) fn has_container_on(&self, node: NodeId) -> bool {
        let first = self.containers.get_next(&(node, 0));
        first.is_some_and(|it| it.0 == node)
    }
}

impl Deref for Held {
    type Target = OrdMap<u32, Holder>;

    fn deref(&self) -> &Self::Target {
        &self.holders
    }
}

impl From<OrdMap<u32, Holder>> for Held {
    fn from(holders: OrdMap<u32, Holder>) -> Self {
        holders.into_iter().collect()
    }
}

impl From<Held> for OrdMap<u32, Holder> {
    fn from(held: Held) -> Self {
        held.holders
    }
}

impl FromIterator<(u32, Holder)> for Held {
    fn from_iter<I: IntoIterator<Item = (u32, Holder)>>(holders: I) -> Self {
        let mut held = Self::default();
        for (offset, holder) in holders {
            held.insert(offset, holder);
        }
        held
    }
}

impl<'a> IntoIterator for &'a Held {
    type Item = (&'a u32, &'a Holder);
    type IntoIter = imbl::ordmap::Iter<'a, u32, Holder, imbl::shared_ptr::DefaultSharedPtr>;

    fn into_iter(self) -> Self::IntoIter {
        self.holders.iter()
    }
}

impl Network {
    pub fn name(&self) -> &str {
        &self.spec.name
    }

    /// Its IPv4 subnet and, if it has one, its IPv6 subnet.
    pub fn ranges(&self) -> impl Iterator<Item = Prefix> {
        Prefix::of_network(self.subnet, self.subnet6)
    }

    /// Returns the IPv6 address that is derived from an IPv4 address of this network.
    pub fn twin(&self, address: Ipv4Addr) -> Option<Ipv6Addr> {
        Some(self.subnet6?.host(self.subnet.offset(address)?))
    }

    /// The address of that node on this network.
    pub fn gateway(&self, node: NodeId) -> Option<Ipv4Addr> {
        self.subnet.host(*self.held.gateways.get(&node)?)
    }

    /// Returns the nodes on this network, each with its gateway address.
    pub fn gateways(&self) -> impl Iterator<Item = (NodeId, Ipv4Addr)> {
        let gateways = self.held.gateways.iter();
        gateways.filter_map(|(node, offset)| Some((*node, self.subnet.host(*offset)?)))
    }

    /// Returns the nodes that have left this network and would get their previous gateway address
    /// again.
    pub fn former_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.former_gateways.values().copied()
    }

    /// Returns how many addresses one more task on `node` needs: one for the task, and one for the
    /// node's gateway if the node is not on this network yet.
    pub fn needed_by(&self, node: NodeId) -> u64 {
        1 + u64::from(self.gateway(node).is_none())
    }

    /// The part of its subnet that addresses are allocated from, if that is restricted.
    pub fn range(&self) -> Option<Subnet> {
        self.layout?.range
    }

    /// The offset of the address that listings show as its gateway.
    pub fn gateway_offset(&self) -> u32 {
        self.layout.map_or(Layout::GATEWAY, |it| it.gateway)
    }

    /// The offsets that addresses are allocated from.
    pub fn pool(&self) -> Range<u32> {
        let size = |subnet: Subnet| u32::try_from(subnet.size()).unwrap_or(u32::MAX);
        let range = self.range().unwrap_or(self.subnet);
        let first = self.subnet.offset(range.base()).unwrap_or(0);
        let end = first.saturating_add(size(range));
        first.max(1)..end.min(size(self.subnet).saturating_sub(1))
    }

    /// Returns the number of unallocated addresses.
    pub fn free(&self) -> u64 {
        // Counting the addresses outside the range is cheap, because there are few of them.
        let outside = self.range().map_or(0, |_| {
            let pool = self.pool();
            self.held.range(..pool.start).count() + self.held.range(pool.end..).count()
        });
        let held = self.held.len().saturating_sub(outside);
        self.usable().saturating_sub(held as u64)
    }

    /// Returns the size of the allocation pool, including addresses that are in use.
    pub fn usable(&self) -> u64 {
        self.pool().len() as u64
    }

    /// Whether a fifth of the addresses or less is left.
    pub fn is_nearly_full(&self) -> bool {
        self.free() * 5 <= self.usable()
    }
}
