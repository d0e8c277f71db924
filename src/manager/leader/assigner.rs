//! Computes the nodes' assignments when the state changes, and queues those that differ.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmr_io::rate_limit::RateLimit;
use swarmr_spec::NodeId;
use swarmr_state::State;
use swarmr_state::assignment::{AssignmentCache, AssignmentParts, Stamp};
use tokio::time::Instant;

use super::draining::Draining;
use super::sessions::Sessions;

/// What a pass is charged for each placed task and each service. An agent processes its whole
/// assignment after every change, so its cost grows with the cluster. Spacing passes in proportion
/// keeps the total cost of a stream of writes linear: under constant change, 1,000 tasks allow a pass
/// every 5 ms and 100,000 every 500 ms.
const COST_PER_OBJECT: Duration = Duration::from_micros(5);
/// What a pass is charged for each assignment that it sends. A change that concerns every node, such
/// as a join, is then sent to 1,000 nodes at most twice a second.
const COST_PER_ASSIGNMENT: Duration = Duration::from_micros(500);
/// The cost that is admitted without delay after a quiet period.
const BURST: Duration = Duration::from_secs(1);
/// Debug builds check the cache against a full computation, in clusters of up to this many tasks.
const CHECKED_TASKS_MAX: usize = 500;

#[derive(Debug)]
pub(super) struct Assigner {
    /// The stamp of the last pass.
    stamp: Stamp,
    /// The log index of the state in the last pass.
    index: u64,
    /// Whether a pass is needed for a reason other than a state change.
    is_requested: bool,
    /// Whether a node has applied an assignment since the draining tasks were last checked.
    has_confirmations: bool,
    cache: AssignmentCache,
    draining: Draining,
    rate: RateLimit,
    not_before: Instant,
}

impl Assigner {
    pub(super) fn new(term: u64) -> Self {
        let now = Instant::now();
        Self {
            stamp: Stamp { term, revision: 0 },
            index: 0,
            is_requested: true,
            has_confirmations: false,
            cache: AssignmentCache::default(),
            draining: Draining::default(),
            rate: RateLimit::new(BURST, now),
            not_before: now,
        }
    }

    /// Requests a pass although the state has not changed, because a node has connected.
    pub(super) const fn request(&mut self) {
        self.is_requested = true;
    }

    /// Records that a node has applied an assignment.
    pub(super) const fn confirmed(&mut self) {
        self.has_confirmations = true;
    }

    /// Runs a pass if one is needed and allowed. Returns when to call again if nothing changes.
    pub(super) fn run(&mut self, state: &State, sessions: &mut Sessions) -> Option<Instant> {
        if std::mem::take(&mut self.has_confirmations) || self.draining.is_due() {
            self.is_requested |= self.draining.confirm(state, sessions);
        }
        let single = state.touched().single_assignments_since(self.index);
        let single: Option<BTreeSet<NodeId>> = single.map(Iterator::collect);
        if self.is_requested || state.touched().assignments() > self.index || single.is_none() {
            let now = Instant::now();
            if now < self.not_before {
                return Some(self.not_before);
            }
            let sent = self.pass(state, sessions);
            let placed = state.nodes().map(|node| state.usage(node.id).present);
            let objects = placed.sum::<u64>() + state.services().len() as u64;
            let cost = COST_PER_OBJECT * u32::try_from(objects).unwrap_or(u32::MAX);
            let cost = cost.max(COST_PER_ASSIGNMENT * sent);
            self.not_before = now + self.rate.charge(cost, now);
        } else if let Some(nodes) = single.filter(|nodes| !nodes.is_empty()) {
            self.assign_only(&nodes, state, sessions);
        }
        self.draining.next_deadline()
    }

    /// Queues the assignments of `nodes`, after changes that affect neither the others nor the cache.
    fn assign_only(&mut self, nodes: &BTreeSet<NodeId>, state: &State, sessions: &Sessions) {
        self.index = state.index();
        self.stamp.revision += 1;
        for node in nodes {
            if let Some(assignment) = self.cache.assignment(state, *node, self.stamp) {
                sessions.assign(*node, assignment);
            }
        }
    }

    /// Returns the number of assignments that were queued.
    fn pass(&mut self, state: &State, sessions: &mut Sessions) -> u32 {
        let mut sent = 0;
        self.is_requested = false;
        self.index = state.index();
        self.stamp.revision += 1;
        let changed = self.cache.changed_tasks(state);
        self.draining.record_stopping(state, &changed, self.stamp);
        loop {
            let drained = self.draining.drained();
            self.cache.update(state, drained);
            for node in sessions.nodes() {
                let assignment = self.cache.assignment(state, node, self.stamp);
                debug_assert!(
                    state.task_count() > CHECKED_TASKS_MAX
                        || assignment.clone().map(AssignmentParts::into_assignment)
                            == state.assignment(node, self.stamp, drained),
                    "the cached assignment of node {node} is wrong at index {}",
                    self.index
                );
                match assignment {
                    Some(assignment) => sent += u32::from(sessions.assign(node, assignment)),
                    // The node was removed from the cluster, and is notified when it reconnects.
                    None => sessions.drop_node(node),
                }
            }
            // A task can finish draining at once, because nodes that never had it as a backend have
            // nothing to confirm. Assignments are then computed again.
            if !self.draining.confirm(state, sessions) {
                return sent;
            }
            self.stamp.revision += 1;
        }
    }
}
