//! The desired state, projected onto one address family. Pure.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::family::{Address, Family};
use super::{
    DesiredBalancing, DesiredPort, DesiredRedirect, DesiredVip, DesiredVipPort, PortBinding,
    Protocol,
};
use crate::overlay::{DesiredNetwork, DesiredOverlay, Mac, mac_of};

/// The MTU of an encrypted network when the hosts' MTU is 1,500 bytes. Unencrypted networks have a
/// larger one.
const DEFAULT_MTU: u32 = 1390;

/// One overlay network, with its addresses in one address family.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Segment<A> {
    pub(super) bridge: String,
    pub(super) vni: u32,
    pub(super) internal: bool,
    /// The largest packet that reaches every peer, if containers may have a larger MTU.
    pub(super) path_mtu: Option<u32>,
    /// This host's own address.
    pub(super) gateway: A,
    /// The subnet's first address. The next fields hold its last address and its CIDR notation.
    pub(super) first: A,
    pub(super) last: A,
    pub(super) subnet: String,
    pub(super) peers: Vec<Hop<A>>,
}

/// Another host on an overlay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Hop<A> {
    pub(super) mac: Mac,
    /// The conntrack mark of connections that this peer forwarded.
    pub(super) mark: u32,
    pub(super) gateway: A,
}

/// All inputs to the table of one address family.
#[derive(Debug)]
pub(super) struct FamilyInputs<'a, A: Address> {
    pub(super) segments: Vec<Segment<A>>,
    /// The VIPs that are local addresses of this host's bridges.
    pub(super) local_vips: Vec<A>,
    /// The overlay addresses of this host's containers.
    pub(super) local_containers: &'a [A],
    pub(super) vips: Cow<'a, [DesiredVip<A>]>,
    pub(super) vip_ports: Cow<'a, [DesiredVipPort<A>]>,
    pub(super) published: Cow<'a, [DesiredPort<A>]>,
    /// Published ports whose connections this host relays in user space, and those of its HTTP
    /// proxy. Containers may connect to these ports too.
    pub(super) relayed: Vec<PortBinding>,
    /// VIPs of services that are scaled to zero, on which this host accepts connections itself.
    pub(super) asleep: Vec<A>,
    /// The overlays whose tunnel packets use this address family.
    pub(super) tunnels: &'a [DesiredNetwork],
    /// The underlay address of each peer, by its address inside the encrypted tunnel.
    pub(super) tunnel_peers: &'a [(Ipv4Addr, Ipv4Addr)],
    /// UDP ports of VXLAN and of the encrypted tunnel.
    pub(super) tunnel_ports: BTreeSet<u16>,
    /// Addresses of the cluster's nodes, as far as they are known in this family.
    pub(super) node_addresses: &'a [A],
    /// The interfaces and addresses, of both families, whose replies depend on a routing rule.
    pub(super) source_routed: &'a [(String, IpAddr)],
    pub(super) host_access: bool,
    pub(super) redirect: Option<&'a DesiredRedirect>,
}

impl<A: Address> FamilyInputs<'_, A> {
    pub(super) fn has_node_backends(&self) -> bool {
        self.vip_ports.iter().any(|port| port.to_nodes)
    }

    /// Returns whether there are no overlays and nothing to balance.
    pub(super) fn is_empty(&self) -> bool {
        self.segments.is_empty() && self.vips.is_empty() && self.published.is_empty()
    }
}

impl<'a> FamilyInputs<'a, Ipv4Addr> {
    /// Returns the inputs for the IPv4 table, which include all overlays.
    pub(super) fn v4(overlay: &'a DesiredOverlay, balance: &'a DesiredBalancing) -> Self {
        let networks = &overlay.networks;
        let balanced = |port: &DesiredPort| is_balanced(balance, port, Family::V4);
        let segments = networks.iter().map(|network| {
            let subnet = network.subnet;
            let ends = (subnet.network(), subnet.last());
            segment(network, ends, subnet.to_string(), Some)
        });
        Self {
            segments: segments.flatten().collect(),
            local_vips: networks
                .iter()
                .flat_map(|network| network.vips.iter().copied())
                .collect(),
            local_containers: &[],
            source_routed: &[],
            vips: Cow::Borrowed(&balance.vips),
            vip_ports: Cow::Borrowed(&balance.vip_ports),
            published: if balance.published.iter().all(balanced) {
                Cow::Borrowed(&balance.published)
            } else {
                let published = balance.published.iter();
                published.filter(|it| balanced(it)).cloned().collect()
            },
            relayed: relayed(balance, Family::V4),
            asleep: asleep(balance).collect(),
            tunnels: networks,
            tunnel_peers: &[],
            tunnel_ports: tunnel_ports(overlay, balance),
            node_addresses: &balance.node_addresses,
            redirect: balance.redirect.as_ref(),
            host_access: balance.host_access,
        }
    }
}

impl<'a> FamilyInputs<'a, Ipv6Addr> {
    /// Returns the inputs for the IPv6 table, with derived addresses for the overlays that have
    /// IPv6. A published port is included only if some container accepts IPv6 connections on it.
    pub(super) fn v6(overlay: &'a DesiredOverlay, balance: &'a DesiredBalancing) -> Self {
        let networks = || overlay.networks.iter().filter(|it| it.subnet6.is_some());
        let segments = networks().filter_map(|network| {
            let subnet = network.subnet6?;
            let ends = (subnet.network(), subnet.last());
            segment(network, ends, subnet.to_string(), |it| network.twin(it))
        });
        let segments: Vec<_> = segments.collect();
        let ipv6_mapping = Ipv6Mapping::of(networks());
        let any = !segments.is_empty();
        let vips = balance.vips.iter().filter(|_| any);
        let published = balance.published.iter();
        let published = published.filter(|port| any && is_balanced(balance, port, Family::V6));
        Self {
            segments,
            local_vips: networks()
                .flat_map(|network| network.vips.iter().filter_map(|vip| network.twin(*vip)))
                .collect(),
            local_containers: &[],
            source_routed: &[],
            vips: vips.filter_map(|vip| ipv6_mapping.vip(vip)).collect(),
            vip_ports: (balance.vip_ports.iter())
                .filter_map(|port| ipv6_mapping.vip_port(port))
                .collect(),
            published: published
                .filter_map(|port| ipv6_mapping.port(port))
                .collect(),
            relayed: if any {
                relayed(balance, Family::V6)
            } else {
                Vec::new()
            },
            asleep: asleep(balance)
                .filter_map(|it| ipv6_mapping.get(it))
                .collect(),
            tunnels: &[],
            tunnel_peers: &[],
            tunnel_ports: tunnel_ports(overlay, balance),
            node_addresses: &[],
            redirect: None,
            host_access: balance.host_access,
        }
    }
}

fn tunnel_ports(overlay: &DesiredOverlay, balance: &DesiredBalancing) -> BTreeSet<u16> {
    let vxlan = overlay.networks.iter().map(|network| network.port);
    vxlan.chain(balance.tunnel_ports.iter().copied()).collect()
}

/// Returns whether the kernel balances a port's connections over `family`.
fn is_balanced(balance: &DesiredBalancing, port: &DesiredPort, family: Family) -> bool {
    !is_relayed(balance, port) && port.binding().accepts_family(family)
}

fn is_relayed(balance: &DesiredBalancing, port: &DesiredPort) -> bool {
    port.proxy.is_some() || balance.is_scaled_to_zero(port) || balance.is_relayed(port)
}

/// Returns the VIPs of services that are scaled to zero and wake on a connection.
fn asleep(balance: &DesiredBalancing) -> impl Iterator<Item = Ipv4Addr> {
    let vips = balance.vips.iter().filter(|vip| vip.backends.is_empty());
    let addresses = vips.map(|vip| vip.address);
    addresses.filter(move |address| balance.waking.contains(address))
}

/// Returns the ports that this host relays, to add a PROXY header, to wait for a task or to serve
/// HTTP routes.
fn relayed(balance: &DesiredBalancing, family: Family) -> Vec<PortBinding> {
    let published = balance.published.iter();
    let relayed = published.filter(|port| is_relayed(balance, port));
    let proxied = balance.proxy_ports.iter();
    let proxied = proxied.map(|port| PortBinding::everywhere(Protocol::Tcp, *port));
    let bindings = relayed.map(DesiredPort::binding).chain(proxied);
    bindings
        .filter(|binding| binding.accepts_family(family))
        .collect()
}

fn segment<A>(
    network: &DesiredNetwork,
    (first, last): (A, A),
    subnet: String,
    address: impl Fn(Ipv4Addr) -> Option<A>,
) -> Option<Segment<A>> {
    let hops = network.peers.iter().map(|peer| {
        Some(Hop {
            mac: mac_of(peer.gateway),
            mark: peer.gateway.to_bits(),
            gateway: address(peer.gateway)?,
        })
    });
    let small_mtu = (network.mtu < DEFAULT_MTU).then_some(network.mtu);
    Some(Segment {
        bridge: network.bridge.clone(),
        vni: network.vni,
        internal: network.internal,
        path_mtu: network.path_mtu.or(small_mtu),
        gateway: address(network.gateway)?,
        first,
        last,
        subnet,
        peers: hops.flatten().collect(),
    })
}

/// The networks that have IPv6, sorted by IPv4 subnet, for deriving IPv6 addresses.
pub(super) struct Ipv6Mapping<'a>(Vec<&'a DesiredNetwork>);

impl<'a> Ipv6Mapping<'a> {
    pub(super) fn of(networks: impl Iterator<Item = &'a DesiredNetwork>) -> Self {
        let mut sorted: Vec<_> = networks.collect();
        sorted.sort_unstable_by_key(|network| network.subnet);
        Self(sorted)
    }

    fn get(&self, address: Ipv4Addr) -> Option<Ipv6Addr> {
        let after = |network: &&DesiredNetwork| network.subnet.network() <= address;
        let after = self.0.partition_point(after);
        self.0.get(after.checked_sub(1)?)?.twin(address)
    }

    pub(super) fn all(&self, addresses: &[Ipv4Addr]) -> Vec<Ipv6Addr> {
        let ipv6_mapping = addresses.iter().map(|address| self.get(*address));
        ipv6_mapping.flatten().collect()
    }

    fn vip(&self, vip: &DesiredVip) -> Option<DesiredVip<Ipv6Addr>> {
        Some(DesiredVip {
            name: vip.name.clone(),
            address: self.get(vip.address)?,
            backends: self.all(&vip.backends),
            sticky: vip.sticky,
        })
    }

    fn with_ports(&self, backends: &[(Ipv4Addr, u16)]) -> Vec<(Ipv6Addr, u16)> {
        let derive = |(address, port): &(Ipv4Addr, u16)| Some((self.get(*address)?, *port));
        backends.iter().filter_map(derive).collect()
    }

    fn vip_port(&self, port: &DesiredVipPort) -> Option<DesiredVipPort<Ipv6Addr>> {
        Some(DesiredVipPort {
            address: self.get(port.address)?,
            name: port.name.clone(),
            protocol: port.protocol,
            port: port.port,
            backends: self.with_ports(&port.backends),
            to_nodes: false,
            sticky: port.sticky,
        })
    }

    fn port(&self, port: &DesiredPort) -> Option<DesiredPort<Ipv6Addr>> {
        let backends = self.all(&port.backends6);
        (!backends.is_empty()).then(|| DesiredPort {
            name: port.name.clone(),
            protocol: port.protocol,
            port: port.port,
            host_ip: port.host_ip,
            target_port: port.target_port,
            targets: self.with_ports(&port.targets),
            proxy: port.proxy,
            service: port.service,
            backends,
            backends6: Vec::new(),
            sticky: port.sticky,
            masquerade: port.masquerade,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::render::tests::overlay;
    use super::*;

    fn ip(third: u8, last: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, third, last)
    }

    fn balance() -> DesiredBalancing {
        let vip = |third| DesiredVip {
            name: "web".to_owned(),
            address: ip(third, 100),
            backends: vec![ip(third, 11), ip(third, 12)],
            sticky: false,
        };
        let port = |third, six: &[u8]| DesiredPort {
            name: "web".to_owned(),
            protocol: Protocol::Tcp,
            port: 80,
            host_ip: None,
            target_port: 8080,
            targets: Vec::new(),
            proxy: None,
            service: ip(third, 100),
            backends: vec![ip(third, 11), ip(third, 12)],
            backends6: six.iter().map(|last| ip(third, *last)).collect(),
            sticky: false,
            masquerade: false,
        };
        DesiredBalancing {
            vips: vec![vip(1), vip(2)],
            published: vec![port(1, &[12]), port(1, &[]), port(2, &[11])],
            ..DesiredBalancing::default()
        }
    }

    #[test]
    fn only_ipv6_networks_have_derived_addresses() {
        let mut overlay = overlay();
        let balance = balance();
        assert!(FamilyInputs::v6(&overlay, &balance).is_empty());
        overlay.networks[0].subnet6 = Some("fd00:1::/64".parse().unwrap());
        let inputs = FamilyInputs::v6(&overlay, &balance);
        let text = |all: &[Ipv6Addr]| all.iter().map(ToString::to_string).collect::<Vec<_>>();
        let [segment] = &inputs.segments[..] else {
            panic!("{:?}", inputs.segments);
        };
        assert_eq!(text(&[segment.gateway]), ["fd00:1::1"]);
        assert_eq!(text(&[segment.peers[0].gateway]), ["fd00:1::2"]);
        assert_eq!(text(&inputs.local_vips), ["fd00:1::64", "fd00:1::65"]);
        let [vip] = &inputs.vips[..] else {
            panic!("{:?}", inputs.vips);
        };
        assert_eq!(text(&[vip.address]), ["fd00:1::64"]);
        assert_eq!(text(&vip.backends), ["fd00:1::b", "fd00:1::c"]);
        // The second port has no IPv6 backend, so it is left to the relay.
        let [port] = &inputs.published[..] else {
            panic!("{:?}", inputs.published);
        };
        assert_eq!(text(&port.backends), ["fd00:1::c"]);
    }

    #[test]
    fn ipv4_inputs_are_not_mapped() {
        let overlay = overlay();
        let balance = balance();
        let inputs = FamilyInputs::v4(&overlay, &balance);
        assert_eq!(inputs.segments.len(), 2);
        assert_eq!(inputs.vips, balance.vips);
        assert_eq!(inputs.published, balance.published);
        assert_eq!(inputs.segments[0].peers[0].mark, 0x0a00_0102);
    }
}
