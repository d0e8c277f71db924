//! The public handle: starting a member, its operations, and shutdown.
//!
//! Consensus runs on the transport's runtime if it offers one, and otherwise on a thread of its
//! own. The log's writer and the state machine have one thread each. All of them exit on
//! [`Raft::shutdown`], or when the last handle is dropped.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{InitializeError as OpenraftInitializeError, RaftError};
use tokio::sync::{oneshot, watch};

use crate::clock;
use crate::config::{Config, Timing};
use crate::disk::DiskPath;
use crate::error::{
    InitializeError, MembershipError, ProposeError, ReadError, StartError, WaitError,
};
use crate::integrity::{Guard, Integrity};
use crate::log::LogStats;
use crate::machine::Machine;
use crate::member::{Member, MemberId};
use crate::propose::Applied;
use crate::runner::{self, Parts, Stop};
use crate::serve;
use crate::status::Status;
use crate::store_dir::at;
use crate::transport::Transport;
use crate::types::Contact;

/// A handle to a running member. Clones refer to the same member.
#[derive(Clone)]
pub struct Raft {
    inner: Arc<Inner>,
}

struct Inner {
    parts: Parts,
    stop: watch::Sender<Stop>,
    stopped: watch::Receiver<bool>,
}

impl Raft {
    /// Starts a member. It recovers its directory, replays the entries that it knows to be
    /// committed, and rejoins its cluster if it has one.
    pub async fn start(
        config: Config<impl Into<DiskPath>>,
        machine: impl Machine,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, StartError> {
        let config = config.on_disk();
        let (stop, stop_requested) = watch::channel(Stop::No);
        let (stopped_tx, stopped) = watch::channel(false);
        let (started, outcome) = oneshot::channel();
        let dir = config.dir.clone();
        runner::start(
            config,
            Box::new(machine),
            transport,
            started,
            stop_requested,
            stopped_tx,
        )
        .map_err(at(&dir))?;
        let parts = outcome
            .await
            .map_err(|_| StartError::Stopped("the consensus thread exited".into()))??;
        Ok(Self {
            inner: Arc::new(Inner {
                parts,
                stop,
                stopped,
            }),
        })
    }

    /// Forms a cluster with this member as its only voter. Returns once it accepts proposals.
    pub async fn initialize(&self, first: Member) -> Result<(), InitializeError> {
        let parts = &self.inner.parts;
        if first.id != parts.server.id {
            return Err(InitializeError::NotThisMember(parts.server.id));
        }
        if self.status().last_log.is_none() {
            parts.server.guard.update(Guard::begin_group);
            let mut integrity = parts.integrity.clone();
            let intact = integrity.wait_for(|it| *it == Integrity::Intact);
            let waited = tokio::time::timeout(self.timing().quorum_timeout(), intact).await;
            waited.map(drop).map_err(|_| InitializeError::TimedOut)?;
        }
        let nodes = BTreeMap::from([(first.id, Contact::from(first))]);
        match self.while_running(parts.consensus.initialize(nodes)).await {
            Some(Ok(())) => {}
            Some(Err(RaftError::APIError(OpenraftInitializeError::NotAllowed(_)))) => {
                return Err(InitializeError::AlreadyInitialized);
            }
            Some(Err(error)) => return Err(InitializeError::Stopped(error.to_string())),
            None => return Err(InitializeError::Stopped("while starting".into())),
        }
        let mut status = parts.status.clone();
        let timing = &parts.reader.timing;
        tokio::select! {
            biased;
            leads = status.wait_for(Status::is_leader) => if leads.is_err() {
                return Err(InitializeError::Stopped("while starting".into()));
            },
            () = timing.expired(tokio::time::Instant::now(), Timing::quorum_timeout) => {
                return Err(InitializeError::TimedOut);
            }
        }
        // Entry 0 is the membership, and entry 1 is the leader's blank entry. Proposals come after
        // that.
        match self.wait_applied(1, self.timing().quorum_timeout()).await {
            Ok(()) => Ok(()),
            Err(WaitError::Stopped) => Err(InitializeError::Stopped("while starting".into())),
            Err(WaitError::TimedOut) => Err(InitializeError::TimedOut),
        }
    }

    /// Handles a request that another member sent through its [`Transport`], and returns the
    /// response.
    pub async fn serve(&self, request: Bytes) -> Bytes {
        let response = self.inner.parts.server.serve(request);
        self.while_running(response)
            .await
            .unwrap_or_else(serve::refuse_as_stopped)
    }

    /// Proposes `data` and returns the state machine's reply, once the entry is on a quorum's disks
    /// and applied locally. Concurrent proposals share log writes and disk flushes.
    pub async fn propose(&self, data: Bytes) -> Result<Applied, ProposeError> {
        let outcome = self.inner.parts.proposer.propose(data);
        self.while_running(outcome)
            .await
            .unwrap_or(Err(ProposeError::Unknown))
    }

    /// On the leader: notifies followers immediately that `index` is committed, because one of them
    /// is waiting to apply it. Otherwise they learn of it with the next entries, or a millisecond
    /// or two later.
    pub fn announce(&self, index: u64) {
        self.inner.parts.reader.network.announce(index);
    }

    /// Ends a quiet period, in which the leader of an idle group sends heartbeats at a twentieth of
    /// the rate. A follower asks the leader for a heartbeat, and starts an election if none arrives
    /// within the election timeout. Otherwise this does nothing, and is cheap.
    ///
    /// Call it before sending the leader a request of the application's own, and on any sign that a
    /// member has failed. Proposals, reads and membership changes do not need it.
    pub fn wake(&self) {
        self.inner.parts.server.wake();
    }

    /// On the leader: waits until the local state machine reflects every write acknowledged so far.
    /// Uses the leader's lease if it is valid, and a round trip to a quorum otherwise.
    pub async fn read_barrier(&self) -> Result<u64, ReadError> {
        self.read(self.inner.parts.reader.barrier()).await
    }

    /// Like [`read_barrier`](Self::read_barrier), but always makes the round trip, so it does not
    /// depend on clocks.
    pub async fn read_barrier_confirmed(&self) -> Result<u64, ReadError> {
        self.read(self.inner.parts.reader.confirm()).await
    }

    /// Like [`read_barrier`](Self::read_barrier), but works on any member. Gets a read index from
    /// the leader and waits for the local state machine to reach it. If the leader changes
    /// meanwhile, the error names the new one and the caller should retry.
    pub async fn read_barrier_anywhere(&self) -> Result<u64, ReadError> {
        let status = self.inner.parts.status.clone();
        self.read(self.inner.parts.reader.barrier_on_any_member(status))
            .await
    }

    async fn read(
        &self,
        barrier: impl Future<Output = Result<u64, ReadError>>,
    ) -> Result<u64, ReadError> {
        self.wake();
        let reached = self.while_running(barrier).await;
        reached.unwrap_or(Err(ReadError::Stopped))
    }

    /// Awaits a request to this member's threads, or returns `None` if they exit first. A closed
    /// channel does not reliably signal their exit: a message sent while the receiver is being
    /// dropped may stay queued and never get a reply.
    async fn while_running<T>(&self, request: impl Future<Output = T>) -> Option<T> {
        let mut stopped = self.inner.stopped.clone();
        tokio::select! {
            biased;
            response = request => Some(response),
            _ = stopped.wait_for(|stopped| *stopped) => None,
        }
    }

    /// Waits until the local state machine has applied `index`.
    pub async fn wait_applied(&self, index: u64, deadline: Duration) -> Result<(), WaitError> {
        self.inner.parts.reader.wait_applied(index, deadline).await
    }

    /// Waits until the state machine has caught up with its state before the last shutdown. Until
    /// then, a read without a barrier may return older data than an earlier read did.
    pub async fn wait_recovered(&self, deadline: Duration) -> Result<(), WaitError> {
        let recovered = self.inner.parts.consensus.wait_for_recovery(Some(deadline));
        match recovered.await {
            Ok(_) => Ok(()),
            Err(openraft::metrics::WaitError::Timeout(..)) => Err(WaitError::TimedOut),
            Err(openraft::metrics::WaitError::ShuttingDown) => Err(WaitError::Stopped),
        }
    }

    pub fn status(&self) -> Status {
        let parts = &self.inner.parts;
        let mut status = Status::from_metrics(&parts.consensus.metrics().borrow_watched());
        status.applied = status.applied.max(match *parts.reader.applied.borrow() {
            0 => None,
            index => Some(index),
        });
        // openraft's metrics do not report a panic.
        if status.failed.is_none() {
            status.failed = parts.status.borrow().failed.clone();
        }
        status
    }

    /// Returns when this member was last in contact with the cluster: the last quorum
    /// acknowledgement on the leader, or else the last message from a leader. This member may be
    /// missing writes that were committed after that time. In an idle group, it is up to 20
    /// heartbeat intervals ago.
    pub fn last_contact(&self) -> Option<Instant> {
        let status = self.status();
        if status.is_leader() && status.members.len() == 1 {
            return Some(clock::now());
        }
        let contact = self.inner.parts.server.contact().at;
        contact.max(status.last_quorum_ack)
    }

    /// Subscribes to changes of the leader, the membership and this member's health. Log positions
    /// and acknowledgement times are as of the last such change; [`status`](Self::status) returns
    /// current ones. Rapid changes are coalesced.
    pub fn watch(&self) -> watch::Receiver<Status> {
        self.inner.parts.status.clone()
    }

    /// Subscribes to whether this member's log can be relied on.
    pub fn integrity(&self) -> watch::Receiver<Integrity> {
        self.inner.parts.integrity.clone()
    }

    /// Returns the members that withhold their support from this one because of their logs. Only a
    /// leader or a candidate asks for it.
    pub fn abstaining(&self) -> BTreeMap<MemberId, Integrity> {
        self.inner.parts.reader.network.abstaining()
    }

    /// Makes this member [`Integrity::Diverged`], because the application has found that its state
    /// differs from the majority's.
    pub fn mark_diverged(&self) {
        self.inner.parts.server.guard.update(Guard::diverge);
    }

    /// Returns the timing in use: the configured one, lengthened to fit the measured round trips and
    /// flush times.
    pub fn timing(&self) -> Timing {
        self.inner.parts.reader.timing.current()
    }

    /// Returns the log's write statistics since this member started.
    pub fn log_stats(&self) -> LogStats {
        (self.inner.parts.log_stats)()
    }

    /// On the leader: adds a voter. The new member joins as a learner and is promoted once it has
    /// caught up with the log. If it has not caught up by the deadline, it is removed again. While
    /// it responds, the deadline is extended by a second for each MB of the snapshot. Its `Raft`
    /// must already be running and reachable.
    pub async fn add_member(
        &self,
        member: Member,
        deadline: Duration,
    ) -> Result<(), MembershipError> {
        self.inner.parts.members.add(member, deadline).await
    }

    /// On the leader: adds a non-voting member.
    pub async fn add_learner(&self, member: Member) -> Result<(), MembershipError> {
        self.inner.parts.members.add_learner(member).await
    }

    /// On the leader: promotes a learner to voter once it has caught up.
    pub async fn promote(&self, id: MemberId, deadline: Duration) -> Result<(), MembershipError> {
        self.inner.parts.members.promote(id, deadline).await
    }

    /// On the leader: removes a voter or learner. To remove itself, the leader transfers leadership
    /// and returns `NotLeader` with the member on which to retry.
    pub async fn remove_member(&self, id: MemberId) -> Result<(), MembershipError> {
        self.inner.parts.members.remove(id).await
    }

    /// On the leader: changes a member's address. Its ID and label stay the same.
    pub async fn update_member_addr(&self, member: Member) -> Result<(), MembershipError> {
        self.inner.parts.members.update_addr(member).await
    }

    /// On the leader: transfers leadership to `to`, or by default to the most up-to-date voter.
    /// Returns once another member leads. Proposals are paused meanwhile.
    pub async fn transfer_leader(&self, to: Option<MemberId>) -> Result<(), MembershipError> {
        self.inner.parts.members.transfer(to).await
    }

    /// Requests a snapshot, which is taken in the background.
    pub async fn trigger_snapshot(&self) -> Result<(), WaitError> {
        if *self.inner.stopped.borrow() || self.status().failed.is_some() {
            return Err(WaitError::Stopped);
        }
        self.inner.parts.compaction.snapshot();
        Ok(())
    }

    /// Frees as much disk space as possible, in the background. It keeps no entries for lagging
    /// members, and takes a snapshot if that frees space. Call it periodically while space is low.
    pub fn reclaim_space(&self) {
        self.inner.parts.compaction.reclaim_space();
    }

    /// Transfers leadership if this member has it and another can take over, then shuts down. The
    /// member remains part of the cluster.
    pub async fn leave_gracefully(&self) {
        if self.status().is_leader()
            && let Err(error) = self.transfer_leader(None).await
        {
            tracing::info!(%error, "leadership transfer failed; shutting down as the leader");
        }
        self.shutdown().await;
    }

    /// Stops this member immediately, which looks like a crash to the others. Does not wait for it
    /// to stop.
    pub fn abort(&self) {
        self.inner.request_stop(Stop::Immediately);
    }

    /// Stops this member, and waits until its threads have exited and its directory is unlocked.
    pub async fn shutdown(&self) {
        self.inner.request_stop(Stop::Gracefully);
        let mut stopped = self.inner.stopped.clone();
        // An error also means that the thread has exited.
        let _ = stopped.wait_for(|stopped| *stopped).await;
    }
}

#[cfg(test)]
impl Raft {
    /// Exposes openraft for tests that bypass this crate's checks.
    pub(crate) fn consensus(&self) -> &crate::types::Consensus {
        &self.inner.parts.consensus
    }

    /// Returns whether this member is a quiet leader.
    pub(crate) fn is_quiet(&self) -> bool {
        let quiescence = self.inner.parts.reader.timing.quiescence();
        quiescence.quiet_interval().is_some()
    }
}

impl fmt::Debug for Raft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Raft")
            .field("id", &self.inner.parts.server.id)
            .finish_non_exhaustive()
    }
}

impl Inner {
    fn request_stop(&self, mode: Stop) {
        self.stop.send_if_modified(|stop| {
            let first = *stop == Stop::No;
            if first {
                *stop = mode;
            }
            first
        });
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.request_stop(Stop::Immediately);
    }
}
