//! The two threads that carry packets: from the device to the network and back.

use std::io::{self, IoSliceMut};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use arc_swap::ArcSwap;
use nix::errno::Errno;
use quinn_udp::{BATCH_SIZE, RecvMeta, UdpSockRef};
use rustix::event::{PollFd, PollFlags, poll};
use tun_rs::SyncDevice;

use super::gso::GsoPacket;
use super::pair::{MAX_CONTROL_BYTES, OVERHEAD, Received};
use super::peers::{Demuxed, Peers};
use super::send_batch::{SendBatch, Socket};

/// Maximum number of reads from the TUN device before the outgoing batch is flushed.
const READS_PER_BATCH: usize = 64;
/// Maximum size of a coalesced packet from the kernel, in bytes.
const MAX_PACKET_BYTES: usize = 1 << 16;
/// Extra buffer space beyond the length of a packet.
const SLACK: usize = 64;

/// State shared by both threads.
pub(super) struct Shared {
    pub(super) device: SyncDevice,
    pub(super) socket: Socket,
    pub(super) peers: ArcSwap<Peers>,
    /// Becomes readable when the threads must stop.
    pub(super) stop: OwnedFd,
    pub(super) mtu: u16,
    pub(super) received_bytes: AtomicU64,
    pub(super) sent_bytes: AtomicU64,
}

impl Shared {
    /// Blocks until `source` is readable. Returns `false` if the thread must stop.
    fn wait(&self, source: &impl AsFd) -> bool {
        let mut both = [
            PollFd::new(source, PollFlags::IN),
            PollFd::new(&self.stop, PollFlags::IN),
        ];
        loop {
            match poll(&mut both, None) {
                Ok(_) => return both[1].revents().is_empty(),
                Err(rustix::io::Errno::INTR) => {}
                Err(error) => {
                    tracing::error!(%error, "cannot poll for tunnel packets");
                    return false;
                }
            }
        }
    }
}

/// Encrypts packets from local containers and sends them to other hosts.
pub(super) fn outward(shared: &Arc<Shared>) {
    let room = usize::from(shared.mtu) + SLACK;
    let mut whole = vec![0; MAX_PACKET_BYTES + SLACK];
    let mut packets = vec![vec![0; room]; tun_rs::IDEAL_BATCH_SIZE];
    let mut sizes = vec![0; packets.len()];
    let mut bundle = SendBatch::new(room + OVERHEAD + MAX_CONTROL_BYTES);
    while shared.wait(&shared.device) {
        let peers = shared.peers.load();
        for _ in 0..READS_PER_BATCH {
            let read = shared
                .device
                .recv_multiple(&mut whole, &mut packets, &mut sizes, 0);
            let count = match read {
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                // The device was deleted, and the tunnel will be recreated.
                Err(error) if error.raw_os_error() == Some(Errno::EBADFD as i32) => return,
                Err(error) => {
                    tracing::debug!(%error, "cannot read a packet from the tunnel device");
                    break;
                }
            };
            for (packet, size) in packets.iter().zip(&sizes).take(count) {
                send(shared, &peers, &packet[..*size], &mut bundle);
            }
        }
        bundle.flush(&shared.socket);
    }
}

fn send(shared: &Shared, peers: &Peers, packet: &[u8], bundle: &mut SendBatch) {
    let Some(peer) = destination(packet).and_then(|to| peers.at(to)) else {
        return;
    };
    if let Some(pair) = peer.pair() {
        shared.sent_bytes.fetch_add(packet.len() as u64, Relaxed);
        bundle.add(&shared.socket, peer.endpoint(), |buffer| {
            pair.seal(packet, buffer)
        });
    }
}

/// Decrypts packets from other hosts and delivers them to local containers.
pub(super) fn inward(shared: &Arc<Shared>) {
    let mut buffers = vec![vec![0; MAX_PACKET_BYTES]; BATCH_SIZE];
    let mut metas = [RecvMeta::default(); BATCH_SIZE];
    let mut receiver = Receiver {
        shared: Arc::clone(shared),
        plain: vec![0; MAX_PACKET_BYTES],
        gso_packet: GsoPacket::default(),
    };
    while shared.wait(&shared.socket.udp) {
        let received = {
            let mut slices: Vec<_> = buffers.iter_mut().map(|it| IoSliceMut::new(it)).collect();
            let udp = UdpSockRef::from(&shared.socket.udp);
            shared.socket.state.recv(udp, &mut slices, &mut metas)
        };
        // Ignore errors, because the socket also reports failures of earlier sends here.
        let Ok(count) = received else { continue };
        let peers = shared.peers.load();
        for (buffer, meta) in buffers.iter().zip(&metas).take(count) {
            for message in buffer[..meta.len].chunks(meta.stride.max(1)) {
                receiver.receive(&peers, message, meta.addr);
            }
        }
        receiver.flush();
    }
}

struct Receiver {
    shared: Arc<Shared>,
    plain: Vec<u8>,
    gso_packet: GsoPacket,
}

impl Receiver {
    fn receive(&mut self, peers: &Peers, message: &[u8], from: SocketAddr) {
        let socket = &self.shared.socket;
        let (peer, pair) = match peers.sort(message, from.ip(), &mut self.plain) {
            Demuxed::For(peer, pair) => (peer, pair),
            Demuxed::Answer(length) => return socket.send(from, &self.plain[..length], None),
            Demuxed::Nobody => return,
        };
        let answer = |answer: &[u8]| socket.send(from, answer, None);
        match pair.open(message, from, &mut self.plain, answer) {
            Received::Packet(length) => {
                peer.heard_at(from);
                if source(&self.plain[..length]) == Some(peer.address) {
                    self.pass_on(length);
                }
            }
            Received::Control => peer.heard_at(from),
            Received::Refused => {}
        }
    }

    fn pass_on(&mut self, length: usize) {
        let received = &self.shared.received_bytes;
        received.fetch_add(length as u64, Relaxed);
        // Kernels before 6.2 do not accept coalesced UDP packets.
        let joined = self.shared.device.udp_gso() && self.gso_packet.push(&self.plain[..length]);
        if !joined {
            self.flush();
            // An empty batch accepts any packet.
            self.gso_packet.push(&self.plain[..length]);
        }
    }

    fn flush(&mut self) {
        if self.gso_packet.is_empty() {
            return;
        }
        if let Err(error) = self.shared.device.send(self.gso_packet.finish()) {
            tracing::trace!(%error, "cannot write a packet to the tunnel device");
        }
    }
}

fn source(packet: &[u8]) -> Option<Ipv4Addr> {
    address_at(packet, 12)
}

fn destination(packet: &[u8]) -> Option<Ipv4Addr> {
    address_at(packet, 16)
}

/// Reads the address at offset `at` of an IPv4 header.
fn address_at(packet: &[u8], at: usize) -> Option<Ipv4Addr> {
    let header = packet.first_chunk::<20>()?;
    let address: [u8; 4] = header[at..at + 4].try_into().ok()?;
    (header[0] >> 4 == 4).then(|| address.into())
}
