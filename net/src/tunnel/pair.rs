//! The WireGuard sessions between one local key and one key of a peer.

use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use boringtun::noise::errors::WireGuardError;
use boringtun::noise::{Tunn, TunnResult};
use parking_lot::Mutex;

use super::{PrivateKey, PublicKey};

/// Size of the largest non-data message, the handshake initiation.
pub(super) const MAX_CONTROL_BYTES: usize = 148;
/// Bytes that a data message adds to a packet.
pub(super) const OVERHEAD: usize = 32;

/// The local and the remote key of a session.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PairId {
    pub(super) ours: PrivateKey,
    pub(super) theirs: PublicKey,
}

/// The result of processing a received message.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Received {
    /// A decrypted packet of this length, in the caller's buffer.
    Packet(usize),
    /// An authenticated protocol message.
    Control,
    /// The message is malformed or not from the peer.
    Refused,
}

pub(super) struct Pair {
    pub(super) id: PairId,
    /// The receiver index that the peer puts in its messages to this host.
    pub(super) index: u32,
    session: Mutex<Tunn>,
    /// Whether a packet has had to wait for a handshake since the last `retry_handshake`.
    is_waiting: AtomicBool,
}

impl Pair {
    pub(super) fn new(id: PairId, index: u32) -> Self {
        let session = Mutex::new(new_session(&id, index));
        Self {
            id,
            index,
            session,
            is_waiting: AtomicBool::new(false),
        }
    }

    /// Returns whether packets can be sent without a handshake first.
    pub(super) fn is_ready(&self) -> bool {
        self.session.lock().time_since_last_handshake().is_some()
    }

    /// Encrypts `packet` into `buffer`, which must fit both the packet plus [`OVERHEAD`] and
    /// [`MAX_CONTROL_BYTES`]. Returns the number of bytes to send. Without a session, the packet is
    /// queued, and the output is a handshake initiation, or nothing while a handshake is in
    /// progress.
    pub(super) fn seal(&self, packet: &[u8], buffer: &mut [u8]) -> usize {
        match self.session.lock().encapsulate(packet, buffer) {
            TunnResult::WriteToNetwork(message) => message.len(),
            TunnResult::Done => {
                self.is_waiting.store(true, Relaxed);
                0
            }
            _ => 0,
        }
    }

    /// Processes a received message. `buffer` must be at least as long as the message and as
    /// [`MAX_CONTROL_BYTES`]. Messages to send in reply are passed to `reply`.
    pub(super) fn open(
        &self,
        message: &[u8],
        from: SocketAddr,
        buffer: &mut [u8],
        mut reply: impl FnMut(&[u8]),
    ) -> Received {
        let mut session = self.session.lock();
        match session.decapsulate(Some(from.ip()), message, buffer) {
            TunnResult::WriteToTunnelV4(packet, _) => return Received::Packet(packet.len()),
            TunnResult::WriteToNetwork(message) => reply(message),
            TunnResult::Done => {}
            // The tunnel carries only IPv4, because even containers' IPv6 packets are encapsulated
            // in VXLAN over IPv4.
            TunnResult::WriteToTunnelV6(..) | TunnResult::Err(_) => return Received::Refused,
        }
        // Send the packets that were queued during the handshake.
        while let TunnResult::WriteToNetwork(message) = session.decapsulate(None, &[], buffer) {
            reply(message);
        }
        Received::Control
    }

    /// Starts a handshake, even if one is in progress. Returns the number of bytes in `buffer` to
    /// send.
    pub(super) fn initiate_handshake(&self, buffer: &mut [u8]) -> usize {
        match self
            .session
            .lock()
            .format_handshake_initiation(buffer, true)
        {
            TunnResult::WriteToNetwork(message) => message.len(),
            _ => 0,
        }
    }

    /// Repeats a handshake that packets are waiting for, and returns the number of bytes to send.
    /// WireGuard's own timer takes 5 s, which would prolong an outage that has outlasted the session.
    pub(super) fn retry_handshake(&self, buffer: &mut [u8]) -> usize {
        if self.is_waiting.swap(false, Relaxed) && !self.is_ready() {
            self.initiate_handshake(buffer)
        } else {
            0
        }
    }

    /// Runs the timers, which may produce a handshake or a keepalive, and returns the number of
    /// bytes to send. Call it several times a second.
    pub(super) fn tick(&self, buffer: &mut [u8]) -> usize {
        let mut session = self.session.lock();
        match session.update_timers(buffer) {
            TunnResult::WriteToNetwork(message) => message.len(),
            TunnResult::Err(WireGuardError::ConnectionExpired) => {
                // The peer has not responded for a long time. The next packet starts a new session.
                *session = new_session(&self.id, self.index);
                0
            }
            _ => 0,
        }
    }
}

fn new_session(id: &PairId, index: u32) -> Tunn {
    Tunn::new(id.ours.secret(), id.theirs.point(), None, None, index, None)
}

impl fmt::Debug for Pair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pair")
            .field("id", &self.id)
            .field("index", &self.index)
            .finish_non_exhaustive()
    }
}
