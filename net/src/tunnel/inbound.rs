//! The path of packets from other hosts: received, decrypted, coalesced and written to the device.

use std::io::{self, IoSliceMut, Write as _};
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;

use quinn_udp::{BATCH_SIZE, RecvMeta, UdpSockRef};

use super::gso::GsoPacket;
use super::handover::Predecessor;
use super::headers::{MAX_PACKET_BYTES, source};
use super::pair::Received;
use super::peers::{Demuxed, Peers};
use super::pump::Shared;

pub(super) struct Inbound<'a> {
    shared: &'a Shared,
    /// Each holds one message, or several that the kernel has coalesced.
    buffers: [Vec<u8>; BATCH_SIZE],
    metas: [RecvMeta; BATCH_SIZE],
    receiver: Receiver<'a>,
}

impl<'a> Inbound<'a> {
    pub(super) fn new(shared: &'a Shared, predecessor: Predecessor) -> Self {
        Self {
            shared,
            buffers: std::array::from_fn(|_| vec![0; MAX_PACKET_BYTES]),
            metas: [RecvMeta::default(); BATCH_SIZE],
            receiver: Receiver::new(shared, predecessor),
        }
    }

    /// Processes waiting messages and returns their number.
    pub(super) fn process_batch(&mut self) -> usize {
        let socket = &self.shared.socket;
        let mut slices = self.buffers.each_mut().map(|it| IoSliceMut::new(it));
        let udp = UdpSockRef::from(&socket.udp);
        // Ignore errors, because the socket also reports failures of earlier sends here.
        let Ok(count) = socket.state.recv(udp, &mut slices, &mut self.metas) else {
            return 0;
        };
        let peers = self.shared.peers.load();
        let mut messages = 0;
        for (buffer, meta) in slices.iter().zip(&self.metas).take(count) {
            for message in buffer[..meta.len].chunks(meta.stride.max(1)) {
                self.receiver.receive(&peers, message, meta.addr);
                messages += 1;
            }
        }
        self.receiver.flush();
        messages
    }
}

pub(super) struct Receiver<'a> {
    shared: &'a Shared,
    plain: Vec<u8>,
    gso_packet: GsoPacket,
    predecessor: Predecessor,
}

impl<'a> Receiver<'a> {
    pub(super) fn new(shared: &'a Shared, predecessor: Predecessor) -> Self {
        Self {
            shared,
            plain: vec![0; MAX_PACKET_BYTES],
            gso_packet: GsoPacket::new(shared.offload),
            predecessor,
        }
    }

    pub(super) fn receive(&mut self, peers: &Peers, message: &[u8], from: SocketAddr) {
        let socket = &self.shared.socket;
        let (peer, pair) = match peers.demux(message, from.ip(), &mut self.plain) {
            Demuxed::Session(peer, pair) => (peer, pair),
            Demuxed::CookieReply(length) => return socket.send(from, &self.plain[..length], None),
            Demuxed::Unknown => return self.predecessor.forward(message),
        };
        let reply = |reply: &[u8]| socket.send(from, reply, None);
        match pair.open(message, from, &mut self.plain, reply) {
            Received::Packet(length) => {
                peer.record_source(from);
                if source(&self.plain[..length]) == Some(peer.address) {
                    self.deliver(length);
                }
            }
            Received::Control => peer.record_source(from),
            Received::Refused => {}
        }
    }

    fn deliver(&mut self, length: usize) {
        let received = &self.shared.received_bytes;
        received.fetch_add(length as u64, Relaxed);
        if !self.gso_packet.push(&self.plain[..length]) {
            self.flush();
            // An empty batch accepts any packet.
            self.gso_packet.push(&self.plain[..length]);
        }
    }

    pub(super) fn flush(&mut self) {
        if self.gso_packet.is_empty() {
            return;
        }
        if let Err(error) = (&self.shared.device).write(self.gso_packet.finish()) {
            tracing::trace!(%error, "cannot write a packet to the tunnel device");
            if error.kind() == io::ErrorKind::InvalidInput {
                self.gso_packet.fall_back();
            }
        }
    }
}
