//! The leader's view of one unfinished release, and its way of querying the nodes.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::{StreamExt as _, stream};
use swarmr_plan::{ReleaseFault, fail_release, finish_release};
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::release::{ReleaseFacts, ReleaseQuery};
use swarmr_spec::NodeId;
use swarmr_state::command::{ReleaseStep, ReleaseVerdict};
use swarmr_state::objects::release_progress::ActiveRelease;
use swarmr_state::{Named as _, State};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{CHECK_INTERVAL, PATIENCE};
use crate::peers;
use crate::store::Store;

const CONCURRENT_QUERIES: usize = 64;
/// A fault quotes a node, and is stored with the release.
const DETAIL_BYTES_MAX: usize = 1 << 10;

/// Answers the queries about the manager's own node, which it may be unable to dial.
#[async_trait]
pub trait ReleaseInspector: Send + Sync + fmt::Debug {
    async fn inspect(&self, query: ReleaseQuery) -> ReleaseFacts;
}

/// Identifies a deployment, or its rollback.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ReleaseKey {
    pub(super) stack: String,
    pub(super) index: u64,
}

pub(super) struct Supervisor {
    pub(super) store: Store,
    pub(super) key: ReleaseKey,
    inspector: Arc<dyn ReleaseInspector>,
    /// The log index up to which all stopping tasks have left the nodes' load balancers.
    withdrawals: watch::Receiver<u64>,
    /// Whether the release has succeeded, as far as the state shows.
    converged: watch::Sender<bool>,
}

impl Supervisor {
    pub(super) fn new(
        store: Store,
        inspector: Arc<dyn ReleaseInspector>,
        withdrawals: watch::Receiver<u64>,
        key: ReleaseKey,
    ) -> Self {
        Self {
            store,
            key,
            inspector,
            withdrawals,
            converged: watch::Sender::new(false),
        }
    }

    pub(super) fn release<'a>(&self, state: &'a State) -> Option<ActiveRelease<'a>> {
        let active = state.active_release(&self.key.stack);
        active.filter(|it| it.progress.index == self.key.index)
    }

    pub(super) fn has_converged(&self) -> bool {
        *self.converged.borrow()
    }

    /// Keeps [`Self::has_converged`] current until the release fails. Returns `None` if it has ended.
    pub(super) async fn follow(&self) -> Option<ReleaseStep> {
        while self.release(&self.store.state()).is_some() {
            let has_failed = self.verdict().as_ref().map(is_failure);
            self.converged.send_replace(has_failed == Some(false));
            if has_failed == Some(true)
                && let Some(step) = self.final_verdict().await
                && is_failure(&step)
            {
                return Some(step);
            }
            sleep(CHECK_INTERVAL).await;
        }
        None
    }

    fn verdict(&self) -> Option<ReleaseStep> {
        let state = self.store.state();
        let now = self.store.cluster_time(&state);
        finish_release(&state, self.release(&state)?, now)
    }

    /// Decides on a state that includes all earlier leaders' changes.
    pub(super) async fn final_verdict(&self) -> Option<ReleaseStep> {
        self.store.raft().read_barrier().await.ok()?;
        self.verdict()
    }

    pub(super) async fn failure(&self, mut fault: ReleaseFault) -> Option<ReleaseStep> {
        self.store.raft().read_barrier().await.ok()?;
        let length = fault.detail.floor_char_boundary(DETAIL_BYTES_MAX);
        fault.detail.truncate(length);
        let state = self.store.state();
        let now = self.store.cluster_time(&state);
        fail_release(&state, self.release(&state)?, now, fault)
    }

    /// Waits between two rounds of a check. Unless `had_converged`, convergence ends the wait.
    pub(super) async fn pause(&self, length: Duration, had_converged: bool) {
        let mut converged = self.converged.subscribe();
        let converging = async move { converged.wait_for(|it| *it).await.is_ok() };
        tokio::select! {
            () = sleep(length) => {}
            true = converging, if !had_converged => {}
        }
    }

    /// Waits until the tasks that are stopping now get no new requests, so that a client that is told of the
    /// success reaches only the new code.
    pub(super) async fn wait_for_withdrawals(&self) {
        let index = self.store.state().touched().assignments();
        let mut withdrawals = self.withdrawals.clone();
        let _ = timeout(PATIENCE, withdrawals.wait_for(|it| *it >= index)).await;
    }

    pub(super) fn node_name(&self, id: NodeId) -> String {
        let state = self.store.state();
        let name = state.node(id).map(|node| node.name_text().to_owned());
        name.unwrap_or_else(|| id.to_string())
    }

    /// Returns `None` if no answer can be expected, because the node is down or does not know the query.
    /// One that misses the deadline is [`ReleaseFacts::Pending`].
    pub(super) async fn ask(
        &self,
        id: NodeId,
        query: ReleaseQuery,
        deadline: Duration,
    ) -> Option<ReleaseFacts> {
        if id == self.store.here() {
            let facts = timeout(deadline, self.inspector.inspect(query)).await;
            return Some(facts.unwrap_or(ReleaseFacts::Pending));
        }
        let state = self.store.state();
        let node = state.node(id).filter(|node| node.responds())?;
        let request = ControlRequest::InspectRelease(query);
        match peers::ask(self.store.pool(), id, &node.addr, &request, deadline).await {
            Ok(ControlResponse::ReleaseFacts(facts)) => Some(facts),
            Ok(_) => None,
            Err(_) => Some(ReleaseFacts::Pending),
        }
    }

    pub(super) async fn ask_all(
        &self,
        queries: Vec<(NodeId, ReleaseQuery)>,
        deadline: Duration,
    ) -> Vec<(NodeId, Option<ReleaseFacts>)> {
        let mut calls = Vec::new();
        for (node, query) in queries {
            calls.push(async move { (node, self.ask(node, query, deadline).await) });
        }
        let answers = stream::iter(calls).buffer_unordered(CONCURRENT_QUERIES);
        answers.collect().await
    }
}

const fn is_failure(step: &ReleaseStep) -> bool {
    matches!(
        step,
        ReleaseStep::Finish {
            verdict: ReleaseVerdict::Failed { .. },
            ..
        }
    )
}
