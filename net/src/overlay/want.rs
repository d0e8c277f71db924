//! What the overlays of one host should be: plain data, made by the caller from
//! what the managers assigned.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

use super::{Mac, Range, Subnet, Subnet6, mac_of};

/// Every overlay this host takes part in. What is not named here is removed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OverlayWant {
    pub networks: Vec<NetworkWant>,
}

/// One overlay network, seen from this host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkWant {
    /// For messages only.
    pub id: String,
    /// The bridge that the container engine made. While it does not exist the
    /// network is left out and reported.
    pub bridge: String,
    /// 1 to 2^24 - 1, the same on every host.
    pub vni: u32,
    /// UDP port of the tunnel, the same on every host.
    pub port: u16,
    /// This host's end of the tunnels. `0.0.0.0` lets the route to each peer
    /// choose the source address, for a host whose advertised address is on none
    /// of its interfaces.
    pub local_vtep: Ipv4Addr,
    /// The device that this network's packets must come in by, such as the
    /// encrypting one. What comes in by another is dropped. `None`: any device.
    pub underlay: Option<String>,
    /// Of the tunnel and the bridge, in bytes: 50 less than the underlay's.
    pub mtu: u32,
    pub subnet: Subnet,
    /// Where the network speaks IPv6 too: every address has its twin there.
    #[serde(default)]
    pub subnet6: Option<Subnet6>,
    /// This host's own address on the bridge.
    pub gateway: Ipv4Addr,
    /// The other hosts on this network.
    pub peers: Vec<PeerWant>,
    /// Source addresses, besides the peers' VTEPs, from which this network's
    /// VXLAN packets are accepted: the private addresses of peers behind NAT.
    #[serde(default)]
    pub peer_sources: Vec<Ipv4Addr>,
    /// The containers on other hosts.
    pub remotes: Vec<RemoteWant>,
    /// Service addresses that the bridge answers for.
    pub vips: Vec<Ipv4Addr>,
    /// No connection leaves the network, and none enters it except through a
    /// published port.
    pub internal: bool,
}

/// Another host on the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PeerWant {
    /// Its end of the tunnels.
    pub vtep: Ipv4Addr,
    /// Its address on its own bridge.
    pub gateway: Ipv4Addr,
}

/// A container on another host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RemoteWant {
    pub ip: Ipv4Addr,
    pub mac: Mac,
    /// The tunnel end of the host it runs on.
    pub vtep: Ipv4Addr,
}

impl RemoteWant {
    /// A container with the MAC that follows from its address.
    pub fn new(ip: Ipv4Addr, vtep: Ipv4Addr) -> Self {
        Self {
            ip,
            mac: mac_of(ip),
            vtep,
        }
    }
}

impl NetworkWant {
    /// The addresses of the network.
    pub(crate) fn range(&self) -> Range {
        Range {
            v4: self.subnet,
            v6: self.subnet6,
        }
    }

    /// The IPv6 address beside an IPv4 address of the network.
    pub(crate) fn twin(&self, address: Ipv4Addr) -> Option<Ipv6Addr> {
        let subnet = self.subnet6?;
        let is_ours = self.subnet.contains(address);
        is_ours.then(|| subnet.twin(self.subnet, address))
    }

    /// An address of the network, and its twin.
    pub(crate) fn both(&self, address: Ipv4Addr) -> impl Iterator<Item = IpAddr> {
        let twin = self.twin(address).map(IpAddr::from);
        std::iter::once(address.into()).chain(twin)
    }

    /// Every station behind a tunnel: the peers' gateways and the containers.
    pub(super) fn stations(&self) -> impl Iterator<Item = RemoteWant> + '_ {
        let gateways = self
            .peers
            .iter()
            .map(|peer| RemoteWant::new(peer.gateway, peer.vtep));
        gateways.chain(self.remotes.iter().copied())
    }
}
