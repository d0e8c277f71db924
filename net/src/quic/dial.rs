//! The client side of the QUIC endpoint.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use quinn::{ConnectError, ConnectionError, TransportErrorCode};
use rustls::pki_types::CertificateDer;
use thiserror::Error;
use tokio::time::{Instant, timeout_at};

use super::accept::canonical;
use super::address::Address;
use super::connection::{Connection, ConnectionLost, Peer};
use super::endpoint::Shared;
use super::hello::{self, HelloError};
use super::refusal::{RefusalCode, printable};
use super::router::Access;
use super::tls;
use super::verify::{Expect, PeerVerifier, Rejection, Trust};
use crate::identity::{PeerIdentity, leaf_key_digest};

/// A connection could not be established.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DialError {
    #[error("cannot reach {address}: {reason}")]
    Unreachable { address: String, reason: String },
    #[error(
        "cannot connect to {address}: the TLS handshake succeeded, but the node did not confirm \
         the connection within {deadline:?}; it may be overloaded, so try again"
    )]
    Timeout { address: String, deadline: Duration },
    #[error(
        "expected node {expected} at {address}, but node {got} responded; the address may have been reassigned"
    )]
    WrongNode {
        address: String,
        expected: String,
        got: String,
    },
    #[error("{address} is node {got}, which is not a manager")]
    NotManager { address: String, got: String },
    #[error("{address} presented a certificate that is not trusted: {reason}")]
    NotTrusted { address: String, reason: String },
    #[error("{address} belongs to a different cluster than the join token")]
    WrongRoot { address: String },
    #[error("{address} rejected this node's certificate: {reason}")]
    NotTrustedThere { address: String, reason: String },
    #[error("{address} refused the connection: {text}")]
    Refused {
        address: String,
        code: RefusalCode,
        text: String,
    },
    #[error("the connection to {address} was lost immediately after the handshake")]
    Lost {
        address: String,
        #[source]
        reason: ConnectionLost,
    },
    #[error("cannot connect: this node has no certificate until it has joined a cluster")]
    NoIdentity,
    #[error("no address is known for node {node_id}")]
    NoAddress { node_id: String },
    #[error("cannot connect: the local QUIC endpoint is shut down")]
    Closed,
}

/// The parameters of one dial.
pub(crate) struct DialParams {
    pub(crate) expect: Expect,
    pub(crate) alpn: &'static str,
    pub(crate) deadline: Duration,
}

/// Dials the expected node where it is known to be, which is usually `address`.
pub(crate) async fn dial(
    shared: &Arc<Shared>,
    address: &Address,
    params: DialParams,
) -> Result<Connection, DialError> {
    let local = local_address(shared, &params.expect).filter(|_| !is_loopback(address));
    let actual = local.map(Address::from).or_else(|| match &params.expect {
        Expect::Node(node) => shared.moves.address_of(node),
        Expect::Manager | Expect::PinnedManager(_) => None,
    });
    dial_exactly(shared, actual.as_ref().unwrap_or(address), params).await
}

/// Tries each address that `address` resolves to, until one responds.
pub(crate) async fn dial_exactly(
    shared: &Arc<Shared>,
    address: &Address,
    params: DialParams,
) -> Result<Connection, DialError> {
    let until = Instant::now() + params.deadline;
    let unreachable = |reason: String| DialError::Unreachable {
        address: address.to_string(),
        reason,
    };
    let candidates = timeout_at(until, address.resolve())
        .await
        .map_err(|_| unreachable("timed out resolving the host name".to_owned()))?
        .map_err(unreachable)?;
    let mut last = DialError::Closed;
    for (tried, &candidate) in candidates.iter().enumerate() {
        let left = until.saturating_duration_since(Instant::now());
        let untried = u32::try_from(candidates.len() - tried).unwrap_or(u32::MAX);
        let share = Instant::now() + left / untried;
        let attempt = tokio::select! {
            () = shared.stopping.cancelled() => return Err(DialError::Closed),
            attempt = attempt(shared, candidate, &params, share) => attempt,
        };
        match attempt {
            Err(error @ DialError::Unreachable { .. }) => last = error,
            decided => return decided,
        }
    }
    Err(last)
}

/// Returns the local endpoint's socket address if this node is dialling itself. The node's
/// advertised address may belong to a NAT that does not support hairpinning.
fn local_address(shared: &Shared, expect: &Expect) -> Option<SocketAddr> {
    let Expect::Node(node) = expect else {
        return None;
    };
    if shared.credentials.current()?.identity.node_id() != node {
        return None;
    }
    let mut local = shared.endpoint.local_addr().ok()?;
    match local.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => local.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => local.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    Some(local)
}

fn is_loopback(address: &Address) -> bool {
    let literal = address.to_string().parse::<SocketAddr>();
    literal.is_ok_and(|address| address.ip().is_loopback())
}

async fn attempt(
    shared: &Arc<Shared>,
    address: SocketAddr,
    params: &DialParams,
    until: Instant,
) -> Result<Connection, DialError> {
    let verifier = verifier(shared, &params.expect)?;
    let credentials = match params.expect {
        Expect::PinnedManager(_) => None,
        Expect::Node(_) | Expect::Manager => Some(&shared.credentials),
    };
    let unreachable = |reason: String| DialError::Unreachable {
        address: address.to_string(),
        reason,
    };
    let mut config = tls::client_config(credentials, Arc::clone(&verifier), params.alpn)
        .map_err(|error| unreachable(error.to_string()))?;
    config.transport_config(Arc::clone(&shared.client_transport));
    let handshake = shared
        .endpoint
        .connect_with(config, address, &params.expect.server_name())
        .map_err(|error| match error {
            ConnectError::EndpointStopping => DialError::Closed,
            error => unreachable(error.to_string()),
        })?;
    let classify_failure = |error| classify_failure(error, address, params, verifier.rejection());
    let quic = timeout_at(until, handshake)
        .await
        .map_err(|_| timeout_error(address, params))?
        .map_err(classify_failure)?;
    // The peer has responded, so the attempt is not abandoned for the one round trip that is left.
    let until = until.max(Instant::now() + quic.rtt() * 2);
    timeout_at(until, hello::receive(&quic))
        .await
        .map_err(|_| DialError::Timeout {
            address: address.to_string(),
            deadline: params.deadline,
        })?
        .map_err(|error| match error {
            HelloError::Lost(error) => classify_failure(error),
            HelloError::Invalid { reason } => unreachable(reason),
        })?;
    register(shared, quic, address, params)
}

/// Registers and authorizes an outgoing connection. As with incoming connections, registration
/// comes first, so that a concurrent removal of the peer node cannot miss the connection.
fn register(
    shared: &Shared,
    quic: quinn::Connection,
    address: SocketAddr,
    params: &DialParams,
) -> Result<Connection, DialError> {
    let chain = certificates(&quic);
    let identity = PeerIdentity::from_chain(&chain).map_err(|error| DialError::NotTrusted {
        address: address.to_string(),
        reason: error.to_string(),
    })?;
    let peer = Peer {
        identity: Some(identity),
        addr: canonical(quic.remote_address()),
        key: leaf_key_digest(&chain),
    };
    let access = match params.expect {
        Expect::Node(_) => Access::Node,
        Expect::Manager => Access::Manager,
        Expect::PinnedManager(_) => Access::Anonymous,
    };
    let registry = &shared.registry;
    let connection = Connection::register(quic, peer, params.alpn, access, None, registry);
    if let Err(refusal) = shared.check_admission(&connection) {
        connection.refuse(&refusal);
        return Err(DialError::NotTrusted {
            address: address.to_string(),
            reason: refusal.text,
        });
    }
    Ok(connection)
}

fn verifier(shared: &Shared, expect: &Expect) -> Result<Arc<PeerVerifier>, DialError> {
    let trust = shared.credentials.current().map(|material| Trust {
        roots: Arc::clone(&material.roots),
        cluster: material.identity.cluster_id().to_owned(),
    });
    if trust.is_none() && !matches!(expect, Expect::PinnedManager(_)) {
        return Err(DialError::NoIdentity);
    }
    Ok(PeerVerifier::new(expect.clone(), trust))
}

/// Returns the peer's certificate chain, which is empty if it presented none.
pub(crate) fn certificates(quic: &quinn::Connection) -> Vec<CertificateDer<'static>> {
    quic.peer_identity()
        .and_then(|identity| identity.downcast().ok())
        .map(|chain| *chain)
        .unwrap_or_default()
}

/// Classifies a failed handshake as a local verification failure, a refusal, a TLS alert or a
/// timeout.
fn classify_failure(
    error: ConnectionError,
    address: SocketAddr,
    params: &DialParams,
    rejection: Option<&Rejection>,
) -> DialError {
    let address_text = address.to_string();
    if let Some(rejection) = rejection {
        return rejection_error(rejection, address_text, &params.expect);
    }
    match error {
        ConnectionError::TimedOut => timeout_error(address, params),
        ConnectionError::LocallyClosed => DialError::Closed,
        ConnectionError::ConnectionClosed(close) => {
            let reason = printable(close.to_string().as_bytes());
            alert(close.error_code, address_text, reason, params.alpn)
        }
        ConnectionError::TransportError(error) => DialError::NotTrusted {
            address: address_text,
            reason: printable(error.to_string().as_bytes()),
        },
        other => match ConnectionLost::from(other) {
            ConnectionLost::ByPeer(refusal) if refusal.code != RefusalCode::Done => {
                DialError::Refused {
                    address: address_text,
                    code: refusal.code,
                    text: refusal.to_string(),
                }
            }
            reason => DialError::Lost {
                address: address_text,
                reason,
            },
        },
    }
}

fn rejection_error(rejection: &Rejection, address: String, expect: &Expect) -> DialError {
    match (rejection.clone(), expect) {
        (Rejection::WrongNode { got }, Expect::Node(expected)) => DialError::WrongNode {
            address,
            expected: expected.clone(),
            got,
        },
        (Rejection::WrongNode { got } | Rejection::NotManager { got }, _) => {
            DialError::NotManager { address, got }
        }
        (Rejection::WrongRoot, _) => DialError::WrongRoot { address },
        (Rejection::NotTrusted { reason }, _) => DialError::NotTrusted { address, reason },
    }
}

/// Classifies a close by the peer's transport or TLS layer. For codes from 0x100 on, the low byte
/// is the TLS alert (RFC 8446, section 6).
fn alert(
    code: TransportErrorCode,
    address: String,
    reason: String,
    alpn: &'static str,
) -> DialError {
    const NO_APPLICATION_PROTOCOL: u64 = 0x100 + 120;
    const ALERTS: std::ops::Range<u64> = 0x100..0x200;
    if code == TransportErrorCode::CONNECTION_REFUSED {
        return DialError::Refused {
            address,
            code: RefusalCode::Busy,
            text: "too many handshakes in progress".to_owned(),
        };
    }
    match u64::from(code) {
        NO_APPLICATION_PROTOCOL => DialError::Refused {
            address,
            code: RefusalCode::UnknownProtocol,
            text: format!("protocol {alpn} is not supported"),
        },
        number if ALERTS.contains(&number) => DialError::NotTrustedThere { address, reason },
        _ => DialError::Lost {
            address,
            reason: ConnectionLost::Broken { reason },
        },
    }
}

fn timeout_error(address: SocketAddr, params: &DialParams) -> DialError {
    DialError::Unreachable {
        address: address.to_string(),
        reason: format!(
            "no response within {:?}; is the node up and UDP port {} open?",
            params.deadline,
            address.port()
        ),
    }
}
