//! A small cluster that most load-balancing tests start from.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::slice::from_ref;

use net::balance::{DesiredPort, DesiredVip, Protocol};
use net::datapath::DesiredState;

use crate::containers::Server;
use crate::fixtures::{Overlay, desired, published, vip};
use crate::lab::Lab;

/// The address of the external client.
pub(crate) const CLIENT: &str = "192.168.77.99";

/// This many calls reach both of two backends, except once in 10^12 runs.
pub(crate) const SAMPLE_CALLS: usize = 41;

/// Three hosts on one overlay, with containers on the first two. The third only receives
/// connections from clients.
pub(crate) struct Site {
    pub(crate) lab: Lab,
    pub(crate) overlay: Overlay,
    /// On the first host at .11 and .12, on the second at .21.
    pub(crate) containers: Vec<String>,
    /// The last address bytes of the containers that keep their existing connections.
    pub(crate) held: Vec<u8>,
}

impl Site {
    pub(crate) fn new() -> Self {
        let overlay = Overlay::new(1, &[(11, 0), (12, 0), (21, 1)]);
        let mut lab = Lab::new(3);
        let bridge = overlay.bridge();
        for host in 0..3 {
            let gateway = overlay.ip(1 + u8::try_from(host).unwrap());
            lab.add_bridge(host, &bridge, gateway);
        }
        let containers = overlay
            .containers
            .iter()
            .map(|(last, host)| lab.add_container(*host, &[(&bridge, overlay.ip(*last))]))
            .collect();
        Self {
            lab,
            overlay,
            containers,
            held: Vec::new(),
        }
    }

    /// Creates the same cluster with a dual-stack overlay.
    pub(crate) fn dual() -> Self {
        let mut site = Self::new();
        site.overlay.dual = true;
        let bridge = site.overlay.bridge();
        for host in 0..3 {
            site.lab.add_gateway6(host, &bridge, site.gateway6(host));
        }
        for ((last, host), netns) in site.overlay.containers.iter().zip(&site.containers) {
            let address = site.overlay.ip6(*last);
            site.lab.add_address6(netns, address, site.gateway6(*host));
        }
        site
    }

    fn gateway6(&self, host: usize) -> Ipv6Addr {
        self.overlay.ip6(1 + u8::try_from(host).unwrap())
    }

    pub(crate) fn desired(
        &self,
        host: usize,
        vips: &[DesiredVip],
        ports: &[DesiredPort],
    ) -> DesiredState {
        let mut desired = desired(from_ref(&self.overlay), host, 3);
        desired.balance.vips = vips.to_vec();
        desired.balance.published = ports.to_vec();
        desired.balance.held = self.held.iter().map(|it| self.overlay.ip(*it)).collect();
        desired
    }

    pub(crate) fn apply(&mut self, vips: &[DesiredVip], ports: &[DesiredPort]) {
        for host in 0..3 {
            let desired = self.desired(host, vips, ports);
            self.lab.hosts[host].apply(desired);
        }
    }

    pub(crate) fn vip(&self, backends: &[u8]) -> DesiredVip {
        vip(&self.overlay, 100, backends)
    }

    pub(crate) fn port(&self, port: u16, backends: &[u8]) -> DesiredPort {
        let backends: Vec<Ipv4Addr> = backends.iter().map(|it| self.overlay.ip(*it)).collect();
        published(Protocol::Tcp, port, &backends)
    }

    pub(crate) fn serve(&self) -> Vec<Server> {
        let named = self.containers.iter().zip(["a", "b", "c"]);
        named
            .map(|(netns, name)| Server::start(netns, 8080, name))
            .collect()
    }
}

/// Returns the distinct responses of `times` calls.
pub(crate) fn distinct_responses(times: usize, one: impl Fn() -> String) -> BTreeSet<String> {
    (0..times).map(|_| one()).collect()
}

pub(crate) fn set(texts: &[&str]) -> BTreeSet<String> {
    texts.iter().map(ToString::to_string).collect()
}
