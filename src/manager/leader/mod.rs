//! The leader's loop. It watches the state and the nodes, runs the planner, proposes the resulting
//! changes, and sends each node its assignment. Nothing else proposes desired state.
//!
//! It keeps no essential state in memory. Everything that a new leader needs is replicated, and it
//! rebuilds sessions and liveness itself.

mod autopilot;
mod clock_jumps;
mod clones;
mod disk_pressure;
mod draining;
mod events;
mod level;
mod liveness;
mod members;
mod previous_managers;
mod reporter;
mod rotation;
mod scaling;
mod sessions;
mod transfers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarmr_plan::WorkQueue;
use swarmr_protocol::session::ToManager;
use swarmr_spec::NodeId;
use swarmr_state::assignment::Stamp;
use swarmr_state::command::{NodeObservation, Op};
use swarmr_state::objects::node::NodeState;
use swarmr_state::{ClusterVersion, Reply, State};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::clock_jumps::ClockJumps;
use self::clones::CloneTracker;
use self::draining::Draining;
use self::reporter::Reporter;
use self::scaling::WakeRequests;
use self::sessions::Sessions;
use self::transfers::TransferReporter;
use crate::loads::LoadReader;
use crate::metrics::Stage;
use crate::store::{LocalProposeError, Store};

pub(crate) use self::liveness::Liveness;
pub(crate) use self::sessions::{Outbox, SessionId};

/// Capacity of the session event queue: enough for a burst from every node of a large cluster.
const INBOX: usize = 4_096;
/// Interval between liveness checks.
const LIVENESS_EVERY: Duration = Duration::from_millis(100);
/// Delay before retrying a proposal that found no quorum.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// An event from a session to the leader's loop.
#[derive(Debug)]
pub(crate) enum Event {
    Opened {
        node: NodeId,
        session: SessionId,
        outbox: Outbox,
    },
    Message {
        node: NodeId,
        session: SessionId,
        message: Box<ToManager>,
    },
    Closed {
        node: NodeId,
        session: SessionId,
    },
    /// Another host runs with a copy of this node's disk.
    Twin {
        node: NodeId,
        twin: String,
    },
}

/// The handle through which agent sessions send events to the leader's loop of the current term.
#[derive(Debug, Clone)]
pub(crate) struct LeaderHandle {
    pub(crate) inbox: mpsc::Sender<Event>,
}

/// The leader's state for one term.
pub(crate) struct Leader {
    store: Store,
    clock_jumps: ClockJumps,
    term: u64,
    agenda: WorkQueue,
    sessions: Sessions,
    clones: CloneTracker,
    draining: Draining,
    liveness: Liveness,
    reporter: Reporter,
    transfers: TransferReporter,
    /// Pending lease requests for strict services, with each node's send time.
    asking: BTreeMap<NodeId, u64>,
    /// Services to wake from zero replicas.
    calls: WakeRequests,
    /// The log index from which assignments were last computed.
    assigned_at: u64,
    /// Number of assignment passes in this term.
    looks: u64,
    /// Whether assignments must be recomputed for a reason other than a state change.
    assign_again: bool,
}

/// Spawns the leader's tasks, which run until `over` is cancelled. Returns the handle for sessions.
pub(crate) fn lead(
    store: Store,
    term: u64,
    loads: Arc<LoadReader>,
    liveness: Liveness,
    tracker: &TaskTracker,
    over: CancellationToken,
) -> LeaderHandle {
    let me = store.here();
    let (inbox, events) = mpsc::channel(INBOX);
    let (calls, called) = scaling::calls();
    let reporter = Reporter::start(store.clone(), tracker, over.clone());
    let transfers = TransferReporter::start(store.clone(), tracker, over.clone());
    tracker.spawn(members::run(store.clone(), me, over.clone()));
    tracker.spawn(autopilot::run(store.clone(), over.clone()));
    tracker.spawn(previous_managers::run(store.clone(), term, over.clone()));
    tracker.spawn(rotation::run(store.clone(), over.clone()));
    tracker.spawn(disk_pressure::run(store.clone(), me, over.clone()));
    tracker.spawn(level::run(store.clone(), me, over.clone()));
    tracker.spawn(scaling::run(store.clone(), loads, called, over.clone()));
    let leader = Leader {
        store,
        clock_jumps: ClockJumps::default(),
        term,
        agenda: WorkQueue::new_leader(),
        sessions: Sessions::default(),
        clones: CloneTracker::default(),
        draining: Draining::default(),
        liveness,
        reporter,
        transfers,
        asking: BTreeMap::new(),
        calls,
        assigned_at: 0,
        looks: 0,
        assign_again: true,
    };
    tracker.spawn(leader.run(events, over));
    LeaderHandle { inbox }
}

impl Leader {
    async fn run(mut self, mut events: mpsc::Receiver<Event>, over: CancellationToken) {
        tracing::info!(term = self.term, "leading");
        // Plan only on a state that includes everything that earlier leaders committed.
        while self.store.raft().read_barrier().await.is_err() {
            tokio::select! {
                () = over.cancelled() => return,
                () = tokio::time::sleep(RETRY_AFTER) => {}
            }
        }
        let mut published = self.store.watch();
        let mut liveness = tokio::time::interval(LIVENESS_EVERY);
        liveness.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            self.answer().await;
            let state = published.borrow_and_update().clone();
            let wake = self.turn(&state).await;
            let wake = wake.unwrap_or_else(|| Instant::now() + Duration::from_secs(3_600));
            tokio::select! {
                () = over.cancelled() => break,
                changed = published.changed() => if changed.is_err() { break },
                event = events.recv() => match event {
                    Some(event) => self.handle_events(&mut events, event),
                    None => break,
                },
                () = self.liveness.gossip_changed() => self.watch_nodes(&mut events, &state).await,
                _ = liveness.tick() => self.watch_nodes(&mut events, &state).await,
                () = sleep_until(wake) => {}
            }
        }
        tracing::info!(term = self.term, "no longer the leader");
    }

    /// Grants the pending lease requests of nodes that this leader has not declared down.
    /// Leadership is confirmed first, because a newer leader may have declared those nodes down.
    async fn answer(&mut self) {
        if self.asking.is_empty() || self.store.raft().read_barrier().await.is_err() {
            // Nodes retry every second.
            self.asking.clear();
            return;
        }
        let state = self.store.state();
        for (node, sent) in std::mem::take(&mut self.asking) {
            if state.node(node).is_some_and(|it| self.liveness.may_run(it)) {
                self.sessions.grant_lease(node, sent);
            }
        }
    }

    /// Runs one pass: plan, propose, assign. Returns when the next pass is due if nothing else
    /// happens.
    async fn turn(&mut self, state: &Arc<State>) -> Option<Instant> {
        if !self.clock_jumps.settle(&self.store, state).await {
            return Some(Instant::now() + RETRY_AFTER);
        }
        let (now, begun) = (self.store.cluster_time(state), Instant::now());
        let plan = self.agenda.pass(state, now);
        let is_change = !plan.changes.is_empty();
        if is_change {
            self.store.counters().worked(Stage::Plan, begun.elapsed());
            tracing::debug!(
                changes = plan.changes.len(),
                index = state.index(),
                "planned"
            );
            // If the plan is not committed, its services stay in the work queue and are planned
            // again.
            let begun = Instant::now();
            match self.store.propose_here(Op::Plan(plan.changes)).await {
                Ok((Reply::Planned { taken, skipped }, _)) => {
                    self.store.counters().planned(taken, skipped);
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(?error, "cannot commit a plan");
                    return Some(Instant::now() + RETRY_AFTER);
                }
            }
            self.store
                .counters()
                .worked(Stage::Propose, begun.elapsed());
            // The next pass plans on the new state, but assignments are sent right away.
        }
        let (state, begun) = (self.store.state(), Instant::now());
        self.assign(&state);
        if is_change {
            self.store.counters().worked(Stage::Assign, begun.elapsed());
        }
        let planned = plan.wake_at.map(|at| Instant::now() + (at - now).to_std());
        planned
            .into_iter()
            .chain(self.draining.next_deadline())
            .min()
    }

    /// Proposes changes to the nodes' liveness and descriptions.
    async fn watch_nodes(&mut self, events: &mut mpsc::Receiver<Event>, state: &State) {
        // Handle messages that were queued during a proposal first, so that the delay does not
        // count as silence.
        if let Ok(event) = events.try_recv() {
            self.handle_events(events, event);
        }
        for op in self.liveness.fenced(state) {
            if let Err(error) = self.store.propose_here(op).await {
                tracing::debug!(?error, "cannot record that a node is fenced");
            }
        }
        let now = Instant::now();
        let status_message = |node| {
            self.clones
                .status_message(state, node, now)
                .unwrap_or_default()
        };
        let news: Vec<NodeObservation> = self.liveness.check(state, status_message);
        if news.is_empty() {
            return;
        }
        for observation in &news {
            if let Some((node_state, message)) = &observation.state {
                tracing::info!(node = %observation.node, ?node_state, why = message, "node");
                if *node_state == NodeState::Down {
                    self.sessions.drop_node(observation.node);
                }
            }
        }
        let mut waiting = vec![news];
        while let Some(mut news) = waiting.pop() {
            let op = Op::ObserveNodes(news.clone());
            match self.store.propose_here(op).await {
                Ok((Reply::Done | Reply::Written { .. } | Reply::Planned { .. }, _)) => {
                    self.liveness.taken(&news);
                    self.note_silences(state, &news).await;
                }
                Ok((Reply::Rejected(why), _)) => {
                    tracing::warn!(%why, "node status update rejected")
                }
                // The observations do not fit in one log entry, so split them.
                Err(LocalProposeError::TooLarge(_)) if news.len() > 1 => {
                    let rest = news.split_off(news.len() / 2);
                    waiting.extend([rest, news]);
                }
                Err(
                    LocalProposeError::Unknown(why)
                    | LocalProposeError::Refused(why)
                    | LocalProposeError::TooLarge(why),
                ) => {
                    tracing::debug!(why, "cannot commit a node status update");
                    self.liveness.requeue(news);
                }
                Err(LocalProposeError::NoQuorum) => self.liveness.requeue(news),
                Err(LocalProposeError::NotLeader) => {}
            }
        }
    }

    /// Records how long the nodes that were just declared down had been silent, so that
    /// `--replace-after` counts from their last message. If this write is lost, it counts from when
    /// they were declared down, which only delays the replacement.
    async fn note_silences(&mut self, state: &State, news: &[NodeObservation]) {
        let silences = self.liveness.silences(news);
        if silences.is_empty() || state.level() < ClusterVersion::THIRD {
            return;
        }
        if let Err(error) = self.store.propose_here(Op::NoteSilences(silences)).await {
            tracing::debug!(?error, "cannot record how long nodes were unresponsive");
        }
    }

    /// Recomputes assignments if necessary, and sends those that changed.
    fn assign(&mut self, state: &State) {
        if state.touched().assignments() <= self.assigned_at
            && !self.assign_again
            && !self.draining.is_due()
        {
            return;
        }
        self.assigned_at = state.index();
        self.assign_again = false;
        self.draining.note(state, self.next_stamp());
        loop {
            let stamp = self.next_stamp();
            self.looks += 1;
            let drained = self.draining.drained();
            for node in self.sessions.nodes() {
                match state.assignment(node, stamp, &drained) {
                    Some(assignment) => self.sessions.tell(node, assignment),
                    // The node was removed from the cluster, and is notified when it reconnects.
                    None => self.sessions.drop_node(node),
                }
            }
            // A task can finish draining at once, because nodes that never had it as a backend have
            // nothing to confirm. Assignments are then computed again.
            if !self.draining.confirm(state, &self.sessions) {
                break;
            }
        }
    }

    /// Returns the stamp for the next assignments. Stamps are ordered by term, then by pass.
    const fn next_stamp(&self) -> Stamp {
        Stamp {
            term: self.term,
            revision: self.looks + 1,
        }
    }
}
