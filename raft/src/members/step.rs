//! A single membership change in openraft. The change starts only on the leader, is retried after
//! transient errors, and is complete when this member's `Status` shows the new membership.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ChangeMembershipError, ClientWriteError, ForwardReason, RaftError};
use tokio::time::Instant;

use super::{Change, Members};
use crate::error::MembershipError;
use crate::quorum_contact;
use crate::read::leader_of;
use crate::status::Status;
use crate::types::TypeConfig;

/// Delay before retrying a step that failed with a transient error.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

impl Members {
    /// Checks that this member is the leader, completes any unfinished change, and returns the
    /// resulting status.
    pub(super) async fn finish_pending_change(&self) -> Result<Status, MembershipError> {
        let status = self.check_leader()?;
        if !status.changing {
            return Ok(status);
        }
        self.change(Change::AddVoterIds(BTreeSet::new())).await?;
        self.until(self.timing().quorum_timeout(), |status| !status.changing)
            .await?
            .ok_or(MembershipError::Unknown)?;
        self.check_leader()
    }

    /// Performs one change. openraft uses joint consensus unless it differs by a single voter.
    pub(super) async fn change(&self, change: Change) -> Result<(), MembershipError> {
        let deadline = Instant::now() + self.timing().quorum_timeout();
        loop {
            if !quorum_contact::wake_for_write(&self.consensus, &self.timing).await {
                if Instant::now() >= deadline {
                    return Err(MembershipError::NoQuorum);
                }
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            }
            let error = match self
                .consensus
                .change_membership(change.clone(), false)
                .await
            {
                Ok(done) => return self.wait_for_membership(done.log_id.index).await,
                Err(RaftError::Fatal(_)) => return Err(MembershipError::Stopped),
                Err(RaftError::APIError(error)) => error,
            };
            let is_retryable = is_transient(&error);
            if !is_retryable || Instant::now() >= deadline {
                return Err(to_membership_error(error));
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Waits until the status shows the membership that was committed at `index`.
    async fn wait_for_membership(&self, index: u64) -> Result<(), MembershipError> {
        let mut metrics = self.consensus.metrics();
        loop {
            let reported = metrics
                .borrow_watched()
                .membership_config
                .log_id()
                .map(|id| id.index);
            if reported >= Some(index) {
                return Ok(());
            }
            if metrics.changed().await.is_err() {
                return Err(MembershipError::Stopped);
            }
        }
    }

    pub(super) fn status(&self) -> Status {
        Status::from_metrics(&self.consensus.metrics().borrow_watched())
    }

    /// Checks that this member is the leader. A leader that has just removed itself still leads
    /// briefly, but openraft does not expect changes from it.
    pub(super) fn check_leader(&self) -> Result<Status, MembershipError> {
        let status = self.status();
        if status.is_leader() && status.member(self.id).is_some() {
            Ok(status)
        } else {
            Err(MembershipError::NotLeader {
                leader: status.leader,
            })
        }
    }

    /// Waits for `condition`, and fails if leadership is lost. Returns `None` on timeout.
    pub(super) async fn until(
        &self,
        limit: Duration,
        mut condition: impl FnMut(&Status) -> bool,
    ) -> Result<Option<Status>, MembershipError> {
        let either = |status: &Status| !status.is_leader() || condition(status);
        match self.wait(limit, either).await? {
            Some(status) if !status.is_leader() => Err(MembershipError::NotLeader {
                leader: status.leader,
            }),
            other => Ok(other),
        }
    }

    /// Waits for `condition`. Returns `None` on timeout.
    pub(super) async fn wait(
        &self,
        limit: Duration,
        mut condition: impl FnMut(&Status) -> bool,
    ) -> Result<Option<Status>, MembershipError> {
        let mut metrics = self.consensus.metrics();
        let deadline = Instant::now() + limit;
        loop {
            // Conditions depend on acknowledgements, which a quiet leader rarely gets.
            self.timing.quiescence().wake();
            let status = Status::from_metrics(&metrics.borrow_watched());
            if condition(&status) {
                return Ok(Some(status));
            }
            match tokio::time::timeout_at(deadline, metrics.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(MembershipError::Stopped),
                Err(_) => return Ok(None),
            }
        }
    }
}

/// Returns whether the step may succeed if it is retried shortly.
fn is_transient(error: &ClientWriteError<TypeConfig>) -> bool {
    match error {
        ClientWriteError::ForwardToLeader(forward) => forward.reason == ForwardReason::LeaseExpired,
        ClientWriteError::ChangeMembershipError(error) => matches!(
            error,
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_)
        ),
        _ => false,
    }
}

fn to_membership_error(error: ClientWriteError<TypeConfig>) -> MembershipError {
    match error {
        ClientWriteError::ForwardToLeader(forward)
            if forward.reason == ForwardReason::LeaseExpired =>
        {
            MembershipError::NoQuorum
        }
        ClientWriteError::ForwardToLeader(forward) => MembershipError::NotLeader {
            leader: leader_of(forward),
        },
        ClientWriteError::LogEntryDiscarded(_) => MembershipError::Unknown,
        error => MembershipError::Refused(error.to_string()),
    }
}
