//! The transport trait, through which the application carries calls between members.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::runtime::Handle;

use crate::member::Member;

/// The kind of a call, so that a transport can keep urgent calls from queueing behind large ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CallKind {
    /// Log entries: frequent, and up to several MiB.
    Append,
    /// Empty and urgent: a late heartbeat costs the leader its lease.
    Heartbeat,
    /// Elections: small and urgent.
    Vote,
    /// One chunk (about 1 MiB) of a snapshot; many are sent in sequence.
    Snapshot,
    /// Leader transfer and read indexes: small.
    Other,
}

/// A call that got no response. The request may or may not have been received.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum TransportError {
    #[error("the member did not respond before the deadline")]
    TimedOut,
    #[error("the member is unreachable: {0}")]
    Unreachable(String),
}

/// Sends one request to a member and returns its response.
///
/// An implementation must honour the deadline, and must verify the member's identity, not just its
/// address. The receiving side passes the request to [`Raft::serve`](crate::Raft::serve).
pub trait Transport: Send + Sync + 'static {
    fn call(
        &self,
        to: &Member,
        kind: CallKind,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>>;

    /// Returns the runtime that drives this transport's connections. Consensus then runs on it too,
    /// which saves two thread wake-ups for every message. Nothing may block its threads. With
    /// `None`, consensus has a thread of its own.
    fn runtime(&self) -> Option<Handle> {
        None
    }

    /// Shortens `delay` so that it ends when the application wakes up for other periodic work. A
    /// quiet leader times its heartbeats with it.
    fn align(&self, delay: Duration) -> Duration {
        delay
    }
}
