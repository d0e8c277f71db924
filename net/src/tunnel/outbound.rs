//! The path of packets from local containers: read from the device, segmented, encrypted and sent.

use std::io::{self, Read as _};
use std::sync::atomic::Ordering::Relaxed;

use nix::errno::Errno;

use super::headers::{MAX_PACKET_BYTES, destination};
use super::pair::{MAX_CONTROL_BYTES, OVERHEAD};
use super::peers::Peers;
use super::pump::Shared;
use super::segment::split;
use super::send_batch::SendBatch;
use super::virtio::VirtioHeader;

/// Number of packets after which the other direction gets its turn.
const PACKETS_PER_TURN: usize = 64;

pub(super) struct Outbound<'a> {
    shared: &'a Shared,
    buffer: Vec<u8>,
    batch: SendBatch,
}

impl<'a> Outbound<'a> {
    pub(super) fn new(shared: &'a Shared) -> Self {
        Self {
            shared,
            buffer: vec![0; shared.offload.header_len() + MAX_PACKET_BYTES],
            batch: SendBatch::new(usize::from(shared.mtu) + OVERHEAD + MAX_CONTROL_BYTES),
        }
    }

    /// Sends waiting packets and returns their number, or `None` if the device has been deleted.
    pub(super) fn process_batch(&mut self) -> Option<usize> {
        let peers = self.shared.peers.load();
        let mut packets = 0;
        while packets < PACKETS_PER_TURN {
            match (&self.shared.device).read(&mut self.buffer) {
                // A dropped packet counts too, so that the turn ends.
                Ok(length) => packets += self.send(&peers, length).unwrap_or(1),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.raw_os_error() == Some(Errno::EBADFD as i32) => return None,
                Err(error) => {
                    tracing::debug!(%error, "cannot read a packet from the tunnel device");
                    break;
                }
            }
        }
        self.batch.flush(&self.shared.socket);
        Some(packets)
    }

    /// Sends the first `length` bytes of the buffer. Returns the number of packets that they stand
    /// for, or `None` if they are dropped.
    fn send(&mut self, peers: &Peers, length: usize) -> Option<usize> {
        let shared = self.shared;
        let read = self.buffer.get_mut(..length)?;
        let (header, packet) = read.split_at_mut_checked(shared.offload.header_len())?;
        let peer = peers.at(destination(packet)?)?;
        let pair = peer.pair()?;
        let to = peer.endpoint();
        let mut packets = 0;
        let mut bytes = 0;
        split(&VirtioHeader::decode(header), packet, |segment| {
            packets += 1;
            if segment.len() <= usize::from(shared.mtu) {
                bytes += segment.len() as u64;
                let seal = |buffer: &mut [u8]| pair.seal(segment, buffer);
                self.batch.add(&shared.socket, to, seal);
            }
        })?;
        shared.sent_bytes.fetch_add(bytes, Relaxed);
        Some(packets)
    }
}
