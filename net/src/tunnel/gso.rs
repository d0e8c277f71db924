//! Coalescing of decrypted packets into one write to the kernel, with segmentation offload. Pure.
//!
//! Consecutive TCP segments inside VXLAN become one large segment, which stays whole up to the
//! container's socket. Other packets of a flow, and all of them on kernels without that offload,
//! become one large UDP packet, which the kernel splits again before VXLAN.

use std::ops::Range;

use super::headers::{
    ACK, IP, IP_ID, IP6, MAX_PACKET_BYTES, PSH, TCP, TCP_CHECKSUM, TCP_FLAGS, UDP, UDP_CHECKSUM,
    UDP_LENGTH, add, get, is_ipv4, pseudo_header_sum, put, sequence, set_ip_length, sum,
    tcp_header_len,
};
use super::virtio::{
    GSO_IN_TUNNEL, GSO_TCP4, GSO_TCP6, GSO_UDP, NEEDS_CHECKSUM, Offload, VirtioHeader,
};

/// Combined size of a packet's IPv4 and UDP headers.
const HEADERS: usize = IP + UDP;
/// The start of a VXLAN header without extensions.
const VXLAN_FLAGS: [u8; 4] = [8, 0, 0, 0];
/// Offset of the IP header that follows the VXLAN and Ethernet headers.
pub(super) const INNER_IP: usize = HEADERS + 8 + 14;
/// Maximum number of segments that the kernel accepts.
const MAX_SEGMENTS: usize = 64;

const PROTOCOL_TCP: u8 = 6;
const PROTOCOL_UDP: u8 = 17;
const ETHERTYPE_IP: u16 = 0x0800;
const ETHERTYPE_IP6: u16 = 0x86dd;
const DONT_FRAGMENT: u16 = 0x4000;

/// The way in which a packet can be coalesced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Coalescing {
    None,
    Udp,
    /// As TCP inside VXLAN, with these offsets of the TCP header and the payload.
    Tcp {
        tcp: usize,
        payload: usize,
    },
}

impl Coalescing {
    fn of(packet: &[u8], offload: Offload) -> Self {
        if offload < Offload::Udp || !is_plain_udp(packet) {
            return Self::None;
        }
        let tcp = (offload == Offload::Tunnel).then(|| Self::of_tcp(packet));
        tcp.flatten().unwrap_or(Self::Udp)
    }

    /// Recognises a TCP segment with data and no unusual flags inside VXLAN.
    fn of_tcp(packet: &[u8]) -> Option<Self> {
        let inner = packet.get(INNER_IP..).filter(|it| it.len() > IP + TCP)?;
        let ip = match get(packet, INNER_IP - 2) {
            ETHERTYPE_IP if is_plain_ip(inner, PROTOCOL_TCP) && sum(&inner[..IP]) == 0xffff => IP,
            ETHERTYPE_IP6 if is_plain_ip6(inner, PROTOCOL_TCP) => IP6,
            _ => return None,
        };
        let tcp = INNER_IP + ip;
        let payload = tcp + tcp_header_len(&packet[tcp..])?;
        let is_data = packet[HEADERS..].starts_with(&VXLAN_FLAGS)
            && payload < packet.len()
            && packet[tcp + TCP_FLAGS] & !PSH == ACK;
        // The kernel does not verify a coalesced packet, and this one may have been corrupted
        // before it entered the tunnel.
        let is_intact = || add([pseudo_header_sum(inner), sum(&packet[tcp..])]) == 0xffff;
        (is_data && is_intact()).then_some(Self::Tcp { tcp, payload })
    }

    /// Returns the combined size of the headers that coalesced packets share.
    fn headers(self) -> usize {
        match self {
            Self::None => 0,
            Self::Udp => HEADERS,
            Self::Tcp { payload, .. } => payload,
        }
    }
}

/// A coalesced packet for the kernel, preceded by a virtio header.
#[derive(Debug)]
pub(super) struct GsoPacket {
    offload: Offload,
    bytes: Vec<u8>,
    packets: usize,
    coalescing: Coalescing,
    /// The payload size of one segment, in bytes.
    payload: usize,
    /// Whether no more packets can be added, for example because a shorter segment was added, which
    /// must be the last.
    ended: bool,
}

impl GsoPacket {
    pub(super) fn new(offload: Offload) -> Self {
        Self {
            offload,
            bytes: Vec::new(),
            packets: 0,
            coalescing: Coalescing::None,
            payload: 0,
            ended: false,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.packets == 0
    }

    /// Adds `packet`. Returns `false` and changes nothing if it cannot be coalesced with the
    /// previous ones.
    pub(super) fn push(&mut self, packet: &[u8]) -> bool {
        if !self.is_empty() && (self.ended || self.packets == MAX_SEGMENTS) {
            return false;
        }
        let coalescing = Coalescing::of(packet, self.offload);
        let payload = &packet[coalescing.headers()..];
        if self.is_empty() {
            self.bytes.clear();
            self.bytes.resize(self.offload.header_len(), 0);
            self.bytes.extend_from_slice(packet);
            self.coalescing = coalescing;
            self.payload = payload.len();
        } else if coalescing == self.coalescing && self.continues_flow(packet) {
            self.bytes.extend_from_slice(payload);
        } else {
            return false;
        }
        self.packets += 1;
        self.ended = coalescing == Coalescing::None || payload.len() < self.payload.max(1);
        if let Coalescing::Tcp { tcp, .. } = coalescing
            && packet[tcp + TCP_FLAGS] & PSH != 0
        {
            self.bytes[self.offload.header_len() + tcp + TCP_FLAGS] |= PSH;
            self.ended = true;
        }
        true
    }

    /// Returns whether `packet`, which is coalesced in the same way as the first, continues its
    /// flow and is no longer.
    fn continues_flow(&self, packet: &[u8]) -> bool {
        let first = &self.bytes[self.offload.header_len()..];
        let length = packet.len() - self.coalescing.headers();
        let same = |at: Range<usize>| first[at.clone()] == packet[at];
        // Compare the type of service, TTL, protocol, addresses and ports. The other fields are the
        // lengths, the fragment ID and the checksums.
        let continues = (1..=self.payload).contains(&length)
            && first.len() + length <= MAX_PACKET_BYTES
            && same(1..2)
            && same(8..10)
            && same(12..24);
        let Coalescing::Tcp { tcp, payload } = self.coalescing else {
            return continues;
        };
        let next = sequence(&first[tcp..]).wrapping_add((first.len() - payload) as u32);
        continues
            && same(HEADERS..INNER_IP)
            && inner_ip_follows(&first[INNER_IP..], &packet[INNER_IP..], self.packets)
            && sequence(&packet[tcp..]) == next
            // All of the TCP header but the sequence number, the flags and the checksum.
            && same(tcp..tcp + 4)
            && same(tcp + 8..tcp + TCP_FLAGS)
            && same(tcp + TCP_FLAGS + 1..tcp + TCP_CHECKSUM)
            && same(tcp + TCP_CHECKSUM + 2..payload)
    }

    /// Finishes the batch and returns the bytes to write to the device.
    pub(super) fn finish(&mut self) -> &[u8] {
        if self.packets > 1 {
            self.finalize_headers();
        }
        self.packets = 0;
        &self.bytes
    }

    /// Records that the kernel refused the last finished packet, and avoids its kind of offload.
    pub(super) fn fall_back(&mut self) {
        if let Coalescing::Tcp { .. } = self.coalescing {
            self.offload = Offload::TunnelReads;
        }
    }

    fn finalize_headers(&mut self) {
        let (prefix, packet) = self.bytes.split_at_mut(self.offload.header_len());
        let mut header = VirtioHeader {
            flags: NEEDS_CHECKSUM,
            headers: self.coalescing.headers(),
            segment_size: self.payload,
            ..VirtioHeader::default()
        };
        set_ip_length(packet);
        put(packet, IP + UDP_LENGTH, (packet.len() - IP) as u16);
        // The checksum field gets the sum of the pseudo-header. The kernel adds the rest.
        if let Coalescing::Tcp { tcp, .. } = self.coalescing {
            put(packet, IP + UDP_CHECKSUM, 0);
            set_ip_length(&mut packet[INNER_IP..]);
            let pseudo_header = pseudo_header_sum(&packet[INNER_IP..]);
            put(packet, tcp + TCP_CHECKSUM, pseudo_header);
            header.gso_type = if is_ipv4(&packet[INNER_IP..]) {
                GSO_IN_TUNNEL | GSO_TCP4
            } else {
                GSO_IN_TUNNEL | GSO_TCP6
            };
            header.checksum_start = tcp;
            header.checksum_offset = TCP_CHECKSUM;
            header.outer_udp = IP;
            header.inner_ip = INNER_IP;
        } else {
            put(packet, IP + UDP_CHECKSUM, pseudo_header_sum(packet));
            header.gso_type = GSO_UDP;
            header.checksum_start = IP;
            header.checksum_offset = UDP_CHECKSUM;
        }
        header.encode(prefix);
    }
}

/// Returns whether segmentation would turn the IP header of `first` into that of `packet`, as
/// segment number `index`.
fn inner_ip_follows(first: &[u8], packet: &[u8], index: usize) -> bool {
    let same = |at: Range<usize>| first[at.clone()] == packet[at];
    if !is_ipv4(first) {
        return same(0..4) && same(6..IP6);
    }
    // The ID matters only if the packet may be fragmented.
    let id_fits = get(first, 6) & DONT_FRAGMENT != 0
        || get(packet, IP_ID) == get(first, IP_ID).wrapping_add(index as u16);
    id_fits && same(0..2) && same(6..10) && same(12..IP)
}

/// Returns whether `packet` is unfragmented UDP in IPv4 without options, as VXLAN produces. Its
/// checksum may be recomputed, because decryption has already authenticated it.
fn is_plain_udp(packet: &[u8]) -> bool {
    packet.len() >= HEADERS
        && is_plain_ip(packet, PROTOCOL_UDP)
        && usize::from(get(packet, IP + UDP_LENGTH)) == packet.len() - IP
}

fn is_plain_ip(packet: &[u8], protocol: u8) -> bool {
    packet[0] == 0x45
        && packet[9] == protocol
        && get(packet, 6) & 0x3fff == 0
        && usize::from(get(packet, 2)) == packet.len()
}

fn is_plain_ip6(packet: &[u8], protocol: u8) -> bool {
    packet[0] >> 4 == 6
        && packet[6] == protocol
        && usize::from(get(packet, 4)) + IP6 == packet.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tunnel::virtio::SHORT_HEADER as HEADER;

    fn packet(port: u16, payload: &[u8]) -> Vec<u8> {
        let length = (HEADERS + payload.len()) as u16;
        let mut packet = vec![0x45, 0];
        packet.extend(length.to_be_bytes());
        packet.extend([0, 1, 0x40, 0, 64, 17, 0, 0, 240, 0, 0, 1, 240, 0, 0, 2]);
        let checksum = !sum(&packet);
        packet[10..12].copy_from_slice(&checksum.to_be_bytes());
        packet.extend(port.to_be_bytes());
        packet.extend(4789u16.to_be_bytes());
        packet.extend((length - IP as u16).to_be_bytes());
        packet.extend([0, 0]);
        packet.extend(payload);
        packet
    }

    #[test]
    fn equal_sized_packets_coalesce_until_a_shorter_one() {
        let mut gso_packet = GsoPacket::new(Offload::Udp);
        assert!(gso_packet.push(&packet(1, &[1; 100])));
        assert!(gso_packet.push(&packet(1, &[2; 100])));
        assert!(!gso_packet.push(&packet(2, &[3; 100])), "another flow");
        assert!(!gso_packet.push(&packet(1, &[3; 101])), "a longer one");
        let mut with_sum = packet(1, &[3; 50]);
        with_sum[27] = 1;
        assert!(gso_packet.push(&with_sum));
        assert!(
            !gso_packet.push(&packet(1, &[4; 50])),
            "after a shorter one"
        );
        let bytes = gso_packet.finish().to_vec();
        assert!(gso_packet.is_empty());
        let (header, coalesced) = bytes.split_at(HEADER);
        assert_eq!(header[..2], [NEEDS_CHECKSUM, GSO_UDP]);
        assert_eq!(u16::from_ne_bytes([header[4], header[5]]), 100);
        assert_eq!(coalesced.len(), HEADERS + 250);
        assert_eq!(u16::from_be_bytes([coalesced[2], coalesced[3]]), 278);
        assert_eq!(u16::from_be_bytes([coalesced[24], coalesced[25]]), 258);
        assert_eq!(
            sum(&coalesced[..IP]),
            0xffff,
            "the header checksum is correct"
        );
        assert_eq!(coalesced[HEADERS..][100..200], [2; 100]);
    }

    #[test]
    fn single_packet_is_unchanged() {
        let mut gso_packet = GsoPacket::new(Offload::Udp);
        let alone = packet(1, &[7; 9]);
        assert!(gso_packet.push(&alone));
        let bytes = gso_packet.finish();
        assert_eq!(bytes[..HEADER], [0; HEADER]);
        assert_eq!(bytes[HEADER..], alone);
    }

    #[test]
    fn only_plain_udp_is_coalesced() {
        let plain = packet(1, &[1; 100]);
        let mut fragment = plain.clone();
        fragment[6] = 0x20;
        let mut tcp = plain.clone();
        tcp[9] = 6;
        let mut wrong_length = plain.clone();
        wrong_length[3] += 1;
        for other in [fragment, tcp, wrong_length, vec![0x45], Vec::new()] {
            let mut gso_packet = GsoPacket::new(Offload::Udp);
            assert!(gso_packet.push(&other));
            assert!(!gso_packet.push(&plain), "behind {other:?}");
            let mut gso_packet = GsoPacket::new(Offload::Udp);
            assert!(gso_packet.push(&plain));
            assert!(!gso_packet.push(&other), "{other:?}");
        }
    }

    #[test]
    fn coalesced_packet_respects_the_size_limit() {
        let mut gso_packet = GsoPacket::new(Offload::Udp);
        let long = packet(1, &[1; 8900]);
        let accepted = (0..20).take_while(|_| gso_packet.push(&long)).count();
        assert_eq!(accepted, 7);
        assert!(gso_packet.finish().len() <= HEADER + MAX_PACKET_BYTES);
    }
}
