//! Fuzz targets for messages on the tunnel's port and for coalescing and segmenting packets.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::LazyLock;

use super::gso::{GsoPacket, INNER_IP};
use super::headers::{
    IP, IP_ID, MAX_PACKET_BYTES, TCP, TCP_CHECKSUM, UDP_CHECKSUM, destination, get, ip_header_len,
    pseudo_header_sum, put, set_ip_length, sum,
};
use super::pair::{MAX_CONTROL_BYTES, Received};
use super::peers::{Demuxed, Peers};
use super::segment::split;
use super::virtio::{GSO_IN_TUNNEL, GSO_NONE, GSO_TCP4, Offload, TUNNEL_HEADER, VirtioHeader};
use super::{DesiredTunnel, PrivateKey, TunnelPeer};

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
            mtu: None,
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
    let Demuxed::Session(_, pair) = PEERS.demux(bytes, from.ip(), &mut buffer) else {
        return None;
    };
    let received = pair.open(bytes, from, &mut buffer, |_| {});
    assert!(!matches!(received, Received::Packet(_)), "it was forged");
    Some(())
}

/// Coalesces the packets in `bytes` with each kind of offload, and checks that segmentation
/// restores them. Each input packet is prefixed with a two-byte length.
pub fn packets(bytes: &[u8]) -> Option<()> {
    let mut packets = Vec::new();
    let mut rest = bytes;
    while let Some((length, after)) = rest.split_first_chunk::<2>() {
        let length = usize::from(u16::from_be_bytes(*length));
        let (packet, after) = after.split_at_checked(length)?;
        packets.push(with_inner_checksums(packet));
        rest = after;
    }
    for offload in [Offload::Tcp, Offload::Udp, Offload::Tunnel] {
        let mut gso_packet = GsoPacket::new(offload);
        let mut start = 0;
        for (index, packet) in packets.iter().enumerate() {
            if !gso_packet.push(packet) {
                check_coalesced(gso_packet.finish(), offload, &packets[start..index]);
                assert!(gso_packet.push(packet), "an empty one takes any packet");
                start = index;
            }
        }
        if !gso_packet.is_empty() {
            check_coalesced(gso_packet.finish(), offload, &packets[start..]);
        }
    }
    (packets.len() > 1).then_some(())
}

/// Segments a packet from the device, which is preceded by a virtio header with tunnel fields.
pub fn device_packet(bytes: &[u8]) -> Option<()> {
    let (header, packet) = bytes.split_at_checked(TUNNEL_HEADER)?;
    let header = VirtioHeader::decode(header);
    split(&header, &mut packet.to_vec(), |segment| {
        assert!(segment.len() <= packet.len());
        if header.gso_type != GSO_NONE {
            assert_eq!(destination(segment), destination(packet));
        }
    })
}

/// Corrects the checksums of TCP inside VXLAN if the packet's ID is odd, because a mutation hardly
/// ever leaves them valid.
fn with_inner_checksums(packet: &[u8]) -> Vec<u8> {
    let mut packet = packet.to_vec();
    if packet.len() >= INNER_IP + IP + TCP && get(&packet, IP_ID) % 2 == 1 {
        let inner = &mut packet[INNER_IP..];
        if let Some(tcp) = ip_header_len(inner).filter(|tcp| tcp + TCP <= inner.len()) {
            set_ip_length(inner);
            put(inner, tcp + TCP_CHECKSUM, pseudo_header_sum(inner));
            put(inner, tcp + TCP_CHECKSUM, !sum(&inner[tcp..]));
        }
    }
    packet
}

fn check_coalesced(bytes: &[u8], offload: Offload, originals: &[Vec<u8>]) {
    let (header, packet) = bytes.split_at(offload.header_len());
    assert!(packet.len() <= MAX_PACKET_BYTES);
    let header = VirtioHeader::decode(header);
    // Coalescing does not preserve the outer flags, IDs or checksums.
    let normalize = |packet: &[u8]| {
        let mut packet = packet.to_vec();
        let mut clear = |fields: &[usize]| fields.iter().for_each(|at| put(&mut packet, *at, 0));
        if header.gso_type != GSO_NONE {
            clear(&[IP_ID, 6, 10, IP + UDP_CHECKSUM]);
            clear(&[header.checksum_start + header.checksum_offset]);
        }
        if header.gso_type == GSO_IN_TUNNEL | GSO_TCP4 {
            clear(&[INNER_IP + IP_ID, INNER_IP + 10]);
        }
        packet
    };
    let mut segments = Vec::new();
    let emit = |segment: &[u8]| segments.push(normalize(segment));
    split(&header, &mut packet.to_vec(), emit).expect("the header fits the packet");
    let originals: Vec<_> = originals.iter().map(|it| normalize(it)).collect();
    assert_eq!(segments, originals);
}
