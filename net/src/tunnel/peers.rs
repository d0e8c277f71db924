//! The peer table, which routes outgoing packets and identifies the senders of incoming messages.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use boringtun::noise::handshake::parse_handshake_anon;
use boringtun::noise::rate_limiter::RateLimiter;
use boringtun::noise::{Packet, Tunn, TunnResult};

use super::desired::in_use;
use super::pair::{MAX_CONTROL_BYTES, Pair, PairId};
use super::{DesiredTunnel, PrivateKey, PublicKey};

/// Maximum number of handshake initiations processed per second. Above this rate, senders must
/// validate their address with a WireGuard cookie.
const MAX_HANDSHAKES_PER_SECOND: u64 = 500;
/// Number of low bits of a WireGuard receiver index that distinguish the sessions of one `Pair`.
/// The remaining bits identify the `Pair`.
const INDEX_SHIFT: u32 = 8;
/// Number of distinct `Pair` indexes that fit in the high bits of a receiver index.
const INDEXES: u32 = 1 << (32 - INDEX_SHIFT);

/// A snapshot of all peers.
#[derive(Debug, Default)]
pub(super) struct Peers {
    by_address: HashMap<Ipv4Addr, Arc<Peer>>,
    by_index: HashMap<u32, (Arc<Peer>, Arc<Pair>)>,
    /// `None` if this host has no key.
    ours: Option<LocalKey>,
    next_index: u32,
}

/// One peer.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) address: Ipv4Addr,
    configured: SocketAddrV4,
    /// The source address of the peer's last message.
    endpoint: AtomicU64,
    /// One `Pair` for each of the peer's public keys, newest first.
    pairs: Vec<Arc<Pair>>,
}

/// This host's key and its handshake rate limiter.
struct LocalKey {
    key: PrivateKey,
    public: PublicKey,
    limiter: RateLimiter,
}

/// The session that an incoming message belongs to.
pub(super) enum Demuxed<'a> {
    Session(&'a Peer, &'a Pair),
    /// The sender must validate its address first. The buffer holds a cookie reply of this length.
    CookieReply(usize),
    Unknown,
}

impl Peers {
    /// Builds the table for `desired`, keeping the sessions of `before`.
    pub(super) fn new(desired: &DesiredTunnel, before: &Self) -> Self {
        let known = before.by_index.values();
        let known: BTreeMap<_, _> = known.map(|(_, pair)| (pair.id.clone(), pair)).collect();
        let mut peers = Self {
            ours: desired.key().map(LocalKey::new),
            next_index: before.next_index,
            ..Self::default()
        };
        let Some(ours) = desired.key() else {
            return peers;
        };
        for desired_peer in &desired.peers {
            let mut pairs = Vec::new();
            for theirs in &desired_peer.keys {
                let id = PairId {
                    ours: ours.clone(),
                    theirs: *theirs,
                };
                pairs.push(match known.get(&id) {
                    Some(pair) => Arc::clone(pair),
                    None => Arc::new(Pair::new(id, peers.allocate_index(before))),
                });
            }
            let previous = before.by_address.get(&desired_peer.address);
            let previous = previous.filter(|previous| previous.configured == desired_peer.endpoint);
            let endpoint = previous.map_or(pack(desired_peer.endpoint), |previous| {
                previous.endpoint.load(Ordering::Relaxed)
            });
            peers.insert(Peer {
                address: desired_peer.address,
                configured: desired_peer.endpoint,
                endpoint: AtomicU64::new(endpoint),
                pairs,
            });
        }
        peers
    }

    /// Returns an empty table whose successors use the indexes after `last_index`.
    pub(super) fn after(last_index: u32) -> Self {
        Self {
            next_index: last_index % INDEXES,
            ..Self::default()
        }
    }

    pub(super) const fn last_index(&self) -> u32 {
        self.next_index
    }

    fn insert(&mut self, peer: Peer) {
        let peer = Arc::new(peer);
        for pair in &peer.pairs {
            self.by_index
                .insert(pair.index, (Arc::clone(&peer), Arc::clone(pair)));
        }
        self.by_address.insert(peer.address, peer);
    }

    /// Returns an index that neither this table nor `before` uses, so that messages for an old
    /// `Pair` cannot reach a new one.
    fn allocate_index(&mut self, before: &Self) -> u32 {
        loop {
            self.next_index = (self.next_index + 1) % INDEXES;
            let index = self.next_index;
            if !self.by_index.contains_key(&index) && !before.by_index.contains_key(&index) {
                return index;
            }
        }
    }

    pub(super) fn at(&self, address: Ipv4Addr) -> Option<&Arc<Peer>> {
        self.by_address.get(&address)
    }

    pub(super) fn pairs(&self) -> impl Iterator<Item = &(Arc<Peer>, Arc<Pair>)> {
        self.by_index.values()
    }

    /// Returns whether the table contains `pair`.
    pub(super) fn has(&self, pair: &Pair) -> bool {
        self.by_index.contains_key(&pair.index)
    }

    /// Resets the handshake rate limiter. Call it once a second.
    pub(super) fn reset_rate_limiters(&self) {
        if let Some(ours) = &self.ours {
            ours.limiter.reset_count();
        }
    }

    /// Finds the session for `message`. `buffer` must be at least [`MAX_CONTROL_BYTES`] bytes long.
    pub(super) fn demux(&self, message: &[u8], from: IpAddr, buffer: &mut [u8]) -> Demuxed<'_> {
        let index = match Tunn::parse_incoming_packet(message) {
            Ok(Packet::HandshakeInit(_)) => return self.demux_initiation(message, from, buffer),
            Ok(Packet::HandshakeResponse(it)) => it.receiver_idx,
            Ok(Packet::PacketCookieReply(it)) => it.receiver_idx,
            Ok(Packet::PacketData(it)) => it.receiver_idx,
            Err(_) => return Demuxed::Unknown,
        };
        match self.by_index.get(&(index >> INDEX_SHIFT)) {
            Some((peer, pair)) => Demuxed::Session(peer, pair),
            None => Demuxed::Unknown,
        }
    }

    /// Finds the session for a handshake initiation. That message has no receiver index, but
    /// contains the sender's public key, encrypted for this host's key.
    fn demux_initiation(&self, message: &[u8], from: IpAddr, buffer: &mut [u8]) -> Demuxed<'_> {
        debug_assert!(buffer.len() >= MAX_CONTROL_BYTES);
        let Some(ours) = &self.ours else {
            return Demuxed::Unknown;
        };
        let first = match ours.limiter.verify_packet(Some(from), message, buffer) {
            Ok(Packet::HandshakeInit(first)) => first,
            Err(TunnResult::WriteToNetwork(reply)) => return Demuxed::CookieReply(reply.len()),
            _ => return Demuxed::Unknown,
        };
        let parsed = parse_handshake_anon(&ours.key.secret(), &ours.public.point(), &first);
        let Ok(sender) = parsed else {
            return Demuxed::Unknown;
        };
        let theirs = PublicKey::from_bytes(sender.peer_static_public);
        let mut pairs = self.by_index.values();
        match pairs.find(|(_, pair)| pair.id.theirs == theirs) {
            Some((peer, pair)) => Demuxed::Session(peer, pair),
            None => Demuxed::Unknown,
        }
    }
}

impl LocalKey {
    fn new(key: &PrivateKey) -> Self {
        let public = key.public();
        Self {
            key: key.clone(),
            public,
            limiter: RateLimiter::new(&public.point(), MAX_HANDSHAKES_PER_SECOND),
        }
    }
}

impl Peer {
    pub(super) fn endpoint(&self) -> SocketAddr {
        unpack(self.endpoint.load(Ordering::Relaxed)).into()
    }

    /// Records the source of a message as the destination for replies.
    pub(super) fn record_source(&self, from: SocketAddr) {
        if let SocketAddr::V4(from) = from {
            self.endpoint.store(pack(from), Ordering::Relaxed);
        }
    }

    /// Returns the `Pair` to encrypt outgoing packets with, or `None` if no key of the peer is
    /// known.
    pub(super) fn pair(&self) -> Option<&Arc<Pair>> {
        in_use(&self.pairs, |pair| pair.is_ready())
    }
}

fn pack(address: SocketAddrV4) -> u64 {
    u64::from(address.ip().to_bits()) << 16 | u64::from(address.port())
}

fn unpack(bits: u64) -> SocketAddrV4 {
    let [.., a, b, c, d, high, low] = bits.to_be_bytes();
    SocketAddrV4::new(Ipv4Addr::new(a, b, c, d), u16::from_be_bytes([high, low]))
}

impl fmt::Debug for LocalKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Ours").field(&self.public).finish()
    }
}
