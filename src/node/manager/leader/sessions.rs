//! The agent sessions of this term: which nodes are connected, and which assignment each was last
//! sent and has applied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarmr_spec::{NodeId, TaskId};
use swarmr_state::assignment::{AssignmentParts, Stamp};
use tokio::sync::watch;

/// Distinguishes a node's sessions. While a node reconnects, it has two for a moment.
pub(crate) type SessionId = u64;
/// The pending messages for a node. A slow node skips some, which is harmless because only the
/// newest of each kind matters.
#[derive(Debug, Clone, Default)]
pub(crate) struct Outbox {
    /// The node's newest assignment.
    pub(crate) assignment: Arc<watch::Sender<Option<Arc<AssignmentParts>>>>,
    /// The newest granted lease request for strict services, identified by the time at which the
    /// node sent it.
    pub(crate) may_run: Arc<watch::Sender<Option<u64>>>,
}

/// All sessions, by node.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    sessions: BTreeMap<NodeId, Session>,
}

#[derive(Debug)]
struct Session {
    id: SessionId,
    outbox: Outbox,
    applied: Stamp,
    /// The stopping tasks to which the node's proxy has requests in flight.
    requests_in_flight: BTreeSet<TaskId>,
}

impl Sessions {
    pub(super) fn open(&mut self, node: NodeId, id: SessionId, outbox: Outbox) {
        let session = Session {
            id,
            outbox,
            applied: Stamp::default(),
            requests_in_flight: BTreeSet::new(),
        };
        self.sessions.insert(node, session);
    }

    pub(super) fn close(&mut self, node: NodeId, id: SessionId) {
        if self.is_current(node, id) {
            self.sessions.remove(&node);
        }
    }

    /// Removes a node's session, regardless of its ID.
    pub(super) fn drop_node(&mut self, node: NodeId) {
        self.sessions.remove(&node);
    }

    pub(super) fn is_current(&self, node: NodeId, id: SessionId) -> bool {
        self.sessions
            .get(&node)
            .is_some_and(|session| session.id == id)
    }

    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.sessions.keys().copied().collect()
    }

    pub(super) fn applied(&mut self, node: NodeId, stamp: Stamp) {
        if let Some(session) = self.sessions.get_mut(&node) {
            session.applied = session.applied.max(stamp);
        }
    }

    pub(super) fn set_requests_in_flight(&mut self, node: NodeId, tasks: BTreeSet<TaskId>) {
        if let Some(session) = self.sessions.get_mut(&node) {
            session.requests_in_flight = tasks;
        }
    }

    pub(super) fn has_requests_in_flight(&self, task: TaskId) -> bool {
        self.sessions
            .values()
            .any(|it| it.requests_in_flight.contains(&task))
    }

    /// Queues an assignment, unless its content equals that of the last one. Returns whether it did.
    pub(super) fn assign(&self, node: NodeId, assignment: AssignmentParts) -> bool {
        let Some(session) = self.sessions.get(&node) else {
            return false;
        };
        let last = session.outbox.assignment.borrow().clone();
        let is_new = !last.is_some_and(|last| last.has_same_content(&assignment));
        if is_new {
            let assignment = Some(Arc::new(assignment));
            session.outbox.assignment.send_replace(assignment);
        }
        is_new
    }

    /// Grants a node's lease request for strict services.
    pub(super) fn grant_lease(&self, node: NodeId, sent: u64) {
        if let Some(session) = self.sessions.get(&node) {
            session.outbox.may_run.send_replace(Some(sent));
        }
    }

    /// Returns whether `node` is up to date as of the stamp `at`: it has applied an assignment at
    /// least that new, or has not needed one since.
    pub(super) fn has_applied(&self, node: NodeId, at: Stamp) -> bool {
        self.sessions.get(&node).is_some_and(|session| {
            let newest = session.outbox.assignment.borrow();
            newest
                .as_ref()
                .is_some_and(|it| it.stamp() < at || session.applied >= at)
        })
    }
}
