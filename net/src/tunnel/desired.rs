//! The desired state of one host's tunnel, as plain data.

use std::net::{Ipv4Addr, SocketAddrV4};

use serde::{Deserialize, Serialize};

use super::{PrivateKey, PublicKey};

/// This host's end of the encrypted tunnels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredTunnel {
    /// This host's address inside the tunnel. `prefix` is the length of the prefix that all hosts'
    /// addresses share.
    pub address: Ipv4Addr,
    pub prefix: u8,
    /// MTU of the device in bytes: 60 less than the underlay's.
    pub mtu: u16,
    /// UDP port on the underlay.
    pub port: u16,
    /// Newest first. See [`key`](Self::key).
    pub keys: Vec<PrivateKey>,
    pub peers: Vec<TunnelPeer>,
    /// Use the user-space implementation even if the kernel has WireGuard.
    #[serde(default)]
    pub in_user_space: bool,
}

/// The end of the tunnels on another host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TunnelPeer {
    /// The peer's address inside the tunnel. Its packets with another source are dropped.
    pub address: Ipv4Addr,
    /// The peer's underlay address, used until authenticated packets arrive from another one.
    pub endpoint: SocketAddrV4,
    /// The peer's keys, newest first. If empty, nothing can be sent to it yet.
    pub keys: Vec<PublicKey>,
}

impl DesiredTunnel {
    /// Returns the key that identifies this host: its oldest, which every peer knows. When that key
    /// is retired, the host starts a handshake with every peer using the next one.
    pub(super) fn key(&self) -> Option<&PrivateKey> {
        self.keys.last()
    }
}

/// Selects the key of a peer to send with: the newest that it has used, because a peer never
/// returns to an older one, or else the oldest, with which it starts.
pub(super) fn in_use<T>(newest_first: &[T], has_used: impl Fn(&T) -> bool) -> Option<&T> {
    let mut used = newest_first.iter().filter(|key| has_used(key));
    used.next().or(newest_first.last())
}
