//! The state of the kernel's WireGuard device, and the steps that reconcile it. Performs no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};

use crate::tunnel::desired::in_use;
use crate::tunnel::{DEVICE, DesiredTunnel, PrivateKey, PublicKey, TunnelPeer};

/// The observed state of the device.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct State {
    /// The device's public key. Private keys cannot be compared, because the kernel modifies
    /// (clamps) some of their bits.
    pub(super) key: Option<PublicKey>,
    pub(super) port: u16,
    pub(super) peers: BTreeMap<PublicKey, PeerState>,
}

/// The device's entry for one key of a peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct PeerState {
    pub(super) endpoint: Option<SocketAddr>,
    /// WireGuard's allowed IPs for this key, each with its prefix length. A range belongs to only
    /// one key.
    pub(super) ranges: BTreeSet<(IpAddr, u8)>,
    /// Whether a handshake with this key has ever completed.
    pub(super) has_handshake: bool,
}

/// One change of the device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    SetListenPort(u16),
    SetPrivateKey(PrivateKey),
    SetPeer(DesiredPeerKey),
    RemovePeer(PublicKey),
}

/// The desired entry for one key of a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DesiredPeerKey {
    pub(super) key: PublicKey,
    /// `None` keeps the endpoint from which the peer last sent.
    pub(super) endpoint: Option<SocketAddrV4>,
    /// The allowed IP to route to this key. The kernel removes it from any other key that has it.
    pub(super) address: Option<Ipv4Addr>,
    /// Whether to start a handshake immediately instead of at the first packet.
    pub(super) initiate_handshake: bool,
}

/// Returns the steps to reach `desired`, ordered to minimize the time for which a peer's address is
/// routed to no key. `before` is the previous desired state.
pub(super) fn diff(
    desired: &DesiredTunnel,
    before: Option<&DesiredTunnel>,
    state: &State,
) -> Vec<Step> {
    let mut steps = Vec::new();
    if state.port != desired.port {
        steps.push(Step::SetListenPort(desired.port));
    }
    let new_key = desired.key().filter(|key| Some(key.public()) != state.key);
    steps.extend(new_key.map(|key| Step::SetPrivateKey(key.clone())));
    let mut seen = BTreeSet::new();
    let mut known = Vec::new();
    for peer in &desired.peers {
        let has_handshake =
            |key: &PublicKey| state.peers.get(key).is_some_and(|it| it.has_handshake);
        let used = in_use(&peer.keys, has_handshake);
        let moved = has_moved(peer, before);
        for key in peer.keys.iter().filter(|key| seen.insert(**key)) {
            let address = (Some(key) == used).then_some(peer.address);
            let observed = state.peers.get(key);
            known.extend(add_peer_key(
                peer,
                *key,
                address,
                observed,
                moved,
                new_key.is_some(),
            ));
        }
    }
    // Update the keys that gain an address first. The kernel then moves the address from the old
    // key in a single step.
    known.sort_by_key(|it| it.address.is_none());
    steps.extend(known.into_iter().map(Step::SetPeer));
    let unknown_keys = state.peers.keys().filter(|key| !seen.contains(key));
    steps.extend(unknown_keys.map(|key| Step::RemovePeer(*key)));
    steps
}

/// Returns whether the peer's configured endpoint has changed since `before`. If it has not, the
/// endpoint that the kernel learned from the peer's packets is kept.
fn has_moved(peer: &TunnelPeer, before: Option<&DesiredTunnel>) -> bool {
    let mut before = before.iter().flat_map(|before| &before.peers);
    let before = before.find(|it| it.address == peer.address);
    before.is_some_and(|before| before.endpoint != peer.endpoint)
}

fn add_peer_key(
    peer: &TunnelPeer,
    key: PublicKey,
    address: Option<Ipv4Addr>,
    observed: Option<&PeerState>,
    moved: bool,
    initiate_handshake: bool,
) -> Option<DesiredPeerKey> {
    let ranges: BTreeSet<_> = address.iter().map(|it| (IpAddr::V4(*it), 32)).collect();
    let is_new = observed.is_none();
    let is_lost = |it: &PeerState| !it.has_handshake && it.endpoint != Some(peer.endpoint.into());
    let relocate = moved || observed.is_none_or(is_lost);
    let has_expected_ranges = observed.is_some_and(|it| it.ranges == ranges);
    (is_new || relocate || initiate_handshake || !has_expected_ranges).then(|| DesiredPeerKey {
        key,
        endpoint: relocate.then_some(peer.endpoint),
        address,
        initiate_handshake: is_new || initiate_handshake,
    })
}

/// Formats the step in the imperative, as `network doctor` prints it.
impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SetListenPort(port) => write!(f, "listen on UDP port {port} with {DEVICE}"),
            Self::SetPrivateKey(key) => {
                write!(f, "set the key of {DEVICE} to {}", key.public().short())
            }
            Self::SetPeer(DesiredPeerKey { key, address, .. }) => match address {
                Some(address) => write!(f, "route {address} to WireGuard peer {}", key.short()),
                None => write!(f, "add WireGuard peer {}", key.short()),
            },
            Self::RemovePeer(key) => write!(f, "remove WireGuard peer {}", key.short()),
        }
    }
}
