//! Linearizable reads: determines the index that the local state machine must reach before a read
//! is served.

use std::time::Duration;

use openraft::LinearizerOption;
use openraft::errors::{ForwardToLeader, LinearizableReadError, RaftError};
use tokio::sync::watch;

use crate::codec::{Refusal, RequestBody, Response};
use crate::error::{ReadError, WaitError};
use crate::member::{Member, MemberId};
use crate::network::{CallError, Network};
use crate::status::Status;
use crate::timing::AdaptiveTiming;
use crate::transport::CallKind;
use crate::types::{Consensus, TypeConfig};

/// Serves read barriers for one member.
#[derive(Clone)]
pub(crate) struct Reader {
    pub(crate) consensus: Consensus,
    pub(crate) network: Network,
    pub(crate) timing: AdaptiveTiming,
    /// Index of the last entry that the state machine has applied and published.
    pub(crate) applied: watch::Receiver<u64>,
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

    /// On any member: gets a read index from the leader, then waits for the local state machine. A
    /// dead leader never responds, so the wait ends with `NotLeader` as soon as another is elected.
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
        let index = tokio::select! {
            biased;
            index = self.request_read_index(&leader) => index?,
            next = successor(&mut status, leader.id) => {
                return Err(ReadError::NotLeader { leader: Some(next) });
            }
        };
        self.wait_for_read_index(index).await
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
        let option = LinearizerOption::new(Some(lease), !self.network.are_heartbeats_paused())
            .with_wait_timeout(self.timing.current().election_max);
        let linearizer = self
            .consensus
            .get_read_linearizer(option)
            .await
            .map_err(read_error)?;
        Ok(linearizer.read_log_id().index())
    }

    async fn request_read_index(&self, leader: &Member) -> Result<u64, ReadError> {
        let deadline = self.timing.for_peer(leader.id).bulk_deadline();
        let response = self
            .network
            .ask(leader, CallKind::Other, RequestBody::ReadIndex, deadline)
            .await;
        match response {
            Ok(Response::ReadIndex(index)) => Ok(index),
            Err(CallError::Refused(Refusal::NotLeader { leader })) => {
                Err(ReadError::NotLeader { leader })
            }
            _ => Err(ReadError::NoQuorum),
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
