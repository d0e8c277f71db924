//! Detection of new clients of a container, even while its processes are frozen.
//!
//! Each interface of the container's network namespace gets a packet socket, whose filter passes
//! the first packet of a TCP connection, datagrams for the container's UDP servers, and SCTP. The
//! sockets only observe, and receive one byte of a packet. Replies to the container's own requests
//! do not pass.

use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::os::fd::AsRawFd as _;
use std::task::Poll;

use nix::ifaddrs::getifaddrs;
use nix::libc::ETH_P_ALL;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::bind;
use socket2::{Domain, Protocol, SockFilter, SockRef, Socket, Type};
use tokio::io::ReadBuf;
use tokio::net::UdpSocket;
use tokio::sync::oneshot;

use crate::inside::Inside;

/// Maximum number of UDP ports in a filter, whose size the kernel limits.
const UDP_PORTS_MAX: usize = 256;
/// More packets than a socket's buffer holds, so that steady traffic cannot keep a reader busy.
const DRAIN_MAX: usize = 16;

/// The packet sockets in one network namespace. They keep the namespace alive.
#[derive(Debug)]
pub struct Arrivals {
    /// tokio's type for UDP serves any socket that receives datagrams.
    taps: Vec<Tap<UdpSocket>>,
}

#[derive(Debug)]
struct Tap<S> {
    socket: S,
    is_loopback: bool,
}

impl Arrivals {
    /// Begins to observe a namespace whose servers have these UDP ports.
    pub async fn observe(namespace: Inside, udp_ports: BTreeSet<u16>) -> io::Result<Self> {
        let (sender, opened) = oneshot::channel();
        namespace.spawn("arrivals", move |entered| {
            // The caller may have stopped waiting.
            drop(sender.send(entered.and_then(|()| open_taps(&udp_ports))));
        })?;
        let mut taps = Vec::new();
        for tap in opened.await.map_err(io::Error::other)?? {
            taps.push(Tap {
                socket: UdpSocket::from_std(tap.socket.into())?,
                is_loopback: tap.is_loopback,
            });
        }
        Ok(Self { taps })
    }

    pub fn set_udp_ports(&self, udp_ports: &BTreeSet<u16>) -> io::Result<()> {
        for tap in &self.taps {
            let socket = SockRef::from(&tap.socket);
            socket.attach_filter(&filter(udp_ports, tap.is_loopback))?;
        }
        Ok(())
    }

    /// Forgets the packets so far, and returns whether one came from outside the namespace. Those
    /// from inside, such as probes, do not show that the container has clients.
    pub fn take_external(&self) -> bool {
        let mut has_external = false;
        for tap in &self.taps {
            // tokio may not know of the latest packet yet, so ask the kernel.
            let socket = SockRef::from(&tap.socket);
            let reads = (0..DRAIN_MAX).take_while(|_| (&*socket).read(&mut [0]).is_ok());
            has_external |= reads.count() > 0 && !tap.is_loopback;
        }
        has_external
    }

    /// Waits for a packet from outside or inside. A frozen container sends none to itself, so one
    /// from inside belongs to a forwarded port. Cancel safe.
    pub async fn next(&self) {
        std::future::poll_fn(|context| {
            for tap in &self.taps {
                // An error counts too, because the socket may miss packets from then on.
                let received = tap.socket.poll_recv(context, &mut ReadBuf::new(&mut [0]));
                if received.is_ready() {
                    return Poll::Ready(());
                }
            }
            Poll::Pending
        })
        .await;
    }
}

impl Drop for Arrivals {
    /// Closing a packet socket blocks for tens of milliseconds, so another thread does it.
    fn drop(&mut self) {
        let taps = self.taps.drain(..);
        let sockets: Vec<_> = taps.map(|it| it.socket.into_std()).collect();
        // If no thread can be created, they are closed here.
        drop(std::thread::Builder::new().spawn(move || drop(sockets)));
    }
}

/// Opens a socket for each interface of the calling thread's namespace. One socket for all of them
/// would be visited by every packet of the host.
fn open_taps(udp_ports: &BTreeSet<u16>) -> io::Result<Vec<Tap<Socket>>> {
    let all_protocols = Protocol::from(i32::from((ETH_P_ALL as u16).to_be()));
    let mut taps = Vec::new();
    for interface in getifaddrs()?.filter(|it| it.flags.contains(InterfaceFlags::IFF_UP)) {
        let Some(link) = interface.address.as_ref().and_then(|it| it.as_link_addr()) else {
            continue;
        };
        let is_loopback = interface.flags.contains(InterfaceFlags::IFF_LOOPBACK);
        let socket = Socket::new(Domain::PACKET, Type::DGRAM, Some(all_protocols))?;
        socket.attach_filter(&filter(udp_ports, is_loopback))?;
        // The kernel's minimum holds a few packets, and it drops the rest at no cost.
        socket.set_recv_buffer_size(0)?;
        socket.set_nonblocking(true)?;
        bind(socket.as_raw_fd(), link)?;
        taps.push(Tap {
            socket,
            is_loopback,
        });
    }
    Ok(taps)
}

/// Returns the classic BPF program for packets that begin with their IP header. On the loopback
/// interface it also passes data, because a connection from inside may stay open during a pause.
fn filter(udp_ports: &BTreeSet<u16>, is_loopback: bool) -> Vec<SockFilter> {
    // The instructions, from linux/filter.h.
    const LOAD_WORD: u16 = 0x20;
    const LOAD_BYTE: u16 = 0x30;
    const LOAD_HALF_AFTER_X: u16 = 0x48;
    const LOAD_BYTE_AFTER_X: u16 = 0x50;
    const SET_X: u16 = 0x01;
    const SET_X_TO_IPV4_HEADER_LENGTH: u16 = 0xb1;
    const AND: u16 = 0x54;
    const SKIP: u16 = 0x05;
    const IF_EQUAL: u16 = 0x15;
    const IF_ANY_BIT: u16 = 0x45;
    const RETURN: u16 = 0x06;
    // The offsets at which the kernel offers a packet's metadata.
    const ETHER_TYPE: u32 = 0xffff_f000;
    const PACKET_TYPE: u32 = 0xffff_f004;
    const TO_THIS_HOST: u32 = 0;
    const IPV4: u32 = 0x0800;
    const IPV6: u32 = 0x86dd;
    const TCP: u32 = 6;
    const UDP: u32 = 17;
    const SCTP: u32 = 132;
    const SYN: u32 = 0x02;
    const PSH: u32 = 0x08;
    const ACK: u32 = 0x10;

    let run = |code, value| SockFilter::new(code, 0, 0, value);
    let unless_equal_skip = |value, count| SockFilter::new(IF_EQUAL, 0, count, value);
    let accept_if = |test, value| [SockFilter::new(test, 0, 1, value), run(RETURN, 1)];
    let require = |value| [SockFilter::new(IF_EQUAL, 1, 0, value), run(RETURN, 0)];

    let mut program = vec![run(LOAD_WORD, PACKET_TYPE)];
    program.extend(require(TO_THIS_HOST));

    // Load the transport protocol, and the offset of its header into X.
    program.extend([
        run(LOAD_WORD, ETHER_TYPE),
        unless_equal_skip(IPV4, 3),
        run(SET_X_TO_IPV4_HEADER_LENGTH, 0),
        run(LOAD_BYTE, 9),
        run(SKIP, 4),
    ]);
    program.extend(require(IPV6));
    program.extend([run(SET_X, 40), run(LOAD_BYTE, 6)]);

    let mut tcp = vec![run(LOAD_BYTE_AFTER_X, 13)];
    if is_loopback {
        tcp.extend(accept_if(IF_ANY_BIT, PSH));
    }
    tcp.push(run(AND, SYN | ACK));
    tcp.extend(accept_if(IF_EQUAL, SYN));
    tcp.push(run(RETURN, 0));
    program.push(unless_equal_skip(TCP, tcp.len() as u8));
    program.extend(tcp);

    program.extend(accept_if(IF_EQUAL, SCTP));
    program.extend(require(UDP));
    program.push(run(LOAD_HALF_AFTER_X, 2));
    for port in udp_ports.iter().take(UDP_PORTS_MAX) {
        program.extend(accept_if(IF_EQUAL, u32::from(*port)));
    }
    program.push(run(RETURN, 0));
    program
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::net::{TcpListener, TcpStream, UdpSocket};
    use std::process::Command;

    use nix::sched::{CloneFlags, unshare};

    use super::*;

    /// Returns how many packets passed. A packet socket sees each one before its recipient does.
    fn passed(mut socket: &Socket) -> usize {
        std::iter::from_fn(|| socket.read(&mut [0]).ok()).count()
    }

    #[test]
    fn only_new_connections_and_datagrams_for_servers_pass() {
        let in_own_namespace = std::thread::spawn(|| {
            unshare(CloneFlags::CLONE_NEWNET).unwrap();
            let up = Command::new("ip")
                .args(["link", "set", "lo", "up"])
                .status();
            assert!(up.unwrap().success());
            let ports = BTreeSet::from([53]);
            let inside = open_taps(&ports).unwrap().remove(0).socket;
            let outside = open_taps(&ports).unwrap().remove(0).socket;
            outside.attach_filter(&filter(&ports, false)).unwrap();
            let counts = || [passed(&outside), passed(&inside)];

            for address in ["127.0.0.1", "::1"] {
                let listener = TcpListener::bind((address, 80)).unwrap();
                let mut client = TcpStream::connect((address, 80)).unwrap();
                let (mut server, _) = listener.accept().unwrap();
                assert_eq!(counts(), [1, 1], "a connection to {address}");
                client.write_all(b"x").unwrap();
                server.read_exact(&mut [0]).unwrap();
                assert_eq!(counts(), [0, 1], "data to {address}");
                for (port, expected) in [(53, 1), (54, 0)] {
                    let socket = UdpSocket::bind((address, port)).unwrap();
                    socket.send_to(b"x", (address, port)).unwrap();
                    socket.recv(&mut [0]).unwrap();
                    assert_eq!(counts(), [expected; 2], "UDP to {address} port {port}");
                }
            }
        });
        in_own_namespace.join().unwrap();
    }
}
