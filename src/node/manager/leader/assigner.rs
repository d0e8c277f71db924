//! Computes the nodes' assignments when the state changes, and queues those that differ.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmr_io::rate_limit::RateLimit;
use swarmr_spec::NodeId;
use swarmr_state::State;
use swarmr_state::assignment::{AssignmentCache, AssignmentParts, SharedTables, Stamp};
use tokio::sync::watch;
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
/// Each round of a replica changes two assignments, whose nodes then go through all of their replicas. They
/// are sent at most once in this time for each protected volume, or the cost would be quadratic.
const ROUNDS_INTERVAL_PER_VOLUME: Duration = Duration::from_millis(3);
/// Less than the time for which a holder waits until its round is recorded.
const ROUNDS_INTERVAL_MAX: Duration = Duration::from_secs(3);
/// The cost that is admitted without delay after a quiet period.
const BURST: Duration = Duration::from_secs(1);
/// How long the tables of the term's first pass are kept for nodes that have yet to connect.
const FIRST_TABLES_LIFETIME: Duration = Duration::from_secs(60);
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
    /// The nodes whose new sessions have no assignment yet.
    connected: BTreeSet<NodeId>,
    cache: AssignmentCache,
    /// The shared tables of the newest pass, and for a while those of the first. The nodes probably
    /// have the first from the previous leader, whose failure changes some of them.
    tables: watch::Sender<Vec<SharedTables>>,
    started_at: Instant,
    draining: Draining,
    rate: RateLimit,
    not_before: Instant,
    /// The last state in which only rounds of replicas were unsent, and until when they wait.
    rounds: Option<(State, Instant)>,
}

impl Assigner {
    pub(super) fn new(term: u64) -> Self {
        let now = Instant::now();
        Self {
            stamp: Stamp { term, revision: 0 },
            index: 0,
            is_requested: true,
            has_confirmations: false,
            connected: BTreeSet::new(),
            cache: AssignmentCache::default(),
            tables: watch::Sender::new(Vec::new()),
            started_at: now,
            draining: Draining::default(),
            rate: RateLimit::new(BURST, now),
            not_before: now,
            rounds: None,
        }
    }

    /// Returns the revision of the newest assignments.
    pub(super) const fn revision(&self) -> u64 {
        self.stamp.revision
    }

    pub(super) fn tables(&self) -> watch::Receiver<Vec<SharedTables>> {
        self.tables.subscribe()
    }

    /// See [`Draining::confirmed_index`].
    pub(super) fn withdrawals(&self) -> watch::Receiver<u64> {
        self.draining.confirmed_index()
    }

    /// Records that a node has opened a session. It needs no pass, which would cost as much as all
    /// nodes' assignments.
    pub(super) fn connected(&mut self, node: NodeId) {
        self.connected.insert(node);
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
        self.rounds.take_if(|(_, until)| *until <= Instant::now());
        let single = state.touched().single_assignments_since(self.index);
        let single: Option<BTreeSet<NodeId>> = single.map(Iterator::collect);
        if self.is_requested || state.touched().assignments() > self.index || single.is_none() {
            let now = Instant::now();
            if now < self.not_before {
                return Some(self.not_before);
            }
            self.rounds = None;
            let sent = self.pass(state, sessions);
            let placed = state.nodes().map(|node| state.usage(node.id).present);
            let objects = placed.sum::<u64>() + state.services().len() as u64;
            let cost = COST_PER_OBJECT * u32::try_from(objects).unwrap_or(u32::MAX);
            let cost = cost.max(COST_PER_ASSIGNMENT * sent);
            self.not_before = now + self.rate.charge(cost, now);
        } else if let Some(mut nodes) = single
            && !self.has_only_rounds(state)
        {
            nodes.append(&mut self.connected);
            if !nodes.is_empty() {
                self.assign_only(&nodes, state, sessions);
                let volumes = u32::try_from(state.protections().len()).unwrap_or(u32::MAX);
                let interval = ROUNDS_INTERVAL_MAX.min(ROUNDS_INTERVAL_PER_VOLUME * volumes);
                self.rounds = (volumes > 0).then(|| (state.clone(), Instant::now() + interval));
            }
        }
        let rounds_due = self.rounds.as_ref().map(|(_, until)| *until);
        rounds_due
            .into_iter()
            .chain(self.draining.next_deadline())
            .min()
    }

    /// Returns whether all that has not been sent are rounds of replicas, which may still wait.
    fn has_only_rounds(&mut self, state: &State) -> bool {
        match &mut self.rounds {
            Some((seen, _)) if self.connected.is_empty() && state.has_same_workloads(seen) => {
                seen.clone_from(state);
                true
            }
            _ => false,
        }
    }

    /// Queues the assignments of `nodes`, after changes that affect neither the others nor the shared tables.
    fn assign_only(&mut self, nodes: &BTreeSet<NodeId>, state: &State, sessions: &mut Sessions) {
        self.index = state.index();
        self.stamp.revision += 1;
        self.cache.update_volumes(state);
        for node in nodes {
            match self.cache.assignment(state, *node, self.stamp) {
                Some(assignment) => {
                    sessions.assign(*node, assignment);
                }
                None => sessions.drop_node(*node),
            }
        }
    }

    fn publish_tables(&self) {
        self.tables.send_modify(|tables| match tables.first_mut() {
            Some(newest) => {
                self.cache.export_shared_tables(newest);
                if self.started_at.elapsed() > FIRST_TABLES_LIFETIME {
                    tables.truncate(1);
                }
            }
            None => {
                let mut first = SharedTables::default();
                self.cache.export_shared_tables(&mut first);
                *tables = vec![first.clone(), first];
            }
        });
    }

    /// Returns the number of assignments that were queued.
    fn pass(&mut self, state: &State, sessions: &mut Sessions) -> u32 {
        let mut sent = 0;
        self.is_requested = false;
        self.connected.clear();
        self.index = state.index();
        self.stamp.revision += 1;
        let changed = self.cache.changed_tasks(state);
        self.draining.record_stopping(state, &changed, self.stamp);
        loop {
            let drained = self.draining.drained();
            self.cache.update(state, drained);
            self.publish_tables();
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
