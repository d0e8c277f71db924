//! Runs threads and opens connections inside the network namespace of another process. These
//! connections can also reach servers that listen only on that namespace's loopback interface.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::thread;
use std::time::Duration;

use nix::ifaddrs::getifaddrs;
use nix::sched::{CloneFlags, setns};
use tokio::sync::oneshot;

/// A handle to a process's network namespace. It stays valid even if the PID is reused.
#[derive(Debug)]
pub struct Inside {
    namespace: File,
}

/// Identifies a network namespace for as long as it exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NamespaceId {
    device: u64,
    inode: u64,
}

impl Inside {
    pub fn of_process(pid: i64) -> io::Result<Self> {
        let namespace = File::open(format!("/proc/{pid}/ns/net"))?;
        Ok(Self { namespace })
    }

    pub(crate) fn of_current_thread() -> io::Result<Self> {
        let namespace = File::open("/proc/thread-self/ns/net")?;
        Ok(Self { namespace })
    }

    pub(crate) fn id(&self) -> io::Result<NamespaceId> {
        let metadata = self.namespace.metadata()?;
        Ok(NamespaceId {
            device: metadata.dev(),
            inode: metadata.ino(),
        })
    }

    /// Spawns a thread that enters the namespace and then calls `work` with the result of that
    /// attempt. The thread is not reused, because it never leaves the namespace.
    pub(crate) fn spawn(
        self,
        name: &str,
        work: impl FnOnce(io::Result<()>) + Send + 'static,
    ) -> io::Result<()> {
        let enter = || setns(self.namespace, CloneFlags::CLONE_NEWNET).map_err(io::Error::from);
        let thread = thread::Builder::new().name(name.to_owned());
        thread.spawn(move || work(enter())).map(drop)
    }

    /// Connects to a TCP port in the namespace, trying loopback first and then its other addresses.
    /// Each attempt times out after `limit`.
    pub async fn connect(self, port: u16, limit: Duration) -> io::Result<tokio::net::TcpStream> {
        self.open(move || connect(addresses(), port, limit)).await
    }

    /// Like [`Self::connect`], but reaches only servers that other hosts could reach too.
    pub async fn connect_external(
        self,
        port: u16,
        limit: Duration,
    ) -> io::Result<tokio::net::TcpStream> {
        let external = || addresses().into_iter().filter(|it| !it.is_loopback());
        self.open(move || connect(external(), port, limit)).await
    }

    /// Connects to exactly `address` from inside the namespace, within `limit`.
    pub async fn connect_to(
        self,
        address: SocketAddr,
        limit: Duration,
    ) -> io::Result<tokio::net::TcpStream> {
        self.open(move || TcpStream::connect_timeout(&address, limit))
            .await
    }

    async fn open(
        self,
        connect: impl FnOnce() -> io::Result<TcpStream> + Send + 'static,
    ) -> io::Result<tokio::net::TcpStream> {
        let (sender, connected) = oneshot::channel();
        self.spawn("inside", move |entered| {
            let stream = entered.and_then(|()| connect());
            // The caller may have stopped waiting.
            drop(sender.send(stream));
        })?;
        let stream = connected.await.map_err(io::Error::other)??;
        stream.set_nonblocking(true)?;
        stream.set_nodelay(true)?;
        tokio::net::TcpStream::from_std(stream)
    }
}

fn connect(
    addresses: impl IntoIterator<Item = IpAddr>,
    port: u16,
    limit: Duration,
) -> io::Result<TcpStream> {
    let mut refused = None;
    for address in addresses {
        match TcpStream::connect_timeout(&SocketAddr::new(address, port), limit) {
            Ok(stream) => return Ok(stream),
            // The first error is the most informative.
            Err(error) => refused = refused.or(Some(error)),
        }
    }
    Err(refused.unwrap_or_else(|| io::ErrorKind::NotFound.into()))
}

/// Whether the calling thread's network namespace has `address`.
pub fn has_address(address: IpAddr) -> bool {
    addresses().contains(&address)
}

/// Returns the loopback addresses, followed by the other addresses of the calling thread's
/// namespace.
fn addresses() -> Vec<IpAddr> {
    let mut addresses = vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    for interface in getifaddrs().into_iter().flatten() {
        let address = interface.address.as_ref();
        let ipv4 = address.and_then(|address| address.as_sockaddr_in());
        let ipv6 = address.and_then(|address| address.as_sockaddr_in6());
        let address = ipv4.map(|it| IpAddr::from(it.ip()));
        let address = address.or_else(|| ipv6.map(|it| it.ip().into()));
        // A link-local address would also need an interface name.
        let is_usable = |address: &IpAddr| match address {
            IpAddr::V4(address) => !address.is_loopback(),
            IpAddr::V6(address) => !address.is_loopback() && !address.is_unicast_link_local(),
        };
        addresses.extend(address.filter(is_usable));
    }
    addresses
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::process::{Command, Stdio};

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    const LIMIT: Duration = Duration::from_secs(5);

    #[tokio::test]
    async fn connects_only_inside_the_target_namespace() {
        let here = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = here.local_addr().unwrap().port();
        let own = i64::from(std::process::id());
        let mut stream = Inside::of_process(own)
            .unwrap()
            .connect(port, LIMIT)
            .await
            .unwrap();
        let (mut accepted, _) = here.accept().unwrap();
        io::Write::write_all(&mut accepted, b"hello").unwrap();
        drop(accepted);
        let mut message = String::new();
        stream.read_to_string(&mut message).await.unwrap();
        assert_eq!(message, "hello");

        let mut other = Command::new("unshare")
            .args([
                "--net",
                "sh",
                "-c",
                "ip link set lo up; echo ready; exec cat",
            ])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut ready = [0; 6];
        io::Read::read_exact(other.stdout.as_mut().unwrap(), &mut ready).unwrap();
        let pid = i64::from(other.id());
        let refused = Inside::of_process(pid).unwrap().connect(port, LIMIT).await;
        // The child exits when its input closes.
        drop(other.stdin.take());
        other.wait().unwrap();
        assert_eq!(
            refused.unwrap_err().kind(),
            io::ErrorKind::ConnectionRefused
        );
        drop(stream.shutdown().await);
    }
}
