//! Tests against a model of the kernel's WireGuard device.

use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use proptest::collection::vec;
use proptest::prelude::*;

use super::state::{DesiredPeerKey, PeerState, State, Step, diff};
use crate::tunnel::{DesiredTunnel, PrivateKey, PublicKey, TunnelPeer};

fn key(number: u8) -> PrivateKey {
    format!("{number:064x}").parse().unwrap()
}

fn address(peer: u8) -> Ipv4Addr {
    Ipv4Addr::new(240, 83, 0, peer)
}

fn peer(number: u8, keys: &[u8]) -> TunnelPeer {
    TunnelPeer {
        mtu: None,
        address: address(number),
        endpoint: SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, number), 2378),
        keys: keys.iter().map(|it| key(*it).public()).collect(),
    }
}

fn desired(own: &[u8], peers: Vec<TunnelPeer>) -> DesiredTunnel {
    DesiredTunnel {
        address: address(1),
        prefix: 16,
        mtu: 1440,
        port: 2378,
        keys: own.iter().map(|it| key(*it)).collect(),
        peers,
        in_user_space: false,
    }
}

impl State {
    /// Applies the steps as the kernel would.
    fn apply(&mut self, steps: &[Step]) {
        for step in steps {
            match step {
                Step::SetListenPort(port) => self.port = *port,
                Step::SetPrivateKey(key) => self.key = Some(key.public()),
                Step::SetPeer(peer) => self.set_peer(peer),
                Step::RemovePeer(key) => drop(self.peers.remove(key)),
            }
        }
    }

    fn set_peer(&mut self, peer: &DesiredPeerKey) {
        let range = peer.address.map(|it| (IpAddr::V4(it), 32));
        for known in self.peers.values_mut() {
            known.ranges.retain(|it| Some(*it) != range);
        }
        let known = self.peers.entry(peer.key).or_default();
        known.ranges = range.into_iter().collect();
        if let Some(endpoint) = peer.endpoint {
            known.endpoint = Some(endpoint.into());
        }
    }

    fn converge_to(&mut self, desired: &DesiredTunnel) {
        let steps = diff(desired, None, self);
        self.apply(&steps);
    }

    /// Returns the key that may send from an address.
    fn key_for_address(&self, of: Ipv4Addr) -> Option<PublicKey> {
        let has = |known: &PeerState| known.ranges.contains(&(of.into(), 32));
        let found = self.peers.iter().find(|(_, known)| has(known));
        found.map(|(key, _)| *key)
    }

    fn complete_handshake(&mut self, number: u8) {
        self.peers
            .get_mut(&key(number).public())
            .unwrap()
            .has_handshake = true;
    }
}

#[test]
fn a_peer_is_reached_by_its_oldest_key_until_it_uses_the_next() {
    let mut state = State::default();
    state.converge_to(&desired(&[1], vec![peer(2, &[20])]));
    state.complete_handshake(20);
    let both = desired(&[1], vec![peer(2, &[21, 20])]);
    state.converge_to(&both);
    assert_eq!(state.key_for_address(address(2)), Some(key(20).public()));
    state.complete_handshake(21);
    state.converge_to(&both);
    assert_eq!(state.key_for_address(address(2)), Some(key(21).public()));
    state.converge_to(&desired(&[1], vec![peer(2, &[21])]));
    assert_eq!(state.peers.len(), 1);
    assert_eq!(state.key_for_address(address(2)), Some(key(21).public()));
}

#[test]
fn host_keeps_its_key_until_rotation_then_handshakes_with_all_peers() {
    let peers = || vec![peer(2, &[20]), peer(3, &[30])];
    let mut state = State::default();
    state.converge_to(&desired(&[1], peers()));
    assert_eq!(diff(&desired(&[9, 1], peers()), None, &state), []);
    let steps = diff(&desired(&[9], peers()), None, &state);
    assert_eq!(steps[0], Step::SetPrivateKey(key(9)));
    let initiated = steps.iter().filter(|step| match step {
        Step::SetPeer(peer) => peer.initiate_handshake,
        _ => false,
    });
    assert_eq!(initiated.count(), 2);
}

#[test]
fn observed_peer_address_holds_until_a_move_is_announced() {
    let mut state = State::default();
    let before = desired(&[1], vec![peer(2, &[20])]);
    state.converge_to(&before);
    state.complete_handshake(20);
    let roamed = "198.51.100.1:7".parse().unwrap();
    let known = state.peers.get_mut(&key(20).public()).unwrap();
    known.endpoint = Some(roamed);
    assert_eq!(diff(&before, Some(&before), &state), []);
    let mut moved = before.clone();
    moved.peers[0].endpoint.set_port(99);
    let steps = diff(&moved, Some(&before), &state);
    state.apply(&steps);
    let known = &state.peers[&key(20).public()];
    assert_eq!(known.endpoint, Some(moved.peers[0].endpoint.into()));
}

fn any_desired() -> impl Strategy<Value = DesiredTunnel> {
    // Each key belongs to only one peer.
    let keys = |peer: u8| vec(0..4_u8, 0..3).prop_map(move |it| (peer, it));
    (vec(1..5_u8, 0..3), keys(1), keys(2), keys(3)).prop_map(|(own, a, b, c)| {
        let peers = [a, b, c].into_iter().filter(|(_, keys)| !keys.is_empty());
        let peers = peers.map(|(number, mut keys)| {
            keys.dedup();
            let keys: Vec<u8> = keys.iter().map(|it| 10 * number + it).collect();
            peer(number + 1, &keys)
        });
        desired(&own, peers.collect())
    })
}

proptest! {
    #[test]
    fn diff_converges_in_one_pass_and_routes_every_peer(
        before in any_desired(),
        handshaken in vec(any::<bool>(), 12),
        after in any_desired(),
    ) {
        let mut state = State::default();
        state.converge_to(&before);
        for (known, handshaken) in state.peers.values_mut().zip(handshaken) {
            known.has_handshake = handshaken;
        }
        let steps = diff(&after, Some(&before), &state);
        state.apply(&steps);
        prop_assert_eq!(diff(&after, Some(&after), &state), []);
        for peer in &after.peers {
            let key_for_address = state.key_for_address(peer.address);
            prop_assert!(key_for_address.is_some_and(|key| peer.keys.contains(&key)));
        }
        let known = after.peers.iter().flat_map(|peer| &peer.keys);
        prop_assert!(state.peers.keys().all(|key| known.clone().any(|it| it == key)));
    }
}
