//! Tracks which stopping tasks have been removed from every node's load balancer and may be
//! signalled.
//!
//! A stopping task is first removed from the backends in all assignments. Its own node is
//! instructed to stop it only after every ready node has confirmed such an assignment, so no new
//! connection can reach a task that was signalled. The leader waits for confirmations, not for a
//! fixed delay. An unresponsive node soon stops being ready, and a responsive one that does not
//! confirm is waited for at most [`CONFIRM_TIMEOUT`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarmr_spec::{NodeId, TaskId};
use swarmr_state::State;
use swarmr_state::assignment::Stamp;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{DesiredState, TaskState};
use tokio::time::Instant;

use super::sessions::Sessions;

/// The longest time that a task's stop waits for the nodes to confirm that they removed it from
/// load balancing. A node that is merely busy confirms within this time.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Draining {
    tasks: BTreeMap<TaskId, Drain>,
    /// The log index up to which tasks have been checked.
    checked_index: u64,
}

#[derive(Debug, Clone, Copy)]
struct Drain {
    /// Assignments with this stamp or a later one do not list the task as a backend.
    since: Stamp,
    deadline: Instant,
    done: bool,
}

impl Draining {
    /// Records the tasks that are stopping in `state`. Assignments stamped `stamp` or later omit
    /// them from the backends.
    pub(super) fn note(&mut self, state: &State, stamp: Stamp) {
        let mut touched: BTreeSet<TaskId> = self.tasks.keys().copied().collect();
        for service in state.touched().services_since(self.checked_index) {
            touched.extend(state.tasks_of(service).map(|task| task.id));
        }
        self.checked_index = state.index();
        for id in touched {
            let stopping = state.task(id).filter(|task| {
                task.desired >= DesiredState::Shutdown && !task.has_ended() && task.node.is_some()
            });
            let Some(task) = stopping else {
                self.tasks.remove(&id);
                continue;
            };
            self.tasks.entry(id).or_insert_with(|| Drain {
                since: stamp,
                deadline: Instant::now() + CONFIRM_TIMEOUT,
                // A task that never ran is in no load balancer.
                done: task.status.state < TaskState::Running,
            });
        }
    }

    /// Returns the tasks that may be signalled.
    pub(super) fn drained(&self) -> BTreeSet<TaskId> {
        self.tasks
            .iter()
            .filter(|(_, drain)| drain.done)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Marks the tasks as drained whose removal all ready nodes have confirmed, or whose deadline
    /// has passed. Returns whether any task has newly finished draining.
    pub(super) fn confirm(&mut self, state: &State, sessions: &Sessions) -> bool {
        if self.tasks.values().all(|drain| drain.done) {
            return false;
        }
        let waited_for: Vec<_> = state
            .nodes()
            .filter(|node| node.status.state == NodeState::Ready)
            .map(|node| node.id)
            .collect();
        let now = Instant::now();
        // Tasks that began to stop together wait for the same nodes.
        let mut laggards: BTreeMap<Stamp, Option<NodeId>> = BTreeMap::new();
        let mut timed_out: BTreeMap<NodeId, usize> = BTreeMap::new();
        let mut news = false;
        for drain in self.tasks.values_mut().filter(|drain| !drain.done) {
            let laggard = *laggards.entry(drain.since).or_insert_with(|| {
                let mut nodes = waited_for.iter().copied();
                nodes.find(|node| !sessions.has_applied(*node, drain.since))
            });
            drain.done = laggard.is_none() || now >= drain.deadline;
            if let Some(node) = laggard.filter(|_| drain.done) {
                *timed_out.entry(node).or_default() += 1;
            }
            news |= drain.done;
        }
        for (node, tasks) in timed_out {
            tracing::warn!(tasks, %node, "drain timed out; stopping tasks that a node may still route to");
        }
        news
    }

    /// Returns the earliest deadline of a task that is still draining.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.tasks
            .values()
            .filter(|drain| !drain.done)
            .map(|drain| drain.deadline)
            .min()
    }

    /// Returns whether a draining task's deadline has passed.
    pub(super) fn is_due(&self) -> bool {
        self.next_deadline()
            .is_some_and(|deadline| Instant::now() >= deadline)
    }
}
