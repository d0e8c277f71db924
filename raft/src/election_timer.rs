//! The heartbeat and election timers.
//!
//! openraft's own timers are disabled for two reasons. Their intervals are fixed at startup. They
//! also delay failover, because a follower waits a second lease period after the leader's lease
//! expires.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver as _;
use openraft::type_config::TypeConfigExt as _;
use openraft::vote::RaftVote as _;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::clock;
use crate::codec::{Candidacy, RequestBody, Response};
use crate::integrity::SharedGuard;
use crate::leader_contact::LeaderContact;
use crate::member::{Member, MemberId};
use crate::network::Network;
use crate::quorum_contact;
use crate::status::{Role, Status};
use crate::timing::AdaptiveTiming;
use crate::transport::CallKind;
use crate::types::{Consensus, LeaderId, TypeConfig, Vote};

/// The timer task. Runs until the member stops.
pub(crate) struct ElectionTimer {
    pub(crate) id: MemberId,
    pub(crate) consensus: Consensus,
    pub(crate) network: Network,
    pub(crate) timing: AdaptiveTiming,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) contact: Arc<Mutex<LeaderContact>>,
    pub(crate) guard: SharedGuard,
    pub(crate) deadline_changed: Arc<Notify>,
    /// The last term in which this member was the leader, and when that began.
    pub(crate) elected: Option<(u64, std::time::Instant)>,
}

impl ElectionTimer {
    pub(crate) async fn run(mut self) {
        while self.step().await.is_some() {}
    }

    /// Performs the next action for the current role. Returns `None` once the member has stopped.
    async fn step(&mut self) -> Option<()> {
        let status = self.status.borrow_and_update().clone();
        let must_send_wake = std::mem::take(&mut self.contact().must_send_wake);
        if must_send_wake {
            self.wake_voters(&status);
        }
        match status.role {
            Role::Leader => self.send_heartbeat(&status).await,
            _ if !self.may_campaign(&status) => self.woken().await,
            Role::Candidate => self.await_votes(&status).await,
            Role::Follower | Role::Learner => self.await_election_timeout(&status).await,
        }
    }

    /// Asks a quiet leader for a heartbeat. The other voters get the request too, so that their
    /// timeouts run at the same time as this member's.
    fn wake_voters(&self, status: &Status) {
        let network = self.network.clone();
        let deadline = self.timing.current().election_max;
        let mut voters = status.members.clone();
        voters.retain(|voter| voter.id != self.id);
        TypeConfig::spawn(async move {
            let mut calls = Vec::new();
            for voter in &voters {
                calls.push(network.ask(voter, CallKind::Other, RequestBody::Wake, deadline));
            }
            // Only the leader's heartbeat counts as an answer.
            join_all(calls).await;
        });
    }

    /// Waits for one heartbeat interval or for the end of a quiet period, then sends a heartbeat
    /// unless they are paused.
    async fn send_heartbeat(&mut self, status: &Status) -> Option<()> {
        let quiescence = self.timing.quiescence();
        let elected = match self.elected {
            Some((term, at)) if term == status.term => at,
            _ => {
                self.network.pause_heartbeats(false);
                quiescence.wake();
                self.elected.insert((status.term, clock::now())).1
            }
        };
        let mut members = status.members.iter().chain(&status.learners);
        if members.all(|member| member.id == self.id) {
            return self.status.changed().await.ok();
        }
        let timing = self.timing.current();
        let interval = match quiescence.quiet_interval() {
            Some(interval) => self.network.align(interval),
            None => timing.heartbeat,
        };
        tokio::select! {
            biased;
            changed = self.status.changed() => {
                quiescence.wake();
                return changed.ok();
            }
            () = quiescence.resumed() => {}
            () = tokio::time::sleep(interval) => {}
        }
        let silence = quorum_contact::silence(&self.consensus)
            .unwrap_or_else(|| clock::now().saturating_duration_since(elected))
            .min(quiescence.since_quiet().unwrap_or(Duration::MAX));
        let is_paused = quorum_contact::pauses_heartbeats(silence, &timing);
        self.network.pause_heartbeats(is_paused);
        if is_paused {
            return Some(());
        }
        if quiescence.is_idle() && self.is_group_settled() {
            quiescence.quiesce();
        }
        self.consensus.trigger().heartbeat().await.ok()
    }

    /// Returns whether every other member responds and has the whole log.
    /// Otherwise the leader keeps the normal rate, so that members in trouble are no special case.
    fn is_group_settled(&self) -> bool {
        let status = Status::from_metrics(&self.consensus.metrics().borrow_watched());
        let now = clock::now();
        status.is_leader()
            && !status.changing
            && status.peers.iter().all(|(id, peer)| {
                let lease = self.timing.for_peer(*id).lease;
                let is_recent = |at| now.saturating_duration_since(at) < lease;
                peer.matched == status.last_log && peer.last_ack.is_some_and(is_recent)
            })
    }

    /// Returns whether this member is a voter in the latest or the last committed membership. The
    /// committed one counts because this member may be the only one that has the entry that removes
    /// it. A member that has lost entries never campaigns.
    fn may_campaign(&self, status: &Status) -> bool {
        if !self.guard.get().has_whole_log() {
            return false;
        }
        let metrics = self.consensus.server_metrics();
        let committed = metrics.borrow_watched().committed_membership_config.clone();
        has_vote(self.id, &status.members)
            || committed.membership().voter_ids().any(|id| id == self.id)
    }

    /// Waits up to `election_max` for the election's result, then campaigns again. Other members'
    /// pre-vote requests do not restart the wait, because frequent requests would then prevent
    /// another attempt.
    async fn await_votes(&mut self, status: &Status) -> Option<()> {
        tokio::select! {
            biased;
            changed = self.status.changed() => return changed.ok(),
            () = self.timing.expired(Instant::now(), |timing| timing.election_max) => {}
        }
        self.campaign(status).await
    }

    /// Waits until the status or the deadline has changed.
    async fn woken(&mut self) -> Option<()> {
        tokio::select! {
            biased;
            changed = self.status.changed() => changed.ok(),
            () = self.deadline_changed.notified() => Some(()),
        }
    }

    /// Sleeps for `time` and returns `true`, or returns `false` if woken early.
    async fn sleep_unless_woken(&mut self, time: Duration) -> Option<bool> {
        tokio::select! {
            biased;
            woken = self.woken() => woken.map(|()| false),
            () = tokio::time::sleep(time) => Some(true),
        }
    }

    /// Waits until a quiet leader's heartbeat is overdue, then checks on the leader.
    async fn await_quiet_heartbeat(&mut self, check_due: std::time::Instant) -> Option<()> {
        let now = clock::now();
        if now < check_due {
            return self.sleep_unless_woken(check_due - now).await.map(drop);
        }
        self.contact().begin_check(now);
        Some(())
    }

    /// Waits for the election timeout, then starts an election.
    async fn await_election_timeout(&mut self, status: &Status) -> Option<()> {
        let check_due = self.contact().check_due();
        if let Some(check_due) = check_due {
            return self.await_quiet_heartbeat(check_due).await;
        }
        let leader = status.leader.as_ref().map(|leader| leader.id);
        let others = status.members.iter().map(|member| member.id);
        let before = others.filter(|id| *id > self.id && Some(*id) != leader);
        let rank = u32::try_from(before.count()).unwrap_or(u32::MAX);
        let is_alone = status.members.iter().all(|member| member.id == self.id);
        let timing = self.timing.current();
        self.contact().max_gap = timing.election_max;
        let election_deadline = self.contact().election_deadline(&timing, rank, is_alone);
        let left = match election_deadline {
            Some(at) => at.saturating_duration_since(clock::now()),
            None => timing.election_max,
        };
        if left.is_zero() {
            return self.campaign(status).await;
        }
        // Wake up periodically to recompute the deadline, because the election timeout gets shorter
        // once a new leader has been followed for a while.
        let left = left.min(timing.lease);
        let wakes_at = Instant::now() + left;
        if self.sleep_unless_woken(left).await? && wakes_at.elapsed() > timing.lease / 8 {
            // A late wake-up means that this host was paused or short of CPU. Postpone the
            // election, because the leader's messages may still be unread, and the leader may have
            // been paused too.
            self.contact()
                .postpone_campaign(clock::now() + timing.heartbeat);
        }
        Some(())
    }

    /// Repeats the pre-vote until a majority confirms that it has also lost contact with the
    /// leader, then starts an election.
    async fn campaign(&mut self, status: &Status) -> Option<()> {
        let began = clock::now();
        self.contact().is_campaigning = true;
        // The silence may mean that the network has become slower.
        self.timing.probe_all();
        let pre_vote_granted = self.pre_vote_granted(status, began).await;
        let timing = self.timing.current();
        // Postpone the next campaign, because `status` may not show this attempt's result
        // immediately.
        self.contact().end_campaign(clock::now() + timing.lease / 4);
        let now = clock::now();
        let has_whole_log = self.guard.get().has_whole_log();
        if pre_vote_granted? && has_whole_log && self.contact().begin_self_vote(began, now, &timing)
        {
            let silence = self.contact().silence(began);
            tracing::info!(
                ?silence,
                "no contact with a leader and pre-vote succeeded; starting an election"
            );
            let pending = self.consensus.trigger().elect(false).await;
            // Accept leaders' messages again. From here on, openraft checks them against the new
            // term.
            self.contact().is_ignoring_leader = false;
            pending.ok()?;
            // Wait for the term to increase. openraft may take a while to start the election, and
            // triggering it again would increment the term again.
            let begun = self.status.wait_for(|now| now.term > status.term);
            tokio::select! {
                biased;
                _ = begun => {}
                () = self.timing.expired(Instant::now(), |timing| timing.election_max) => {}
            }
        }
        Some(())
    }

    async fn pre_vote_granted(
        &mut self,
        status: &Status,
        began: std::time::Instant,
    ) -> Option<bool> {
        let network = self.network.clone();
        let request = self.request();
        let timing = self.timing.clone();
        let others = status.members.iter().filter(|member| member.id != self.id);
        let ask = |member: Member, pause: Duration| {
            let network = network.clone();
            let timing = timing.clone();
            async move {
                tokio::time::sleep(pause).await;
                let timing = timing.for_peer(member.id);
                let ask = RequestBody::PreVote(request);
                let response = network.ask(&member, CallKind::Vote, ask, timing.election_max);
                let is_granted =
                    matches!(response.await, Ok(Response::Vote(vote)) if vote.vote_granted);
                (
                    member,
                    is_granted,
                    (pause * 2).clamp(timing.lease / 16, timing.election_max),
                )
            }
        };
        let mut pending: FuturesUnordered<_> = others
            .map(|member| ask(member.clone(), Duration::ZERO))
            .collect();
        let own = usize::from(has_vote(self.id, &status.members));
        let mut missing = status.members.len() / 2 + 1 - own;
        while missing > 0 {
            let (member, is_granted, pause) = tokio::select! {
                biased;
                changed = self.status.changed() => return changed.ok().map(|()| false),
                Some(response) = pending.next() => response,
            };
            if !self.contact().may_continue(began) {
                return Some(false);
            }
            if is_granted {
                missing -= 1;
            } else {
                pending.push(ask(member, pause))
            }
        }
        Some(true)
    }

    fn request(&self) -> Candidacy {
        let server = self.consensus.server_metrics();
        let data = self.consensus.data_metrics();
        let term = server.borrow_watched().vote.leader_id.term + 1;
        let candidate = LeaderId {
            term,
            node_id: self.id,
        };
        let last_log_id = data.borrow_watched().last_log;
        Candidacy {
            vote: Vote::from_leader_id(candidate, false),
            last_log_id,
            is_transfer: false,
        }
    }

    fn contact(&self) -> MutexGuard<'_, LeaderContact> {
        self.contact.lock().expect("lock poisoned")
    }
}

fn has_vote(id: MemberId, members: &[Member]) -> bool {
    members.iter().any(|member| member.id == id)
}
