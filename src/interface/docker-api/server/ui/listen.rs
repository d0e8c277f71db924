//! The web UI's loopback listener, which opens once a user exists or a sign-in link is requested.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use swarmr_http_server::connections::IDLE_DEADLINE;
use swarmr_http_server::connections::{Connections, Owner, limits};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::TaskTracker;

use super::has_users;
use crate::server::{self, RequestSource, Server};

const ACTIVITY: &str = "opening a local port for the web UI";
/// Preferred port. If it is in use, the kernel picks another. Links contain the actual port.
const DEFAULT_PORT: u16 = 2374;
/// Delay before binding again after a failure.
const BIND_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Channel for requesting the listener. The reply is its address.
pub(crate) type ListenerRequests = mpsc::Sender<oneshot::Sender<io::Result<SocketAddr>>>;

/// Opens the listener when it is first needed, and serves it until the server shuts down.
pub(crate) async fn listen(
    api: Arc<Server>,
    mut requests: mpsc::Receiver<oneshot::Sender<io::Result<SocketAddr>>>,
    tasks: TaskTracker,
) {
    let connections = Connections::new(limits::LOOPBACK);
    let mut listener: Option<TcpListener> = None;
    let mut states = api.control.watch_state();
    let mut next_try = Instant::now();
    loop {
        let needs_listener = listener.is_none() && has_users(&api);
        if !needs_listener {
            api.control.conditions().record_attempt(ACTIVITY, None);
        }
        tokio::select! {
            () = api.shutdown.cancelled() => return,
            Ok(()) = states.changed(), if listener.is_none() => {}
            () = sleep_until(next_try), if needs_listener => match bind().await {
                Ok(open) => listener = Some(open),
                Err(error) => {
                    tracing::warn!(%error, "cannot open a local port for the web UI");
                    api.control.conditions().record_attempt(ACTIVITY, Some(&error.to_string()));
                    next_try = Instant::now() + BIND_RETRY_DELAY;
                }
            },
            Some(reply_sender) = requests.recv() => {
                let opened = match listener.take() {
                    Some(open) => Ok(open),
                    None => bind().await,
                };
                let address = opened.and_then(|open| {
                    let address = open.local_addr();
                    listener = Some(open);
                    address
                });
                // The requester may have disconnected.
                drop(reply_sender.send(address));
            }
            accepted = accept(listener.as_ref()) => match accepted {
                Ok((stream, from)) => {
                    let slot = connections.admit(Owner::Anyone);
                    let source = RequestSource::Loopback(from.ip());
                    let idle = IDLE_DEADLINE;
                    tasks.spawn(server::connection(api.clone(), stream, slot, source, idle));
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a web UI connection");
                    sleep(swarmr_http_server::request::ACCEPT_PAUSE).await;
                }
            },
        }
    }
}

async fn bind() -> io::Result<TcpListener> {
    let listener = match TcpListener::bind((Ipv4Addr::LOCALHOST, DEFAULT_PORT)).await {
        Ok(listener) => listener,
        Err(_) => TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?,
    };
    let address = listener.local_addr()?;
    tracing::info!(%address, "serving the web UI");
    Ok(listener)
}

/// Accepts the next connection. Never completes if there is no listener.
async fn accept(listener: Option<&TcpListener>) -> io::Result<(TcpStream, SocketAddr)> {
    match listener {
        Some(listener) => listener.accept().await,
        None => std::future::pending().await,
    }
}
