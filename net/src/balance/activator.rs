//! Holds connections to services that are scaled to zero until a task is serving.
//!
//! A connection arrives either at a published port that this host has bound, or at the service's
//! VIP, where nftables redirects containers' traffic to a local listener. The connection is
//! accepted, and its service is reported to the agent so that the leader starts a task. The
//! connection is relayed once the kernel has a backend for it. UDP is refused and does not scale
//! the service up, because there is no connection to hold.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::socket::{getsockopt, sockopt};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::relay::dial;

/// The port of the scale-to-zero listeners. Connections to any port of the VIP are redirected to
/// it.
pub(super) const ACTIVATION_PORT: u16 = 1;
/// Maximum number of waiting connections per service. More are refused, so that a service that
/// never gets a task leaves capacity for the others.
const MAX_WAITING: usize = 512;
/// Maximum time that a connection waits for a task.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Time after a service scales up during which a refused connection to it is retried. The network
/// path to the new task is updated in several steps.
const STARTUP_GRACE: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The desired scale-to-zero state of this host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredActivation {
    /// The local addresses to listen on, each with its service's IPv4 VIP.
    pub doors: BTreeMap<IpAddr, Ipv4Addr>,
    /// The VIPs of the services that currently have no task.
    pub asleep: BTreeSet<Ipv4Addr>,
}

/// Tracks the services that are scaled to zero and the connections that wait for them.
#[derive(Debug, Clone)]
pub(super) struct Activator {
    asleep: Arc<watch::Sender<BTreeSet<Ipv4Addr>>>,
    callers: Arc<Mutex<WaitQueues>>,
}

/// The waiting connections, by service.
type WaitQueues = BTreeMap<Ipv4Addr, Queue>;

#[derive(Debug)]
struct Queue {
    since: Instant,
    length: usize,
}

/// A guard that counts as one waiting connection to `service` until the guard is dropped.
struct WaitGuard<'a> {
    activator: &'a Activator,
    service: Ipv4Addr,
}

impl Default for Activator {
    fn default() -> Self {
        Self {
            asleep: Arc::new(watch::Sender::new(BTreeSet::new())),
            callers: Arc::default(),
        }
    }
}

impl Activator {
    /// Replaces the set of services that have no task.
    pub(super) fn set_scaled_to_zero(&self, asleep: &BTreeSet<Ipv4Addr>) {
        for (service, Queue { since, length }) in &*self.callers() {
            if !asleep.contains(service) {
                let held_ms = since.elapsed().as_millis();
                tracing::info!(%service, held_ms, callers = length, "service scaled up from zero; forwarding held connections");
            }
        }
        self.asleep.send_if_modified(|known| {
            let changed = known != asleep;
            if changed {
                known.clone_from(asleep);
            }
            changed
        });
    }

    /// Returns the services that have a waiting connection.
    pub(super) fn awaited_services(&self) -> BTreeSet<Ipv4Addr> {
        self.callers().keys().copied().collect()
    }

    /// Connects to a service as soon as it has a task.
    pub(super) async fn connect(&self, to: SocketAddrV4) -> io::Result<TcpStream> {
        let mut scaled_up_at = Instant::now();
        loop {
            if self.asleep.borrow().contains(to.ip()) {
                self.wait(*to.ip()).await?;
                scaled_up_at = Instant::now();
            }
            let connected = dial(to).await;
            let refused = |error: &io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
            if !connected.as_ref().is_err_and(refused) || scaled_up_at.elapsed() >= STARTUP_GRACE {
                return connected;
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn wait(&self, service: Ipv4Addr) -> io::Result<()> {
        let _guard = WaitGuard::new(self, service).ok_or(io::ErrorKind::ConnectionRefused)?;
        let mut asleep = self.asleep.subscribe();
        let woken = asleep.wait_for(|asleep| !asleep.contains(&service));
        timeout(WAIT_TIMEOUT, woken)
            .await?
            .map(drop)
            .map_err(io::Error::other)
    }

    fn callers(&self) -> MutexGuard<'_, WaitQueues> {
        // No update leaves the map inconsistent, so poisoning is harmless.
        self.callers.lock()
    }
}

impl<'a> WaitGuard<'a> {
    /// Returns `None` if too many connections are already waiting.
    fn new(activator: &'a Activator, service: Ipv4Addr) -> Option<Self> {
        let mut callers = activator.callers();
        let queue = callers.entry(service).or_insert_with(|| Queue {
            since: Instant::now(),
            length: 0,
        });
        if queue.length >= MAX_WAITING {
            return None;
        }
        queue.length += 1;
        Some(Self { activator, service })
    }
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        let mut callers = self.activator.callers();
        if let Some(queue) = callers.get_mut(&self.service) {
            queue.length -= 1;
            if queue.length == 0 {
                callers.remove(&self.service);
            }
        }
    }
}

/// Returns the original destination port of a redirected connection.
pub(super) fn original_port(client: &TcpStream) -> io::Result<u16> {
    let port = match client.local_addr()? {
        SocketAddr::V4(_) => getsockopt(client, sockopt::OriginalDst)?.sin_port,
        SocketAddr::V6(_) => getsockopt(client, sockopt::Ip6tOriginalDst)?.sin6_port,
    };
    Ok(u16::from_be(port))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    const SERVICE: Ipv4Addr = Ipv4Addr::LOCALHOST;

    #[tokio::test]
    async fn connections_wait_and_are_reported_until_a_task_exists() {
        let activator = Activator::default();
        activator.set_scaled_to_zero(&BTreeSet::from([SERVICE]));
        let listener = TcpListener::bind((SERVICE, 0)).await.unwrap();
        let to = SocketAddrV4::new(SERVICE, listener.local_addr().unwrap().port());
        let connecting = {
            let activator = activator.clone();
            tokio::spawn(async move { activator.connect(to).await })
        };
        while activator.awaited_services().is_empty() {
            tokio::task::yield_now().await;
        }
        assert_eq!(activator.awaited_services(), BTreeSet::from([SERVICE]));
        assert!(!connecting.is_finished());
        activator.set_scaled_to_zero(&BTreeSet::new());
        let (_served, client) = listener.accept().await.unwrap();
        let connected = connecting.await.unwrap().unwrap();
        assert_eq!(connected.local_addr().unwrap(), client);
        assert_eq!(activator.awaited_services(), BTreeSet::new());
    }

    #[tokio::test]
    async fn waiting_connections_are_limited_per_service() {
        let activator = Activator::default();
        activator.set_scaled_to_zero(&BTreeSet::from([SERVICE]));
        let new_waiter = |service| WaitGuard::new(&activator, service);
        let waiting: Vec<_> = std::iter::from_fn(|| new_waiter(SERVICE)).collect();
        assert_eq!(waiting.len(), MAX_WAITING);
        let refused = activator.wait(SERVICE).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        assert!(new_waiter(Ipv4Addr::UNSPECIFIED).is_some());
        drop(waiting);
        assert_eq!(activator.awaited_services(), BTreeSet::new());
    }
}
