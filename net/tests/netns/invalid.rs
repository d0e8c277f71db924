//! Packets that conntrack calls invalid, and that the kernel therefore does not translate.

use std::io::Read as _;
use std::net::{IpAddr, SocketAddr};
use std::thread;
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};

use crate::lab::{WAIT, inside, ip, outer6};
use crate::site::{CLIENT, Site};

const PORT: u16 = 8000;
const SYN: u8 = 0x02;
/// Conntrack picks up no connection at its end, so these flags make a segment invalid.
const FIN_ACK: u8 = 0x11;
const TIMEOUT: Duration = Duration::from_millis(500);

/// A segment's way, and the namespace that watches for it or for the reset that answers it.
struct Way<'a> {
    name: &'a str,
    sender: &'a str,
    from: IpAddr,
    to: IpAddr,
    watcher: &'a str,
    passes_invalid: bool,
}

impl Way<'_> {
    fn is_seen(&self, port: u16, flags: u8) -> bool {
        let to = SocketAddr::new(self.to, 0);
        let open = || Socket::new(Domain::for_address(to), Type::RAW, Some(Protocol::TCP)).unwrap();
        let mut watcher = inside(self.watcher, open);
        watcher.set_read_timeout(Some(TIMEOUT)).unwrap();
        let sender = inside(self.sender, open);
        sender.bind(&SocketAddr::new(self.from, 0).into()).unwrap();
        sender
            .send_to(&self.segment(port, flags), &to.into())
            .unwrap();
        let mut packet = [0; 200];
        // Only IPv4 sockets show the IP header.
        let start = if to.is_ipv4() { 20 } else { 0 };
        while watcher.read(&mut packet).is_ok() {
            if packet[start..start + 4]
                .chunks(2)
                .any(|it| it == port.to_be_bytes())
            {
                return true;
            }
        }
        false
    }

    fn segment(&self, port: u16, flags: u8) -> Vec<u8> {
        let octets = |address| match address {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        };
        let mut segment = [port.to_be_bytes(), PORT.to_be_bytes()].concat();
        segment.extend([0, 0, 0, 1, 0, 0, 0, 1, 0x50, flags, 1, 0, 0, 0, 0, 0]);
        let pseudo_header = [octets(self.from), octets(self.to), vec![0, 6, 0, 20]].concat();
        let words = pseudo_header.chunks(2).chain(segment.chunks(2));
        let sum: u32 = words
            .map(|it| u32::from(it[0]) << 8 | u32::from(it[1]))
            .sum();
        let checksum = !u16::try_from(sum % 0xffff).unwrap();
        segment[16..18].copy_from_slice(&checksum.to_be_bytes());
        segment
    }
}

#[test]
fn invalid_segments_reach_no_client_and_cause_no_reset() {
    let mut site = Site::dual();
    let vips = [site.vip(&[21])];
    let ports = [site.port(PORT, &[21])];
    for host in 0..3 {
        let mut desired = site.desired(host, &vips, &ports);
        desired.balance.host_access = true;
        let local = site.overlay.containers.iter().filter(|(_, at)| *at == host);
        let callers = local.map(|(last, _)| (site.overlay.ip(*last), vec!["net1".to_owned()]));
        desired.dns.callers = callers.collect();
        site.lab.hosts[host].apply(desired);
    }
    let on_overlay = |last| [site.overlay.ip(last).into(), site.overlay.ip6(last).into()];
    let [client, router, backend] = [0, 1, 2].map(|it| site.containers[it].as_str());
    // As with direct server return, the host of this container sees only the packets to the address.
    let floating: [IpAddr; 2] = on_overlay(200);
    ip(router, &format!("addr add {}/24 dev eth0", floating[0]));
    ip(
        router,
        &format!("addr add {}/64 dev eth0 nodad", floating[1]),
    );
    let outside = site.lab.outside();
    let external = [CLIENT.parse().unwrap(), outer6(99).into()];
    let node = [
        site.lab.hosts[0].address.into(),
        site.lab.hosts[0].address6.into(),
    ];
    let cases = [
        (
            "a reply to a container",
            backend,
            on_overlay(21),
            on_overlay(11),
            client,
            false,
        ),
        (
            "a reply to a client",
            backend,
            on_overlay(21),
            external,
            &outside,
            false,
        ),
        (
            "a reply to a host",
            backend,
            on_overlay(21),
            on_overlay(2),
            backend,
            false,
        ),
        (
            "a request to a VIP",
            client,
            on_overlay(11),
            on_overlay(100),
            client,
            false,
        ),
        (
            "a request to a port",
            &outside,
            external,
            node,
            &outside,
            false,
        ),
        (
            "one-way traffic",
            backend,
            on_overlay(21),
            floating,
            router,
            true,
        ),
    ];
    thread::scope(|scope| {
        for (number, (name, sender, from, to, watcher, passes_invalid)) in (0..).zip(cases) {
            for (from, to) in from.into_iter().zip(to) {
                let way = Way {
                    name,
                    sender,
                    from,
                    to,
                    watcher,
                    passes_invalid,
                };
                scope.spawn(move || {
                    WAIT.block_until(name, || way.is_seen(2000 + number, SYN));
                    let is_seen = way.is_seen(3000 + number, FIN_ACK);
                    assert_eq!(is_seen, way.passes_invalid, "{} at {to}", way.name);
                });
            }
        }
    });
}
