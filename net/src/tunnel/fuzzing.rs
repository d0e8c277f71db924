//! Fuzz targets for messages on the tunnel's port and for coalescing the packets in them.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::LazyLock;

use super::gso::GsoPacket;
use super::pair::{MAX_CONTROL_BYTES, Received};
use super::peers::{Demuxed, Peers};
use super::{DesiredTunnel, PrivateKey, TunnelPeer};

/// Larger than any packet with its virtio header.
const LONGEST: usize = (1 << 16) + 64;

static PEERS: LazyLock<Peers> = LazyLock::new(|| {
    let key = |digit: &str| -> PrivateKey {
        let digits = digit.repeat(64);
        digits.parse().expect("a key is 64 digits")
    };
    let host = |last| Ipv4Addr::new(192, 0, 2, last);
    let desired = DesiredTunnel {
        address: Ipv4Addr::new(240, 83, 0, 1),
        prefix: 16,
        mtu: 1440,
        port: 2378,
        keys: vec![key("1")],
        peers: vec![TunnelPeer {
            address: Ipv4Addr::new(240, 83, 0, 2),
            endpoint: SocketAddrV4::new(host(2), 2378),
            keys: vec![key("2").public()],
        }],
        in_user_space: true,
    };
    Peers::new(&desired, &Peers::default())
});

/// Processes a WireGuard message. Without a key, a message may parse but must never decrypt to a
/// packet.
pub fn tunnel_message(bytes: &[u8]) -> Option<()> {
    let from = SocketAddr::from(([192, 0, 2, 2], 2378));
    let mut buffer = vec![0; bytes.len().max(MAX_CONTROL_BYTES)];
    let Demuxed::For(_, pair) = PEERS.sort(bytes, from.ip(), &mut buffer) else {
        return None;
    };
    let received = pair.open(bytes, from, &mut buffer, |_| {});
    assert!(!matches!(received, Received::Packet(_)), "it was forged");
    Some(())
}

/// Coalesces the packets in `bytes` into GSO packets. Each input packet is prefixed with a two-byte
/// length.
pub fn packets(bytes: &[u8]) -> Option<()> {
    let (mut gso_packet, mut rest, mut joined) = (GsoPacket::default(), bytes, 0);
    while let Some((length, after)) = rest.split_first_chunk::<2>() {
        let length = usize::from(u16::from_be_bytes(*length));
        let (packet, after) = after.split_at_checked(length)?;
        rest = after;
        if gso_packet.push(packet) {
            joined += 1;
            continue;
        }
        assert!(gso_packet.finish().len() < LONGEST);
        assert!(gso_packet.push(packet), "an empty one takes any packet");
    }
    assert!(gso_packet.finish().len() < LONGEST);
    (joined > 1).then_some(())
}
