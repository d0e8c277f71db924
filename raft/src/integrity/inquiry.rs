//! The task that asks the other members on the guard's behalf, and records a loss on disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use futures::future::join_all;
use tokio::sync::{Notify, watch};

use super::{Guard, Integrity, SharedGuard, floor, prevails};
use crate::codec::{Checkpoint, LogStatus, RequestBody, Response};
use crate::member::{Member, MemberId};
use crate::network::CallError;
use crate::read::Reader;
use crate::status::Status;
use crate::store_dir::LossMarker;
use crate::threads::blocking;
use crate::transport::CallKind;
use crate::types::LeaderId;

/// Each answer can name further voters. This many rounds reach them from any one member.
const ROUNDS_MAX: usize = 3;

/// Runs until the member stops.
pub(crate) struct Inquiry {
    pub(crate) id: MemberId,
    pub(crate) guard: SharedGuard,
    pub(crate) reader: Reader,
    pub(crate) marker: LossMarker,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) integrity: watch::Sender<Integrity>,
    /// Wakes the election timer, which waits while entries are missing.
    pub(crate) deadline_changed: Arc<Notify>,
    /// The last leader whose fingerprint matched.
    pub(crate) verified: Option<LeaderId>,
}

impl Inquiry {
    pub(crate) async fn run(mut self) {
        let mut changes = self.guard.subscribe();
        loop {
            let status = self.status.borrow_and_update().clone();
            if status.is_leader() {
                self.guard.update(|guard| guard.disputed = None);
            }
            let is_recorded = self.record_loss().await.inspect_err(|error| {
                tracing::warn!(%error, "cannot record whether this member is catching up");
            });
            let guard = changes.borrow_and_update().clone();
            self.publish(guard.integrity());
            if is_recorded.is_ok() && guard.is_marked != guard.loss.is_some() {
                continue;
            }
            let is_settled = tokio::select! {
                biased;
                _ = changes.changed() => continue,
                is_settled = self.inquire(&guard, &status) => is_settled && is_recorded.is_ok(),
            };
            let pause = self.reader.timing.current().lease;
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                changed = self.status.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(pause), if !is_settled => {}
            }
        }
    }

    async fn record_loss(&self) -> io::Result<()> {
        let (has_loss, is_marked) = {
            let guard = self.guard.get();
            (guard.loss.is_some(), guard.is_marked)
        };
        if has_loss != is_marked {
            let marker = self.marker.clone();
            blocking(move || marker.set(has_loss)).await??;
            self.guard.update(|guard| guard.is_marked = has_loss);
        }
        Ok(())
    }

    fn publish(&self, integrity: Integrity) {
        if *self.integrity.borrow() == integrity {
            return;
        }
        match integrity {
            Integrity::Intact => tracing::info!("this member's log is in order again"),
            Integrity::CatchingUp => tracing::warn!(
                "this member's disk was rolled back to an older state: acknowledged entries are missing \
                 and will be replicated from the leader again"
            ),
            Integrity::Disputed => {
                tracing::error!("this member's history differs from its leader's")
            }
            Integrity::Diverged => {
                tracing::error!("this member's history differs from the majority's")
            }
        }
        self.integrity.send_replace(integrity);
        self.deadline_changed.notify_one();
    }

    /// Asks what the guard needs to know next. Returns whether nothing is left to ask.
    async fn inquire(&mut self, guard: &Guard, status: &Status) -> bool {
        if guard.is_diverged {
            return true;
        }
        if let Some(ballot) = guard.doubted.or(guard.disputed) {
            let leader = guard.callers.get(&ballot.node_id);
            let leader = leader.or(status.member(ballot.node_id));
            self.challenge(ballot, leader, &status.members).await;
            return false;
        }
        if guard.loss.is_some() {
            let known = guard.callers.values().chain(&status.members);
            let answers = self.survey(known.cloned().collect(), 0).await;
            if let Some(found) = floor::find(self.id, &answers) {
                self.guard.update(|guard| guard.measured(found));
            }
            return false;
        }
        self.verify(status).await
    }

    /// Compares this member's history with a new leader's, by a read. Returns whether that is done.
    async fn verify(&mut self, status: &Status) -> bool {
        let ballot = status.ballot().filter(|it| it.node_id != self.id);
        let can_compare = self.reader.fingerprints.newest().is_some();
        if ballot.is_none() || ballot == self.verified || !can_compare {
            return true;
        }
        let read = self.reader.barrier_on_any_member(self.status.clone());
        self.verified = read.await.ok().and(ballot);
        self.verified.is_some()
    }

    /// Asks a leader that this member refuses to confirm itself with a quorum.
    async fn challenge(&self, ballot: LeaderId, leader: Option<&Member>, own_voters: &[Member]) {
        let response = match leader {
            Some(leader) => Some(self.reader.request_checkpoint(leader).await),
            None => None,
        };
        match (leader, response) {
            (Some(leader), Some(Ok(checkpoint))) if checkpoint.ballot == ballot => {
                let has_majority = self.has_majority(leader, checkpoint, own_voters).await;
                self.guard.update(|guard| {
                    guard.doubted = None;
                    guard.dispute(ballot);
                    guard.is_diverged |= has_majority;
                });
            }
            // Its next message renews the doubt.
            (_, Some(Err(CallError::Transport(_)))) => {
                self.guard.update(|guard| guard.doubted = None);
            }
            _ => self.guard.update(|guard| {
                if guard.doubted.take().is_some() {
                    guard.dismissed = Some(ballot);
                }
            }),
        }
    }

    /// Returns whether most voters have the leader's fingerprint. Its quorum alone does not show
    /// that, because it may include a member that has not compared yet.
    async fn has_majority(
        &self,
        leader: &Member,
        checkpoint: Checkpoint,
        own_voters: &[Member],
    ) -> bool {
        if checkpoint.fingerprint.is_none() {
            return true;
        }
        let answers = self.survey(vec![leader.clone()], checkpoint.index).await;
        let agreeing = answers
            .iter()
            .filter(|(_, it)| it.fingerprint == checkpoint.fingerprint);
        let agreeing = agreeing.map(|(id, _)| *id).collect();
        let own_voters = own_voters.iter().map(|member| member.id).collect();
        answers.get(&leader.id).is_some_and(|leader| {
            prevails(&agreeing, leader.membership.get_joint_config(), &own_voters)
        })
    }

    /// Collects the log statuses of `members`, and of the voters that the newest log names.
    async fn survey(&self, mut members: Vec<Member>, index: u64) -> BTreeMap<MemberId, LogStatus> {
        let mut asked = BTreeSet::from([self.id]);
        let mut answers = BTreeMap::new();
        for _ in 0..ROUNDS_MAX {
            members.retain(|member| asked.insert(member.id));
            let calls = members
                .iter()
                .map(|member| self.log_status_of(member, index));
            answers.extend(join_all(calls).await.into_iter().flatten());
            let named = floor::newest(&answers).into_iter();
            let named = named.flat_map(|it| it.membership.nodes());
            members = named.map(|(id, contact)| contact.member(*id)).collect();
        }
        answers
    }

    async fn log_status_of(&self, member: &Member, index: u64) -> Option<(MemberId, LogStatus)> {
        let deadline = self.reader.timing.for_peer(member.id).election_max;
        let request = RequestBody::LogStatus { index };
        let network = &self.reader.network;
        match network
            .ask(member, CallKind::Other, request, deadline)
            .await
        {
            Ok(Response::LogStatus(log_status)) => Some((member.id, log_status)),
            _ => None,
        }
    }
}
