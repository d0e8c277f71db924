//! The UDP and TCP sockets at one address, and the tasks that serve them.

use std::io;
use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::Duration;

use hickory_server::net::xfer::Protocol;
use nix::sys::socket::{setsockopt, sockopt};
use socket2::{Domain, Socket, Type};
use tokio::net::{TcpListener, UdpSocket};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

use super::datagrams::{self, Reply};
use super::handler::Handler;
use super::streams;
use crate::critical::SpawnCritical as _;
use crate::critical::exit_on_panic;

/// Maximum time that a closing listener waits for the queries in flight.
const DRAIN_DEADLINE: Duration = Duration::from_secs(5);

/// The sockets at one address. Dropping it closes them.
pub(super) struct Listener {
    address: SocketAddrV4,
    tracker: TaskTracker,
    closing: CancellationToken,
    datagrams: AbortOnDropHandle<()>,
}

impl Listener {
    /// Binds `address` in the calling thread's network namespace.
    pub(super) fn open(address: SocketAddrV4, handler: Handler) -> io::Result<Self> {
        let udp = Arc::new(UdpSocket::from_std(bind(address, Type::DGRAM)?.into())?);
        let tcp = bind(address, Type::STREAM)?;
        tcp.listen(128)?;
        let tcp = TcpListener::from_std(tcp.into())?;
        let tracker = TaskTracker::new();
        let closing = CancellationToken::new();
        tracker.spawn_critical(streams::serve(
            tcp,
            handler.clone(),
            tracker.clone(),
            closing.clone(),
        ));
        let answering = answer_datagrams(udp, handler, tracker.clone());
        Ok(Self {
            address,
            tracker,
            closing,
            datagrams: AbortOnDropHandle::new(tokio::spawn(exit_on_panic(answering))),
        })
    }

    pub(super) fn has_failed(&self) -> bool {
        self.datagrams.is_finished()
    }

    /// Closes the TCP side and waits, for a limited time, until the UDP queries
    /// in flight are answered.
    pub(super) async fn drain(&self) {
        self.closing.cancel();
        self.tracker.close();
        if timeout(DRAIN_DEADLINE, self.tracker.wait()).await.is_err() {
            tracing::debug!(address = %self.address, "the resolver closed with queries in flight");
        }
    }

    /// Drains, and returns once the sockets are closed.
    pub(super) async fn close(mut self) {
        self.drain().await;
        self.datagrams.abort();
        // The only error is the cancellation just requested.
        let _ = (&mut self.datagrams).await;
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.closing.cancel();
    }
}

/// Serves UDP queries. Answers fast-path queries inline, and spawns a task for each of the others.
async fn answer_datagrams(socket: Arc<UdpSocket>, handler: Handler, tracker: TaskTracker) {
    let response = |from: SocketAddrV4, message: &[u8], buffer: &mut [u8]| {
        let reply = handler.answer_fast(from, message, buffer);
        if matches!(reply, Reply::None)
            && let Some(slot) = handler.shared.waiting.take(handler.caller(from))
        {
            let socket = socket.clone();
            let handler = handler.clone();
            let message = message.to_vec();
            tracker.spawn(async move {
                let _slot = slot;
                let Some(response) = handler.answer(message, from, Protocol::Udp).await else {
                    return;
                };
                if let Err(error) = socket.try_send_to(&response, from.into()) {
                    tracing::debug!(%error, "cannot send a DNS response");
                }
            });
        }
        reply
    };
    if let Err(error) = datagrams::serve(&socket, response).await {
        tracing::error!(%error, address = %handler.gateway, "the resolver's socket failed");
    }
}

fn bind(address: SocketAddrV4, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, kind, None)?;
    socket.set_nonblocking(true)?;
    // Allow binding an address that the bridge does not have yet, or loses briefly.
    setsockopt(&socket, sockopt::IpFreebind, &true)?;
    // Two data plane processes listen side by side during a handover.
    setsockopt(&socket, sockopt::ReusePort, &true)?;
    if kind == Type::STREAM {
        socket.set_reuse_address(true)?;
    }
    socket.bind(&address.into())?;
    Ok(socket)
}
