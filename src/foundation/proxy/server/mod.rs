//! Accepting clients' connections on one port, and ending them.

mod client;
mod connection;
mod connections;
pub(crate) mod proxy_protocol;
mod stream;
pub(crate) mod tunnel;

use std::io;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use client::Client;
use connections::Connections;
pub(crate) use connections::source_of;
pub(crate) use stream::Socket;
use tokio::net::TcpListener;
use tokio::time::{MissedTickBehavior, interval, sleep};
use tokio_util::sync::CancellationToken;

use crate::proxy::Shared;
use crate::tls::Settings;

/// After `accept` fails, usually for lack of file descriptors.
pub(crate) const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(250);

pub(crate) async fn serve(
    shared: &Arc<Shared>,
    listener: TcpListener,
    tls: bool,
    stop: CancellationToken,
) {
    let tls = match tls.then(|| Settings::new(&shared.table)).transpose() {
        Ok(tls) => tls,
        Err(error) => return tracing::error!(%error, "cannot set up TLS, so HTTPS is not served"),
    };
    let mut connections = Connections::new(shared, tls);
    let mut ticks = interval(shared.limits.tick);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut stopped = std::pin::pin!(stop.cancelled());
    loop {
        tokio::select! {
            biased;
            () = &mut stopped => break,
            _ = ticks.tick() => connections.tick(),
            () = connections.reap(), if !connections.is_empty() => {}
            accepted = listener.accept() => match accepted {
                Ok((socket, peer)) => connections.add(socket, peer.ip().to_canonical()),
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            },
        }
    }
    drop(listener);
    connections.stop();
    while !connections.is_empty() {
        tokio::select! {
            _ = ticks.tick() => connections.tick(),
            () = connections.reap() => {}
        }
    }
}
