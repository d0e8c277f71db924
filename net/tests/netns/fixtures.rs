//! Builds the desired state of each lab host from one shared description.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddrV4};

use net::balance::{DesiredBalancing, DesiredPolicies, DesiredPort, DesiredVip, Protocol};
use net::datapath::DesiredState;
use net::dns::{DnsNetwork, RecordMap, Table};
use net::overlay::{DesiredNetwork, DesiredOverlay, DesiredPeer, DesiredRemote, Subnet, Subnet6};
use net::tunnel::{DEVICE, DesiredTunnel, PrivateKey, TunnelPeer};

pub(crate) const TUNNEL_PORT: u16 = 2378;

/// One overlay, `10.0.NUMBER.0/24`. The last byte of a host's gateway is its index plus one.
#[derive(Clone)]
pub(crate) struct Overlay {
    pub(crate) number: u8,
    pub(crate) internal: bool,
    pub(crate) encrypted: bool,
    /// The hosts that use the user-space tunnel.
    pub(crate) in_user_space: &'static [usize],
    pub(crate) dual: bool,
    /// The last address byte and the host of each container.
    pub(crate) containers: Vec<(u8, usize)>,
    pub(crate) vips: Vec<u8>,
    pub(crate) names: Vec<(&'static str, Vec<u8>)>,
}

impl Overlay {
    pub(crate) fn new(number: u8, containers: &[(u8, usize)]) -> Self {
        Self {
            number,
            internal: false,
            encrypted: false,
            in_user_space: &[],
            dual: false,
            containers: containers.to_vec(),
            vips: vec![100],
            names: Vec::new(),
        }
    }

    pub(crate) fn ip(&self, last: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, self.number, last)
    }

    /// Returns `fd00:0:0:NUMBER::/64` if the overlay is dual-stack.
    fn subnet6(&self) -> Option<Subnet6> {
        let subnet = Subnet6::new(self.ip6(0), 64).unwrap();
        self.dual.then_some(subnet)
    }

    /// Returns the IPv6 address derived from [`ip`](Self::ip).
    pub(crate) fn ip6(&self, last: u8) -> Ipv6Addr {
        let number = u16::from(self.number);
        let last = u16::from(last);
        Ipv6Addr::new(0xfd00, 0, 0, number, 0, 0, 0, last)
    }

    pub(crate) fn bridge(&self) -> String {
        format!("dpbr{}", self.number)
    }

    /// Returns a host's VTEP address.
    fn vtep(&self, host: usize) -> Ipv4Addr {
        if self.encrypted {
            inner(host)
        } else {
            outer(host)
        }
    }

    fn underlay(&self) -> &'static str {
        if self.encrypted { DEVICE } else { "eth0" }
    }

    fn gateway(&self, host: usize) -> Ipv4Addr {
        self.ip(1 + u8::try_from(host).unwrap())
    }

    fn desired(&self, host: usize, hosts: usize) -> DesiredNetwork {
        let peers = (0..hosts).filter(|peer| *peer != host);
        let remote = |(_, at): &&(u8, usize)| *at != host;
        DesiredNetwork {
            id: format!("net{}", self.number),
            bridge: self.bridge(),
            vni: 4096 + u32::from(self.number),
            port: 4789,
            local_vtep: self.vtep(host),
            underlay: Some(self.underlay().to_owned()),
            mtu: if self.encrypted { 1390 } else { 1450 },
            path_mtu: None,
            subnet: Subnet::new(self.ip(0), 24).unwrap(),
            subnet6: self.subnet6(),
            gateway: self.gateway(host),
            peers: peers
                .map(|peer| DesiredPeer {
                    vtep: self.vtep(peer),
                    gateway: self.gateway(peer),
                })
                .collect(),
            peer_sources: Vec::new(),
            remotes: self
                .containers
                .iter()
                .filter(remote)
                .map(|(last, at)| DesiredRemote::new(self.ip(*last), self.vtep(*at)))
                .collect(),
            vips: self.vips.iter().map(|last| self.ip(*last)).collect(),
            internal: self.internal,
        }
    }

    /// Returns the encrypted tunnel of `host`, with all other hosts as peers.
    pub(crate) fn tunnel(&self, host: usize, hosts: usize) -> DesiredTunnel {
        let peers = (0..hosts).filter(|peer| *peer != host);
        DesiredTunnel {
            address: inner(host),
            prefix: 16,
            mtu: 1440,
            port: TUNNEL_PORT,
            keys: vec![key(host)],
            peers: peers
                .map(|peer| TunnelPeer {
                    mtu: None,
                    address: inner(peer),
                    endpoint: SocketAddrV4::new(outer(peer), TUNNEL_PORT),
                    keys: vec![key(peer).public()],
                })
                .collect(),
            in_user_space: self.in_user_space.contains(&host),
        }
    }

    fn table(&self, host: usize) -> DnsNetwork {
        let addresses = |last_octets: &Vec<u8>| {
            let addresses = last_octets.iter().map(|last| self.ip(*last).into());
            addresses.collect::<Vec<std::net::IpAddr>>()
        };
        DnsNetwork {
            id: format!("net{}", self.number),
            name: format!("net{}", self.number),
            subnet: Subnet::new(self.ip(0), 24).unwrap(),
            gateway: self.gateway(host),
            internal: self.internal,
            names: self
                .names
                .iter()
                .map(|(name, last_octets)| ((*name).to_owned(), addresses(last_octets)))
                .collect(),
            pointers: RecordMap::new(),
            served: RecordMap::new(),
            stacks: BTreeMap::new(),
            namespaces: Default::default(),
            zone: None,
        }
    }
}

/// Returns the desired state for `host` of `hosts`, without services.
pub(crate) fn desired(overlays: &[Overlay], host: usize, hosts: usize) -> DesiredState {
    DesiredState {
        tunnel: overlays
            .iter()
            .find(|it| it.encrypted)
            .map(|it| it.tunnel(host, hosts)),
        overlay: DesiredOverlay {
            networks: overlays.iter().map(|it| it.desired(host, hosts)).collect(),
        },
        balance: DesiredBalancing::default(),
        policies: DesiredPolicies::default(),
        restore_engine_rules: false,
        dns: Table {
            networks: overlays.iter().map(|it| it.table(host)).collect(),
            ..Table::default()
        },
    }
}

pub(crate) fn vip(overlay: &Overlay, last: u8, backends: &[u8]) -> DesiredVip {
    DesiredVip {
        name: "web".to_owned(),
        address: overlay.ip(last),
        backends: backends.iter().map(|it| overlay.ip(*it)).collect(),
        sticky: false,
    }
}

pub(crate) fn published(protocol: Protocol, port: u16, backends: &[Ipv4Addr]) -> DesiredPort {
    DesiredPort {
        name: "web".to_owned(),
        protocol,
        port,
        host_ip: None,
        target_port: 8080,
        targets: Vec::new(),
        proxy: None,
        service: backends.first().map_or(Ipv4Addr::LOCALHOST, |it| {
            let [a, b, c, _] = it.octets();
            Ipv4Addr::new(a, b, c, 100)
        }),
        backends: backends.to_vec(),
        backends6: backends.to_vec(),
        sticky: false,
        masquerade: false,
    }
}

pub(crate) fn key(host: usize) -> PrivateKey {
    format!("{:064x}", host + 1).parse().unwrap()
}

fn outer(host: usize) -> Ipv4Addr {
    Ipv4Addr::new(192, 168, 77, 1 + u8::try_from(host).unwrap())
}

fn inner(host: usize) -> Ipv4Addr {
    let [a, b, c, _] = [240, 83, 0, 0_u8];
    Ipv4Addr::new(a, b, c, 1 + u8::try_from(host).unwrap())
}
