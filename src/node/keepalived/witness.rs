//! Detects two candidates that both hold an address because they do not receive each other's
//! advertisements.
//!
//! Neither of them can detect that, but a third that receives both can, without a leader. Once it has
//! taken the address, both receive its higher priority and release the address.

use std::collections::btree_map::{BTreeMap, Entry};
use std::io;
use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};
use tokio::time::Instant;

use crate::Instance;

const VRRP: i32 = 112;
/// Changes of the sender that show two holders. They take 2 s, while a move causes only a few.
/// Advertisements are counted instead of seconds, so that a stalled daemon cannot misjudge.
const CHANGES_MIN: u32 = 40;
/// Advertisements in a row from one sender that show a single holder.
const REPEATS_MIN: u32 = 10;
/// A node that has taken over returns to its priority after this long without advertisements, so
/// that another can take over from it. The other witnesses must have done so before.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Limit on the packets that one check reads from a socket.
const PACKETS_MAX: usize = 1_024;
/// The longest IPv4 header, and the start of an advertisement.
const PACKET_BYTES: usize = 64;

/// Reads copies of the advertisements that keepalived receives.
#[derive(Debug, Default)]
pub struct Witness {
    /// By whether they are for IPv6.
    sockets: BTreeMap<bool, UdpSocket>,
    senders: BTreeMap<IpAddr, Senders>,
}

/// The recent senders of advertisements for one address.
#[derive(Debug, Default)]
struct Senders {
    last: Option<IpAddr>,
    received_at: Option<Instant>,
    changes: u32,
    repeats: u32,
}

impl Witness {
    /// Reads what has arrived, and returns whether this node should outrank its equals. That stays so
    /// while it holds the address and another node advertises it, or the witnesses would take it in turns.
    pub fn should_take_over(&mut self, instances: &[Instance], held: &[IpAddr]) -> bool {
        let instances = Vec::from_iter(instances.iter().filter(|it| it.peers.len() >= 2));
        for is_ipv6 in [false, true] {
            if instances.iter().all(|it| it.address.is_ipv6() != is_ipv6) {
                self.sockets.remove(&is_ipv6);
                continue;
            }
            let mut packet = [0; PACKET_BYTES];
            for _ in 0..PACKETS_MAX {
                let Ok((length, from)) = self.receive(is_ipv6, &mut packet) else {
                    break;
                };
                self.record(&instances, held, from, &packet[..length]);
            }
        }
        self.senders
            .retain(|_, it| it.received_at.is_some_and(|at| at.elapsed() < IDLE_TIMEOUT));
        self.senders.values().any(|it| it.changes >= CHANGES_MIN)
    }

    fn receive(&mut self, is_ipv6: bool, packet: &mut [u8]) -> io::Result<(usize, IpAddr)> {
        let socket = match self.sockets.entry(is_ipv6) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(open(is_ipv6).inspect_err(|error| {
                tracing::debug!(%error, "cannot listen to VRRP advertisements");
            })?),
        };
        let (length, from) = socket.recv_from(packet)?;
        Ok((length, from.ip()))
    }

    fn record(&mut self, instances: &[&Instance], held: &[IpAddr], from: IpAddr, packet: &[u8]) {
        let Some(instance) = instances.iter().find(|it| advertises(it, from, packet)) else {
            return;
        };
        let senders = self.senders.entry(instance.address).or_default();
        senders.received_at = Some(Instant::now());
        if held.contains(&instance.address) {
            return;
        }
        if senders.last.replace(from) == Some(from) {
            senders.repeats = senders.repeats.saturating_add(1);
        } else {
            senders.repeats = 0;
            senders.changes = senders.changes.saturating_add(1);
            if senders.changes == CHANGES_MIN {
                let address = instance.address;
                tracing::warn!(%address, "several nodes hold a floating IP address; claiming it");
            }
        }
        if senders.repeats >= REPEATS_MIN {
            senders.changes = 0;
        }
    }
}

fn open(is_ipv6: bool) -> io::Result<UdpSocket> {
    let domain = if is_ipv6 { Domain::IPV6 } else { Domain::IPV4 };
    let kind = Type::from(nix::libc::SOCK_RAW);
    let socket = Socket::new(domain, kind, Some(Protocol::from(VRRP)))?;
    socket.set_nonblocking(true)?;
    // A raw socket receives datagrams like a UDP socket.
    Ok(socket.into())
}

/// Returns whether `packet` is another candidate's advertisement for `instance`. The kernel passes on
/// the header of IPv4, but not that of IPv6.
fn advertises(instance: &Instance, from: IpAddr, packet: &[u8]) -> bool {
    let header = match packet.first() {
        Some(first) if from.is_ipv4() => usize::from(first & 0x0f) * 4,
        _ => 0,
    };
    instance.peers.contains(&from)
        && packet.get(header + 1) == Some(&instance.router_id)
        && (!instance.checks_ttl() || packet.get(8) == Some(&u8::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUTER_ID: u8 = 51;

    fn host(number: u8) -> IpAddr {
        [192, 0, 2, number].into()
    }

    /// Returns whether node 1 takes over after 3 s of advertisements from each of `senders`.
    fn takes_over_after(witness: &mut Witness, senders: &[u8], held: &[IpAddr], ttl: u8) -> bool {
        let instance = Instance {
            address: host(10),
            router_id: ROUTER_ID,
            device: "eth0".to_owned(),
            source: host(1),
            peers: vec![host(2), host(3)],
            rank: 0,
            is_routed: false,
        };
        let mut packet = [0; 28];
        packet[0] = 0x45;
        packet[8] = ttl;
        packet[21] = ROUTER_ID;
        for sender in senders.repeat(30) {
            witness.record(&[&instance], held, host(sender), &packet);
        }
        witness.should_take_over(&[instance], held)
    }

    #[test]
    fn a_node_takes_over_from_two_holders_until_another_holds_alone() {
        let mut witness = Witness::default();
        assert!(takes_over_after(&mut witness, &[2, 3], &[], 255));
        // One of them receives no advertisements.
        assert!(takes_over_after(&mut witness, &[2], &[host(10)], 255));
        assert!(!takes_over_after(&mut witness, &[3], &[], 255));
    }

    #[test]
    fn a_sole_holder_returns_to_its_priority() {
        let mut witness = Witness::default();
        assert!(takes_over_after(&mut witness, &[2, 3], &[], 255));
        witness.senders.get_mut(&host(10)).unwrap().received_at =
            Some(Instant::now() - IDLE_TIMEOUT);
        assert!(!takes_over_after(&mut witness, &[], &[host(10)], 255));
    }

    #[test]
    fn moves_and_foreign_packets_cause_no_takeover() {
        let mut witness = Witness::default();
        for holder in [2, 3].repeat(50) {
            assert!(!takes_over_after(&mut witness, &[holder], &[], 255));
        }
        assert!(!takes_over_after(&mut witness, &[2, 4], &[], 255));
        assert!(!takes_over_after(&mut witness, &[2, 3], &[], 254));
    }
}
