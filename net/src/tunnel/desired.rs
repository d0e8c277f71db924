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
    /// This host's private keys, newest first. [`key`](Self::key) selects the one in use.
    pub keys: Vec<PrivateKey>,
    pub peers: Vec<TunnelPeer>,
    /// Use the user-space implementation even if the kernel has WireGuard.
    #[serde(default)]
    pub in_user_space: bool,
}

/// The end of the tunnels on another host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TunnelPeer {
    /// The peer's address inside the tunnel. Packets from this peer with any other source address
    /// are dropped.
    pub address: Ipv4Addr,
    /// The peer's underlay address. If authenticated packets arrive from a different address, that
    /// address is used instead.
    pub endpoint: SocketAddrV4,
    /// The peer's keys, newest first. If empty, nothing can be sent to it yet.
    pub keys: Vec<PublicKey>,
    /// The largest packet that reaches this peer through the tunnel, if that is below the device's
    /// MTU.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u16>,
}

impl DesiredTunnel {
    /// Returns the key that identifies this host: its oldest, which every peer knows. When that key
    /// is retired, the host starts a handshake with every peer using the next one.
    pub(super) fn key(&self) -> Option<&PrivateKey> {
        self.keys.last()
    }
}

/// Selects which of a peer's public keys to encrypt for. This is the newest key that the peer has
/// used, because a peer never returns to an older key. If it has used none, it is the oldest key,
/// because a peer starts with that one.
pub(super) fn in_use<T>(newest_first: &[T], has_used: impl Fn(&T) -> bool) -> Option<&T> {
    let mut used = newest_first.iter().filter(|key| has_used(key));
    used.next().or(newest_first.last())
}
