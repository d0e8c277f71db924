//! Tests of sessions between two peer tables, without a device or a socket.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::slice::from_ref;
use std::time::{Duration, Instant};

use super::pair::Received;
use super::peers::{Demuxed, Peers};
use super::{DesiredTunnel, PrivateKey, PublicKey, TunnelPeer};

struct TestHost {
    address: Ipv4Addr,
    endpoint: SocketAddrV4,
    keys: Vec<PrivateKey>,
    peers: Peers,
}

impl TestHost {
    fn new(number: u8) -> Self {
        Self {
            address: Ipv4Addr::new(240, 83, 0, number),
            endpoint: SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, number), 2378),
            keys: vec![PrivateKey::generate()],
            peers: Peers::default(),
        }
    }

    fn public(&self) -> Vec<PublicKey> {
        self.keys.iter().map(PrivateKey::public).collect()
    }

    fn set_peer(&mut self, other: (Ipv4Addr, SocketAddrV4, Vec<PublicKey>)) {
        let (address, endpoint, keys) = other;
        let desired = DesiredTunnel {
            address: self.address,
            prefix: 16,
            mtu: 1440,
            port: 2378,
            keys: self.keys.clone(),
            peers: vec![TunnelPeer {
                mtu: None,
                address,
                endpoint,
                keys,
            }],
            in_user_space: false,
        };
        self.peers = Peers::new(&desired, &self.peers);
    }

    fn peer_info(&self) -> (Ipv4Addr, SocketAddrV4, Vec<PublicKey>) {
        (self.address, self.endpoint, self.public())
    }

    /// Returns the message that is sent to `to` for one packet. It is empty while a handshake is in
    /// progress.
    fn seal(&self, to: &Self, packet: &[u8]) -> Vec<u8> {
        let mut buffer = vec![0; 2048];
        let peer = self.peers.at(to.address).unwrap();
        let length = peer.pair().unwrap().seal(packet, &mut buffer);
        buffer.truncate(length);
        buffer
    }

    /// Returns the packets decrypted from `message`, and the replies.
    fn open(&self, message: &[u8], from: &Self) -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
        let from = SocketAddr::V4(from.endpoint);
        let mut buffer = vec![0; 2048];
        let Demuxed::Session(_, pair) = self.peers.demux(message, from.ip(), &mut buffer) else {
            return Default::default();
        };
        let mut responses = Vec::new();
        let reply = |message: &[u8]| responses.push(message.to_vec());
        let packets = match pair.open(message, from, &mut buffer, reply) {
            Received::Packet(length) => vec![buffer[..length].to_vec()],
            _ => Vec::new(),
        };
        (packets, responses)
    }
}

fn packet(from: &TestHost, to: &TestHost, text: &str) -> Vec<u8> {
    let length = u16::try_from(20 + text.len()).unwrap();
    let mut packet = vec![0x45, 0];
    packet.extend(length.to_be_bytes());
    packet.extend([0, 0, 0, 0, 64, 17, 0, 0]);
    packet.extend(from.address.octets());
    packet.extend(to.address.octets());
    packet.extend(text.bytes());
    packet
}

/// Exchanges messages until there are no more, and returns the packets that arrived at `b`.
fn exchange(a: &TestHost, b: &TestHost, first: Vec<u8>) -> Vec<Vec<u8>> {
    let mut to_b = vec![first];
    let mut arrived = Vec::new();
    for _ in 0..8 {
        let mut to_a = Vec::new();
        for message in to_b.drain(..).filter(|it| !it.is_empty()) {
            let (packets, responses) = b.open(&message, a);
            arrived.extend(packets);
            to_a.extend(responses);
        }
        for message in to_a {
            to_b.extend(a.open(&message, b).1);
        }
    }
    arrived
}

fn configured_pair() -> (TestHost, TestHost) {
    let mut a = TestHost::new(1);
    let mut b = TestHost::new(2);
    a.set_peer(b.peer_info());
    b.set_peer(a.peer_info());
    (a, b)
}

#[test]
fn packet_is_queued_until_the_handshake_completes() {
    let (a, b) = configured_pair();
    let sent = packet(&a, &b, "the canary");
    let first = a.seal(&b, &sent);
    assert_eq!(exchange(&a, &b, first), from_ref(&sent));
    let next = a.seal(&b, &sent);
    assert!(!next.windows(6).any(|it| it == b"canary"), "it is readable");
    assert_eq!(exchange(&a, &b, next), [sent]);
}

#[test]
fn corrupt_replayed_or_foreign_packets_are_rejected() {
    let (a, b) = configured_pair();
    let sent = packet(&a, &b, "x");
    let first = a.seal(&b, &sent);
    exchange(&a, &b, first);
    let message = a.seal(&b, &sent);
    for at in 0..message.len() {
        let mut damaged = message.clone();
        damaged[at] ^= 1;
        assert!(b.open(&damaged, &a).0.is_empty(), "byte {at}");
        assert!(b.open(&message[..at], &a).0.is_empty(), "{at} bytes of it");
    }
    assert_eq!(b.open(&message, &a).0, from_ref(&sent));
    assert!(b.open(&message, &a).0.is_empty(), "a second time");

    let mut unknown_peer = TestHost::new(3);
    unknown_peer.set_peer(b.peer_info());
    let first = unknown_peer.seal(&b, &sent);
    let (packets, responses) = b.open(&first, &unknown_peer);
    assert!(packets.is_empty() && responses.is_empty());
}

#[test]
fn key_rotation_switches_when_the_old_key_is_removed() {
    let (mut a, mut b) = configured_pair();
    let sent = packet(&a, &b, "x");
    let first = a.seal(&b, &sent);
    exchange(&a, &b, first);

    // Peers must learn the new key first, so the old one stays in use.
    a.keys.insert(0, PrivateKey::generate());
    a.set_peer(b.peer_info());
    let message = a.seal(&b, &sent);
    assert_eq!(exchange(&a, &b, message), from_ref(&sent));
    b.set_peer(a.peer_info());
    let message = b.seal(&a, &packet(&b, &a, "y"));
    assert_eq!(exchange(&b, &a, message), [packet(&b, &a, "y")]);

    // The old key is retired before `b` learns of that.
    a.keys.truncate(1);
    a.set_peer(b.peer_info());
    let message = a.seal(&b, &sent);
    assert_eq!(exchange(&a, &b, message), from_ref(&sent));
    let used = b.peers.at(a.address).unwrap().pair().unwrap();
    assert_eq!(
        used.id.theirs,
        a.keys[0].public(),
        "the new key is not used"
    );
    let message = b.seal(&a, &packet(&b, &a, "y"));
    assert_eq!(exchange(&b, &a, message), [packet(&b, &a, "y")]);

    // Nothing changes when `b` learns of it.
    b.set_peer(a.peer_info());
    let message = a.seal(&b, &sent);
    assert_eq!(exchange(&a, &b, message), [sent]);
}

#[test]
fn handshake_flood_gets_cookie_replies() {
    let (a, b) = configured_pair();
    let mut buffer = vec![0; 256];
    let pair = a.peers.at(b.address).unwrap().pair().unwrap().clone();
    let mut cookie_replies = 0;
    for _ in 0..2000 {
        let length = pair.initiate_handshake(&mut buffer);
        let mut reply = vec![0; 256];
        let from = SocketAddr::V4(a.endpoint).ip();
        let demuxed = b.peers.demux(&buffer[..length], from, &mut reply);
        cookie_replies += usize::from(matches!(demuxed, Demuxed::CookieReply(_)));
    }
    assert!(cookie_replies > 1000, "{cookie_replies}");
    // The limit is per second, and the current second may not be over.
    let until = Instant::now() + Duration::from_secs(30);
    loop {
        b.peers.reset_rate_limiters();
        let length = pair.initiate_handshake(&mut buffer);
        let from = SocketAddr::V4(a.endpoint).ip();
        let demuxed = b.peers.demux(&buffer[..length], from, &mut [0; 256]);
        if matches!(demuxed, Demuxed::Session(..)) {
            return;
        }
        assert!(
            Instant::now() < until,
            "a cookie is required although there is no flood"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn a_lost_handshake_is_repeated_only_while_packets_wait() {
    let mut a = TestHost::new(1);
    let mut b = TestHost::new(2);
    a.set_peer(b.peer_info());
    b.set_peer(a.peer_info());
    let retry = || {
        let mut buffer = vec![0; 2048];
        let pair = a.peers.at(b.address).unwrap().pair().unwrap();
        let length = pair.retry_handshake(&mut buffer);
        buffer[..length].to_vec()
    };
    let packets = [packet(&a, &b, "first"), packet(&a, &b, "second")];
    let lost_handshake = a.seal(&b, &packets[0]);
    assert!(!lost_handshake.is_empty() && retry().is_empty());
    assert!(a.seal(&b, &packets[1]).is_empty());
    let handshake = retry();
    assert!(retry().is_empty());
    assert_eq!(exchange(&a, &b, handshake), packets);
}
