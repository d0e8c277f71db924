//! Reads and writes of the replicated state from any manager.
//!
//! A follower forwards the operation to the leader, which adds the timestamp. After the leader
//! responds, the follower waits until it has applied the entry, so that its clients read their own
//! writes.

mod forwarder;
mod propose;
mod timeouts;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use swarmr_io::clock::Clock;
use swarmr_net::quic::Pool;
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::status::Unavailable;
use swarmr_raft::{Integrity, Raft, ReadError, Status};
use swarmr_spec::{NodeId, Timestamp};
use swarmr_state::State;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use self::forwarder::Forwarder;
use self::timeouts::Timeouts;
use crate::clock::ClusterClock;
use crate::metrics::Counters;
use crate::peers::ask;
use crate::unresponsive::Missing;

pub(crate) use self::propose::{LocalProposeError, Proposal};

/// Delay between attempts during a leader change.
const RETRY_AFTER: Duration = Duration::from_millis(20);

/// Interval between checks while gossip reports that the majority is missing but Raft still has
/// contact with it.
const RECHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A handle to the replicated state. Clones share it.
#[derive(Clone)]
pub struct Store {
    here: NodeId,
    raft: Raft,
    state: watch::Receiver<Arc<State>>,
    pool: Pool,
    forwarder: Arc<Forwarder>,
    clock: Arc<ClusterClock>,
    missing: watch::Receiver<Missing>,
    counters: Arc<Counters>,
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store").finish_non_exhaustive()
    }
}

impl Store {
    pub fn new(
        here: NodeId,
        raft: Raft,
        state: watch::Receiver<Arc<State>>,
        pool: Pool,
        clock: Arc<dyn Clock>,
        missing: watch::Receiver<Missing>,
    ) -> Self {
        let forwarder = Arc::new(Forwarder::new(pool.clone(), raft.clone()));
        Self {
            here,
            raft,
            state,
            pool,
            forwarder,
            clock: Arc::new(ClusterClock::new(clock)),
            missing,
            counters: Arc::default(),
        }
    }

    /// Returns this manager's node ID.
    pub const fn here(&self) -> NodeId {
        self.here
    }

    /// Returns this host's wall-clock time.
    pub fn now(&self) -> Timestamp {
        self.clock.wall()
    }

    /// Returns the current time on the scale of the timestamps in `state`.
    pub fn cluster_time(&self, state: &State) -> Timestamp {
        state.to_cluster_time(self.clock.steady(state))
    }

    pub(crate) fn clock(&self) -> &ClusterClock {
        &self.clock
    }

    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    pub fn pool(&self) -> &Pool {
        &self.pool
    }

    pub fn status(&self) -> Status {
        self.raft.status()
    }

    /// Returns the nodes that are unresponsive.
    pub fn missing(&self) -> Missing {
        self.missing.borrow().clone()
    }

    /// Returns the latest locally applied state.
    pub fn state(&self) -> Arc<State> {
        self.state.borrow().clone()
    }

    /// Subscribes to the state. A slow receiver sees only the latest one. During sustained writes,
    /// receivers are woken only every 20 ms, but `borrow` always returns the latest state.
    pub fn watch(&self) -> watch::Receiver<Arc<State>> {
        self.state.clone()
    }

    fn timeouts(&self) -> Timeouts {
        Timeouts::new(self.raft.timing())
    }

    /// Returns whether a request made at `requested_at` may keep waiting.
    fn may_wait(&self, requested_at: Instant, timeout_after: Duration) -> bool {
        let refuse_at = self
            .missing
            .borrow()
            .refuse_at(requested_at, || self.voters());
        let has_no_quorum =
            refuse_at.is_some_and(|at| at <= Instant::now()) && !self.has_majority_contact();
        requested_at.elapsed() < timeout_after && !has_no_quorum
    }

    /// Resolves when a request made at `requested_at` should fail because the majority is missing.
    async fn majority_lost(&self, requested_at: Instant) {
        let mut missing = self.missing.clone();
        loop {
            let refuse_at = missing
                .borrow_and_update()
                .refuse_at(requested_at, || self.voters());
            tokio::select! {
                biased;
                // An error from `changed` means that this manager is stopping, which the caller
                // detects separately.
                Ok(()) = missing.changed() => {}
                () = sleep_until(refuse_at.unwrap_or(requested_at)), if refuse_at.is_some() => {
                    if !self.has_majority_contact() {
                        return;
                    }
                    tokio::time::sleep(RECHECK_INTERVAL).await;
                }
                else => std::future::pending::<()>().await,
            }
        }
    }

    /// Returns whether Raft has had recent contact with a leader or, on the leader, with a
    /// majority.
    fn has_raft_contact(&self) -> bool {
        let contact = self.raft.last_contact();
        contact.is_some_and(|at| at.elapsed() < self.timeouts().recent_contact)
    }

    fn has_majority_contact(&self) -> bool {
        let status = self.raft.status();
        // With more than three voters, a follower and its leader are not a majority.
        (status.is_leader() || status.members.len() <= 3) && self.has_raft_contact()
    }

    /// Returns whether the presumed leader has stopped responding.
    fn is_unresponsive(&self, leader: NodeId) -> bool {
        self.missing.borrow().since(leader).is_some() && !self.has_raft_contact()
    }

    fn voters(&self) -> Vec<NodeId> {
        let members = self.raft.status().members;
        let nodes = members
            .iter()
            .filter_map(|member| member.label.parse().ok());
        nodes.collect()
    }

    /// Returns whether this manager follows another manager as its leader. Returns false after a
    /// fatal error.
    fn is_follower(&self) -> bool {
        let status = self.raft.watch();
        let status = status.borrow();
        let leader = status.leader.as_ref();
        status.failed.is_none() && leader.is_some_and(|leader| leader.id != status.id)
    }

    /// Resolves when `node` is no longer this manager's leader.
    async fn leader_changed(&self, node: NodeId) {
        let label = node.to_string();
        let mut status = self.raft.watch();
        let is_follower = |status: &Status| {
            status
                .leader
                .as_ref()
                .is_some_and(|leader| leader.label == label)
        };
        // An error means that the local Raft member has stopped, so it has no leader.
        let _ = status.wait_for(|status| !is_follower(status)).await;
    }

    /// Waits for a status change, or for the retry delay.
    async fn wait_for_status_change(&self) {
        let mut status = self.raft.watch();
        status.mark_unchanged();
        tokio::select! {
            Ok(()) = status.changed() => {}
            () = tokio::time::sleep(RETRY_AFTER) => {}
        }
    }

    /// Returns the fatal error that stopped this manager, if any.
    fn failure(&self) -> Option<String> {
        let failed = self.status().failed?;
        Some(format!(
            "this manager has stopped after a fatal error, and restarts once the cause is gone: {failed}"
        ))
    }

    /// Performs a linearizable read: the state includes every write acknowledged before the call.
    pub async fn read(&self) -> Result<Arc<State>, Unavailable> {
        let requested_at = Instant::now();
        tokio::select! {
            biased;
            read = self.read_until(requested_at + self.timeouts().leader) => read,
            () = self.majority_lost(requested_at) => Err(Unavailable::NoQuorum(self.no_leader())),
        }
    }

    async fn read_until(&self, deadline: Instant) -> Result<Arc<State>, Unavailable> {
        loop {
            match timeout_at(deadline, self.raft.read_barrier_anywhere()).await {
                Ok(Ok(_)) => return Ok(self.state()),
                Ok(Err(ReadError::Stopped)) => {
                    let failure = self.failure().map(Unavailable::NoQuorum);
                    return Err(failure.unwrap_or(Unavailable::NotManager));
                }
                Ok(Err(
                    ReadError::NotLeader { .. } | ReadError::NoQuorum | ReadError::TimedOut,
                )) if Instant::now() < deadline => {
                    self.wait_for_status_change().await;
                }
                Ok(Err(_)) | Err(_) => return Err(Unavailable::NoQuorum(self.no_leader())),
            }
        }
    }

    /// Transfers leadership to `to`. Works on any manager.
    pub async fn hand_over(&self, to: NodeId) -> Result<(), Unavailable> {
        let deadline = Instant::now() + self.timeouts().request;
        let failed =
            |why: String| Unavailable::NoQuorum(format!("leadership transfer failed: {why}"));
        match self.remote_leader(deadline).await? {
            None => self
                .transfer_local_leadership(to)
                .await
                .map_err(|error| failed(format!("{error:#}"))),
            Some(leader) if leader.node == to => Ok(()),
            Some(leader) => {
                let remaining = deadline.saturating_duration_since(Instant::now());
                let request = ControlRequest::HandOver { to };
                match ask(&self.pool, leader.node, &leader.addr, &request, remaining).await {
                    Ok(ControlResponse::Done) => Ok(()),
                    Ok(ControlResponse::Refused(why)) => Err(failed(why)),
                    Ok(other) => Err(failed(format!(
                        "unexpected response from the leader: {other:?}"
                    ))),
                    Err(error) => Err(failed(error.to_string())),
                }
            }
        }
    }

    pub(crate) async fn transfer_local_leadership(&self, to: NodeId) -> anyhow::Result<()> {
        let status = self.raft.status();
        let label = to.to_string();
        let member = status.members.iter().find(|member| member.label == label);
        let member = member.with_context(|| format!("node {to} is not a voting manager"))?;
        if status.is_leader() && member.id == status.id {
            return Ok(());
        }
        let transferred = self.raft.transfer_leader(Some(member.id)).await;
        transferred.map_err(Into::into)
    }

    /// Waits for a leader. Returns `None` if it is this manager.
    async fn remote_leader(&self, deadline: Instant) -> Result<Option<Leader>, Unavailable> {
        // A request follows, so a leader that has died while it was quiet must be replaced now.
        self.raft.wake();
        let deadline = deadline.min(Instant::now() + self.timeouts().leader);
        let mut status = self.raft.watch();
        let found = timeout_at(deadline, async {
            loop {
                let leader = status.borrow_and_update().leader.clone();
                if let Some(leader) = leader {
                    return Some(leader);
                }
                if status.changed().await.is_err() {
                    return None;
                }
            }
        })
        .await;
        let Ok(Some(member)) = found else {
            return Err(Unavailable::NoQuorum(self.no_leader()));
        };
        if member.id == status.borrow().id {
            return Ok(None);
        }
        let node = member
            .label
            .parse()
            .map_err(|_| Unavailable::NoQuorum(self.no_leader()))?;
        Ok(Some(Leader {
            node,
            addr: member.addr,
        }))
    }

    /// Builds the error message for a missing leader: which managers are missing, since when, and
    /// what to do. Clients match on "The swarm does not have a leader".
    pub(crate) fn no_leader(&self) -> String {
        let members = self.raft.status().members;
        let state = self.state();
        let missing = self.missing();
        let now = self.now();
        let absent = members.iter().filter_map(|member| {
            let id = member.label.parse().ok()?;
            let since = missing.since(id)?;
            let name = state
                .node(id)
                .map_or("", |node| node.description.hostname.as_str());
            let for_s = (now - since).0.max(0) / 1_000_000_000;
            let since = since.whole_seconds();
            Some(format!("{name} ({}) since {since}, {for_s} s", member.addr))
        });
        let absent: Vec<String> = absent.collect();
        let all = members.len();
        let majority = members.len() / 2 + 1;
        let problem =
            "The swarm does not have a leader. It's possible that too few managers are online";
        let integrity = *self.raft.integrity().borrow();
        if integrity != Integrity::Intact || !self.raft.abstaining().is_empty() {
            format!(
                "{problem}, or have a usable log: a manager's disk was emptied or put back. swarmr status \
                 names it, and what to do"
            )
        } else if absent.is_empty() {
            format!(
                "{problem}: {majority} of {all} must be reachable, and none is known to be missing. An election \
                 may be in progress: retry in a moment"
            )
        } else {
            format!(
                "{problem}: {majority} of {all} must be reachable. Missing: {}. Start them \
                 (systemctl start swarmr); if they are permanently lost, run swarmr recover here. \
                 swarmr --stale service ls shows this manager's last known state",
                absent.join("; ")
            )
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Leader {
    node: NodeId,
    addr: String,
}
