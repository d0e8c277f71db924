//! What the balancer of one host should do: plain data.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use serde::{Deserialize, Serialize};

use super::subnets::Subnets;
use super::{Addresses, PortBinding, ProxyProtocol, RelayWant, SleepWant};
use crate::overlay::OverlayWant;

/// Everything this host balances. What is not named here is removed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalanceWant {
    pub vips: Vec<VipWant>,
    pub published: Vec<PublishedWant>,
    /// Containers that keep the connections they have, also while they take no
    /// new ones because they start or are about to stop. What was balanced to
    /// any other address of an overlay ends, unless it is a backend.
    pub held: Addresses,
    /// Addresses of services that callers wake: while one has no backends, whoever
    /// connects to it waits. Elsewhere, and over UDP, connections are refused.
    #[serde(default)]
    pub waking: BTreeSet<Ipv4Addr>,
    /// Containers on networks that are not internal may connect to this host's
    /// own addresses, except loopback and gateway addresses. If not, they reach
    /// only the resolver and published ports.
    pub host_access: bool,
    /// Every known address of every cluster node.
    #[serde(default)]
    pub node_addresses: Vec<Ipv4Addr>,
    /// UDP ports of VXLAN and of the encrypted tunnel. They are closed to
    /// containers, on this host and at `node_addresses`.
    #[serde(default)]
    pub tunnel_ports: Vec<u16>,
}

/// A service address inside an overlay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VipWant<A = Ipv4Addr> {
    /// Shown beside the rule.
    pub name: String,
    pub address: A,
    /// Container addresses on the same overlay; one that stands there twice gets
    /// twice as many. None: connections are refused.
    pub backends: Vec<A>,
    /// A caller comes to the same backend each time, as long as none comes or
    /// goes.
    pub sticky: bool,
}

/// A port that every host serves, or those that have an address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedWant<A = Ipv4Addr> {
    /// Shown beside the rule.
    pub name: String,
    pub protocol: Protocol,
    /// On the host.
    pub port: u16,
    /// Where it is served alone, as of [`PortBinding`].
    #[serde(default)]
    pub host_ip: Option<IpAddr>,
    /// In the container.
    pub target_port: u16,
    /// Connections are passed on by this host and begin with a header that says
    /// who the client is. `None`: the kernel balances them.
    #[serde(default)]
    pub proxy: Option<ProxyProtocol>,
    /// The service's own address on that overlay, by which this host passes on
    /// what the kernel cannot balance.
    pub service: Ipv4Addr,
    /// Container addresses on an overlay; one that is listed twice gets twice as
    /// many connections. None: connections are refused.
    pub backends: Vec<A>,
    /// Those of them that connections over IPv6 go to, by their twins. None:
    /// these are relayed over IPv4, so far as this host holds the port.
    #[serde(default = "Vec::new")]
    pub backends6: Vec<A>,
    /// A client comes to the same backend each time, by whichever host.
    pub sticky: bool,
    /// The entry node replaces the client's address with its gateway address. For
    /// backends whose replies to the client would leave by a node-local network.
    #[serde(default)]
    pub masquerade: bool,
}

/// What a published port speaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    Tcp,
    Udp,
    Sctp,
}

impl Protocol {
    /// As packets say it.
    pub(super) const fn number(self) -> u8 {
        match self {
            Self::Tcp => 6,
            Self::Udp => 17,
            Self::Sctp => 132,
        }
    }
}

impl<A> PublishedWant<A> {
    /// Where hosts take its connections.
    pub(crate) const fn binding(&self) -> PortBinding {
        PortBinding {
            protocol: self.protocol,
            port: self.port,
            host_ip: self.host_ip,
        }
    }
}

impl BalanceWant {
    /// Every port that hosts serve.
    pub(crate) fn ports(&self) -> BTreeSet<(Protocol, u16)> {
        let published = self.published.iter();
        published.map(|port| (port.protocol, port.port)).collect()
    }

    /// What this host has to hold. Nothing is relayed into networks that are not
    /// in place.
    pub(crate) fn holds(&self, overlay: &OverlayWant) -> BTreeMap<PortBinding, RelayWant> {
        let networks = overlay.networks.iter();
        let subnets: Subnets<Ipv4Addr> = networks
            .map(|it| (it.subnet.network(), it.subnet.last()))
            .collect();
        let published = self.published.iter();
        let holds = published.map(|port| {
            let to = SocketAddrV4::new(port.service, port.target_port);
            let to = subnets.have(port.service).then_some(to);
            let proxy = port.proxy;
            let wakes = self.waking.contains(&port.service);
            (port.binding(), RelayWant { to, proxy, wakes })
        });
        holds.collect()
    }

    /// Whose callers have to wait on this host, by the networks that are in place.
    pub(crate) fn sleep(&self, overlay: &OverlayWant) -> SleepWant {
        let mut want = SleepWant::default();
        let vips = self.vips.iter();
        for vip in vips.filter(|vip| self.waking.contains(&vip.address)) {
            let mut networks = overlay.networks.iter();
            let Some(network) = networks.find(|it| it.subnet.contains(vip.address)) else {
                continue;
            };
            let doors = network.both(vip.address);
            want.doors.extend(doors.map(|door| (door, vip.address)));
            if vip.backends.is_empty() {
                want.asleep.insert(vip.address);
            }
        }
        want
    }

    /// Whether who connects to a port waits until there is somebody to serve it.
    pub(super) fn is_asleep(&self, port: &PublishedWant) -> bool {
        let is_empty = port.backends.is_empty() && port.protocol == Protocol::Tcp;
        is_empty && self.waking.contains(&port.service)
    }

    /// Those of `addresses` that are a backend of anything.
    pub(crate) fn serving_among(&self, addresses: &BTreeSet<Ipv4Addr>) -> BTreeSet<Ipv4Addr> {
        if addresses.is_empty() {
            return BTreeSet::new();
        }
        let vips = self.vips.iter().flat_map(|vip| &vip.backends);
        let published = self.published.iter().flat_map(|port| &port.backends);
        let all = vips.chain(published).copied();
        all.filter(|it| addresses.contains(it)).collect()
    }

    /// Whether some address that kept its connections in `before` does not now.
    pub(crate) fn holds_less(&self, before: &Self) -> bool {
        self.held != before.held && !before.held.is_subset(&self.held)
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        })
    }
}
