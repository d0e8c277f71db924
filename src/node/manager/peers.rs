//! Request-response calls to other nodes, each with a deadline.

use std::time::Duration;

use bytes::Bytes;
use swarmr_net::error_chain;
use swarmr_net::quic::{Connection, DialError, Endpoint, Pool, call};
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::{ANSWER_BYTES_MAX, ARCHIVE, CONTROL, ENGINE};
use swarmr_spec::NodeId;
use tokio::time::timeout;

/// A call that got no response.
#[derive(Debug, Clone, thiserror::Error)]
pub enum PeerCallError {
    /// The request was never sent, so it had no effect.
    #[error("cannot reach node {node} at {addr}: {why}")]
    Unreachable {
        node: NodeId,
        addr: String,
        why: String,
    },
    /// The request was sent, so it may have taken effect.
    #[error("no response from node {node} at {addr}: {why}")]
    Silent {
        node: NodeId,
        addr: String,
        why: String,
    },
}

/// Establishes a connection for [`ask`], so that the caller can tell whether a request was sent.
pub async fn connect(
    pool: &Pool,
    node: NodeId,
    addr: &str,
    deadline: Duration,
) -> Result<(), PeerCallError> {
    let id = node.to_string();
    pool.set_address(&id, addr);
    let connected = pool.get(&id, CONTROL, deadline).await;
    connected
        .map(drop)
        .map_err(|error| PeerCallError::Unreachable {
            node,
            addr: addr.to_owned(),
            why: error_chain(&error),
        })
}

/// Returns the start ID of the daemon that responds as `node` at `addr`, or `None` if there is no
/// response or the release is too old. Dials a new connection, because a pooled one may lead to the
/// node's previous daemon, and the pool's backoff would delay reaching a daemon that has just
/// started.
pub async fn start_of(
    endpoint: &Endpoint,
    node: NodeId,
    addr: &str,
    deadline: Duration,
) -> Option<u64> {
    let id = node.to_string();
    let connecting = endpoint.connect(addr, &id, CONTROL, deadline);
    match ask_once(connecting, &ControlRequest::Start, deadline).await? {
        ControlResponse::Start(start) => Some(start),
        _ => None,
    }
}

/// Sends a request to whichever host has the identity of `node` at exactly `addr`.
pub async fn ask_host(
    endpoint: &Endpoint,
    node: NodeId,
    addr: &str,
    request: &ControlRequest,
    deadline: Duration,
) -> Option<ControlResponse> {
    let id = node.to_string();
    let connecting = endpoint.connect_exactly(addr, &id, CONTROL, deadline);
    ask_once(connecting, request, deadline).await
}

async fn ask_once(
    connecting: impl Future<Output = Result<Connection, DialError>>,
    request: &ControlRequest,
    deadline: Duration,
) -> Option<ControlResponse> {
    let request = request.encode().ok()?;
    let response = async {
        let connection = connecting.await.ok()?;
        let reply = call(&connection, request, deadline, ANSWER_BYTES_MAX).await;
        ControlResponse::decode(&reply.ok()?).ok()
    };
    timeout(deadline, response).await.ok()?
}

/// Drops the connections for users' requests to a node whose daemon has restarted. If it was
/// killed, they seem open until their next keep-alive, and a request that is lost on one cannot be
/// repeated safely.
pub(crate) fn drop_stale_connections(pool: &Pool, node: NodeId) {
    let id = node.to_string();
    for protocol in [CONTROL, ENGINE, ARCHIVE] {
        pool.drop_connection(&id, protocol);
    }
}

/// Sends a request to `node` at `addr` and returns its response.
pub async fn ask(
    pool: &Pool,
    node: NodeId,
    addr: &str,
    control_request: &ControlRequest,
    deadline: Duration,
) -> Result<ControlResponse, PeerCallError> {
    let request = encode_request(node, addr, control_request)?;
    send_encoded(pool, node, addr, request, deadline).await
}

pub(crate) fn encode_request(
    node: NodeId,
    addr: &str,
    control_request: &ControlRequest,
) -> Result<Bytes, PeerCallError> {
    control_request
        .encode()
        .map_err(|error| PeerCallError::Unreachable {
            node,
            addr: addr.to_owned(),
            why: error.to_string(),
        })
}

/// Like [`ask`], for a request that is already encoded.
pub(crate) async fn send_encoded(
    pool: &Pool,
    node: NodeId,
    addr: &str,
    request: Bytes,
    deadline: Duration,
) -> Result<ControlResponse, PeerCallError> {
    let unreachable = |why: String| PeerCallError::Unreachable {
        node,
        addr: addr.to_owned(),
        why,
    };
    let silent = |why: String| PeerCallError::Silent {
        node,
        addr: addr.to_owned(),
        why,
    };
    let id = node.to_string();
    pool.set_address(&id, addr);
    let reply = pool
        .call(&id, CONTROL, request, deadline, ANSWER_BYTES_MAX)
        .await
        .map_err(|error| {
            let why = error_chain(&error);
            if error.was_not_carried_out() {
                unreachable(why)
            } else {
                silent(why)
            }
        })?;
    ControlResponse::decode(&reply)
        .map_err(|error| silent(format!("cannot decode the response: {error}")))
}
