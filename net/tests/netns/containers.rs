//! Stand-ins for container workloads: small servers that report their name and the client's
//! address, and their clients.

use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use socket2::{Domain, SockRef, Socket, Type};

use crate::lab::{WAIT, enter, inside};

/// A timeout that only unanswered requests reach.
const DEADLINE: Duration = Duration::from_secs(5);

/// A TCP server that sends each client `NAME ADDRESS`: its own name and the client's address as it
/// sees it. Stops when dropped.
pub(crate) struct Server {
    listener: TcpListener,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    pub(crate) fn start(netns: &str, port: u16, name: &str) -> Self {
        let listener = inside(netns, || TcpListener::bind(("::", port)).unwrap());
        let accepting = listener.try_clone().unwrap();
        let name = name.to_owned();
        let thread = thread::spawn(move || {
            while let Ok((mut client, address)) = accepting.accept() {
                let _ = write!(client, "{name} {}", address.ip().to_canonical());
            }
        });
        Self {
            listener,
            thread: Some(thread),
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = SockRef::from(&self.listener).shutdown(Shutdown::Both);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Starts the UDP equivalent of [`Server`]. Its responses are padded to the length of the request.
/// It ends with its namespace.
pub(crate) fn start_udp(netns: &str, port: u16, name: &str) {
    let socket = inside(netns, || UdpSocket::bind(("::", port)).unwrap());
    let name = name.to_owned();
    thread::spawn(move || {
        let mut datagram = [0; 10_000];
        while let Ok((length, client)) = socket.recv_from(&mut datagram) {
            let mut response = format!("{name} {}", client.ip().to_canonical()).into_bytes();
            response.resize(response.len().max(length), b' ');
            let _ = socket.send_to(&response, client);
        }
    });
}

/// Connects from `netns` and returns the server's response.
pub(crate) fn call(netns: &str, address: impl Into<IpAddr>, port: u16) -> io::Result<String> {
    let address = SocketAddr::from((address.into(), port));
    inside(netns, || call_in_current_netns(address))
}

/// Asserts that no connection can be opened. The error depends on whether the packet is dropped,
/// rejected or has no route. A connection that opens and then fails does not count.
#[track_caller]
pub(crate) fn assert_unreachable(netns: &str, address: impl Into<IpAddr>, port: u16) {
    let address = SocketAddr::from((address.into(), port));
    let result = call(netns, address.ip(), port);
    let is_unreachable = matches!(
        result.as_ref().map_err(io::Error::kind),
        Err(io::ErrorKind::TimedOut
            | io::ErrorKind::ConnectionRefused
            | io::ErrorKind::HostUnreachable
            | io::ErrorKind::NetworkUnreachable
            | io::ErrorKind::PermissionDenied)
    );
    assert!(is_unreachable, "from {netns} to {address}: {result:?}");
}

/// Like [`assert_unreachable`], for several addresses at once, because each may take the whole deadline.
pub(crate) fn assert_all_unreachable(netns: &str, addresses: &[IpAddr], port: u16) {
    thread::scope(|scope| {
        for address in addresses {
            scope.spawn(|| assert_unreachable(netns, *address, port));
        }
    });
}

/// Like [`call`], for a thread that is already in its namespace.
pub(crate) fn call_in_current_netns(address: SocketAddr) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, DEADLINE)?;
    stream.set_read_timeout(Some(DEADLINE))?;
    let mut output = String::new();
    stream.read_to_string(&mut output)?;
    Ok(output)
}

/// Connects from the source port `from`, which other connections may use too.
pub(crate) fn call_from(netns: &str, from: u16, address: Ipv4Addr, port: u16) -> TcpStream {
    inside(netns, || {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.set_reuse_address(true).unwrap();
        let from = SocketAddr::from((Ipv4Addr::UNSPECIFIED, from));
        socket.bind(&from.into()).unwrap();
        let to = SocketAddr::from((address, port));
        socket.connect_timeout(&to.into(), DEADLINE).unwrap();
        let stream = TcpStream::from(socket);
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        stream
    })
}

/// Like [`call`], but panics on failure.
pub(crate) fn read_response(netns: &str, address: impl Into<IpAddr>, port: u16) -> String {
    let address = address.into();
    call(netns, address, port)
        .unwrap_or_else(|error| panic!("{netns} to {address}:{port}: {error}"))
}

/// A UDP client that keeps its port, so that it stays one flow.
pub(crate) struct UdpClient(UdpSocket);

impl UdpClient {
    pub(crate) fn new(netns: &str, address: impl Into<IpAddr>, port: u16) -> Self {
        let address = address.into();
        let any = match address {
            IpAddr::V4(_) => "0.0.0.0:0",
            IpAddr::V6(_) => "[::]:0",
        };
        let socket = inside(netns, || UdpSocket::bind(any).unwrap());
        socket.connect((address, port)).unwrap();
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        Self(socket)
    }

    pub(crate) fn send_query(&self) -> io::Result<String> {
        self.request_with_length(1)
    }

    /// Sends a request of `length` bytes and returns the response.
    pub(crate) fn request_with_length(&self, length: usize) -> io::Result<String> {
        self.0.send(&vec![b'?'; length])?;
        let mut datagram = [0; 10_000];
        let length = self.0.recv(&mut datagram)?;
        let output = String::from_utf8_lossy(&datagram[..length]);
        Ok(output.trim_end().to_owned())
    }
}

/// A client that has sent its SYN, which may still be unanswered.
pub(crate) struct PendingConnection(Socket);

impl PendingConnection {
    pub(crate) fn begin(netns: &str, address: impl Into<IpAddr>, port: u16) -> Self {
        let address = SocketAddr::from((address.into(), port));
        inside(netns, || {
            let socket = Socket::new(Domain::for_address(address), Type::STREAM, None).unwrap();
            socket.set_nonblocking(true).unwrap();
            let begun = socket.connect(&address.into());
            assert_eq!(
                begun.unwrap_err().raw_os_error(),
                Some(nix::libc::EINPROGRESS)
            );
            socket.set_nonblocking(false).unwrap();
            Self(socket)
        })
    }

    /// Waits for the connection and returns the server's response.
    pub(crate) fn read_response(self) -> io::Result<String> {
        let mut stream = TcpStream::from(self.0);
        stream.set_read_timeout(Some(DEADLINE))?;
        let mut output = String::new();
        // Connecting may need a retransmitted SYN.
        WAIT.block_until("connected", || stream.peer_addr().is_ok());
        stream.read_to_string(&mut output)?;
        Ok(output)
    }
}

/// A client thread that connects continuously until it is stopped.
pub(crate) struct Load {
    stop: std::sync::Arc<std::sync::atomic::AtomicBool>,
    calls: std::sync::Arc<std::sync::atomic::AtomicUsize>,
    thread: JoinHandle<Vec<io::Result<String>>>,
}

impl Load {
    pub(crate) fn start(netns: &str, address: impl Into<IpAddr>, port: u16) -> Self {
        let address = address.into();
        let stop = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
        let calls = std::sync::Arc::new(std::sync::atomic::AtomicUsize::new(0));
        let netns = netns.to_owned();
        let stopped = stop.clone();
        let ended = calls.clone();
        let thread = thread::spawn(move || {
            enter(&netns);
            let mut output = Vec::new();
            while !stopped.load(std::sync::atomic::Ordering::Relaxed) {
                output.push(call_in_current_netns(SocketAddr::from((address, port))));
                ended.store(output.len(), std::sync::atomic::Ordering::Relaxed);
            }
            output
        });
        Self {
            stop,
            calls,
            thread,
        }
    }

    /// Returns the number of finished calls, successful or not.
    pub(crate) fn calls(&self) -> usize {
        self.calls.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Stops the client and returns the result of every call.
    pub(crate) fn end(self) -> Vec<io::Result<String>> {
        self.stop.store(true, std::sync::atomic::Ordering::Relaxed);
        self.thread.join().unwrap()
    }
}
