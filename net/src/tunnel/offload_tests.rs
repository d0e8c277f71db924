//! Tests of segmentation and coalescing, against packets that are built independently of both.

use proptest::prelude::*;

use super::gso::GsoPacket;
use super::headers::{ACK, FIN, PSH, sum};
use super::segment::split;
use super::virtio::{
    GSO_IN_TUNNEL, GSO_TCP4, GSO_TCP6, GSO_UDP, NEEDS_CHECKSUM, Offload, TUNNEL_HEADER,
    VirtioHeader,
};

const INNER_IP: usize = 50;

/// A packet of a container, in VXLAN.
#[derive(Debug, Clone)]
struct Packet {
    is_ipv6: bool,
    is_tcp: bool,
    id: u16,
    sequence: u32,
    flags: u8,
    payload: Vec<u8>,
}

impl Packet {
    fn tcp(payload: Vec<u8>) -> Self {
        Self {
            is_ipv6: false,
            is_tcp: true,
            id: u16::MAX - 1,
            sequence: u32::MAX - 150,
            flags: ACK,
            payload,
        }
    }

    fn segments(&self, size: usize) -> Vec<Vec<u8>> {
        let last = (self.payload.len() - 1) / size;
        let segment = |(index, payload): (usize, &[u8])| Self {
            id: self.id.wrapping_add(index as u16),
            sequence: self.sequence.wrapping_add((index * size) as u32),
            flags: if index == last { self.flags } else { ACK },
            payload: payload.to_vec(),
            ..*self
        };
        let segments = self.payload.chunks(size).enumerate().map(segment);
        segments.map(|it| it.bytes(true)).collect()
    }

    fn header(&self, segment_size: usize) -> VirtioHeader {
        let checksum_start = INNER_IP + if self.is_ipv6 { 40 } else { 20 };
        let (gso_type, checksum_offset, length) = match (self.is_tcp, self.is_ipv6) {
            (true, false) => (GSO_TCP4, 16, 24),
            (true, true) => (GSO_TCP6, 16, 24),
            (false, _) => (GSO_UDP, 6, 8),
        };
        VirtioHeader {
            flags: NEEDS_CHECKSUM,
            gso_type: gso_type | GSO_IN_TUNNEL,
            headers: checksum_start + length,
            segment_size,
            checksum_start,
            checksum_offset,
            outer_udp: 20,
            inner_ip: INNER_IP,
        }
    }

    /// Encodes the packet with a complete checksum, or with only the sum of its pseudo-header.
    fn bytes(&self, is_complete: bool) -> Vec<u8> {
        let (protocol, at, mut transport) = if self.is_tcp {
            let rest = [0, 0, 0, 9, 0x60, self.flags, 2, 0, 0, 0, 0, 0, 1, 1, 1, 1];
            let header = [&[1, 2, 0, 80][..], &self.sequence.to_be_bytes(), &rest];
            (6, 16, [&header.concat()[..], &self.payload].concat())
        } else {
            (17, 6, udp(53, &self.payload))
        };
        let addresses: Vec<u8> = (1..=if self.is_ipv6 { 32 } else { 8 }).collect();
        let length = (transport.len() as u16).to_be_bytes();
        let pseudo_header = [&addresses[..], &[0, protocol], &length].concat();
        let checksum = match plain_sum(&[&pseudo_header[..], &transport].concat()) {
            _ if !is_complete => plain_sum(&pseudo_header),
            0xffff => 0xffff,
            sum => !sum,
        };
        transport[at..at + 2].copy_from_slice(&checksum.to_be_bytes());
        let inner = if self.is_ipv6 {
            let start = [
                0x86, 0xdd, 0x60, 0, 0, 7, length[0], length[1], protocol, 64,
            ];
            [&start[..], &addresses, &transport].concat()
        } else {
            [vec![8, 0], ipv4(self.id, protocol, &addresses, &transport)].concat()
        };
        let frame = [&[8, 0, 0, 0, 0, 16, 1, 0][..], &[2; 12], &inner].concat();
        let vteps = [240, 83, 0, 1, 240, 83, 0, 2];
        ipv4(self.id, 17, &vteps, &udp(4789, &frame))
    }
}

fn udp(port: u16, payload: &[u8]) -> Vec<u8> {
    let header = [999, port, 8 + payload.len() as u16, 0].map(u16::to_be_bytes);
    [header.as_flattened(), payload].concat()
}

fn ipv4(id: u16, protocol: u8, addresses: &[u8], payload: &[u8]) -> Vec<u8> {
    let length = 20 + payload.len() as u16;
    let words = [0x4500, length, id, 0, 0x4000 | u16::from(protocol), 0].map(u16::to_be_bytes);
    let mut packet = [words.as_flattened(), addresses, payload].concat();
    let checksum = !plain_sum(&packet[..20]);
    packet[10..12].copy_from_slice(&checksum.to_be_bytes());
    packet
}

fn plain_sum(bytes: &[u8]) -> u16 {
    bytes.chunks(2).fold(0, |sum: u16, pair| {
        let word = u16::from_be_bytes([pair[0], pair.get(1).copied().unwrap_or(0)]);
        let (sum, carry) = sum.overflowing_add(word);
        sum + u16::from(carry)
    })
}

fn segments(header: &VirtioHeader, mut packet: Vec<u8>) -> Option<Vec<Vec<u8>>> {
    let mut segments = Vec::new();
    split(header, &mut packet, |it| segments.push(it.to_vec()))?;
    Some(segments)
}

/// Returns a packet of 2 to 20 segments, and their size.
fn large_packet() -> impl Strategy<Value = (Packet, usize)> {
    let payload = |size| prop::collection::vec(any::<u8>(), size + 1..=size * 20);
    let sized = (1..300_usize).prop_flat_map(move |size| (payload(size), Just(size)));
    (sized, any::<bool>()).prop_map(|((payload, size), is_ipv6)| {
        let mut packet = Packet::tcp(payload);
        packet.is_ipv6 = is_ipv6;
        packet.flags = ACK | PSH;
        (packet, size)
    })
}

proptest! {
    #[test]
    fn sum_equals_the_sum_of_words(bytes in prop::collection::vec(any::<u8>(), 0..2000)) {
        prop_assert_eq!(sum(&bytes), plain_sum(&bytes));
    }

    #[test]
    fn large_packet_is_split_into_valid_segments((mut packet, size) in large_packet(), is_tcp: bool) {
        packet.is_tcp = is_tcp;
        packet.flags |= FIN;
        let split = segments(&packet.header(size), packet.bytes(false));
        prop_assert_eq!(split, Some(packet.segments(size)));
    }

    #[test]
    fn tcp_segments_are_coalesced_into_the_large_packet((packet, size) in large_packet()) {
        let mut gso_packet = GsoPacket::new(Offload::Tunnel);
        for segment in packet.segments(size) {
            prop_assert!(gso_packet.push(&segment));
        }
        let (header, coalesced) = gso_packet.finish().split_at(TUNNEL_HEADER);
        prop_assert_eq!(VirtioHeader::decode(header), packet.header(size));
        prop_assert_eq!(coalesced, &packet.bytes(false)[..]);
    }
}

#[test]
fn checksum_of_a_single_packet_is_completed() {
    let packet = Packet::tcp(vec![7; 33]);
    let mut header = packet.header(0);
    header.gso_type = 0;
    let complete = Some(vec![packet.bytes(true)]);
    assert_eq!(segments(&header, packet.bytes(false)), complete);
    header.flags = 0;
    assert_eq!(segments(&header, packet.bytes(true)), complete);
}

#[test]
fn packet_that_contradicts_its_header_is_dropped() {
    let packet = Packet::tcp(vec![7; 300]);
    let changes: [fn(&mut VirtioHeader); 7] = [
        |it| it.flags = 0,
        |it| it.gso_type = GSO_IN_TUNNEL | 3,
        |it| it.segment_size = 0,
        |it| it.checksum_start = 60,
        |it| it.checksum_start = 390,
        |it| it.outer_udp = 24,
        |it| it.inner_ip = 36,
    ];
    for change in changes {
        let mut header = packet.header(100);
        change(&mut header);
        assert_eq!(segments(&header, packet.bytes(false)), None, "{header:?}");
    }
}

#[test]
fn only_the_next_intact_segment_of_a_flow_is_coalesced() {
    let segments = Packet::tcp(vec![7; 300]).segments(100);
    let joins = |next: &[u8]| {
        let mut gso_packet = GsoPacket::new(Offload::Tunnel);
        assert!(gso_packet.push(&segments[0]));
        gso_packet.push(next)
    };
    assert!(joins(&segments[1]));
    assert!(!joins(&segments[0]), "a retransmission");
    assert!(!joins(&segments[2]), "after a gap");
    // From the VXLAN header on, every byte is compared or covered by a checksum.
    for at in 28..segments[1].len() {
        let mut corrupt = segments[1].clone();
        corrupt[at] ^= 2;
        assert!(!joins(&corrupt), "byte {at}");
    }
    // Swapping two words keeps the checksums valid: addresses, ports, the acknowledgement number,
    // and the window with an option.
    for (a, b) in [(62, 66), (70, 72), (78, 80), (84, 90)] {
        let mut other = segments[1].clone();
        other.swap(a, b);
        other.swap(a + 1, b + 1);
        assert!(!joins(&other), "words {a} and {b}");
    }
}

#[test]
fn push_flag_ends_a_coalesced_packet_and_fin_stays_apart() {
    let mut large = Packet::tcp(vec![7; 300]);
    let third = large.segments(100).remove(2);
    large.payload.truncate(200);
    for (flags, joins) in [(ACK | PSH, true), (ACK | FIN, false)] {
        large.flags = flags;
        let segments = large.segments(100);
        let mut gso_packet = GsoPacket::new(Offload::Tunnel);
        assert!(gso_packet.push(&segments[0]));
        assert_eq!(gso_packet.push(&segments[1]), joins);
        assert!(!gso_packet.push(&third));
    }
}

#[test]
fn older_kernels_get_only_the_offload_that_they_support() {
    let segments = Packet::tcp(vec![7; 200]).segments(100);
    for (offload, gso_type) in [(Offload::Tcp, 0), (Offload::Udp, GSO_UDP)] {
        let mut gso_packet = GsoPacket::new(offload);
        assert!(gso_packet.push(&segments[0]));
        assert_eq!(gso_packet.push(&segments[1]), offload == Offload::Udp);
        let (header, packet) = gso_packet.finish().split_at(10);
        assert_eq!((header[1], packet[0]), (gso_type, 0x45));
    }
}

#[test]
fn tcp_is_coalesced_as_udp_after_the_kernel_refused_it() {
    let segments = Packet::tcp(vec![7; 200]).segments(100);
    let mut gso_packet = GsoPacket::new(Offload::Tunnel);
    for gso_type in [GSO_IN_TUNNEL | GSO_TCP4, GSO_UDP, GSO_UDP] {
        assert!(segments.iter().all(|it| gso_packet.push(it)));
        let (header, packet) = gso_packet.finish().split_at(TUNNEL_HEADER);
        assert_eq!((header[1], packet[0]), (gso_type, 0x45));
        gso_packet.fall_back();
    }
}
