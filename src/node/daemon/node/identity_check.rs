//! Keeps a newly started manager from sending Raft requests until another manager has verified its
//! identity.
//!
//! Another host may run with a copy of this manager's disk. Both hosts would then have the same
//! Raft ID, and each could collect votes in the same term as the same candidate. The manager
//! therefore requests that the other managers probe its recorded address and check which host
//! responds. Only one host can respond at that address, so an incoming Raft connection also counts
//! as verification. Nothing can be committed without a majority anyway, so the wait costs only the
//! extra request.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarmr_manager::Manager;
use swarmr_manager::peers::{ask, start_of};
use swarmr_protocol::control::{ControlRequest, ControlResponse, Found};
use swarmr_spec::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Node;

const RESPONSES_TIMEOUT: Duration = Duration::from_secs(3);
/// Deadline for the probed node to respond. Connecting and asking take three round trips.
pub(super) const PROBE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Initial retry delay, doubled after each attempt.
const RETRY: Duration = Duration::from_millis(20);
const RETRY_MAX: Duration = Duration::from_millis(500);
/// A warning is logged if verification takes longer than this.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// Runs until this node is verified or found to be a clone, or until it stops.
pub(crate) async fn follow(
    node: Weak<Node>,
    mut manager: watch::Receiver<Option<Arc<Manager>>>,
    stopping: CancellationToken,
) {
    // Workers do not vote.
    tokio::select! {
        () = stopping.cancelled() => return,
        started = manager.wait_for(Option::is_some) => if started.is_err() { return },
    }
    let began = Instant::now();
    let mut has_warned = false;
    let mut pause = RETRY;
    while let Some(node) = node.upgrade() {
        if *node.introduced.borrow() {
            return;
        }
        let found = tokio::select! {
            () = stopping.cancelled() => return,
            found = node.query_managers() => found,
        };
        match found {
            Some(Found::You) => {
                node.introduced.send_replace(true);
                return;
            }
            Some(Found::Another { addr }) => {
                node.original.send_replace(Some(addr));
                return;
            }
            Some(Found::Nobody) if !has_warned && began.elapsed() >= WARN_AFTER => {
                has_warned = true;
                tracing::warn!(
                    addr = %node.settings().advertise,
                    "no other manager can reach this one, so it cannot participate in the Raft group: check that \
                     its UDP port is open"
                );
            }
            Some(Found::Nobody) | None => {}
        }
        drop(node);
        tokio::select! {
            () = stopping.cancelled() => return,
            () = tokio::time::sleep(pause) => {}
        }
        pause = (pause * 2).min(RETRY_MAX);
    }
}

impl Node {
    /// Returns the first conclusive result from another manager, or `None` if none responds.
    async fn query_managers(&self) -> Option<Found> {
        let mut others = self.known_managers();
        others.retain(|manager| manager.node != self.id);
        if others.is_empty() {
            return Some(Found::You);
        }
        let control_request = ControlRequest::FindMe {
            start: self.agent.describe().start,
        };
        let requests = others.iter().map(|it| {
            ask(
                &self.pool,
                it.node,
                &it.addr,
                &control_request,
                RESPONSES_TIMEOUT,
            )
        });
        let mut responses: FuturesUnordered<_> = requests.collect();
        let mut message = None;
        while let Some(response) = responses.next().await {
            match response {
                Ok(ControlResponse::Found(Found::Nobody)) => message = Some(Found::Nobody),
                Ok(ControlResponse::Found(found)) => return Some(found),
                Ok(other) => tracing::debug!(?other, "identity check failed"),
                Err(error) => tracing::debug!(%error, "identity check failed"),
            }
        }
        message
    }

    /// Probes `node` at its recorded address, and compares the start ID found there with the
    /// requester's `start`.
    pub(crate) async fn find(&self, node: NodeId, start: u64) -> Found {
        let state = self.manager().map(|manager| manager.state());
        let known = state.and_then(|state| Some(state.node(node)?.addr.clone()));
        let from_manager_list = || {
            let mut managers = self.known_managers().into_iter();
            managers.find(|it| it.node == node).map(|it| it.addr)
        };
        let Some(addr) = known.or_else(from_manager_list) else {
            return Found::Nobody;
        };
        match start_of(&self.endpoint, node, &addr, PROBE_TIMEOUT).await {
            Some(found) if found == start => Found::You,
            Some(_) => Found::Another { addr },
            None => Found::Nobody,
        }
    }
}
