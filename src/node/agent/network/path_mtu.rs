//! The path MTUs to other nodes, and the MTUs of networks that follow from them.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use swarmr_net::overlay::MIN_IPV6_MTU;
use swarmr_spec::NodeId;
use swarmr_state::assignment::{AssignedNetwork, Assignment};
use tokio::time::Instant;

use super::desired::{Paths, Underlay};
use super::tunnel::{OVERHEAD, OVERLAY_OVERHEAD};

/// How long the MTU of a route is cached.
const ROUTE_TTL: Duration = Duration::from_secs(60);

/// Combines what is known about each path: the MTU of this host's route, which is available at once,
/// the daemon's measurement, and the limits that probes of the overlays have found.
#[derive(Default)]
pub(super) struct PathMtus {
    routes: BTreeMap<Ipv4Addr, (Option<u16>, Instant)>,
}

impl PathMtus {
    /// Returns the smallest known MTU for each node.
    pub(super) fn combine(
        &mut self,
        assignment: &Assignment,
        measured: &Paths,
        probed: &Paths,
        route_mtu: impl Fn(Ipv4Addr) -> Option<u16>,
    ) -> Arc<Paths> {
        let now = Instant::now();
        self.routes.retain(|_, (_, expiry)| *expiry > now);
        let routed = underlay_addresses(assignment).filter_map(|(node, address)| {
            let route = self.routes.entry(address);
            let (mtu, _) = route.or_insert_with(|| (route_mtu(address), now + ROUTE_TTL));
            Some((node, (*mtu)?))
        });
        let mut paths = measured.clone();
        for (node, mtu) in routed.chain(probed.clone()) {
            let known = paths.entry(node).or_insert(mtu);
            *known = mtu.min(*known);
        }
        Arc::new(paths)
    }
}

/// Returns the addresses to which this node sends the packets of its networks.
fn underlay_addresses(assignment: &Assignment) -> impl Iterator<Item = (NodeId, Ipv4Addr)> {
    let plain = assignment.networks.iter().filter(|it| !it.encrypted);
    let plain = plain.flat_map(|it| &it.peers).map(|it| (it.node, it.vtep));
    let tunnelled = assignment.tunnel.iter().flat_map(|it| &it.peers);
    plain.chain(tunnelled.map(|it| (it.node, it.data_path_addr)))
}

/// Returns the bytes that are added to a packet between two nodes.
pub(super) const fn overhead(is_encrypted: bool) -> u32 {
    if is_encrypted {
        OVERLAY_OVERHEAD + OVERHEAD
    } else {
        OVERLAY_OVERHEAD
    }
}

/// Returns a network's MTU on ordinary paths, or the one that the user has set.
fn nominal_mtu(network: &AssignedNetwork, underlay: &Underlay) -> u32 {
    let link_mtu = underlay.overlay_mtu + OVERLAY_OVERHEAD;
    let default = link_mtu.saturating_sub(overhead(network.encrypted));
    network.mtu.map_or(default, u32::from)
}

/// Returns the largest packet that reaches all of a network's peers, if that is below its nominal
/// MTU and the user has set none.
pub(super) fn narrow_path_mtu(network: &AssignedNetwork, underlay: &Underlay) -> Option<u32> {
    let peers = network.peers.iter();
    let narrowest = peers.filter_map(|it| underlay.paths.get(&it.node)).min()?;
    let mtu = u32::from(*narrowest).saturating_sub(overhead(network.encrypted));
    (network.mtu.is_none() && mtu < nominal_mtu(network, underlay)).then_some(mtu)
}

/// Returns the size of the largest packets that a network sends between nodes in one piece.
pub(super) fn packet_size(network: &AssignedNetwork, underlay: &Underlay) -> u32 {
    narrow_path_mtu(network, underlay).unwrap_or_else(|| nominal_mtu(network, underlay))
}

/// Returns the MTU of a network's bridge and of its new containers.
pub(super) fn container_mtu(network: &AssignedNetwork, underlay: &Underlay) -> u32 {
    let min_mtu = network.subnet6.map_or(0, |_| MIN_IPV6_MTU);
    packet_size(network, underlay).max(min_mtu)
}

/// Returns the MTU of a network's VXLAN device. That of an encrypted network never shrinks, so that
/// older containers' packets get as far as the tunnel's routes, which fragment or reject them.
pub(super) fn vxlan_mtu(network: &AssignedNetwork, underlay: &Underlay) -> u32 {
    if network.encrypted {
        nominal_mtu(network, underlay)
    } else {
        container_mtu(network, underlay)
    }
}
