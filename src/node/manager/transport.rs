//! Carries Raft's calls over the node's QUIC endpoint.

use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use swarmr_net::error_chain;
use swarmr_net::quic::{CallError, Connection, Pool, serve_calls};
use swarmr_net::tick;
use swarmr_protocol::RAFT;
use swarmr_raft::{CallKind, Member, Raft, Transport, TransportError};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_util::context::TokioContext;

/// Maximum size of a request: a batch of entries or a snapshot chunk.
const REQUEST_BYTES_MAX: usize = 64 << 20;
/// Maximum size of a response. Responses carry only a member's progress.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// Maximum concurrent calls per peer: a few of each kind.
const CONCURRENT: usize = 64;

/// Sends Raft's calls over pooled connections. Concurrent calls have separate QUIC streams, so an
/// urgent one does not queue behind a large one. Appends and heartbeats reuse their streams.
#[derive(Debug, Clone)]
pub(crate) struct QuicTransport {
    pool: Pool,
    /// The tokio runtime that drives the connections, and consensus with them.
    runtime: Handle,
    /// See [`ManagerConfig::introduced`](super::ManagerConfig).
    introduced: watch::Receiver<bool>,
}

impl QuicTransport {
    /// Must be called on the runtime that drives the connections.
    pub(crate) fn new(pool: Pool, introduced: watch::Receiver<bool>) -> Self {
        Self {
            pool,
            runtime: Handle::current(),
            introduced,
        }
    }
}

impl Transport for QuicTransport {
    fn call(
        &self,
        to: &Member,
        kind: CallKind,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        if !*self.introduced.borrow() {
            let why = "no other manager has confirmed this manager's address yet".to_owned();
            return ready(Err(TransportError::Unreachable(why))).boxed();
        }
        let pool = self.pool.clone();
        let to = to.clone();
        pool.set_address(&to.label, to.addr.as_str());
        let response = async move {
            let node = &to.label;
            let response = if matches!(kind, CallKind::Append | CallKind::Heartbeat) {
                pool.call_on_lasting_stream(node, RAFT, request, deadline, RESPONSE_BYTES_MAX)
                    .await
            } else {
                pool.call(node, RAFT, request, deadline, RESPONSE_BYTES_MAX)
                    .await
            };
            response.map_err(|error| match error {
                CallError::Timeout { .. } => TransportError::TimedOut,
                other => TransportError::Unreachable(error_chain(&other)),
            })
        };
        // A connection that this call dials must belong to that runtime, whoever calls.
        TokioContext::new(response, self.runtime.clone()).boxed()
    }

    fn runtime(&self) -> Option<Handle> {
        Some(self.runtime.clone())
    }

    fn align(&self, delay: Duration) -> Duration {
        tick::shortened(delay)
    }
}

/// Serves one peer's Raft calls until this node's Raft member stops, then closes the connection. A
/// peer that kept the connection could not reach a Raft member that the node starts later.
pub(crate) async fn serve(connection: Connection, mut raft: watch::Receiver<Option<Raft>>) {
    let mut stopped = raft.clone();
    if raft.wait_for(Option::is_some).await.is_err() {
        return;
    }
    tokio::select! {
        () = serve_raft_calls(connection.clone(), raft) => {}
        _ = stopped.wait_for(Option::is_none) => connection.close("Raft has stopped on this node"),
    }
    // The peer may have been a quiet leader.
    if let Some(raft) = stopped.borrow().as_ref() {
        raft.wake();
    }
}

async fn serve_raft_calls(connection: Connection, raft: watch::Receiver<Option<Raft>>) {
    serve_calls(
        connection,
        CONCURRENT,
        REQUEST_BYTES_MAX,
        move |_, request| {
            let raft = raft.borrow().clone();
            async move {
                match raft {
                    Some(raft) => raft.serve(request).await,
                    None => Bytes::new(),
                }
            }
        },
    )
    .await;
}
