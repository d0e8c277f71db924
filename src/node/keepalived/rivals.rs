//! Decides whether a node that has lost most nodes gives up an address.
//!
//! It cannot tell a cut from a failure of the others, so it asks the subnet by ARP, which passes IP firewalls.
//!
//! 1. It gives the address up only if another machine has it too, and stays away while one has it.
//! 2. That machine may follow the same rule, so the one with the higher MAC address waits longer.

use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use nix::ifaddrs::getifaddrs;
use nix::sys::socket::bind;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::time::Instant;

use crate::Instance;

/// The shortest time between two requests. Rounds are counted instead of seconds, so that a stalled
/// daemon cannot misjudge.
const ROUND: Duration = Duration::from_millis(200);
/// Rounds with two holders after which the lower and the higher MAC address yield. A move takes fewer.
const LOWER_YIELDS_AFTER: u32 = 3;
const HIGHER_YIELDS_AFTER: u32 = 12;
/// Rounds without an answer that show that no other machine has the address. Longer than a failover.
const UNANSWERED_MAX: u32 = 6;
/// Limit on the frames that one round reads.
const FRAMES_MAX: usize = 1_024;
const ETHER_TYPE: u16 = 0x0806;
/// The type of the frame, and the types and lengths of Ethernet and IPv4 addresses.
const ARP_HEADER: [u8; 8] = [8, 6, 0, 1, 8, 0, 6, 4];
const FRAME_BYTES: usize = 42;

type Mac = [u8; 6];

/// Watches for other holders of the IPv4 addresses.
#[derive(Debug, Default)]
pub struct Rivals {
    watched: BTreeMap<Ipv4Addr, Watch>,
}

#[derive(Debug)]
struct Watch {
    socket: Socket,
    mac: Mac,
    next_round: Instant,
    contest: Contest,
}

#[derive(Debug, Default)]
struct Contest {
    disputed: u32,
    unanswered: u32,
    has_yielded: bool,
}

impl Rivals {
    /// Removes the instances whose addresses this node leaves to another machine. It must be called
    /// a few times a second.
    pub fn retain_undisputed(&mut self, instances: &mut Vec<Instance>, held: &[IpAddr]) {
        self.watched
            .retain(|address, _| instances.iter().any(|it| it.address == *address));
        instances.retain(|instance| match instance.address {
            // A provider's network may answer for every address.
            IpAddr::V4(address) if !instance.is_routed => {
                !self.yields(address, &instance.device, held.contains(&instance.address))
            }
            _ => true,
        });
    }

    fn yields(&mut self, address: Ipv4Addr, device: &str, is_held: bool) -> bool {
        let known = self.watched.remove(&address);
        match known.map_or_else(|| Watch::open(device), Ok) {
            Ok(mut watch) => {
                watch.advance(address, is_held);
                let has_yielded = watch.contest.has_yielded;
                self.watched.insert(address, watch);
                has_yielded
            }
            Err(error) => {
                tracing::debug!(%error, device, "cannot ask for other holders of an address");
                false
            }
        }
    }
}

impl Watch {
    fn open(device: &str) -> io::Result<Self> {
        let mut interfaces = getifaddrs()?.filter(|it| it.interface_name == device);
        let link = interfaces.find_map(|it| it.address?.as_link_addr().copied());
        let link = link.ok_or(io::ErrorKind::NotFound)?;
        let protocol = Protocol::from(i32::from(ETHER_TYPE.to_be()));
        let domain = Domain::from(nix::libc::AF_PACKET);
        let socket = Socket::new(domain, Type::from(nix::libc::SOCK_RAW), Some(protocol))?;
        socket.set_nonblocking(true)?;
        bind(socket.as_raw_fd(), &link)?;
        Ok(Self {
            socket,
            mac: link.addr().unwrap_or_default(),
            next_round: Instant::now(),
            contest: Contest::default(),
        })
    }

    /// Reads the answers to the last request, and sends the next.
    fn advance(&mut self, address: Ipv4Addr, is_held: bool) {
        if Instant::now() < self.next_round {
            return;
        }
        self.next_round = Instant::now() + ROUND;
        let mut rival = None;
        let mut frame = [0; FRAME_BYTES];
        for _ in 0..FRAMES_MAX {
            let Ok(length) = self.socket.read(&mut frame) else {
                break;
            };
            let holder = holder_in(&frame[..length], address);
            rival = rival.max(holder.filter(|it| *it != self.mac));
        }
        self.contest.record(self.mac, rival, is_held);
        if let Err(error) = self.socket.send(&request(self.mac, address)) {
            tracing::debug!(%error, %address, "cannot send an ARP request");
        }
    }
}

impl Contest {
    fn record(&mut self, own: Mac, rival: Option<Mac>, is_held: bool) {
        let Some(rival) = rival else {
            self.unanswered += 1;
            if self.unanswered >= UNANSWERED_MAX {
                *self = Self::default();
            }
            return;
        };
        self.unanswered = 0;
        self.disputed = if is_held {
            self.disputed.saturating_add(1)
        } else {
            0
        };
        let limit = if own < rival {
            LOWER_YIELDS_AFTER
        } else {
            HIGHER_YIELDS_AFTER
        };
        self.has_yielded |= self.disputed >= limit;
    }
}

/// Returns a request without a sender's address, which changes no neighbour's cache.
fn request(own: Mac, address: Ipv4Addr) -> Vec<u8> {
    let mut frame = vec![u8::MAX; 6];
    frame.extend(own);
    frame.extend(ARP_HEADER);
    frame.extend([0, 1]);
    frame.extend(own);
    frame.extend([0; 10]);
    frame.extend(address.octets());
    frame
}

/// Returns the sender of a reply or an announcement that has `address`.
fn holder_in(frame: &[u8], address: Ipv4Addr) -> Option<Mac> {
    let mac = frame.get(22..28)?.try_into().ok()?;
    (*frame.get(12..20)? == ARP_HEADER && *frame.get(28..32)? == address.octets()).then_some(mac)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns which nodes hold the address after each round. Those in `firm` have not lost most nodes.
    fn rounds(mut holds: Vec<bool>, firm: &[usize]) -> Vec<Vec<bool>> {
        let mac = |node: usize| [u8::try_from(node).unwrap(); 6];
        let mut contests = Vec::from_iter(holds.iter().map(|_| Contest::default()));
        let mut history = Vec::new();
        for _ in 0..3 * HIGHER_YIELDS_AFTER {
            let before = holds.clone();
            for (node, contest) in contests.iter_mut().enumerate() {
                let others = (0..before.len()).filter(|it| *it != node && before[*it]);
                contest.record(mac(node), others.map(mac).max(), before[node]);
                holds[node] = firm.contains(&node) || !contest.has_yielded;
            }
            history.push(holds.clone());
        }
        history
    }

    #[test]
    fn exactly_one_node_keeps_the_address_and_it_is_never_unheld() {
        for (firm, expected) in [
            (&[][..], &[true][..]),
            (&[0], &[true, false]),
            (&[1], &[false, true]),
            (&[], &[false, false, true]),
        ] {
            let history = rounds(vec![true; expected.len()], firm);
            assert!(history.iter().all(|it| it.contains(&true)), "{history:?}");
            assert_eq!(history.last().unwrap(), expected);
        }
    }

    #[test]
    fn only_a_holder_yields_and_it_returns_once_its_rival_is_gone() {
        let mut contest = Contest::default();
        for is_held in [false, true] {
            for _ in 0..HIGHER_YIELDS_AFTER {
                contest.record([2; 6], Some([1; 6]), is_held);
            }
            assert_eq!(contest.has_yielded, is_held);
        }
        for _ in 0..UNANSWERED_MAX {
            assert!(contest.has_yielded);
            contest.record([2; 6], None, false);
        }
        assert!(!contest.has_yielded);
    }

    #[test]
    fn only_a_whole_frame_from_the_address_names_a_holder() {
        let address = Ipv4Addr::new(192, 0, 2, 10);
        let mut frame = request([2; 6], address);
        assert_eq!(frame.len(), FRAME_BYTES);
        assert_eq!(holder_in(&frame, address), None);
        frame[28..32].copy_from_slice(&address.octets());
        for length in 0..=FRAME_BYTES {
            let expected = (length >= 32).then_some([2; 6]);
            assert_eq!(holder_in(&frame[..length], address), expected);
        }
    }
}
