//! An echo server and its client, over TCP and UDP.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::container::Netns;

/// The port of echo servers in containers.
pub(super) const PORT: u16 = 7000;
/// The time that a client waits for a connection, and for the reply.
const TIMEOUT: Duration = Duration::from_millis(1500);
/// The pause of a server that has nothing to read.
const IDLE: Duration = Duration::from_millis(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Tcp,
    Udp,
}

/// A thread that calls a non-blocking function until this is dropped.
pub(super) struct Poller {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Poller {
    /// `poll` returns whether it found work.
    pub(super) fn start(mut poll: impl FnMut() -> bool + Send + 'static) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                if !poll() {
                    thread::sleep(IDLE);
                }
            }
        });
        Self {
            stop,
            thread: Some(thread),
        }
    }
}

impl Drop for Poller {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Answers each message with the message and the sender's address, until it is dropped.
pub(super) struct Server {
    received: Arc<Mutex<BTreeSet<String>>>,
    _pollers: [Poller; 2],
}

impl Server {
    /// Listens on both protocols. `[::]` covers IPv4 too.
    pub(super) fn start(netns: &impl Netns, address: impl Into<IpAddr>, port: u16) -> Result<Self> {
        let address = SocketAddr::new(address.into(), port);
        let (tcp, udp) = netns
            .enter(|| Ok((TcpListener::bind(address)?, UdpSocket::bind(address)?)))
            .with_context(|| format!("listen on {address}"))?;
        tcp.set_nonblocking(true)?;
        udp.set_nonblocking(true)?;
        let received = Arc::new(Mutex::new(BTreeSet::new()));
        let log = Arc::clone(&received);
        let reply = move |message: &[u8], from: SocketAddr| {
            let message = String::from_utf8_lossy(message).into_owned();
            let reply = format!("{message} {}", from.ip().to_canonical());
            log.lock().unwrap().insert(message);
            reply
        };
        let reply_udp = reply.clone();
        let mut segment = [0; 512];
        let mut datagram = [0; 512];
        let tcp = Poller::start(move || {
            let Ok((mut stream, from)) = tcp.accept() else {
                return false;
            };
            let timeout = stream.set_read_timeout(Some(TIMEOUT));
            if let Ok(length) = timeout.and_then(|()| stream.read(&mut segment)) {
                let _ = stream.write_all(reply(&segment[..length], from).as_bytes());
            }
            true
        });
        let udp = Poller::start(move || {
            let Ok((length, from)) = udp.recv_from(&mut datagram) else {
                return false;
            };
            let _ = udp.send_to(reply_udp(&datagram[..length], from).as_bytes(), from);
            true
        });
        Ok(Self {
            received,
            _pollers: [tcp, udp],
        })
    }

    /// Whether `message` arrived, even if its reply was lost.
    pub(super) fn received(&self, message: &str) -> bool {
        self.received.lock().unwrap().contains(message)
    }
}

/// Sends `message` to an echo server, and returns the source address that the server saw.
pub(super) fn exchange(protocol: Protocol, to: SocketAddr, message: &str) -> Result<IpAddr> {
    let mut reply = Vec::new();
    match protocol {
        Protocol::Tcp => {
            let mut stream = connect(to)?;
            stream.write_all(message.as_bytes())?;
            stream.read_to_end(&mut reply)?;
        }
        Protocol::Udp => reply = request(to, message.as_bytes(), TIMEOUT)?,
    }
    let reply = String::from_utf8_lossy(&reply);
    let source = reply.strip_prefix(message);
    let source = source.and_then(|source| source.trim().parse().ok());
    source.with_context(|| format!("unexpected reply {reply:?}"))
}

/// A TCP connection whose reads time out.
pub(super) fn connect(to: SocketAddr) -> Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&to, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

/// Sends one datagram and returns the socket.
pub(super) fn send(to: SocketAddr, message: &[u8]) -> Result<UdpSocket> {
    let any: IpAddr = match to {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    // Not connected: a server on a wildcard address may reply from another of its addresses.
    let socket = UdpSocket::bind((any, 0))?;
    socket.send_to(message, to)?;
    Ok(socket)
}

/// Sends one datagram and returns the reply.
pub(super) fn request(to: SocketAddr, message: &[u8], timeout: Duration) -> Result<Vec<u8>> {
    let socket = send(to, message)?;
    socket.set_read_timeout(Some(timeout))?;
    let mut reply = [0; 1500];
    let length = socket.recv(&mut reply).context("no reply")?;
    Ok(reply[..length].to_vec())
}
