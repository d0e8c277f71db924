//! Fields and checksums of IP, UDP and TCP headers. Pure.
//!
//! Functions that return no `Option` expect the caller to have checked the bounds.

use std::net::Ipv4Addr;

/// Maximum size of an IPv4 packet.
pub(super) const MAX_PACKET_BYTES: usize = u16::MAX as usize;

// Sizes of headers without options.
pub(super) const IP: usize = 20;
pub(super) const IP6: usize = 40;
pub(super) const UDP: usize = 8;
pub(super) const TCP: usize = 20;

// Offsets of fields within their headers.
pub(super) const IP_ID: usize = 4;
pub(super) const UDP_LENGTH: usize = 4;
pub(super) const UDP_CHECKSUM: usize = 6;
pub(super) const TCP_FLAGS: usize = 13;
pub(super) const TCP_CHECKSUM: usize = 16;

// TCP flags.
pub(super) const FIN: u8 = 0x01;
pub(super) const PSH: u8 = 0x08;
pub(super) const ACK: u8 = 0x10;

pub(super) fn get(bytes: &[u8], at: usize) -> u16 {
    u16::from_be_bytes([bytes[at], bytes[at + 1]])
}

pub(super) fn put(bytes: &mut [u8], at: usize, value: u16) {
    bytes[at..at + 2].copy_from_slice(&value.to_be_bytes());
}

pub(super) fn source(packet: &[u8]) -> Option<Ipv4Addr> {
    address_at(packet, 12)
}

pub(super) fn destination(packet: &[u8]) -> Option<Ipv4Addr> {
    address_at(packet, 16)
}

/// Reads the address at offset `at` of an IPv4 header.
fn address_at(packet: &[u8], at: usize) -> Option<Ipv4Addr> {
    let header = packet.first_chunk::<IP>()?;
    let address: [u8; 4] = header[at..at + 4].try_into().ok()?;
    is_ipv4(header).then(|| address.into())
}

pub(super) fn sequence(tcp: &[u8]) -> u32 {
    u32::from_be_bytes([tcp[4], tcp[5], tcp[6], tcp[7]])
}

/// Returns the size of the TCP header at the start of `tcp`, unless it is malformed or truncated.
pub(super) fn tcp_header_len(tcp: &[u8]) -> Option<usize> {
    let length = usize::from(tcp.get(12)? >> 4) * 4;
    (TCP..=tcp.len()).contains(&length).then_some(length)
}

/// Returns the size of the IP header at the start of `packet`, unless it is malformed or truncated.
/// IPv6 extension headers are not counted.
pub(super) fn ip_header_len(packet: &[u8]) -> Option<usize> {
    let length = match packet.first()? {
        first @ 0x45..=0x4f => usize::from(first & 0x0f) * 4,
        0x60..=0x6f => IP6,
        _ => return None,
    };
    (length <= packet.len()).then_some(length)
}

pub(super) fn is_ipv4(packet: &[u8]) -> bool {
    packet[0] >> 4 == 4
}

/// Writes the length of `packet` into its IP header, and updates that header's checksum.
pub(super) fn set_ip_length(packet: &mut [u8]) {
    if is_ipv4(packet) {
        put(packet, 2, packet.len() as u16);
        put(packet, 10, 0);
        let header = usize::from(packet[0] & 0x0f) * 4;
        put(packet, 10, !sum(&packet[..header]));
    } else {
        put(packet, 4, (packet.len() - IP6) as u16);
    }
}

/// Returns the sum of the pseudo-header of `packet`, which must have no IP options or extension
/// headers.
pub(super) fn pseudo_header_sum(packet: &[u8]) -> u16 {
    let (addresses, protocol, header) = if is_ipv4(packet) {
        (&packet[12..IP], packet[9], IP)
    } else {
        (&packet[8..IP6], packet[6], IP6)
    };
    let length = (packet.len() - header) as u16;
    add([sum(addresses), protocol.into(), length])
}

/// Returns the ones' complement sum of `bytes`, as big-endian 16-bit words.
pub(super) fn sum(bytes: &[u8]) -> u16 {
    // The sum is independent of byte order and word size (RFC 1071), and this form is vectorised.
    let (words, rest) = bytes.as_chunks::<4>();
    let mut last = [0; 4];
    last[..rest.len()].copy_from_slice(rest);
    let wide = |word: &[u8; 4]| u64::from(u32::from_ne_bytes(*word));
    u16::from_be(fold(words.iter().map(wide).sum::<u64>() + wide(&last)))
}

/// Adds in ones' complement.
pub(super) fn add<const N: usize>(words: [u16; N]) -> u16 {
    fold(words.into_iter().map(u64::from).sum())
}

fn fold(mut sum: u64) -> u16 {
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    sum as u16
}
