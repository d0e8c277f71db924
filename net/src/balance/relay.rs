//! A TCP relay for connections that the kernel cannot load-balance.

use std::io;
use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

use super::ProxyProtocol;
use super::activator::Activator;

/// Maximum number of concurrent relayed connections, across all ports.
const MAX_RELAYED_CONNECTIONS: usize = 16_384;
/// Deadline for connecting to a backend.
const CONNECT_DEADLINE: Duration = Duration::from_secs(10);
/// Pause after a failed accept, such as when file descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Idle time before TCP keepalive probes start. A live peer may stay idle indefinitely.
const KEEPALIVE: Duration = Duration::from_secs(60);

/// Relay settings for connections that reach the host's own socket.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredRelay {
    /// The VIP and port to relay connections to. The kernel load-balances them from there. With
    /// `None`, connections are reset.
    pub to: Option<SocketAddrV4>,
    /// The PROXY protocol version. With `None`, no header is sent, and IPv4 connections are not
    /// relayed because the kernel balances them.
    pub proxy: Option<ProxyProtocol>,
    /// Whether the service can be scaled to zero. If so, IPv4 connections are relayed too, and
    /// connections wait until the service has a task.
    #[serde(default)]
    pub wakes: bool,
    /// Whether IPv4 connections are relayed in any case.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub always: bool,
}

/// State shared by all relays of this host.
#[derive(Debug, Clone)]
pub(super) struct Relays {
    slots: Arc<Semaphore>,
    pub(super) activator: Activator,
}

impl Default for Relays {
    fn default() -> Self {
        Self {
            slots: Arc::new(Semaphore::new(MAX_RELAYED_CONNECTIONS)),
            activator: Activator::default(),
        }
    }
}

impl Relays {
    /// Waits until no connection is being relayed.
    pub(super) async fn idle(&self) {
        let all = u32::try_from(MAX_RELAYED_CONNECTIONS).unwrap_or(u32::MAX);
        // The semaphore is never closed.
        let _ = self.slots.acquire_many(all).await;
    }
}

/// Accepts connections indefinitely and relays each as `desired` specifies. Relayed connections
/// outlive the listener, because releasing a port must not interrupt them.
pub(super) async fn serve(
    listener: TcpListener,
    desired: impl Fn(&TcpStream) -> DesiredRelay,
    relays: Relays,
) {
    let connections = TaskTracker::new();
    loop {
        let client = match listener.accept().await {
            Ok((client, _)) => client,
            Err(error) => {
                tracing::debug!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        // Further clients wait in the backlog. Acquiring after the accept means that idle ports use
        // no permit.
        let Ok(permit) = relays.slots.clone().acquire_owned().await else {
            return;
        };
        let desired = desired(&client);
        let activator = relays.activator.clone();
        connections.spawn(async move {
            relay_connection(client, desired, &activator).await;
            drop(permit);
        });
    }
}

async fn relay_connection(mut client: TcpStream, desired: DesiredRelay, activator: &Activator) {
    let Ok(mut backend) = connect(desired, &client, activator).await else {
        return reset(&client);
    };
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE);
    for end in [&client, &backend] {
        // Without keepalives, a peer that vanishes would hold its permit forever.
        if let Err(error) = SockRef::from(end).set_tcp_keepalive(&keepalive) {
            tracing::debug!(%error, "cannot enable TCP keepalive");
        }
    }
    if copy_bidirectional(&mut client, &mut backend).await.is_err() {
        // Reset both sides, so that an aborted transfer does not look complete.
        reset(&client);
        reset(&backend);
    }
}

/// Connects to a backend and sends the PROXY header for `client`, if one is configured.
async fn connect(
    desired: DesiredRelay,
    client: &TcpStream,
    activator: &Activator,
) -> io::Result<TcpStream> {
    let to = desired.to.ok_or(io::ErrorKind::ConnectionRefused)?;
    let mut backend = if desired.wakes {
        activator.connect(to).await?
    } else {
        dial(to).await?
    };
    if let Some(proxy) = desired.proxy {
        let header = proxy.header(client.peer_addr()?, client.local_addr()?);
        backend.write_all(&header).await?;
    }
    Ok(backend)
}

pub(super) async fn dial(to: SocketAddrV4) -> io::Result<TcpStream> {
    timeout(CONNECT_DEADLINE, TcpStream::connect(to)).await?
}

/// Makes the connection close with a reset instead of a normal end of stream.
fn reset(stream: &TcpStream) {
    // The connection may already be closed.
    let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
}
