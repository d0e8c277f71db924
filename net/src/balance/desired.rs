//! The desired state of one host's load balancer, as plain data.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use serde::{Deserialize, Serialize};
pub use swarmr_net_core::Protocol;

use super::subnets::Subnets;
use super::{
    Addresses, DesiredActivation, DesiredRedirect, DesiredRelay, PortBinding, ProxyProtocol,
};
use crate::overlay::DesiredOverlay;

/// Everything that this host load-balances. Anything not listed is removed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredBalancing {
    pub vips: Vec<DesiredVip>,
    /// The ports of VIPs that map ports. Such a VIP has no backends in `vips`, so its other ports
    /// are refused.
    #[serde(default)]
    pub vip_ports: Vec<DesiredVipPort>,
    /// The VIPs whose backends may keep running after they leave. UDP flows to these VIPs and to
    /// their published ports move to another backend at once, even if the old one is `held`.
    #[serde(default)]
    pub switchable: BTreeSet<Ipv4Addr>,
    pub published: Vec<DesiredPort>,
    /// The published TCP ports whose connections are relayed to their VIP, because their backends
    /// are not all on an overlay.
    #[serde(default)]
    pub relayed_ports: BTreeSet<u16>,
    /// Containers that keep their existing connections even while they take no new ones, because
    /// they are starting or about to stop. Connections that were balanced to any other overlay
    /// address are deleted, unless that address is a backend.
    pub held: Addresses,
    /// The VIPs of services that scale up from zero when a client connects. While one of these
    /// services has no backends, TCP connections to it wait for a task and UDP packets are refused.
    /// Any other service without backends refuses all connections.
    #[serde(default)]
    pub waking: BTreeSet<Ipv4Addr>,
    /// The TCP ports of this host's HTTP proxy. Containers may connect to them as to published
    /// ports.
    #[serde(default)]
    pub proxy_ports: Vec<u16>,
    /// Whether containers on networks that are not internal may connect to this host's own
    /// addresses, except loopback and gateway addresses. If `false`, the only things that they can
    /// reach on this host are the resolver, published ports and `proxy_ports`.
    pub host_access: bool,
    /// Every known address of every cluster node.
    #[serde(default)]
    pub node_addresses: Vec<Ipv4Addr>,
    /// UDP ports of VXLAN and of the encrypted tunnel. They are closed to
    /// containers, on this host and at `node_addresses`.
    #[serde(default)]
    pub tunnel_ports: Vec<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<DesiredRedirect>,
}

/// A service's virtual IP on an overlay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredVip<A = Ipv4Addr> {
    /// Shown as a comment in the nftables table.
    pub name: String,
    pub address: A,
    /// Container addresses on the same overlay. An address that is listed twice gets twice as many
    /// connections. If empty, connections are refused.
    pub backends: Vec<A>,
    /// A client always reaches the same backend, as long as the backends do not change.
    pub sticky: bool,
}

/// One port of a VIP, with a target port for each backend.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredVipPort<A = Ipv4Addr> {
    /// Shown as a comment in the nftables table.
    pub name: String,
    pub address: A,
    pub protocol: Protocol,
    pub port: u16,
    /// Container addresses on the same overlay, with their ports. If empty, connections are
    /// refused.
    pub backends: Vec<(A, u16)>,
    /// Whether backends may also be the addresses of nodes, including this host's.
    #[serde(default)]
    pub to_nodes: bool,
    /// A client always reaches the same backend, as long as the backends do not change.
    pub sticky: bool,
}

/// A published port. Every host serves it, or, if `host_ip` is set, only the hosts that have that
/// address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredPort<A = Ipv4Addr> {
    /// Shown as a comment in the nftables table.
    pub name: String,
    pub protocol: Protocol,
    /// The port on the host.
    pub port: u16,
    /// Restricts the port to this address. See [`PortBinding`].
    #[serde(default)]
    pub host_ip: Option<IpAddr>,
    /// The port in the container, and the port of `service` to which connections are relayed.
    pub target_port: u16,
    /// The ports of the backends that do not listen on `target_port`.
    #[serde(default = "Vec::new")]
    pub targets: Vec<(A, u16)>,
    /// The PROXY protocol version. If set, this host relays the port's connections and prepends a
    /// PROXY header to each. With `None`, the kernel load-balances them.
    #[serde(default)]
    pub proxy: Option<ProxyProtocol>,
    /// The service's VIP on the backends' overlay. Connections that the kernel cannot balance are
    /// relayed to it.
    pub service: Ipv4Addr,
    /// Container addresses on an overlay. An address that is listed twice gets twice as many
    /// connections. If empty, connections are refused.
    pub backends: Vec<A>,
    /// The backends that accept IPv6 connections on their derived addresses. If empty, IPv6
    /// connections are relayed over IPv4, provided that this host holds the port.
    #[serde(default = "Vec::new")]
    pub backends6: Vec<A>,
    /// A client always reaches the same backend, through any host.
    pub sticky: bool,
    /// Whether the node that receives a connection replaces the client's address with its own
    /// gateway address (source NAT). This is needed if a backend would route replies to the
    /// client's address through a node-local network instead of the overlay.
    #[serde(default)]
    pub masquerade: bool,
}

impl<A> DesiredPort<A> {
    /// Returns the host address and port on which connections are accepted.
    pub(crate) const fn binding(&self) -> PortBinding {
        PortBinding {
            protocol: self.protocol,
            port: self.port,
            host_ip: self.host_ip,
        }
    }
}

impl DesiredBalancing {
    /// Returns all published ports.
    pub(crate) fn ports(&self) -> BTreeSet<(Protocol, u16)> {
        let published = self.published.iter();
        published.map(|port| (port.protocol, port.port)).collect()
    }

    /// Returns the published UDP ports that have a backend.
    pub(crate) fn balanced_udp_ports(&self) -> BTreeSet<u16> {
        self.published
            .iter()
            .filter(|port| port.protocol == Protocol::Udp && !port.backends.is_empty())
            .map(|port| port.port)
            .collect()
    }

    /// Returns the published ports that this host must bind, with their relay settings. A port gets
    /// no relay target if its service's network is not installed on this host.
    pub(crate) fn holds(&self, overlay: &DesiredOverlay) -> BTreeMap<PortBinding, DesiredRelay> {
        let networks = overlay.networks.iter();
        let subnets: Subnets<Ipv4Addr> = networks
            .map(|it| (it.subnet.network(), it.subnet.last()))
            .collect();
        let published = self.published.iter();
        let holds = published.map(|port| {
            let to = SocketAddrV4::new(port.service, port.target_port);
            let to = subnets.observed(port.service).then_some(to);
            let proxy = port.proxy;
            let wakes = self.waking.contains(&port.service);
            let always = self.is_relayed(port);
            (
                port.binding(),
                DesiredRelay {
                    to,
                    proxy,
                    wakes,
                    always,
                },
            )
        });
        holds.collect()
    }

    /// Returns the scale-to-zero state for the installed networks.
    pub(crate) fn activation(&self, overlay: &DesiredOverlay) -> DesiredActivation {
        let mut desired = DesiredActivation::default();
        let vips = self.vips.iter();
        for vip in vips.filter(|vip| self.waking.contains(&vip.address)) {
            let mut networks = overlay.networks.iter();
            let Some(network) = networks.find(|it| it.subnet.contains(vip.address)) else {
                continue;
            };
            let vip_addresses = network.both(vip.address);
            desired
                .doors
                .extend(vip_addresses.map(|endpoint| (endpoint, vip.address)));
            if vip.backends.is_empty() {
                desired.asleep.insert(vip.address);
            }
        }
        desired
    }

    /// Returns whether connections to `port` must wait for a task.
    pub(super) fn is_scaled_to_zero(&self, port: &DesiredPort) -> bool {
        let is_empty = port.backends.is_empty() && port.protocol == Protocol::Tcp;
        is_empty && self.waking.contains(&port.service)
    }

    /// Returns whether all connections to `port` are relayed, although it has no PROXY header.
    pub(super) fn is_relayed(&self, port: &DesiredPort) -> bool {
        port.protocol == Protocol::Tcp && self.relayed_ports.contains(&port.port)
    }

    /// Returns the published ports whose connections end at this host, always or while their service
    /// is scaled to zero.
    pub(crate) fn possibly_relayed_ports(&self) -> BTreeSet<PortBinding> {
        let relayed = self.published.iter().filter(|port| {
            let wakes = port.protocol == Protocol::Tcp && self.waking.contains(&port.service);
            port.proxy.is_some() || wakes || self.is_relayed(port)
        });
        relayed.map(DesiredPort::binding).collect()
    }

    /// Returns the VIP ports that may lead to nodes, paired with each of their backends.
    pub(crate) fn node_targets(&self) -> BTreeSet<(SocketAddrV4, Ipv4Addr)> {
        let ports = self.vip_ports.iter().filter(|port| port.to_nodes);
        let pairs = ports.flat_map(|port| {
            let vip = SocketAddrV4::new(port.address, port.port);
            port.backends
                .iter()
                .map(move |(address, _)| (vip, *address))
        });
        pairs.collect()
    }

    /// Returns those of `addresses` that are a backend of some VIP or port.
    pub(crate) fn serving_among(&self, addresses: &BTreeSet<Ipv4Addr>) -> BTreeSet<Ipv4Addr> {
        if addresses.is_empty() {
            return BTreeSet::new();
        }
        let vips = self.vips.iter().flat_map(|vip| &vip.backends);
        let published = self.published.iter().flat_map(|port| &port.backends);
        let mapped = self.vip_ports.iter().flat_map(|port| &port.backends);
        let mapped = mapped.map(|(address, _)| address);
        let all = vips.chain(published).chain(mapped).copied();
        all.filter(|it| addresses.contains(it)).collect()
    }

    /// Returns whether some address in `before.held` is missing from `self.held`.
    pub(crate) fn releases_held_address(&self, before: &Self) -> bool {
        self.held != before.held && !before.held.is_subset(&self.held)
    }
}
