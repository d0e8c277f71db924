//! Segmentation of the large packets that the kernel passes to the TUN device. Pure.
//!
//! This is a network card's part of segmentation and checksum offload. The kernel then passes up to
//! 64 KiB of a flow through the bridge, VXLAN and the device at once.

use super::headers::{
    FIN, IP_ID, MAX_PACKET_BYTES, PSH, TCP_CHECKSUM, TCP_FLAGS, UDP, UDP_CHECKSUM, UDP_LENGTH, add,
    get, ip_header_len, is_ipv4, put, sequence, set_ip_length, sum, tcp_header_len,
};
use super::virtio::{
    GSO_IN_TUNNEL, GSO_NONE, GSO_TCP4, GSO_TCP6, GSO_UDP, NEEDS_CHECKSUM, VirtioHeader,
};

/// Maximum combined size of the headers of a packet to segment.
const MAX_HEADERS: usize = 512;

/// Passes the complete packets that `packet` stands for to `emit`, and overwrites `packet` while
/// doing so. Returns `None` and emits nothing if `header` does not fit the packet.
pub(super) fn split(
    header: &VirtioHeader,
    packet: &mut [u8],
    mut emit: impl FnMut(&[u8]),
) -> Option<()> {
    if header.gso_type == GSO_NONE {
        if header.flags & NEEDS_CHECKSUM != 0 {
            let covered = packet.get_mut(header.checksum_start..)?;
            covered.get(header.checksum_offset + 1)?;
            complete_checksum(covered, header.checksum_offset);
        }
        emit(packet);
        return Some(());
    }
    let layout = Layout::new(header, packet)?;
    let mut template = [0; MAX_HEADERS];
    let template = template.get_mut(..layout.payload)?;
    template.copy_from_slice(&packet[..layout.payload]);
    let starts = (0..layout.length - layout.payload).step_by(layout.segment_size);
    for (index, start) in starts.enumerate() {
        // The payload stays in place. Its headers overwrite bytes that have been emitted already.
        let end = (start + layout.payload + layout.segment_size).min(layout.length);
        let segment = &mut packet[start..end];
        segment[..layout.payload].copy_from_slice(template);
        layout.adjust(segment, index, end == layout.length);
        emit(segment);
    }
    Some(())
}

/// The validated offsets of a packet to segment.
struct Layout {
    /// The tunnel's UDP header, if there is a tunnel.
    outer_udp: Option<usize>,
    ip: usize,
    transport: usize,
    payload: usize,
    length: usize,
    is_tcp: bool,
    segment_size: usize,
}

impl Layout {
    fn new(header: &VirtioHeader, packet: &[u8]) -> Option<Self> {
        let (outer_udp, ip) = if header.gso_type & GSO_IN_TUNNEL == 0 {
            (None, 0)
        } else if ip_header_len(packet)? == header.outer_udp
            && is_ipv4(packet)
            && header.outer_udp + UDP <= header.inner_ip
        {
            (Some(header.outer_udp), header.inner_ip)
        } else {
            return None;
        };
        let transport = header.checksum_start;
        ip_header_len(packet.get(ip..transport)?)?;
        let (is_tcp, transport_len) = match header.gso_type & !GSO_IN_TUNNEL {
            GSO_TCP4 | GSO_TCP6 => (true, tcp_header_len(&packet[transport..])?),
            GSO_UDP => (false, UDP),
            _ => return None,
        };
        let payload = transport + transport_len;
        let valid = header.flags & NEEDS_CHECKSUM != 0
            && header.segment_size > 0
            && (payload + 1..=MAX_PACKET_BYTES).contains(&packet.len());
        valid.then_some(Self {
            outer_udp,
            ip,
            transport,
            payload,
            length: packet.len(),
            is_tcp,
            segment_size: header.segment_size,
        })
    }

    /// Turns the large packet's headers at the start of `segment` into those of segment `index`.
    fn adjust(&self, segment: &mut [u8], index: usize, is_last: bool) {
        if let Some(at) = self.outer_udp {
            adjust_ip(segment, index);
            let udp = &mut segment[at..];
            put(udp, UDP_LENGTH, udp.len() as u16);
            // This checksum is optional, and WireGuard authenticates the packet.
            put(udp, UDP_CHECKSUM, 0);
        }
        adjust_ip(&mut segment[self.ip..], index);
        let transport = &mut segment[self.transport..];
        let length = transport.len() as u16;
        let checksum = if self.is_tcp {
            let first = sequence(transport).wrapping_add((index * self.segment_size) as u32);
            transport[4..8].copy_from_slice(&first.to_be_bytes());
            if !is_last {
                transport[TCP_FLAGS] &= !(FIN | PSH);
            }
            TCP_CHECKSUM
        } else {
            put(transport, UDP_LENGTH, length);
            UDP_CHECKSUM
        };
        // The kernel's sum of the pseudo-header includes the length of the large packet.
        let large = (self.length - self.transport) as u16;
        let pseudo_header = add([get(transport, checksum), !large, length]);
        put(transport, checksum, pseudo_header);
        complete_checksum(transport, checksum);
    }
}

fn adjust_ip(packet: &mut [u8], index: usize) {
    if is_ipv4(packet) {
        put(packet, IP_ID, get(packet, IP_ID).wrapping_add(index as u16));
    }
    set_ip_length(packet);
}

/// Replaces the pseudo-header's sum at offset `at` with the checksum of `covered`.
fn complete_checksum(covered: &mut [u8], at: usize) {
    // To UDP, zero means that there is no checksum. 0xffff is the same number in ones' complement.
    let checksum = match !sum(covered) {
        0 => 0xffff,
        other => other,
    };
    put(covered, at, checksum);
}
