//! The desired state of one host's overlays: plain data that the caller derives from the node's
//! assignment.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

use super::{Mac, Range, Subnet, Subnet6, mac_of};

/// A device with a smaller MTU loses its IPv6 addresses.
pub const MIN_IPV6_MTU: u32 = 1_280;

/// Every overlay that this host is on. Anything not listed is removed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredOverlay {
    pub networks: Vec<DesiredNetwork>,
}

/// One overlay network, seen from this host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredNetwork {
    /// The network's ID, used only in error and log messages.
    pub id: String,
    /// The bridge that the container engine creates. Until it exists, the network is skipped and
    /// reported.
    pub bridge: String,
    /// The VXLAN network identifier, from 1 to 2^24 - 1. It is the same on every host.
    pub vni: u32,
    /// UDP port of the tunnel, the same on every host.
    pub port: u16,
    /// This host's VTEP address. `0.0.0.0` lets the route to each peer choose the source address,
    /// for a host whose advertised address is on none of its interfaces.
    pub local_vtep: Ipv4Addr,
    /// The device on which this network's VXLAN packets must arrive, such as the encrypted tunnel.
    /// Packets from other devices are dropped. `None` allows any device.
    pub underlay: Option<String>,
    /// MTU of the VXLAN device and the bridge, in bytes: 50 less than the underlay's.
    pub mtu: u32,
    /// The largest packet that reaches every peer, if the path to one of them is unusually narrow.
    /// It lowers the bridge's MTU and the TCP MSS.
    #[serde(default)]
    pub path_mtu: Option<u32>,
    pub subnet: Subnet,
    /// The IPv6 subnet of a dual-stack network. Each IPv4 address has a derived address in it.
    #[serde(default)]
    pub subnet6: Option<Subnet6>,
    /// This host's own address on the bridge.
    pub gateway: Ipv4Addr,
    /// The other hosts on this network.
    pub peers: Vec<DesiredPeer>,
    /// Source addresses, besides the peers' VTEPs, from which this network's
    /// VXLAN packets are accepted: the private addresses of peers behind NAT.
    #[serde(default)]
    pub peer_sources: Vec<Ipv4Addr>,
    /// The containers on other hosts.
    pub remotes: Vec<DesiredRemote>,
    /// The service VIPs on this network, which are added to the bridge as local addresses.
    pub vips: Vec<Ipv4Addr>,
    /// No connection leaves the network, and none enters it except through a
    /// published port.
    pub internal: bool,
}

/// Another host on the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DesiredPeer {
    /// The peer's VTEP address.
    pub vtep: Ipv4Addr,
    /// The peer's address on its own bridge.
    pub gateway: Ipv4Addr,
}

/// A container on another host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DesiredRemote {
    pub ip: Ipv4Addr,
    pub mac: Mac,
    /// The VTEP address of the container's host.
    pub vtep: Ipv4Addr,
}

impl DesiredRemote {
    /// Creates an entry with the MAC address derived from `ip`.
    pub fn new(ip: Ipv4Addr, vtep: Ipv4Addr) -> Self {
        Self {
            ip,
            mac: mac_of(ip),
            vtep,
        }
    }
}

impl DesiredNetwork {
    /// Returns the MTU of the bridge, in bytes.
    pub fn bridge_mtu(&self) -> u32 {
        let min_mtu = if self.subnet6.is_some() {
            MIN_IPV6_MTU
        } else {
            0
        };
        self.path_mtu.map_or(self.mtu, |mtu| mtu.max(min_mtu))
    }

    /// Returns the network's subnets.
    pub(crate) fn range(&self) -> Range {
        Range {
            v4: self.subnet,
            v6: self.subnet6,
        }
    }

    /// Returns the IPv6 address derived from an IPv4 address of the network.
    pub(crate) fn twin(&self, address: Ipv4Addr) -> Option<Ipv6Addr> {
        let subnet = self.subnet6?;
        let is_ours = self.subnet.contains(address);
        is_ours.then(|| subnet.twin(self.subnet, address))
    }

    /// Returns an IPv4 address of the network and its derived IPv6 address, if any.
    pub(crate) fn both(&self, address: Ipv4Addr) -> impl Iterator<Item = IpAddr> {
        let derived = self.twin(address).map(IpAddr::from);
        std::iter::once(address.into()).chain(derived)
    }

    /// Returns this host's addresses on the bridge, with their prefix lengths.
    pub(super) fn gateways(&self) -> impl Iterator<Item = (IpAddr, u8)> {
        let gateway = (IpAddr::V4(self.gateway), self.subnet.prefix());
        let derived = self.twin(self.gateway).zip(self.subnet6);
        let derived = derived.map(|(address, subnet)| (IpAddr::V6(address), subnet.prefix()));
        std::iter::once(gateway).chain(derived)
    }

    /// Returns all remote endpoints: the peers' gateways and their containers.
    pub(super) fn remote_endpoints(&self) -> impl Iterator<Item = DesiredRemote> + '_ {
        let gateways = self
            .peers
            .iter()
            .map(|peer| DesiredRemote::new(peer.gateway, peer.vtep));
        gateways.chain(self.remotes.iter().copied())
    }
}
