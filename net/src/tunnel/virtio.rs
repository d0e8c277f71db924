//! The virtio header that precedes each packet on the TUN device and describes its offloads. Pure.

/// The checksum field holds only the sum of the pseudo-header.
pub(super) const NEEDS_CHECKSUM: u8 = 1;

pub(super) const GSO_NONE: u8 = 0;
pub(super) const GSO_TCP4: u8 = 1;
pub(super) const GSO_TCP6: u8 = 4;
pub(super) const GSO_UDP: u8 = 5;
/// Added to a GSO type if the packet to segment is inside a UDP tunnel over IPv4.
pub(super) const GSO_IN_TUNNEL: u8 = 0x20;

/// Size of `virtio_net_hdr`.
pub(super) const SHORT_HEADER: usize = 10;
/// Size of `virtio_net_hdr_v1_hash_tunnel`.
pub(super) const TUNNEL_HEADER: usize = 24;

/// The segmentation offload that the TUN device supports. Each level includes the previous one.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub(super) enum Offload {
    /// TCP outside of VXLAN, which is of no use to overlays.
    Tcp,
    /// UDP, since Linux 6.2.
    Udp,
    /// TCP and UDP inside VXLAN, since Linux 6.17, in packets that are read from the device.
    TunnelReads,
    /// The same in packets that are written. Some kernels refuse those without an Ethernet header.
    Tunnel,
}

impl Offload {
    /// Returns the size of the device's virtio header in bytes.
    pub(super) fn header_len(self) -> usize {
        match self {
            Self::Tcp | Self::Udp => SHORT_HEADER,
            Self::TunnelReads | Self::Tunnel => TUNNEL_HEADER,
        }
    }
}

/// A decoded virtio header. Offsets count from the start of the packet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct VirtioHeader {
    pub(super) flags: u8,
    pub(super) gso_type: u8,
    /// Combined size of the packet's headers. From the kernel, it is only a hint.
    pub(super) headers: usize,
    /// Payload bytes in each segment but the last.
    pub(super) segment_size: usize,
    /// Offset of the innermost TCP or UDP header.
    pub(super) checksum_start: usize,
    /// Offset of the checksum field within that header.
    pub(super) checksum_offset: usize,
    /// Offset of the tunnel's UDP header.
    pub(super) outer_udp: usize,
    /// Offset of the IP header inside the tunnel.
    pub(super) inner_ip: usize,
}

impl VirtioHeader {
    /// Decodes a header of either size. Fields that it lacks are zero.
    pub(super) fn decode(bytes: &[u8]) -> Self {
        let byte = |at: usize| bytes.get(at).copied().unwrap_or(0);
        let field = |at: usize| usize::from(u16::from_ne_bytes([byte(at), byte(at + 1)]));
        Self {
            flags: byte(0),
            gso_type: byte(1),
            headers: field(2),
            segment_size: field(4),
            checksum_start: field(6),
            checksum_offset: field(8),
            outer_udp: field(20),
            inner_ip: field(22),
        }
    }

    /// Encodes the fields that fit into `bytes`, which must be a zeroed header of either size.
    pub(super) fn encode(&self, bytes: &mut [u8]) {
        bytes[..2].copy_from_slice(&[self.flags, self.gso_type]);
        for (at, value) in [
            (2, self.headers),
            (4, self.segment_size),
            (6, self.checksum_start),
            (8, self.checksum_offset),
            (20, self.outer_udp),
            (22, self.inner_ip),
        ] {
            if let Some(field) = bytes.get_mut(at..at + 2) {
                field.copy_from_slice(&(value as u16).to_ne_bytes());
            }
        }
    }
}
