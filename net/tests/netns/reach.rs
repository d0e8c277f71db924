//! Probes that check whether a destination can be reached, many at a time.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use net::overlay::mac_of;
use socket2::{Domain, Protocol, Socket, Type};

use crate::lab::{WAIT_LIMIT, enter, inside};

/// How long one attempt waits for an answer.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(400);
/// How long a destination that should be closed is tried.
const CLOSED_PROBE_TIME: Duration = Duration::from_millis(1200);
/// A query for the address of `a.`.
const QUERY: &[u8] = b"\0\x01\x01\0\0\x01\0\0\0\0\0\0\x01a\0\0\x01\0\x01";

static TOKENS: AtomicU64 = AtomicU64::new(0);
/// The tokens that reached any [`start_sink`]. A leak in one direction shows here.
static DELIVERED: LazyLock<Mutex<BTreeSet<Vec<u8>>>> = LazyLock::new(Mutex::default);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Tcp,
    /// A TCP connection on which the server sends something. A relay accepts any connection.
    Greeting,
    /// To a [`start_sink`].
    Udp,
    /// A DNS query over UDP.
    Dns,
    /// Needs `net.ipv4.ping_group_range`.
    Ping,
    /// A VXLAN packet of VNI 4097 that carries a datagram for the sink at port
    /// 8080 of the address with this last byte in `10.0.1.0/24`.
    Vxlan(u8),
}

#[derive(Debug, Clone)]
pub(crate) struct Probe {
    pub(crate) name: String,
    pub(crate) netns: String,
    /// The source address, if not the one that the route gives.
    pub(crate) from: Option<IpAddr>,
    pub(crate) kind: Kind,
    pub(crate) to: SocketAddr,
    pub(crate) is_open: bool,
}

/// A UDP server that records what it receives and sends it back.
pub(crate) fn start_sink(netns: &str, address: &str, port: u16) {
    let socket = inside(netns, || UdpSocket::bind((address, port)).unwrap());
    thread::spawn(move || {
        let mut datagram = [0; 100];
        while let Ok((length, client)) = socket.recv_from(&mut datagram) {
            let token = &datagram[..length];
            DELIVERED.lock().unwrap().insert(token.to_vec());
            let _ = socket.send_to(token, client);
        }
    });
}

/// Asserts that every probe finds what it expects. The open ones go first, so
/// that no closed one passes because a neighbour was not resolved yet.
pub(crate) fn check(probes: &[Probe]) {
    let mut wrong = Vec::new();
    for is_open in [true, false] {
        thread::scope(|scope| {
            let probes = probes.iter().filter(|it| it.is_open == is_open);
            let running = probes.map(|probe| (probe, scope.spawn(|| probe.run())));
            for (probe, thread) in running.collect::<Vec<_>>() {
                if thread.join().unwrap() != is_open {
                    let state = if is_open { "closed" } else { "open" };
                    let Probe { name, kind, to, .. } = probe;
                    wrong.push(format!("{name}: {kind:?} to {to} is {state}"));
                }
            }
        });
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

impl Probe {
    pub(crate) fn new(netns: &str, kind: Kind, to: impl Into<SocketAddr>, is_open: bool) -> Self {
        Self {
            name: netns.to_owned(),
            netns: netns.to_owned(),
            from: None,
            kind,
            to: to.into(),
            is_open,
        }
    }

    fn run(&self) -> bool {
        enter(&self.netns);
        let token = TOKENS.fetch_add(1, Ordering::Relaxed).to_be_bytes();
        let end = Instant::now()
            + if self.is_open {
                WAIT_LIMIT
            } else {
                CLOSED_PROBE_TIME
            };
        // An open UDP port must answer too. An injected packet has no way back.
        let is_delivery_enough = !self.is_open || matches!(self.kind, Kind::Vxlan(_));
        while Instant::now() < end {
            let next = Instant::now() + ATTEMPT_TIMEOUT;
            if self.is_answered(&token) {
                return true;
            }
            thread::sleep(next.saturating_duration_since(Instant::now()));
            if is_delivery_enough && DELIVERED.lock().unwrap().contains(&token[..]) {
                return true;
            }
        }
        false
    }

    fn is_answered(&self, token: &[u8]) -> bool {
        let (protocol, message) = match (self.kind, self.to) {
            (Kind::Tcp, _) => return TcpStream::connect_timeout(&self.to, ATTEMPT_TIMEOUT).is_ok(),
            (Kind::Greeting, _) => {
                let stream = TcpStream::connect_timeout(&self.to, ATTEMPT_TIMEOUT);
                return stream.is_ok_and(|stream| {
                    stream.set_read_timeout(Some(ATTEMPT_TIMEOUT)).unwrap();
                    stream.peek(&mut [0]).is_ok_and(|length| length > 0)
                });
            }
            (Kind::Udp, _) => (Protocol::UDP, token.to_vec()),
            (Kind::Dns, _) => (Protocol::UDP, QUERY.to_vec()),
            (Kind::Vxlan(last), _) => (Protocol::UDP, encapsulated(last, token)),
            (Kind::Ping, SocketAddr::V4(_)) => (Protocol::ICMPV4, vec![8, 0, 0, 0, 0, 0, 0, 1]),
            (Kind::Ping, SocketAddr::V6(_)) => (Protocol::ICMPV6, vec![128, 0, 0, 0, 0, 0, 0, 1]),
        };
        let domain = Domain::for_address(self.to);
        let socket = Socket::new(domain, Type::DGRAM, Some(protocol)).unwrap();
        socket.set_broadcast(true).unwrap();
        socket.set_read_timeout(Some(ATTEMPT_TIMEOUT)).unwrap();
        if let Some(from) = self.from {
            socket.bind(&SocketAddr::from((from, 0)).into()).unwrap();
        }
        let socket = UdpSocket::from(socket);
        socket.send_to(&message, self.to).is_ok() && socket.recv(&mut [0; 600]).is_ok()
    }
}

fn encapsulated(last: u8, payload: &[u8]) -> Vec<u8> {
    let from = Ipv4Addr::new(10, 0, 1, 77);
    let to = Ipv4Addr::new(10, 0, 1, last);
    let length = u8::try_from(payload.len()).unwrap();
    let fields = [0x45, 0, 0, 28 + length, 0, 0, 0, 0, 64, 17, 0, 0];
    let mut header = [&fields[..], &from.octets(), &to.octets()].concat();
    let words = header
        .chunks(2)
        .map(|it| u32::from(it[0]) << 8 | u32::from(it[1]));
    let sum: u32 = words.sum();
    let checksum = !u16::try_from((sum & 0xffff) + (sum >> 16)).unwrap();
    header[10..12].copy_from_slice(&checksum.to_be_bytes());
    let mac = |address| {
        let text = mac_of(address).to_string();
        let bytes = text.split(':').map(|it| u8::from_str_radix(it, 16));
        bytes.collect::<Result<Vec<u8>, _>>().unwrap()
    };
    let vxlan = [8, 0, 0, 0, 0, 0x10, 0x01, 0];
    let udp = [0x1f, 0x90, 0x1f, 0x90, 0, 8 + length, 0, 0];
    [
        &vxlan[..],
        &mac(to),
        &mac(from),
        &[8, 0],
        &header,
        &udp,
        payload,
    ]
    .concat()
}
