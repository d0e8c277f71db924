//! The agent sessions of this term: which nodes are connected, and which assignment each was last
//! sent and has applied.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarmr_spec::{NodeId, TaskId};
use swarmr_state::assignment::{AssignmentParts, Stamp};
use tokio::sync::watch;
use tokio::time::Instant;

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
    /// The term in this session's stamps. It is later than the leader's if the node has seen that.
    term: u64,
    outbox: Outbox,
    applied: Stamp,
    /// Since when the node has had an assignment to apply, and has applied none.
    stalled_since: Option<Instant>,
    /// The stopping tasks to which the node's proxy has requests in flight.
    requests_in_flight: BTreeSet<TaskId>,
}

impl Sessions {
    pub(super) fn open(&mut self, node: NodeId, id: SessionId, term: u64, outbox: Outbox) {
        let session = Session {
            id,
            term,
            outbox,
            applied: Stamp::default(),
            stalled_since: None,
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

    /// Closes every session, so that the nodes introduce themselves again.
    pub(super) fn close_all(&mut self) {
        self.sessions.clear();
    }

    /// Records a node's confirmation. Returns `false` if the assignment is later than any that this
    /// leader has sent, so that the node ignores this leader.
    pub(super) fn applied(&mut self, node: NodeId, stamp: Stamp, newest_revision: u64) -> bool {
        let Some(session) = self.sessions.get_mut(&node) else {
            return true;
        };
        let newest = Stamp {
            term: session.term,
            revision: newest_revision,
        };
        if stamp > newest {
            return false;
        }
        if stamp > session.applied {
            session.applied = stamp;
            let sent = session.outbox.assignment.borrow();
            let is_behind = sent.as_ref().is_some_and(|sent| sent.stamp() > stamp);
            session.stalled_since = is_behind.then(Instant::now);
        }
        true
    }

    /// Returns for how long a node has applied none of the assignments that it was sent.
    pub(super) fn stalled_for(&self, node: NodeId) -> Option<Duration> {
        Some(self.sessions.get(&node)?.stalled_since?.elapsed())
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
    pub(super) fn assign(&mut self, node: NodeId, mut assignment: AssignmentParts) -> bool {
        let Some(session) = self.sessions.get_mut(&node) else {
            return false;
        };
        let last = session.outbox.assignment.borrow().clone();
        let is_new = !last.is_some_and(|last| last.has_same_content(&assignment));
        if is_new {
            assignment.set_term(session.term);
            session.stalled_since.get_or_insert_with(Instant::now);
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
            let at = Stamp {
                term: session.term,
                ..at
            };
            let newest = session.outbox.assignment.borrow();
            newest
                .as_ref()
                .is_some_and(|it| it.stamp() < at || session.applied >= at)
        })
    }
}
