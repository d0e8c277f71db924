//! The leader: one loop that watches the state and the nodes, asks the planner what should change,
//! proposes it, and tells every node its part. Nothing else proposes desired state.
//!
//! It keeps no memory that matters: whatever a new leader must know is in the replicated state, and
//! sessions and silences it learns anew.

mod autopilot;
mod draining;
mod former;
mod hearing;
mod level;
mod liveness;
mod members;
mod reporter;
mod room;
mod rotation;
mod scaling;
mod sessions;
mod transfers;
mod twins;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::draining::Draining;
use self::reporter::Reporter;
use self::scaling::Calls;
use self::sessions::Sessions;
use self::transfers::TransferReporter;
use self::twins::Twins;
use super::loads::LoadReader;
use super::store::{HereError, Store};
use super::tally::Stage;
use crate::clock::Clock;
use crate::message::session::ToManager;
use crate::plan::Agenda;
use crate::spec::NodeId;
use crate::state::assignment::Stamp;
use crate::state::command::{NodeObservation, Op};
use crate::state::node::NodeState;
use crate::state::{Level, Reply, State};

pub(super) use self::liveness::Liveness;
pub(super) use self::sessions::{Outbox, SessionId};

/// Events of sessions that may wait for the loop: a burst of every node of a large cluster.
const INBOX: usize = 4_096;
/// How often silences are looked at.
const LIVENESS_EVERY: Duration = Duration::from_millis(100);
/// How long to wait before trying again when a proposal found no quorum.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// What sessions tell the loop.
#[derive(Debug)]
pub(super) enum Event {
    Opened {
        node: NodeId,
        session: SessionId,
        outbox: Outbox,
    },
    Said {
        node: NodeId,
        session: SessionId,
        message: Box<ToManager>,
    },
    Closed {
        node: NodeId,
        session: SessionId,
    },
    /// Another machine has a copy of its disk.
    Twin {
        node: NodeId,
        twin: String,
    },
}

/// How sessions reach the loop of the current term.
#[derive(Debug, Clone)]
pub(super) struct LeaderHandle {
    pub(super) inbox: mpsc::Sender<Event>,
}

/// One term of leadership.
pub(super) struct Leader {
    store: Store,
    clock: Arc<dyn Clock>,
    term: u64,
    agenda: Agenda,
    sessions: Sessions,
    twins: Twins,
    draining: Draining,
    liveness: Liveness,
    reporter: Reporter,
    transfers: TransferReporter,
    /// Nodes that ask whether tasks of strict services may go on, each with when it asked.
    asking: BTreeMap<NodeId, u64>,
    /// Who is to wake.
    calls: Calls,
    /// The last look at the assignments: the index they were made from.
    assigned_at: u64,
    /// Looks at the assignments in this term so far.
    looks: u64,
    /// Something other than the state changed what nodes must be told.
    assign_again: bool,
}

/// Leads until the term is over: the handle for sessions, and the loop to run.
pub(super) fn lead(
    store: Store,
    clock: Arc<dyn Clock>,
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
    tracker.spawn(former::run(store.clone(), term, over.clone()));
    tracker.spawn(rotation::run(store.clone(), over.clone()));
    tracker.spawn(room::run(store.clone(), me, over.clone()));
    tracker.spawn(level::run(store.clone(), me, over.clone()));
    tracker.spawn(scaling::run(store.clone(), loads, called, over.clone()));
    let leader = Leader {
        store,
        clock,
        term,
        agenda: Agenda::new_leader(),
        sessions: Sessions::default(),
        twins: Twins::default(),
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
        // Nothing is planned from a state that misses what earlier leaders committed.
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
                    Some(event) => self.hear(&mut events, event),
                    None => break,
                },
                () = self.liveness.rumour() => self.watch_nodes(&mut events, &state).await,
                _ = liveness.tick() => self.watch_nodes(&mut events, &state).await,
                () = sleep_until(wake) => {}
            }
        }
        tracing::info!(term = self.term, "leading no more");
    }

    /// Lets nodes go on with the tasks of strict services that this leader has not given up, if it is
    /// still the leader: another one may have given them up.
    async fn answer(&mut self) {
        if self.asking.is_empty() || self.store.raft().read_barrier().await.is_err() {
            // They ask again every second.
            self.asking.clear();
            return;
        }
        let state = self.store.state();
        for (node, sent) in std::mem::take(&mut self.asking) {
            if state.node(node).is_some_and(|it| self.liveness.may_run(it)) {
                self.sessions.let_run(node, sent);
            }
        }
    }

    /// One look: plan, propose, assign. Returns when to look again if nothing happens.
    async fn turn(&mut self, state: &Arc<State>) -> Option<Instant> {
        let (now, begun) = (self.clock.now(), Instant::now());
        let plan = self.agenda.pass(state, now);
        let is_change = !plan.changes.is_empty();
        if is_change {
            self.store.tally().worked(Stage::Plan, begun.elapsed());
            tracing::debug!(
                changes = plan.changes.len(),
                index = state.index(),
                "planned"
            );
            // A plan that is not taken is made again: its services stay on the agenda.
            let begun = Instant::now();
            match self.store.propose_here(Op::Plan(plan.changes)).await {
                Ok((Reply::Planned { taken, skipped }, _)) => {
                    self.store.tally().planned(taken, skipped);
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(?error, "a plan was not taken");
                    return Some(Instant::now() + RETRY_AFTER);
                }
            }
            self.store.tally().worked(Stage::Propose, begun.elapsed());
            // The next look sees what came of it; nodes are told at once all the same.
        }
        let (state, begun) = (self.store.state(), Instant::now());
        self.assign(&state);
        if is_change {
            self.store.tally().worked(Stage::Assign, begun.elapsed());
        }
        let planned = plan.wake_at.map(|at| Instant::now() + (at - now).to_std());
        planned
            .into_iter()
            .chain(self.draining.next_deadline())
            .min()
    }

    /// Proposes what the silences and descriptions of nodes have come to mean.
    async fn watch_nodes(&mut self, events: &mut mpsc::Receiver<Event>, state: &State) {
        // What was said while a proposal was under way waits here: not silence.
        if let Ok(event) = events.try_recv() {
            self.hear(events, event);
        }
        for op in self.liveness.fenced(state) {
            if let Err(error) = self.store.propose_here(op).await {
                tracing::debug!(?error, "that a node has had its time was not taken");
            }
        }
        let now = Instant::now();
        let remark = |node| self.twins.remark(state, node, now).unwrap_or_default();
        let news: Vec<NodeObservation> = self.liveness.look(state, remark);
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
                Ok((Reply::Rejected(why), _)) => tracing::warn!(%why, "news of nodes was refused"),
                // More than the log takes at once.
                Err(HereError::TooLarge(_)) if news.len() > 1 => {
                    let rest = news.split_off(news.len() / 2);
                    waiting.extend([rest, news]);
                }
                Err(
                    HereError::Unknown(why) | HereError::Refused(why) | HereError::TooLarge(why),
                ) => {
                    tracing::debug!(why, "news of nodes was not taken");
                    self.liveness.not_taken(news);
                }
                Err(HereError::NoQuorum) => self.liveness.not_taken(news),
                Err(HereError::NotLeader) => {}
            }
        }
    }

    /// Lets `--replace-after` count from a node's last message. If this write is lost, it counts from
    /// the declaration, which only delays the replacement.
    async fn note_silences(&mut self, state: &State, news: &[NodeObservation]) {
        let silences = self.liveness.silences(news);
        if silences.is_empty() || state.level() < Level::THIRD {
            return;
        }
        if let Err(error) = self.store.propose_here(Op::NoteSilences(silences)).await {
            tracing::debug!(?error, "cannot record how long nodes were silent");
        }
    }

    /// Tells every node its part, when that has changed.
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
                    // Removed from the cluster: it hears so when it comes again.
                    None => self.sessions.drop_node(node),
                }
            }
            // Nodes that a stopping task never concerned have nothing to confirm.
            if !self.draining.confirm(state, &self.sessions) {
                break;
            }
        }
    }

    /// The stamp of the next assignments: later looks of a term, and later terms, win.
    const fn next_stamp(&self) -> Stamp {
        Stamp {
            term: self.term,
            revision: self.looks + 1,
        }
    }
}
