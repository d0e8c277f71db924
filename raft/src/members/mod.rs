//! Membership changes, one at a time: add, remove, change of address and leadership transfer.
//!
//! This module adds safety checks around openraft's single steps. A learner is promoted only after
//! it has caught up. A change that would lose quorum is refused. A change that a crashed leader
//! left incomplete is finished. Leadership is transferred before the leader is removed.

mod step;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver as _;
use openraft::type_config::TypeConfigExt as _;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};

use crate::clock;
use crate::config::Timing;
use crate::error::MembershipError;
use crate::member::{Member, MemberId};
use crate::quorum_contact;
use crate::snapshot::SnapshotStore;
use crate::status::Status;
use crate::timing::AdaptiveTiming;
use crate::types::{Consensus, Contact, TypeConfig};

type Change = ChangeMembers<MemberId, Contact>;

/// Runs membership changes one at a time, however many callers request them.
#[derive(Clone)]
pub(crate) struct Members {
    id: MemberId,
    consensus: Consensus,
    timing: AdaptiveTiming,
    snapshots: Arc<SnapshotStore>,
    runtime: Handle,
    /// A single permit, held by the change in progress.
    change_permit: Arc<Semaphore>,
    /// Pauses proposals during a leadership transfer.
    pause: Arc<watch::Sender<bool>>,
}

impl Members {
    pub(crate) fn new(
        id: MemberId,
        consensus: Consensus,
        timing: AdaptiveTiming,
        snapshots: Arc<SnapshotStore>,
        runtime: Handle,
        pause: watch::Sender<bool>,
    ) -> Self {
        Self {
            id,
            consensus,
            timing,
            snapshots,
            runtime,
            change_permit: Arc::new(Semaphore::new(1)),
            pause: Arc::new(pause),
        }
    }

    fn timing(&self) -> Timing {
        self.timing.current()
    }

    /// Returns the time that sending the snapshot may take, at 1 MB/s.
    fn transfer_time(&self) -> Duration {
        Duration::from_micros(self.snapshots.newest_bytes())
    }

    /// Adds a member as a learner, and promotes it to voter once it has caught up.
    pub(crate) async fn add(
        &self,
        member: Member,
        deadline: Duration,
    ) -> Result<(), MembershipError> {
        let this = self.clone();
        let limit = deadline + self.transfer_time() + self.timing().quorum_timeout();
        self.run_serialized(limit, async move { this.do_add(member, deadline).await })
            .await
    }

    /// Adds a non-voting member.
    pub(crate) async fn add_learner(&self, member: Member) -> Result<(), MembershipError> {
        let this = self.clone();
        self.run_serialized(self.timing().quorum_timeout(), async move {
            this.finish_pending_change().await?;
            this.do_add_learner(&member).await
        })
        .await
    }

    /// Promotes a learner to voter once it has caught up.
    pub(crate) async fn promote(
        &self,
        id: MemberId,
        deadline: Duration,
    ) -> Result<(), MembershipError> {
        let this = self.clone();
        let limit = deadline + self.transfer_time() + self.timing().quorum_timeout();
        self.run_serialized(limit, async move {
            this.finish_pending_change().await?;
            this.do_promote(id, deadline).await
        })
        .await
    }

    pub(crate) async fn remove(&self, id: MemberId) -> Result<(), MembershipError> {
        let this = self.clone();
        self.run_serialized(self.timing().quorum_timeout() * 2, async move {
            this.do_remove(id).await
        })
        .await
    }

    pub(crate) async fn update_addr(&self, member: Member) -> Result<(), MembershipError> {
        let this = self.clone();
        self.run_serialized(self.timing().quorum_timeout(), async move {
            let status = this.finish_pending_change().await?;
            let known = status
                .member(member.id)
                .ok_or(MembershipError::UnknownMember(member.id))?;
            if known.label != member.label {
                return Err(MembershipError::IdInUse(member.id));
            }
            if known.addr == member.addr {
                return Ok(());
            }
            let nodes = BTreeMap::from([(member.id, Contact::from(member))]);
            this.change(Change::SetNodes(nodes)).await
        })
        .await
    }

    /// Transfers leadership to `to`, or by default to the most up-to-date voter.
    pub(crate) async fn transfer(&self, to: Option<MemberId>) -> Result<(), MembershipError> {
        let this = self.clone();
        self.run_serialized(self.timing().quorum_timeout(), async move {
            this.do_transfer(to).await
        })
        .await
    }

    /// Completes changes that a crashed leader left unfinished. Runs until the member stops.
    pub(crate) async fn finish_abandoned_changes(self, mut status: watch::Receiver<Status>) {
        let half_done = |status: &Status| status.is_leader() && status.changing;
        while status.wait_for(half_done).await.is_ok() {
            tokio::time::sleep(self.timing().election_max * 3).await;
            if !half_done(&status.borrow()) {
                continue;
            }
            let Ok(_permit) = self.change_permit.acquire().await else {
                return;
            };
            if let Err(error) = self.finish_pending_change().await {
                tracing::debug!(%error, "cannot complete an interrupted membership change yet");
            }
        }
    }

    /// Makes a leader step down once its own removal is committed. openraft first transfers
    /// leadership, but then waits for the longest possible lease. Runs until the member stops.
    pub(crate) async fn step_down_when_removed(self, mut status: watch::Receiver<Status>) {
        let is_removed = |status: &Status| status.is_leader() && status.member(self.id).is_none();
        while status.wait_for(is_removed).await.is_ok() {
            let seen = self.consensus.server_metrics().borrow_watched().clone();
            tokio::time::sleep(self.timing().election_max / 2).await;
            if seen.committed_membership_config != seen.membership_config {
                continue;
            }
            // openraft ignores this if the vote or the membership has changed meanwhile.
            let vote = Some(seen.vote);
            let membership = *seen.membership_config.log_id();
            let trigger = self.consensus.trigger();
            if trigger
                .refresh_server_state(vote, membership)
                .await
                .is_err()
            {
                return;
            }
        }
    }

    /// Runs `work` after earlier changes, on the consensus runtime. It continues if the caller is
    /// cancelled.
    async fn run_serialized(
        &self,
        limit: Duration,
        work: impl Future<Output = Result<(), MembershipError>> + Send + 'static,
    ) -> Result<(), MembershipError> {
        let change_permit = self.change_permit.clone();
        let job = {
            let _runtime = self.runtime.enter();
            TypeConfig::spawn(async move {
                let _permit = change_permit
                    .acquire()
                    .await
                    .map_err(|_| MembershipError::Stopped)?;
                work.await
            })
        };
        match tokio::time::timeout(limit, job).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(MembershipError::Stopped),
            Err(_) => Err(MembershipError::Unknown),
        }
    }

    async fn do_add(&self, member: Member, deadline: Duration) -> Result<(), MembershipError> {
        let status = self.finish_pending_change().await?;
        if status.members.contains(&member) {
            return Ok(());
        }
        self.do_add_learner(&member).await?;
        let result = self.do_promote(member.id, deadline).await;
        if let Err(MembershipError::NotCaughtUp(_) | MembershipError::WouldLoseQuorum { .. }) =
            &result
        {
            // The promotion failed, so remove the learner again.
            self.change(Change::RemoveNodes(BTreeSet::from([member.id])))
                .await?;
        }
        result
    }

    async fn do_add_learner(&self, member: &Member) -> Result<(), MembershipError> {
        let status = self.check_leader()?;
        match status.member(member.id) {
            Some(known) if known == member => return Ok(()),
            Some(_) => return Err(MembershipError::IdInUse(member.id)),
            None => {}
        }
        let nodes = BTreeMap::from([(member.id, Contact::from(member.clone()))]);
        self.change(Change::AddNodes(nodes)).await
    }

    async fn do_promote(&self, id: MemberId, deadline: Duration) -> Result<(), MembershipError> {
        let status = self.check_leader()?;
        if status.members.iter().any(|member| member.id == id) {
            return Ok(());
        }
        if status.member(id).is_none() {
            return Err(MembershipError::UnknownMember(id));
        }
        self.await_catch_up(id, status.last_log, deadline).await?;
        let mut voters: BTreeSet<MemberId> = status.members.iter().map(|m| m.id).collect();
        voters.insert(id);
        self.check_quorum(&voters).await?;
        self.change(Change::AddVoterIds(BTreeSet::from([id]))).await
    }

    /// Waits until a learner has the entry `goal`. A learner that keeps responding gets additional
    /// time for the snapshot, or the deadline would limit the size of the state.
    async fn await_catch_up(
        &self,
        id: MemberId,
        goal: Option<u64>,
        deadline: Duration,
    ) -> Result<(), MembershipError> {
        let has_caught_up = |status: &Status| {
            let peer = status.peers.get(&id);
            peer.is_some_and(|peer| peer.matched >= goal)
        };
        let mut wait = deadline;
        let mut extra = self.transfer_time();
        loop {
            let since = clock::now();
            if self.until(wait, has_caught_up).await?.is_some() {
                return Ok(());
            }
            wait = extra.min(deadline);
            extra -= wait;
            if wait.is_zero() || !self.has_acked_since(&self.status(), id, since) {
                return Err(MembershipError::NotCaughtUp(id));
            }
        }
    }

    async fn do_remove(&self, id: MemberId) -> Result<(), MembershipError> {
        let status = self.finish_pending_change().await?;
        if status.learners.iter().any(|member| member.id == id) {
            return self.change(Change::RemoveNodes(BTreeSet::from([id]))).await;
        }
        let mut voters: BTreeSet<MemberId> = status.members.iter().map(|m| m.id).collect();
        if !voters.remove(&id) {
            return Err(MembershipError::UnknownMember(id));
        }
        if voters.is_empty() {
            return Err(MembershipError::LastVoter);
        }
        self.check_quorum(&voters).await?;
        if id == self.id {
            self.do_transfer(None).await?;
            let leader = self.status().leader.filter(|leader| leader.id != id);
            return Err(MembershipError::NotLeader { leader });
        }
        self.change(Change::RemoveVoters(BTreeSet::from([id])))
            .await
    }

    async fn do_transfer(&self, to: Option<MemberId>) -> Result<(), MembershipError> {
        // A successor needs a recent acknowledgement. The steps below fail if there is none.
        quorum_contact::wake_for_write(&self.consensus, &self.timing).await;
        let status = self.check_leader()?;
        let target = match to {
            Some(id) if id == self.id => return Ok(()),
            Some(id) if status.members.iter().any(|member| member.id == id) => id,
            Some(id) => return Err(MembershipError::UnknownMember(id)),
            None => self.best_successor(&status)?,
        };
        let _paused = Paused::new(&self.pause);
        // Proposals are paused, so the target can catch up completely.
        let now = clock::now();
        self.until(self.timing().election_max * 3, |status| {
            let peer = status.peers.get(&target);
            self.has_acked_since(status, target, now)
                && peer.is_some_and(|peer| peer.matched >= status.last_log)
        })
        .await?
        .ok_or(MembershipError::NotCaughtUp(target))?;
        self.consensus
            .trigger()
            .transfer_leader(target)
            .await
            .map_err(|_| MembershipError::Stopped)?;
        let moved = self
            .wait(self.timing().election_max * 5, |status| {
                let leader = status.leader.as_ref().map(|leader| leader.id);
                !status.is_leader() && leader.is_some_and(|leader| leader != self.id)
            })
            .await?;
        moved.ok_or(MembershipError::TransferFailed)?;
        Ok(())
    }

    /// Returns the responsive voter with the longest log. Ties go to the lowest ID.
    fn best_successor(&self, status: &Status) -> Result<MemberId, MembershipError> {
        let recent_cutoff = clock::now().checked_sub(self.timing().election_max * 2);
        let others = status.members.iter().map(|member| member.id);
        others
            .filter(|id| *id != self.id)
            .filter(|id| {
                recent_cutoff
                    .is_some_and(|recent_cutoff| self.has_acked_since(status, *id, recent_cutoff))
            })
            .max_by_key(|id| {
                let matched = status.peers.get(id).and_then(|peer| peer.matched);
                (matched, std::cmp::Reverse(*id))
            })
            .ok_or(MembershipError::NoQuorum)
    }

    /// Returns whether a member has acknowledged a message sent at or after `since`.
    fn has_acked_since(&self, status: &Status, id: MemberId, since: std::time::Instant) -> bool {
        let peer = status.peers.get(&id);
        id == self.id || peer.is_some_and(|peer| peer.last_ack.is_some_and(|at| at >= since))
    }

    /// Fails unless a majority of `voters` responds. Earlier responses do not count, because the
    /// change must be committed by the members that are reachable now.
    async fn check_quorum(&self, voters: &BTreeSet<MemberId>) -> Result<(), MembershipError> {
        let now = clock::now();
        let silent = |status: &Status| -> BTreeSet<MemberId> {
            let all = voters.iter().copied();
            all.filter(|id| !self.has_acked_since(status, *id, now))
                .collect()
        };
        let enough = |status: &Status| (voters.len() - silent(status).len()) * 2 > voters.len();
        match self.until(self.timing().election_max * 2, enough).await? {
            Some(_) => Ok(()),
            None => Err(MembershipError::WouldLoseQuorum {
                silent: silent(&self.status()).into_iter().collect(),
            }),
        }
    }
}

/// Pauses proposals until dropped.
struct Paused<'a>(&'a watch::Sender<bool>);

impl<'a> Paused<'a> {
    fn new(pause: &'a watch::Sender<bool>) -> Self {
        pause.send_replace(true);
        Self(pause)
    }
}

impl Drop for Paused<'_> {
    fn drop(&mut self) {
        self.0.send_replace(false);
    }
}

#[cfg(test)]
pub(crate) mod tests;
