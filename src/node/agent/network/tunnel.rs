//! Computes this node's desired WireGuard configuration from its assignment.

use std::net::SocketAddrV4;

use swarmr_net::tunnel::{DesiredTunnel, PublicKey, TunnelPeer as NetPeer};
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::tunnel::{TunnelKey, TunnelPeer, range};

use super::desired::Underlay;

/// Encryption overhead per packet, in bytes: the IPv4, UDP and WireGuard headers.
pub(crate) const OVERHEAD: u32 = 60;
/// VXLAN overhead per packet, in bytes.
pub(crate) const OVERLAY_OVERHEAD: u32 = 50;

/// Returns the desired tunnel, or `None` if no network is encrypted.
pub(crate) fn want(assignment: &Assignment, underlay: &Underlay) -> Option<DesiredTunnel> {
    let tunnel = assignment.tunnel.as_ref()?;
    let mtu = (underlay.overlay_mtu + OVERLAY_OVERHEAD).saturating_sub(OVERHEAD);
    let peers = tunnel.peers.iter().filter_map(|it| {
        let path = underlay.paths.get(&it.node);
        let peer_mtu = path.map(|path| u32::from(*path).saturating_sub(OVERHEAD));
        peer(it, peer_mtu.filter(|peer_mtu| *peer_mtu < mtu))
    });
    Some(DesiredTunnel {
        address: tunnel.addr,
        prefix: range().prefix(),
        mtu: u16::try_from(mtu).unwrap_or(u16::MAX),
        port: underlay.tunnel_port,
        keys: underlay.tunnel_keys.clone(),
        peers: peers.collect(),
        in_user_space: underlay.in_user_space,
    })
}

/// Converts a peer. Returns `None` if it has not reported its port and keys yet.
fn peer(peer: &TunnelPeer, mtu: Option<u32>) -> Option<NetPeer> {
    let end = peer.end.as_ref()?;
    Some(NetPeer {
        address: peer.addr,
        endpoint: SocketAddrV4::new(peer.data_path_addr, end.port),
        keys: end.keys.iter().filter_map(key).collect(),
        mtu: mtu.and_then(|mtu| u16::try_from(mtu).ok()),
    })
}

fn key(key: &TunnelKey) -> Option<PublicKey> {
    key.as_str().parse().ok()
}
