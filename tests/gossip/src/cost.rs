//! Models the size of packets on the wire.

/// The protocol that carries the datagrams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// QUIC connections, which stay open while they are used.
    Quic,
    /// Plain UDP, and TCP for reliable messages.
    Udp,
}

/// Size of the IPv4 and UDP headers.
const UDP: u64 = 28;
/// QUIC's overhead: a short header with a 12-byte connection ID, a tag, and the frame's type and
/// length.
const QUIC: u64 = 34;
/// Size of an acknowledgement that is piggybacked on another packet.
const ACK_PIGGYBACKED: u64 = 6;
/// Size of an acknowledgement in its own packet.
const ACK_STANDALONE: u64 = UDP + 39;
/// How long an acknowledgement waits to be piggybacked. This is the most that `quinn` requests on
/// paths with shorter round trips, regardless of `Limits::ack_delay`.
const ACK_DELAY: u64 = 25_000;
/// Bytes that the client and the server send to establish a connection, including both
/// certificates, path MTU discovery, and IPv4 and UDP headers. `Endpoints` measures this, and
/// `tests/handshake.rs` checks it.
pub const HANDSHAKE_BYTES: [u64; 2] = [5_600, 4_650];
/// Round trips from dialling to the first datagram: one for the handshake and one for the admission
/// message.
pub const HANDSHAKE_ROUND_TRIPS: u32 = 2;
/// Delay before a lost handshake packet is first retransmitted: three times `Limits::initial_rtt`.
/// It doubles after that.
pub(crate) const FIRST_RETRANSMIT: u64 = 150_000;
/// Deadline for a dial.
pub(crate) const DIAL_DEADLINE: u64 = 1_000_000;
/// Bytes that a failed dial sends.
const FAILED_DIAL: u64 = 3 * 1_228;
/// Idle timeout of a connection.
const IDLE: u64 = 10_000_000;
/// Size of a kernel probe: a SYN or its reset.
pub(crate) const KERNEL_PACKET: u64 = 50;
/// Overhead of one TCP connection.
const TCP: u64 = 7 * 52;

/// One node's connections and its total of bytes sent.
#[derive(Debug, Default)]
pub(crate) struct Wire {
    pub(crate) sent: u64,
    peers: Vec<Peer>,
}

#[derive(Debug)]
struct Peer {
    node: u32,
    used: u64,
    /// Arrival time of the oldest unacknowledged packet, or 0 if there is none.
    unacked_since: u64,
}

impl Wire {
    /// Accounts for one packet. Returns whether a connection had to be opened first.
    pub(crate) fn send(
        &mut self,
        transport: Transport,
        now: u64,
        to: usize,
        bytes: usize,
        reliable: bool,
        is_reachable: bool,
    ) -> bool {
        if transport == Transport::Udp {
            self.sent += bytes as u64 + if reliable { TCP } else { UDP };
            return false;
        }
        self.sent += UDP + QUIC + bytes as u64;
        let (opened, peer) = self.peer(to, now);
        let waited = now - peer.unacked_since.min(now);
        let ack = match peer.unacked_since {
            0 => 0,
            _ if waited <= ACK_DELAY => ACK_PIGGYBACKED,
            _ => ACK_STANDALONE,
        };
        peer.unacked_since = 0;
        peer.used = now;
        self.sent += ack;
        if opened {
            // The server's half of the handshake is charged in `accept`.
            self.sent += if is_reachable {
                HANDSHAKE_BYTES[0]
            } else {
                FAILED_DIAL
            };
        }
        opened
    }

    pub(crate) fn accept(&mut self, now: u64, from: usize) {
        let (opened, peer) = self.peer(from, now);
        peer.used = now;
        if opened {
            self.sent += HANDSHAKE_BYTES[1];
        }
    }

    pub(crate) fn receive(&mut self, transport: Transport, now: u64, from: usize) {
        if transport == Transport::Udp {
            return;
        }
        let (_, peer) = self.peer(from, now);
        peer.used = now;
        if peer.unacked_since == 0 {
            peer.unacked_since = now.max(1);
        } else {
            // A second packet is acknowledged immediately, as is one whose delay has expired.
            peer.unacked_since = if now - peer.unacked_since > ACK_DELAY {
                now
            } else {
                0
            };
            self.sent += ACK_STANDALONE;
        }
    }

    /// Opens a connection without charging for it.
    pub(crate) fn preconnect(&mut self, to: usize, now: u64) {
        self.peer(to, now);
    }

    /// Drops all connections, as a restart does.
    pub(crate) fn drop_connections(&mut self) {
        self.peers.clear();
    }

    fn peer(&mut self, node: usize, now: u64) -> (bool, &mut Peer) {
        let node = node as u32;
        let at = self.peers.iter().position(|peer| peer.node == node);
        let fresh = Peer {
            node,
            used: now,
            unacked_since: 0,
        };
        match at {
            Some(at) => {
                let opened = now - self.peers[at].used.min(now) > IDLE;
                if opened {
                    self.peers[at] = fresh;
                }
                (opened, &mut self.peers[at])
            }
            None => {
                self.peers.retain(|peer| now - peer.used.min(now) <= IDLE);
                self.peers.push(fresh);
                let last = self.peers.len() - 1;
                (true, &mut self.peers[last])
            }
        }
    }
}
