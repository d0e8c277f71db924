//! Passes a running tunnel to another process without losing a packet.
//!
//! The successor takes over the device and the socket, whose queues bridge the gap. It cannot take
//! over the sessions, so it starts new ones. Until a peer has switched to its new session, the
//! successor passes that peer's messages back, and the predecessor decrypts them.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::time::{Duration, Instant};

use boringtun::noise::{Packet, Tunn};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};
use serde::{Deserialize, Serialize};

use super::headers::MAX_PACKET_BYTES;
use super::inbound::Receiver;
use super::pump::Shared;
use super::virtio::Offload;

/// The predecessor stops after this long without a message. WireGuard repeats a lost handshake
/// after 5 s.
const QUIET_LIMIT: Duration = Duration::from_secs(6);
/// It stops after this long in any case, because any host can send messages of unknown sessions.
const LINGER_LIMIT: Duration = Duration::from_secs(30);
/// A predecessor that takes no message for this long gets no more.
const FORWARD_DEADLINE: Duration = Duration::from_secs(1);

/// What a successor needs of a tunnel.
#[derive(Debug)]
pub(crate) struct Handover {
    pub(crate) settings: HandoverSettings,
    /// The device, the UDP socket, and the link to the predecessor.
    pub(crate) descriptors: [OwnedFd; 3],
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct HandoverSettings {
    pub(super) offload: Offload,
    /// The last receiver index in use. The successor's indexes follow it, so that each message
    /// belongs to one of the two processes.
    pub(super) last_index: u32,
}

/// Returns both ends of a link, which keeps the boundaries of messages and reports its closing.
pub(super) fn link() -> io::Result<(OwnedFd, OwnedFd)> {
    let kind = SocketType::SEQPACKET;
    Ok(socketpair(
        AddressFamily::UNIX,
        kind,
        SocketFlags::CLOEXEC,
        None,
    )?)
}

/// The successor's end of the link, until the predecessor has stopped.
#[derive(Debug, Default)]
pub(super) struct Predecessor(Option<UnixDatagram>);

impl Predecessor {
    pub(super) fn new(link: OwnedFd) -> io::Result<Self> {
        let link = UnixDatagram::from(link);
        link.set_write_timeout(Some(FORWARD_DEADLINE))?;
        Ok(Self(Some(link)))
    }

    /// Passes on a message of a session that this process does not know, if it carries a packet.
    pub(super) fn forward(&mut self, message: &[u8]) {
        if let Some(link) = &self.0
            && let Ok(Packet::PacketData(_)) = Tunn::parse_incoming_packet(message)
            && link.send(message).is_err()
        {
            self.0 = None;
        }
    }
}

/// Decrypts the messages that the successor passes back, until they cease. Blocks.
pub(super) fn linger(shared: &Shared, link: OwnedFd) -> io::Result<()> {
    let link = UnixDatagram::from(link);
    link.set_read_timeout(Some(QUIET_LIMIT))?;
    let deadline = Instant::now() + LINGER_LIMIT;
    let peers = shared.peers.load_full();
    let mut receiver = Receiver::new(shared, Predecessor::default());
    let mut message = vec![0; MAX_PACKET_BYTES];
    // Only handshakes need their sender's address.
    let from = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
    while Instant::now() < deadline {
        match link.recv(&mut message) {
            Ok(0) => break,
            Ok(length) => {
                receiver.receive(&peers, &message[..length], from);
                receiver.flush();
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
