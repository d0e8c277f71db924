//! Linearizable reads: determines the index that the local state machine must reach before a read
//! is served.

use std::time::Duration;

use openraft::LinearizerOption;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ForwardToLeader, LinearizableReadError, RaftError};
use tokio::sync::watch;

use crate::codec::{Checkpoint, Refusal, RequestBody, Response};
use crate::error::{ReadError, WaitError};
use crate::integrity::{Fingerprints, SharedGuard};
use crate::member::{Member, MemberId};
use crate::network::{CallError, Network};
use crate::status::Status;
use crate::timing::AdaptiveTiming;
use crate::transport::CallKind;
use crate::types::{Consensus, LeaderId, TypeConfig};

/// Serves read barriers for one member.
#[derive(Clone)]
pub(crate) struct Reader {
    pub(crate) consensus: Consensus,
    pub(crate) network: Network,
    pub(crate) timing: AdaptiveTiming,
    /// Index of the last entry that the state machine has applied and published.
    pub(crate) applied: watch::Receiver<u64>,
    pub(crate) fingerprints: Fingerprints,
    pub(crate) guard: SharedGuard,
}

impl Reader {
    /// On the leader: waits for the state machine to reach an index that covers every acknowledged
    /// write, and returns it. Needs no round trip while the lease is valid.
    pub(crate) async fn barrier(&self) -> Result<u64, ReadError> {
        let index = self.read_index(self.timing.current().read_lease()).await?;
        self.wait_for_read_index(index).await
    }

    /// Like `barrier`, but always confirms leadership with a quorum instead of relying on clocks.
    pub(crate) async fn confirm(&self) -> Result<u64, ReadError> {
        let index = self.read_index(Duration::ZERO).await?;
        self.wait_for_read_index(index).await
    }

    /// Like `confirm`, with what a follower needs to compare its history with this leader's.
    pub(crate) async fn checkpoint(&self) -> Result<Checkpoint, ReadError> {
        let ballot = self.ballot();
        let index = self.confirm().await?;
        if self.ballot() != ballot {
            return Err(ReadError::NoQuorum);
        }
        Ok(Checkpoint {
            ballot,
            index,
            fingerprint: self.fingerprints.at(index),
        })
    }

    fn ballot(&self) -> LeaderId {
        let metrics = self.consensus.server_metrics();
        metrics.borrow_watched().vote.leader_id
    }

    /// On any member: gets a read index from the leader, then waits for the local state machine. A
    /// dead leader never responds, so the wait ends with `NotLeader` as soon as another is elected.
    /// If the leader's answer shows that their histories differ, this member disputes it.
    pub(crate) async fn barrier_on_any_member(
        &self,
        mut status: watch::Receiver<Status>,
    ) -> Result<u64, ReadError> {
        let known = match self.barrier().await {
            Err(ReadError::NotLeader { leader }) => leader,
            result => return result,
        };
        let followed = status.borrow_and_update().leader.clone();
        let leader = known.or(followed).ok_or(ReadError::NoQuorum)?;
        let applied_before = *self.applied.borrow();
        let checkpoint = tokio::select! {
            biased;
            checkpoint = self.request_read_index(&leader) => checkpoint?,
            next = successor(&mut status, leader.id) => {
                return Err(ReadError::NotLeader { leader: Some(next) });
            }
        };
        let index = self.wait_for_read_index(checkpoint.index).await?;
        let fingerprints = self.fingerprints.at(index).zip(checkpoint.fingerprint);
        if index < applied_before || fingerprints.is_some_and(|(own, leader)| own != leader) {
            self.guard.update(|guard| guard.dispute(checkpoint.ballot));
            return Err(ReadError::NoQuorum);
        }
        Ok(index)
    }

    /// Waits until the state machine has applied `index`.
    pub(crate) async fn wait_applied(
        &self,
        index: u64,
        deadline: Duration,
    ) -> Result<(), WaitError> {
        let mut applied = self.applied.clone();
        let reached = applied.wait_for(|applied| *applied >= index);
        match tokio::time::timeout(deadline, reached).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(WaitError::Stopped),
            Err(_) => Err(WaitError::TimedOut),
        }
    }

    async fn wait_for_read_index(&self, index: u64) -> Result<u64, ReadError> {
        match self
            .wait_applied(index, self.timing.current().quorum_timeout())
            .await
        {
            Ok(()) => Ok(index),
            Err(WaitError::TimedOut) => Err(ReadError::TimedOut),
            Err(WaitError::Stopped) => Err(ReadError::Stopped),
        }
    }

    async fn read_index(&self, lease: Duration) -> Result<u64, ReadError> {
        if !self.guard.get().may_read() {
            return Err(ReadError::NoQuorum);
        }
        let option = LinearizerOption::new(Some(lease), !self.network.are_heartbeats_paused())
            .with_wait_timeout(self.timing.current().election_max);
        let linearizer = self
            .consensus
            .get_read_linearizer(option)
            .await
            .map_err(read_error)?;
        Ok(linearizer.read_log_id().index())
    }

    async fn request_read_index(&self, leader: &Member) -> Result<Checkpoint, ReadError> {
        // A state machine has fingerprints only once every member knows the request for them.
        let response = match self.fingerprints.newest() {
            Some(_) => self.request_checkpoint(leader).await,
            None => self.ask_leader(leader, RequestBody::ReadIndex).await,
        };
        response.map_err(|error| match error {
            CallError::Refused(Refusal::NotLeader { leader }) => ReadError::NotLeader { leader },
            _ => ReadError::NoQuorum,
        })
    }

    pub(crate) async fn request_checkpoint(
        &self,
        leader: &Member,
    ) -> Result<Checkpoint, CallError> {
        self.ask_leader(leader, RequestBody::Checkpoint).await
    }

    async fn ask_leader(
        &self,
        leader: &Member,
        request: RequestBody,
    ) -> Result<Checkpoint, CallError> {
        let deadline = self.timing.for_peer(leader.id).bulk_deadline();
        let response = self.network.ask(leader, CallKind::Other, request, deadline);
        match response.await? {
            Response::Checkpoint(checkpoint) => Ok(checkpoint),
            Response::ReadIndex(index) => Ok(Checkpoint {
                ballot: self.ballot(),
                index,
                fingerprint: None,
            }),
            _ => Err(CallError::Mismatch),
        }
    }
}

/// Waits until a member other than `of` is the leader, and returns it.
async fn successor(status: &mut watch::Receiver<Status>, of: MemberId) -> Member {
    // Skip the current value, which may be older than the leader that openraft reported.
    while status.changed().await.is_ok() {
        let leader = status.borrow_and_update().leader.clone();
        if let Some(leader) = leader.filter(|leader| leader.id != of) {
            return leader;
        }
    }
    std::future::pending().await
}

/// Returns the leader that a redirect names.
pub(crate) fn leader_of(forward: ForwardToLeader<TypeConfig>) -> Option<Member> {
    let contact = forward.leader_node?;
    Some(contact.member(forward.leader_id?))
}

fn read_error(error: RaftError<TypeConfig, LinearizableReadError<TypeConfig>>) -> ReadError {
    match error {
        RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => {
            ReadError::NotLeader {
                leader: leader_of(forward),
            }
        }
        RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => ReadError::NoQuorum,
        RaftError::Fatal(_) => ReadError::Stopped,
    }
}
