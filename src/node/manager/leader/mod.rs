//! The leader's loop. It watches the state and the nodes, runs the planner, proposes the resulting
//! changes, and sends each node its assignment. Nothing else proposes desired state.
//!
//! It keeps no essential state in memory. Everything that a new leader needs is replicated, and it
//! rebuilds sessions and liveness itself.

mod assigner;
mod autopilot;
mod batch;
mod clock_jumps;
mod clones;
mod disk_pressure;
mod draining;
mod error_rates;
mod events;
mod failures;
mod heartbeats;
mod level;
mod liveness;
mod members;
mod planner;
mod previous_managers;
mod protection;
mod releases;
mod reporter;
mod rotation;
mod scaling;
mod sessions;
mod strays;
mod transfers;

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use swarmr_io::own_thread;
use swarmr_net::critical::SpawnCritical as _;
use swarmr_protocol::session::ToManager;
use swarmr_spec::{NodeId, Timestamp};
use swarmr_state::assignment::SharedTables;
use swarmr_state::command::{NodeObservation, Op};
use swarmr_state::objects::node::NodeState;
use swarmr_state::{Reply, State};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::assigner::Assigner;
use self::clock_jumps::ClockJumps;
use self::clones::CloneTracker;
use self::heartbeats::Heartbeats;
use self::planner::Planner;
use self::protection::ProtectionReporter;
use self::reporter::Reporter;
use self::scaling::WakeRequests;
use self::sessions::Sessions;
use self::strays::Strays;
use self::transfers::TransferReporter;
use crate::loads::LoadReader;
use crate::metrics::Stage;
use crate::session::{Receptionist, Refusal, SessionLimits};
use crate::state_check;
use crate::store::{LocalProposeError, Store};

pub(crate) use self::failures::Failures;
pub(crate) use self::level::reach_live_level;
pub(crate) use self::liveness::Liveness;
pub use self::releases::ReleaseInspector;
pub(crate) use self::sessions::{Outbox, SessionId};

/// Capacity of the session event queue: enough for a burst from every node of a large cluster.
const INBOX_CAPACITY: usize = 4_096;
/// Delay before retrying a proposal that found no quorum.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// The names under which failures are reported.
const SCHEDULING: &str = "scheduling";
const NODE_STATUS: &str = "recording node statuses";

/// An event from a session to the leader's loop.
#[derive(Debug)]
pub(crate) enum Event {
    Opened {
        node: NodeId,
        session: SessionId,
        /// The term for the session's stamps.
        term: u64,
        outbox: Outbox,
    },
    /// The node cannot follow this leader, and got no session.
    Refused {
        node: NodeId,
        refusal: Refusal,
    },
    /// A node has called that was never removed, but is not in the state.
    Forgotten {
        node: NodeId,
        addr: IpAddr,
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
    pub(crate) heartbeats: Heartbeats,
    pub(crate) failures: Failures,
    pub(crate) receptionist: Receptionist,
    pub(crate) limits: Arc<SessionLimits>,
    /// The tables from which a session can resume.
    pub(crate) tables: watch::Receiver<Vec<SharedTables>>,
}

/// The leader's state for one term.
pub(crate) struct Leader {
    store: Store,
    clock_jumps: ClockJumps,
    term: u64,
    planner: Planner,
    /// The planner waits until this time after a failed proposal.
    retry_at: Instant,
    assigner: Assigner,
    failures: Failures,
    sessions: Sessions,
    heartbeats: Heartbeats,
    receptionist: Receptionist,
    clones: CloneTracker,
    strays: Strays,
    /// [`State::recovered_at`] when the sessions were opened.
    recovered_at: Option<Timestamp>,
    liveness: Liveness,
    reporter: Reporter,
    transfers: TransferReporter,
    protection: ProtectionReporter,
    /// Pending lease requests for strict services, with each node's send time.
    lease_requests: BTreeMap<NodeId, u64>,
    /// Services to wake from zero replicas.
    wake_requests: WakeRequests,
}

/// Spawns the leader's tasks, which run until `term_ended` is cancelled. Returns the handle for sessions.
pub(crate) fn lead(
    store: Store,
    term: u64,
    loads: Arc<LoadReader>,
    inspector: Arc<dyn ReleaseInspector>,
    liveness: Liveness,
    tracker: &TaskTracker,
    term_ended: CancellationToken,
) -> LeaderHandle {
    let me = store.here();
    let (inbox, events) = mpsc::channel(INBOX_CAPACITY);
    let (wake_requests, wake_receiver) = scaling::wake_requests();
    let failures = Failures::default();
    let reporter = Reporter::start(store.clone(), failures.clone(), tracker, term_ended.clone());
    let transfers =
        TransferReporter::start(store.clone(), failures.clone(), tracker, term_ended.clone());
    let protection =
        ProtectionReporter::start(store.clone(), failures.clone(), tracker, term_ended.clone());
    let assigner = Assigner::new(term);
    let withdrawals = assigner.withdrawals();
    let release_planner = releases::run(store.clone(), inspector, withdrawals, failures.clone());
    let protection_planner = protection::plan(store.clone(), failures.clone());
    tracker.spawn_critical(members::run(
        store.clone(),
        me,
        failures.clone(),
        term_ended.clone(),
    ));
    tracker.spawn_critical(autopilot::run(
        store.clone(),
        failures.clone(),
        term_ended.clone(),
    ));
    tracker.spawn_critical(previous_managers::run(
        store.clone(),
        term,
        term_ended.clone(),
    ));
    tracker.spawn_critical(rotation::run(
        store.clone(),
        failures.clone(),
        term_ended.clone(),
    ));
    tracker.spawn_critical(disk_pressure::run(store.clone(), me, term_ended.clone()));
    tracker.spawn_critical(level::run(
        store.clone(),
        me,
        failures.clone(),
        term_ended.clone(),
    ));
    tracker.spawn_critical(error_rates::run(
        store.clone(),
        loads.clone(),
        failures.clone(),
        term_ended.clone(),
    ));
    tracker.spawn_critical(scaling::run(
        store.clone(),
        loads,
        wake_receiver,
        failures.clone(),
        term_ended.clone(),
    ));
    let checking = state_check::run(store.clone(), failures.clone());
    tracker.spawn_critical(term_ended.clone().run_until_cancelled_owned(checking));
    let heartbeats = Heartbeats::default();
    let receptionist = Receptionist::new(term);
    let tables = assigner.tables();
    let leader = Leader {
        store,
        clock_jumps: ClockJumps::default(),
        term,
        planner: Planner::new(failures.clone()),
        retry_at: Instant::now(),
        assigner,
        failures: failures.clone(),
        sessions: Sessions::default(),
        heartbeats: heartbeats.clone(),
        receptionist: receptionist.clone(),
        clones: CloneTracker::default(),
        strays: Strays::default(),
        recovered_at: None,
        liveness,
        reporter,
        transfers,
        protection,
        lease_requests: BTreeMap::new(),
        wake_requests,
    };
    // A pass over a large cluster computes for a long time.
    let work = own_thread::run(async move {
        tokio::select! {
            () = leader.run(events) => {}
            () = protection_planner => {}
            () = release_planner => {}
        }
    });
    let work = async move {
        term_ended.run_until_cancelled(work).await;
        tracing::info!(term, "no longer the leader");
    };
    tracker.spawn_critical(work);
    LeaderHandle {
        inbox,
        heartbeats,
        failures,
        receptionist,
        limits: Arc::default(),
        tables,
    }
}

impl Leader {
    async fn run(mut self, mut events: mpsc::Receiver<Event>) {
        tracing::info!(term = self.term, "leading");
        // Plan only on a state that includes everything that earlier leaders committed.
        while self.store.raft().read_barrier().await.is_err() {
            tokio::time::sleep(RETRY_AFTER).await;
        }
        let mut published = self.store.watch();
        self.recovered_at = published.borrow().recovered_at();
        loop {
            self.grant_leases().await;
            let state = published.borrow_and_update().clone();
            let wake = self.run_pass(&state).await;
            let wake = wake.unwrap_or_else(|| Instant::now() + Duration::from_secs(3_600));
            let check_at = self.liveness.next_check();
            tokio::select! {
                changed = published.changed() => match changed {
                    Ok(()) => self.liveness.check_soon(),
                    Err(_) => break,
                },
                event = events.recv() => match event {
                    Some(event) => {
                        self.handle_events(&mut events, event);
                        self.liveness.check_soon();
                    }
                    None => break,
                },
                () = self.liveness.gossip_changed() => self.watch_nodes(&mut events, &state).await,
                () = sleep_until(check_at) => self.watch_nodes(&mut events, &state).await,
                () = sleep_until(wake) => {}
            }
        }
    }

    /// Grants the pending lease requests of nodes that this leader has not declared down.
    /// Leadership is confirmed first, because a newer leader may have declared those nodes down.
    async fn grant_leases(&mut self) {
        if self.lease_requests.is_empty() || self.store.raft().read_barrier().await.is_err() {
            // Nodes retry every second.
            self.lease_requests.clear();
            return;
        }
        let state = self.store.state();
        for (node, sent) in std::mem::take(&mut self.lease_requests) {
            if state.node(node).is_some_and(|it| self.liveness.may_run(it)) {
                self.sessions.grant_lease(node, sent);
            }
        }
    }

    /// Commits the next batch of planned changes, and sends assignments. Returns when the next turn
    /// is due if nothing else happens.
    async fn run_pass(&mut self, state: &State) -> Option<Instant> {
        if !self.clock_jumps.settle(&self.store, state).await {
            // The rest of the plan has timestamps from before the jump.
            self.planner.abandon_plan();
            return Some(Instant::now() + RETRY_AFTER);
        }
        let is_change = Instant::now() >= self.retry_at && self.commit_next_batch(state).await;
        // The next turn plans on the new state, but assignments are sent right away.
        let state = self.store.state();
        let started = Instant::now();
        if std::mem::replace(&mut self.recovered_at, state.recovered_at()) != self.recovered_at {
            // Tasks now wait until each node has listed its volumes again.
            self.sessions.close_all();
        }
        let assign_at = self.assigner.run(&state, &mut self.sessions);
        self.receptionist.record_sent(self.assigner.revision());
        if is_change {
            self.store
                .counters()
                .record_stage(Stage::Assign, started.elapsed());
        }
        let plan_at = if is_change || started < self.retry_at {
            Some(self.retry_at)
        } else {
            self.planner.wake_at(self.store.cluster_time(&state))
        };
        plan_at.into_iter().chain(assign_at).min()
    }

    /// Returns whether there were changes to propose. A large plan takes several turns, between
    /// which leases are granted and nodes are watched.
    async fn commit_next_batch(&mut self, state: &State) -> bool {
        let started = Instant::now();
        let changes = self
            .planner
            .next_batch(state, self.store.cluster_time(state));
        if changes.is_empty() {
            self.failures.clear(SCHEDULING);
            return false;
        }
        self.store
            .counters()
            .record_stage(Stage::Plan, started.elapsed());
        tracing::debug!(changes = changes.len(), index = state.index(), "planned");
        let started = Instant::now();
        let error = match self.store.propose_local(Op::Plan(changes)).await {
            Ok((Reply::Planned { taken, skipped }, _)) => {
                self.store.counters().record_changes(taken, skipped);
                self.store
                    .counters()
                    .record_stage(Stage::Propose, started.elapsed());
                self.planner.committed(state, taken);
                self.failures.clear(SCHEDULING);
                return true;
            }
            Err(LocalProposeError::TooLarge(why)) => {
                self.planner.refused(state, &why);
                return true;
            }
            Ok((Reply::Rejected(why), _)) => why.to_string(),
            Ok((reply, _)) => format!("unexpected reply: {reply:?}"),
            Err(error) => error.to_string(),
        };
        self.planner.abandon_plan();
        self.failures.failed(SCHEDULING, error);
        self.retry_at = Instant::now() + RETRY_AFTER;
        true
    }

    /// Proposes changes to the nodes' liveness and descriptions.
    async fn watch_nodes(&mut self, events: &mut mpsc::Receiver<Event>, state: &State) {
        // Handle messages that were queued during a proposal first, so that the delay does not
        // count as silence.
        if let Ok(event) = events.try_recv() {
            self.handle_events(events, event);
        }
        for op in self.liveness.fenced(state) {
            if let Err(error) = self.store.propose_local(op).await {
                tracing::debug!(?error, "cannot record that a node is fenced");
            }
        }
        self.take_heartbeats();
        self.strays.expire(state, &self.failures);
        let now = Instant::now();
        let status_message = |node| {
            let stray = || self.strays.status_message(state, &self.sessions, node);
            let clone = self.clones.status_message(state, node, now);
            clone.or_else(stray).unwrap_or_default()
        };
        let observations: Vec<NodeObservation> = self.liveness.check(state, status_message);
        if observations.is_empty() {
            return self.failures.clear(NODE_STATUS);
        }
        for observation in &observations {
            if let Some((node_state, message)) = &observation.state {
                tracing::info!(node = %observation.node, ?node_state, why = message, "node");
                if *node_state == NodeState::Down {
                    self.sessions.drop_node(observation.node);
                }
            }
        }
        let mut queue = VecDeque::from(observations);
        while !queue.is_empty() {
            let observations = batch::take(&mut queue);
            match self
                .store
                .propose_local(Op::ObserveNodes(observations.clone()))
                .await
            {
                Ok((Reply::Rejected(why), _)) => self.failures.failed(NODE_STATUS, why),
                Ok(_) => {
                    self.failures.clear(NODE_STATUS);
                    self.liveness.taken(&observations);
                    self.record_unresponsive_times(&observations).await;
                }
                Err(LocalProposeError::NotLeader) => {}
                Err(error) => {
                    self.failures.failed(NODE_STATUS, error);
                    self.liveness.requeue(observations);
                }
            }
        }
    }

    /// Records how long the nodes that were just declared down had been silent, so that
    /// `--replace-after` counts from their last message. If this write is lost, it counts from when
    /// they were declared down, which only delays the replacement.
    async fn record_unresponsive_times(&mut self, observations: &[NodeObservation]) {
        let unresponsive_times = self.liveness.unresponsive_times(observations);
        if unresponsive_times.is_empty() {
            return;
        }
        if let Err(error) = self
            .store
            .propose_local(Op::NoteSilences(unresponsive_times))
            .await
        {
            tracing::debug!(?error, "cannot record how long nodes were unresponsive");
        }
    }
}
