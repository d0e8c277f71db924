//! Two nodes with three dual-stack overlays and the engine's default bridge.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use net::datapath::DesiredState;

use crate::fixtures::{Overlay, TUNNEL_PORT, desired};
use crate::lab::{Lab, exec};

/// Indexes into [`Nodes::overlays`], which are `10.0.1.0/24` and up.
pub(crate) const APP: usize = 0;
pub(crate) const INTERNAL: usize = 1;
pub(crate) const OTHER: usize = 2;

pub(crate) const DOCKER0: Ipv4Addr = Ipv4Addr::new(172, 17, 0, 1);
pub(crate) const DOCKER0_V6: Ipv6Addr = Ipv6Addr::new(0xfd17, 0, 0, 0, 0, 0, 0, 1);

/// `iptables-save` of engines 20.10 and 28. They publish port 80 of `172.17.0.2`
/// at 8000, of `10.0.1.11` at 8001 and of `10.0.2.11` at 8002.
pub(crate) const ENGINES: [&str; 2] = [
    include_str!("../../src/balance/firewall/samples/engine-20.10-ipv4.rules"),
    include_str!("../../src/balance/firewall/samples/engine-28-ipv4.rules"),
];

pub(crate) struct Nodes {
    pub(crate) lab: Lab,
    pub(crate) overlays: [Overlay; 3],
}

impl Nodes {
    pub(crate) fn new() -> Self {
        let lab = Lab::new(2);
        let mut overlays = [1, 2, 3].map(|number| Overlay::new(number, &[]));
        overlays[INTERNAL].internal = true;
        for (host, last) in [(0, 1), (1, 2)] {
            for overlay in &mut overlays {
                overlay.dual = true;
                lab.add_bridge(host, &overlay.bridge(), overlay.ip(last));
                lab.add_gateway6(host, &overlay.bridge(), overlay.ip6(last));
            }
            lab.add_bridge(host, "docker0", DOCKER0);
            lab.add_gateway6(host, "docker0", DOCKER0_V6);
        }
        Self { lab, overlays }
    }

    /// A container on `networks`, of which the first has its default route.
    pub(crate) fn add_task(&mut self, host: usize, networks: &[usize], last: u8) -> String {
        for network in networks {
            self.overlays[*network].containers.push((last, host));
        }
        let overlays: Vec<_> = networks.iter().map(|it| &self.overlays[*it]).collect();
        let bridges: Vec<_> = overlays.iter().map(|it| it.bridge()).collect();
        let ports = bridges.iter().zip(&overlays);
        let ports: Vec<_> = ports.map(|(name, it)| (&**name, it.ip(last))).collect();
        let netns = self.lab.add_container(host, &ports);
        let gateway = overlays[0].ip6(1 + u8::try_from(host).unwrap());
        self.lab
            .add_address6(&netns, overlays[0].ip6(last), gateway);
        for (number, overlay) in overlays.iter().enumerate().skip(1) {
            let add = format!("addr add {}/64 dev eth{number} nodad", overlay.ip6(last));
            exec(&netns, "ip", &add);
        }
        netns
    }

    /// A container at `172.17.0.2` on the first node's default bridge.
    pub(crate) fn add_plain(&mut self) -> String {
        let address = Ipv4Addr::new(172, 17, 0, 2);
        let netns = self.lab.add_container(0, &[("docker0", address)]);
        let address6 = Ipv6Addr::from_bits(DOCKER0_V6.to_bits() + 1);
        self.lab.add_address6(&netns, address6, DOCKER0_V6);
        netns
    }

    /// Gives the first node the rules of one of [`ENGINES`].
    pub(crate) fn load_engine_rules(&self, saved: &str) {
        // The samples have one more network, whose bridge is not made here.
        let lines = saved.lines().filter(|line| !line.contains(" br-"));
        let rules: String = lines.flat_map(|line| [line, "\n"]).collect();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, rules.replace("swr-", "dpbr")).unwrap();
        let path = file.path().to_str().unwrap();
        exec(&self.lab.hosts[0].netns, "iptables-restore", path);
    }

    /// Applies on both nodes what `change` makes of a want with host access.
    pub(crate) fn apply(&mut self, change: impl Fn(&mut DesiredState)) {
        for host in 0..2 {
            let mut desired = desired(&self.overlays, host, 2);
            desired.balance.host_access = true;
            desired.balance.node_addresses = self.lab.hosts.iter().map(|it| it.address).collect();
            desired.balance.tunnel_ports = vec![4789, TUNNEL_PORT];
            change(&mut desired);
            self.lab.hosts[host].apply(desired);
        }
    }

    /// A node's IPv4 and IPv6 address.
    pub(crate) fn node(&self, host: usize) -> [IpAddr; 2] {
        let host = &self.lab.hosts[host];
        [host.address.into(), host.address6.into()]
    }

    /// The IPv4 and IPv6 address with that last byte on a network.
    pub(crate) fn on(&self, network: usize, last: u8) -> [IpAddr; 2] {
        let overlay = &self.overlays[network];
        [overlay.ip(last).into(), overlay.ip6(last).into()]
    }
}
