//! An established QUIC connection that both peers have authorized, and the registry of the open ones.

use std::collections::HashMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quinn::{ConnectionError, PathStats, RecvStream, SendDatagramError, SendStream};
use rustls::pki_types::CertificateDer;
use thiserror::Error;

use super::framed::FramedStream;
use super::handshake_limit::Permit;
use super::refusal::{Refusal, RefusalCode, printable};
use super::router::Access;
use super::rpc::IdleStreams;
use crate::identity::PeerIdentity;

/// The remote side of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// `None` if the peer presented no certificate. Only handlers with [`Access::Anonymous`] see
    /// such peers.
    pub identity: Option<PeerIdentity>,
    /// The source address of the peer's packets.
    pub addr: SocketAddr,
    /// SHA-256 of the peer's public key, as [`NodeKey::digest`](crate::identity::NodeKey::digest)
    /// computes it.
    pub key: Option<[u8; 32]>,
}

/// An established connection. Cheap to clone. Dropping the last clone closes it, even if streams
/// are still open.
#[derive(Clone)]
pub struct Connection {
    inner: Arc<Inner>,
}

pub(crate) struct Inner {
    quic: quinn::Connection,
    peer: Arc<Peer>,
    alpn: &'static str,
    access: Access,
    idle_streams: IdleStreams,
    _registration: Registration,
    _permit: Option<Permit>,
}

/// The traffic that one side of a connection has sent, including the handshake, acknowledgements
/// and retransmissions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sent {
    pub packets: u64,
    /// Bytes of UDP payload.
    pub bytes: u64,
}

/// The reason why a connection closed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConnectionLost {
    #[error("closed by the peer: {0}")]
    ByPeer(Refusal),
    #[error("this node closed the connection")]
    Here,
    #[error("timed out waiting for the peer")]
    Silent,
    #[error("the peer restarted")]
    Reset,
    #[error("{reason}")]
    Broken { reason: String },
}

/// A datagram could not be sent.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DatagramError {
    #[error("datagram of {got} bytes exceeds the current limit of {allowed}")]
    TooLarge { got: usize, allowed: usize },
    #[error("the peer does not support datagrams")]
    Unsupported,
    #[error("connection lost")]
    Lost(#[from] ConnectionLost),
}

impl Peer {
    pub fn node_id(&self) -> Option<&str> {
        self.identity.as_ref().map(|peer| peer.node_id.as_str())
    }
}

impl Connection {
    /// Creates the connection and adds it to `registry` under the peer's node ID.
    pub(crate) fn register(
        quic: quinn::Connection,
        peer: Peer,
        alpn: &'static str,
        access: Access,
        permit: Option<Permit>,
        registry: &Arc<Registry>,
    ) -> Self {
        let registration = registry.reserve(peer.node_id());
        let inner = Arc::new_cyclic(|weak| {
            registry.insert(&registration, weak.clone());
            Inner {
                quic,
                peer: Arc::new(peer),
                alpn,
                access,
                idle_streams: IdleStreams::default(),
                _registration: registration,
                _permit: permit,
            }
        });
        Self { inner }
    }

    pub(crate) fn from_inner(inner: Arc<Inner>) -> Self {
        Self { inner }
    }

    pub fn peer(&self) -> &Arc<Peer> {
        &self.inner.peer
    }

    /// Returns the negotiated ALPN protocol.
    pub fn alpn(&self) -> &'static str {
        self.inner.alpn
    }

    /// Returns the access level at which the peer was admitted.
    pub fn access(&self) -> Access {
        self.inner.access
    }

    /// Opens a stream, waiting while the peer's stream limit is reached. The peer sees the stream
    /// only once data is sent on it.
    pub async fn open_bi(&self) -> Result<(SendStream, RecvStream), ConnectionLost> {
        Ok(self.inner.quic.open_bi().await?)
    }

    /// Accepts the next stream from the peer. Cancel-safe.
    pub async fn accept_bi(&self) -> Result<(SendStream, RecvStream), ConnectionLost> {
        Ok(self.inner.quic.accept_bi().await?)
    }

    pub(super) fn idle_streams(&self) -> &IdleStreams {
        &self.inner.idle_streams
    }

    pub async fn open_uni(&self) -> Result<SendStream, ConnectionLost> {
        Ok(self.inner.quic.open_uni().await?)
    }

    pub async fn accept_uni(&self) -> Result<RecvStream, ConnectionLost> {
        Ok(self.inner.quic.accept_uni().await?)
    }

    /// Opens a stream of frames of at most `max_frame` bytes.
    pub async fn open_framed(&self, max_frame: usize) -> Result<FramedStream, ConnectionLost> {
        let (send, receive) = self.open_bi().await?;
        Ok(FramedStream::new(self.clone(), send, receive, max_frame))
    }

    /// Accepts the next stream from the peer, as frames of at most `max_frame` bytes.
    pub async fn accept_framed(&self, max_frame: usize) -> Result<FramedStream, ConnectionLost> {
        let (send, receive) = self.accept_bi().await?;
        Ok(FramedStream::new(self.clone(), send, receive, max_frame))
    }

    /// Sets the connection's receive window, in bytes. If it covers the windows of all streams, a
    /// stalled reader cannot block the others.
    pub fn set_window(&self, bytes: u32) {
        self.inner.quic.set_receive_window(bytes.into());
    }

    /// Sends an unreliable, unordered datagram. If the buffer is full, the oldest unsent one is
    /// dropped.
    pub fn send_datagram(&self, datagram: Bytes) -> Result<(), DatagramError> {
        let got = datagram.len();
        self.inner
            .quic
            .send_datagram(datagram)
            .map_err(|error| match error {
                SendDatagramError::TooLarge => DatagramError::TooLarge {
                    got,
                    allowed: self.max_datagram_size().unwrap_or(0),
                },
                SendDatagramError::UnsupportedByPeer | SendDatagramError::Disabled => {
                    DatagramError::Unsupported
                }
                SendDatagramError::ConnectionLost(error) => DatagramError::Lost(error.into()),
            })
    }

    /// Receives the next datagram. Cancel-safe.
    pub async fn read_datagram(&self) -> Result<Bytes, ConnectionLost> {
        Ok(self.inner.quic.read_datagram().await?)
    }

    /// Returns the maximum datagram size in bytes for the current path, at least 1,100 in practice.
    pub fn max_datagram_size(&self) -> Option<usize> {
        self.inner.quic.max_datagram_size()
    }

    /// Returns the transport's statistics for the path to the peer.
    pub(super) fn path(&self) -> PathStats {
        self.inner.quic.stats().path
    }

    /// Returns the smoothed round-trip time.
    pub fn rtt(&self) -> Duration {
        self.inner.quic.rtt()
    }

    /// Returns the traffic that this side has sent.
    pub fn sent(&self) -> Sent {
        let udp = self.inner.quic.stats().udp_tx;
        Sent {
            packets: udp.datagrams,
            bytes: udp.bytes,
        }
    }

    /// Returns why the connection closed, or `None` while this side considers it open.
    pub fn lost(&self) -> Option<ConnectionLost> {
        self.inner.quic.close_reason().map(Into::into)
    }

    /// Waits until the connection closes.
    pub async fn closed(&self) -> ConnectionLost {
        self.inner.quic.closed().await.into()
    }

    /// Closes the connection immediately. Unacknowledged data may be lost.
    pub fn close(&self, reason: &str) {
        self.refuse(&Refusal::new(RefusalCode::Done, reason));
    }

    pub(crate) fn refuse(&self, refusal: &Refusal) {
        let (code, text) = refusal.wire();
        self.inner.quic.close(code, text);
    }

    /// Returns the peer's certificate chain, leaf first.
    pub(crate) fn peer_chain(&self) -> Vec<CertificateDer<'static>> {
        super::dial::certificates(&self.inner.quic)
    }

    /// Returns the peer's leaf certificate as DER.
    #[cfg(test)]
    pub(crate) fn peer_certificate(&self) -> Vec<u8> {
        self.peer_chain()[0].to_vec()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        // Close explicitly, because open streams keep the QUIC connection alive. Otherwise a leaked
        // stream would keep open a connection that the registry no longer tracks.
        self.quic.close(RefusalCode::Done.number(), b"");
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("peer", &self.peer)
            .field("alpn", &self.alpn)
            .finish_non_exhaustive()
    }
}

impl From<ConnectionError> for ConnectionLost {
    fn from(error: ConnectionError) -> Self {
        match error {
            ConnectionError::ApplicationClosed(close) => {
                Self::ByPeer(Refusal::received(close.error_code, &close.reason))
            }
            ConnectionError::LocallyClosed => Self::Here,
            ConnectionError::TimedOut => Self::Silent,
            ConnectionError::Reset => Self::Reset,
            other => Self::Broken {
                reason: printable(other.to_string().as_bytes()),
            },
        }
    }
}

/// Connections by the peer's node ID, then by registration number. Peers without a certificate have
/// the key `None`.
type ByNode = HashMap<Option<String>, HashMap<u64, Weak<Inner>>>;

#[derive(Debug, Default)]
pub(crate) struct Registry {
    live: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    next: u64,
    by_node: ByNode,
}

/// Takes the connection out of the registry on drop.
#[derive(Debug)]
pub(crate) struct Registration {
    registry: Arc<Registry>,
    node: Option<String>,
    number: u64,
}

impl Registry {
    /// Reserves an ID for a connection that is about to be created and inserted.
    pub(crate) fn reserve(self: &Arc<Self>, node: Option<&str>) -> Registration {
        let mut state = self.live.lock();
        state.next += 1;
        Registration {
            registry: Arc::clone(self),
            node: node.map(str::to_owned),
            number: state.next,
        }
    }

    pub(crate) fn insert(&self, registration: &Registration, connection: Weak<Inner>) {
        self.live
            .lock()
            .by_node
            .entry(registration.node.clone())
            .or_default()
            .insert(registration.number, connection);
    }

    pub(crate) fn count(&self, node: &str) -> usize {
        let key = Some(node.to_owned());
        self.live.lock().by_node.get(&key).map_or(0, HashMap::len)
    }

    pub(crate) fn total(&self) -> usize {
        self.live.lock().by_node.values().map(HashMap::len).sum()
    }

    pub(crate) fn of_node(&self, node: &str) -> Vec<Connection> {
        let key = Some(node.to_owned());
        let weak: Vec<Weak<Inner>> = self
            .live
            .lock()
            .by_node
            .get(&key)
            .map(|connections| connections.values().cloned().collect())
            .unwrap_or_default();
        upgrade(weak)
    }

    pub(crate) fn all(&self) -> Vec<Connection> {
        let weak: Vec<Weak<Inner>> = self
            .live
            .lock()
            .by_node
            .values()
            .flat_map(|connections| connections.values().cloned())
            .collect();
        upgrade(weak)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut state = self.registry.live.lock();
        if let Some(connections) = state.by_node.get_mut(&self.node) {
            connections.remove(&self.number);
            if connections.is_empty() {
                state.by_node.remove(&self.node);
            }
        }
    }
}

/// Must be called outside the lock, because dropping a connection's last handle takes the lock.
fn upgrade(weak: Vec<Weak<Inner>>) -> Vec<Connection> {
    weak.iter()
        .filter_map(Weak::upgrade)
        .map(Connection::from_inner)
        .collect()
}
