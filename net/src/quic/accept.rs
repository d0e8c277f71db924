//! The server side of the QUIC endpoint: accepts connections, authorizes them and runs their
//! protocol handlers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use quinn::crypto::rustls::HandshakeData;
use quinn::{Incoming, VarInt};
use tokio::time::{Instant, timeout, timeout_at};
use tracing::debug;

use super::connection::{Connection, Peer};
use super::dial::certificates;
use super::endpoint::Shared;
use super::handshake_limit::{Permit, Verdict};
use super::hello;
use super::limits::ANONYMOUS_STREAMS;
use super::refusal::{Refusal, RefusalCode};
use super::router::{Access, Route, check_access};
use crate::identity::{PeerIdentity, leaf_key_digest};

/// Accepts connections until the endpoint shuts down.
pub(crate) async fn accept_loop(shared: Arc<Shared>) {
    loop {
        let incoming = tokio::select! {
            () = shared.stopping.cancelled() => return,
            incoming = shared.endpoint.accept() => incoming,
        };
        let Some(incoming) = incoming else {
            return;
        };
        handle_incoming(&shared, incoming);
    }
}

/// Admits or refuses an incoming connection, or requests address validation, without blocking.
fn handle_incoming(shared: &Arc<Shared>, incoming: Incoming) {
    let address = incoming.remote_address().ip();
    match shared
        .limiter
        .try_acquire(address, incoming.remote_address_validated())
    {
        Ok(permit) => {
            let task = serve(Arc::clone(shared), incoming, permit);
            let killed = shared.killed.clone();
            shared.tracker.spawn(async move {
                tokio::select! {
                    () = killed.cancelled() => {}
                    () = task => {}
                }
            });
        }
        Err(Verdict::Validate) => {
            shared.counters.validated.fetch_add(1, Ordering::Relaxed);
            if let Err(error) = incoming.retry() {
                error.into_incoming().ignore();
            }
        }
        Err(Verdict::Refuse | Verdict::Admit) => {
            shared.counters.refused.fetch_add(1, Ordering::Relaxed);
            incoming.refuse();
        }
    }
}

async fn serve(shared: Arc<Shared>, incoming: Incoming, permit: Permit) {
    let address = incoming.remote_address();
    let Some((connection, route)) = handshake_and_authorize(&shared, incoming).await else {
        shared.counters.refused.fetch_add(1, Ordering::Relaxed);
        return;
    };
    // The connection is established, so release its handshake permit.
    drop(permit);
    let handler = (route.handler)(connection.clone());
    if connection.peer().identity.is_some() {
        drop(connection);
        return handler.await;
    }
    if timeout(shared.limits.anonymous_lifetime, handler)
        .await
        .is_err()
    {
        debug!(%address, "closing an anonymous connection that exceeded its lifetime");
    }
    connection.refuse(&Refusal::new(
        RefusalCode::LifetimeOver,
        "anonymous connection exceeded its lifetime",
    ));
}

/// Performs the TLS handshake, authorizes the peer and sends the hello message, all within the
/// handshake timeout.
async fn handshake_and_authorize(
    shared: &Arc<Shared>,
    incoming: Incoming,
) -> Option<(Connection, Route)> {
    let address = incoming.remote_address();
    let until = Instant::now() + shared.limits.handshake_timeout;
    let handshake = match incoming.accept() {
        Ok(handshake) => handshake,
        Err(error) => {
            debug!(%address, %error, "handshake refused");
            return None;
        }
    };
    let quic = match timeout_at(until, handshake).await {
        Ok(Ok(quic)) => quic,
        Ok(Err(error)) => {
            debug!(%address, %error, "handshake failed");
            return None;
        }
        Err(_) => {
            debug!(%address, "handshake timed out");
            return None;
        }
    };
    let (connection, route) = match admit(shared, &quic) {
        Ok(admitted) => admitted,
        Err(refusal) => {
            debug!(%address, %refusal, "connection refused");
            let (code, text) = refusal.wire();
            quic.close(code, text);
            return None;
        }
    };
    raise_stream_limits(shared, &quic, &connection);
    match timeout_at(until, hello::send(&quic)).await {
        Ok(Ok(())) => Some((connection, route)),
        _ => None,
    }
}

/// Registers and authorizes an incoming connection. It is registered before the admission hook
/// runs, so that a node that is concurrently removed from the cluster is either refused here or
/// disconnected by the removal.
fn admit(shared: &Arc<Shared>, quic: &quinn::Connection) -> Result<(Connection, Route), Refusal> {
    let (alpn, route) = protocol(quic)
        .and_then(|alpn| shared.router.load().find(&alpn))
        .ok_or_else(|| {
            Refusal::new(
                RefusalCode::UnknownProtocol,
                "this node does not support that protocol",
            )
        })?;
    let peer = peer(quic)?;
    let permit = acquire_permit(shared, &peer, route.access)?;
    let connection = Connection::register(
        quic.clone(),
        peer,
        alpn,
        route.access,
        permit,
        &shared.registry,
    );
    if let Err(refusal) = shared.check_admission(&connection) {
        // Refuse explicitly, because dropping the connection would signal a normal close.
        connection.refuse(&refusal);
        return Err(refusal);
    }
    Ok((connection, route))
}

fn acquire_permit(shared: &Shared, peer: &Peer, access: Access) -> Result<Option<Permit>, Refusal> {
    let busy = |text: &str| Refusal::new(RefusalCode::Busy, text);
    let identity = peer.identity.as_ref();
    let ours = shared.credentials.identity();
    let cluster = ours.as_ref().map_or("", |identity| identity.cluster_id());
    check_access(access, identity, cluster)?;
    let Some(identity) = identity else {
        return shared
            .limiter
            .try_acquire_anonymous(peer.addr.ip())
            .map(Some)
            .ok_or_else(|| busy("too many connections without a certificate"));
    };
    if shared.registry.count(&identity.node_id) >= shared.limits.max_connections_per_node {
        return Err(busy("too many connections from this node"));
    }
    Ok(None)
}

/// Allows an admitted peer to open streams. Before admission, its stream limits are zero.
fn raise_stream_limits(shared: &Shared, quic: &quinn::Connection, connection: &Connection) {
    let limits = &shared.limits;
    if connection.peer().identity.is_none() {
        quic.set_max_concurrent_bi_streams(VarInt::from_u32(ANONYMOUS_STREAMS));
        return;
    }
    quic.set_receive_window(limits.connection_window.into());
    quic.set_max_concurrent_bi_streams(limits.max_bidi_streams.into());
    quic.set_max_concurrent_uni_streams(limits.max_uni_streams.into());
}

fn protocol(quic: &quinn::Connection) -> Option<Vec<u8>> {
    quic.handshake_data()?
        .downcast::<HandshakeData>()
        .ok()?
        .protocol
}

/// Parses the peer's certificate, if there is one. TLS has already verified it.
fn peer(quic: &quinn::Connection) -> Result<Peer, Refusal> {
    let chain = certificates(quic);
    let identity =
        if chain.is_empty() {
            None
        } else {
            Some(PeerIdentity::from_chain(&chain).map_err(|error| {
                Refusal::new(RefusalCode::CertificateRequired, error.to_string())
            })?)
        };
    Ok(Peer {
        identity,
        addr: canonical(quic.remote_address()),
        key: leaf_key_digest(&chain),
    })
}

/// Converts an IPv4-mapped address from a dual-stack socket to IPv4.
pub(crate) fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
