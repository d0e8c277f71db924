//! Proposes operations locally on the leader or forwards them to it, and retries during leader
//! changes.

use anyhow::{anyhow, bail};
use bytes::Bytes;
use futures::future::BoxFuture;
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::status::{ProposeError, Unavailable};
use swarmr_raft::ReadError;
use swarmr_state::encoding::codec;
use swarmr_state::{ClusterVersion, Command, Op, Origin, Rejected, Reply};
use tokio::time::{Instant, sleep_until};

use super::{Leader, Store};
use crate::peers::{PeerCallError, connect};

/// An operation and the client request that it came from.
#[derive(Debug, Clone)]
pub(crate) struct Proposal {
    pub(crate) op: Op,
    pub(crate) origin: Option<Box<Origin>>,
}

/// An error proposing on the local Raft member.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LocalProposeError {
    /// Not applied.
    #[error("this manager is not the leader")]
    NotLeader,
    /// Not applied.
    #[error("the leader has no contact with a majority of managers")]
    NoQuorum,
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    TooLarge(String),
    #[error("{0}")]
    Unknown(String),
}

/// The outcome of one attempt.
enum Attempt {
    Replied(Reply),
    /// Not applied; a retry may succeed.
    NotApplied(String),
    /// The outcome is unknown.
    Lost(String),
    /// A retry would not help.
    Failed(ProposeError),
}

impl Store {
    /// Proposes an operation from any manager. If the leader is lost before it responds, the
    /// operation is retried on the next leader. With an `origin`, which identifies the client's
    /// request, it is still applied only once. Without one, the IDs and versions in the operation
    /// reveal the duplicate.
    pub async fn propose(&self, op: Op, origin: Option<Origin>) -> Result<Reply, ProposeError> {
        let proposal = Proposal {
            op,
            origin: origin.map(Box::new),
        };
        self.propose_boxed(proposal).await
    }

    /// An `async fn` is compiled into each crate that awaits it, at that crate's optimisation level,
    /// and its state is copied with the caller's. This one is neither.
    fn propose_boxed(&self, proposal: Proposal) -> BoxFuture<'_, Result<Reply, ProposeError>> {
        Box::pin(self.propose_with_retries(proposal))
    }

    async fn propose_with_retries(&self, proposal: Proposal) -> Result<Reply, ProposeError> {
        let has_origin = proposal.origin.is_some();
        let requested_at = Instant::now();
        let mut lost = None;
        loop {
            let timeout_after = || {
                if lost.is_some() {
                    self.timeouts().request
                } else {
                    self.timeouts().leader
                }
            };
            let failed = match self.propose_once(&proposal, requested_at).await {
                // The leader raises such a level as soon as it is elected.
                Attempt::Replied(Reply::Rejected(Rejected::LevelTooLow { level, .. }))
                    if level < ClusterVersion::OLDEST_LIVE
                        && self.may_wait(requested_at, timeout_after()) =>
                {
                    self.wait_for_status_change().await;
                    continue;
                }
                Attempt::Replied(reply) => {
                    return match lost {
                        Some(lost) if !has_origin => {
                            resolve_retried_reply(&proposal.op, reply, lost)
                        }
                        _ => Ok(reply),
                    };
                }
                Attempt::Failed(error) => error,
                Attempt::NotApplied(_) if self.may_wait(requested_at, timeout_after()) => {
                    self.wait_for_status_change().await;
                    continue;
                }
                Attempt::NotApplied(why) => {
                    Unavailable::NoQuorum(format!("{}. {why}", self.no_leader())).into()
                }
                Attempt::Lost(why) if self.may_wait(requested_at, self.timeouts().request) => {
                    lost = Some(why);
                    continue;
                }
                Attempt::Lost(why) => ProposeError::Unknown(why),
            };
            // An earlier attempt may have been applied, regardless of the last one's result.
            return Err(lost.map_or(failed, ProposeError::Unknown));
        }
    }

    async fn propose_once(&self, proposal: &Proposal, requested_at: Instant) -> Attempt {
        // A follower does not try its local Raft member, which would refuse only after a round trip
        // to another thread.
        if !self.is_follower()
            && let Some(outcome) = self.propose_as_leader(proposal, requested_at).await
        {
            return outcome;
        }
        // Boxed, so that the leader's writes do not carry this large future.
        Box::pin(self.forward(proposal, requested_at)).await
    }

    async fn forward(&self, proposal: &Proposal, requested_at: Instant) -> Attempt {
        // A leader of an older release would accept an operation and ignore its unknown fields.
        // The local state may lag behind a raise of the level, so catch up before refusing.
        if self.state().permits(&proposal.op).is_err() {
            let caught_up = Box::pin(self.read()).await;
            match caught_up.map(|state| state.permits(&proposal.op)) {
                Ok(Ok(())) => {}
                Ok(Err(why)) => return Attempt::Replied(Reply::Rejected(why)),
                Err(unavailable) => return Attempt::Failed(unavailable.into()),
            }
        }
        let deadline = requested_at + self.timeouts().request;
        // Nothing is sent until there is a connection, so a failure here is safe to retry.
        let found = tokio::select! {
            biased;
            found = self.reach_leader(deadline) => found,
            () = self.majority_lost(requested_at) => Err(anyhow!("the leader is not responding")),
        };
        match found {
            Ok(Some(leader)) => self.propose_remote(&leader, proposal, requested_at).await,
            Ok(None) => Attempt::NotApplied("this manager just became the leader".to_owned()),
            Err(error) => Attempt::NotApplied(format!("{error:#}")),
        }
    }

    /// Proposes locally. Returns `None` if this manager is not the leader.
    async fn propose_as_leader(
        &self,
        proposal: &Proposal,
        requested_at: Instant,
    ) -> Option<Attempt> {
        let started = Instant::now();
        let give_up = async {
            sleep_until(started + self.timeouts().assume_appended).await;
            self.majority_lost(requested_at).await;
        };
        let here = tokio::select! {
            biased;
            here = self.propose_for(proposal.clone()) => here,
            () = give_up => {
                let why = "this manager is the leader but lost contact with a majority of managers".to_owned();
                return Some(Attempt::Lost(why));
            }
        };
        Some(match here {
            Ok((reply, _)) => Attempt::Replied(reply),
            Err(LocalProposeError::TooLarge(why)) => Attempt::Failed(ProposeError::TooLarge(why)),
            Err(LocalProposeError::Unknown(why)) => Attempt::Lost(why),
            Err(LocalProposeError::Refused(why)) => {
                Attempt::Failed(Unavailable::NoQuorum(why).into())
            }
            Err(LocalProposeError::NoQuorum) => Attempt::NotApplied(
                "This manager is the leader but cannot reach a majority of managers".to_owned(),
            ),
            Err(LocalProposeError::NotLeader) => return None,
        })
    }

    /// Finds the leader and connects to it. Returns `None` if it is this manager.
    async fn reach_leader(&self, deadline: Instant) -> anyhow::Result<Option<Leader>> {
        let leader = self.remote_leader(deadline).await;
        let Some(leader) = leader? else {
            return Ok(None);
        };
        // A stale connection would accept the request without delivering it.
        if self.is_unresponsive(leader.node) {
            bail!("the leader, node {}, is not responding", leader.node);
        }
        let remaining = deadline.saturating_duration_since(Instant::now());
        let connected = tokio::select! {
            biased;
            connected = connect(&self.pool, leader.node, &leader.addr, remaining) => connected,
            () = self.leader_changed(leader.node) => bail!("the leader just changed"),
        };
        connected.map(|()| Some(leader)).map_err(Into::into)
    }

    async fn propose_remote(
        &self,
        leader: &Leader,
        proposal: &Proposal,
        requested_at: Instant,
    ) -> Attempt {
        let Proposal { op, origin } = proposal.clone();
        let op = Box::new(op);
        let request = match origin {
            Some(origin) => ControlRequest::ProposeFor { op, origin },
            None => ControlRequest::Propose(op),
        };
        let deadline = requested_at + self.timeouts().request;
        let call = self.forwarder.ask(leader, &request, deadline);
        let lost = || {
            let node = leader.node;
            Attempt::Lost(format!(
                "lost contact with the leader, node {node}, before it responded"
            ))
        };
        let response = tokio::select! {
            biased;
            response = call => response,
            () = self.leader_changed(leader.node) => return lost(),
            () = self.majority_lost(requested_at) => return lost(),
        };
        match response {
            Ok(ControlResponse::Proposed { reply, index }) => {
                let remaining = deadline.saturating_duration_since(Instant::now());
                // The write is durable even if this manager lags behind.
                let _ = self.raft.wait_applied(index, remaining).await;
                Attempt::Replied(reply)
            }
            Ok(ControlResponse::NotLeader { .. }) => {
                Attempt::NotApplied("the leader just changed".to_owned())
            }
            Err(error @ PeerCallError::Unreachable { .. }) => {
                Attempt::NotApplied(error.to_string())
            }
            Ok(ControlResponse::Refused(why)) => Attempt::Failed(Unavailable::NoQuorum(why).into()),
            Ok(ControlResponse::Unknown(why)) => Attempt::Lost(why),
            Ok(other) => Attempt::Failed(ProposeError::Unknown(format!(
                "unexpected response from the leader: {other:?}"
            ))),
            Err(error @ PeerCallError::Silent { .. }) => Attempt::Lost(error.to_string()),
        }
    }

    /// Proposes an internal operation. Works only on the leader.
    pub(crate) async fn propose_local(&self, op: Op) -> Result<(Reply, u64), LocalProposeError> {
        self.propose_for(Proposal { op, origin: None }).await
    }

    /// Timestamps and proposes an operation on the leader, provided that all managers understand
    /// it.
    pub(crate) async fn propose_for(
        &self,
        proposal: Proposal,
    ) -> Result<(Reply, u64), LocalProposeError> {
        if self.state().permits(&proposal.op).is_err() || !self.clock.is_set() {
            // A new leader may not yet have applied the entry that permits this operation, or the
            // latest jump of the clock, so catch up and check again.
            let caught_up = Box::pin(self.raft.read_barrier()).await;
            caught_up.map_err(|error| match error {
                ReadError::NotLeader { .. } | ReadError::Stopped => LocalProposeError::NotLeader,
                ReadError::NoQuorum | ReadError::TimedOut => LocalProposeError::NoQuorum,
            })?;
            let state = self.state();
            if let Err(why) = state.permits(&proposal.op) {
                return Ok((Reply::Rejected(why), state.index()));
            }
        }
        if proposal.op.takes_room()
            && let Some(why) = self.state().no_room()
            && self.status().is_leader()
        {
            return Err(LocalProposeError::Refused(why.to_string()));
        }
        let command = Command {
            at: self.clock.stamp(&self.state()),
            op: proposal.op,
            origin: proposal.origin,
        };
        let bytes = codec::encode(&command)
            .map_err(|error| LocalProposeError::Refused(error.to_string()))?;
        let started = Instant::now();
        let proposed = self.raft.propose(Bytes::from(bytes)).await;
        self.counters.proposed(started.elapsed(), &proposed);
        let applied = proposed.map_err(|error| {
            use swarmr_raft::ProposeError as Raft;
            match error {
                Raft::NotLeader { .. } => LocalProposeError::NotLeader,
                Raft::NoQuorum => LocalProposeError::NoQuorum,
                Raft::Busy => LocalProposeError::Refused(
                    "too many pending writes: slow down and retry".to_owned(),
                ),
                Raft::Unknown => LocalProposeError::Unknown(
                    "timed out waiting for a majority of managers".to_owned(),
                ),
                Raft::TooLarge { .. } => LocalProposeError::TooLarge(error.to_string()),
                Raft::Stopped => LocalProposeError::Refused(
                    self.failure()
                        .unwrap_or_else(|| "this manager is shutting down".to_owned()),
                ),
            }
        })?;
        let reply = codec::decode(&applied.reply).map_err(|error| {
            LocalProposeError::Unknown(format!(
                "the write was applied, but its reply cannot be decoded: {error}"
            ))
        })?;
        Ok((reply, applied.index))
    }
}

/// Interprets the reply to a retried operation that has no origin. The earlier attempt, whose
/// response was lost, may already have been applied.
fn resolve_retried_reply(op: &Op, reply: Reply, lost: String) -> Result<Reply, ProposeError> {
    match (&reply, op) {
        (
            Reply::Rejected(Rejected::NotFound { .. }),
            Op::RemoveService { .. }
            | Op::RemoveNetwork { .. }
            | Op::RemoveConfig { .. }
            | Op::RemoveSecret { .. }
            | Op::RemoveClient { .. }
            | Op::RemoveNamespace { .. }
            | Op::RemoveSelectorService { .. }
            | Op::RemoveNetworkPolicy { .. }
            | Op::RemoveNode { .. },
        ) => Ok(Reply::Done),
        // The lost attempt itself may have advanced the version.
        (Reply::Rejected(Rejected::Stale { .. } | Rejected::DocumentChanged { .. }), _) => {
            Err(ProposeError::Unknown(lost))
        }
        _ => Ok(reply),
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::NetworkId;
    use swarmr_state::objects::rejected::Kind;

    use super::*;

    #[test]
    fn retry_is_not_rejected_for_the_effect_of_a_lost_attempt() {
        let kind = Kind::Network;
        let name = "app".to_owned();
        let remove = Op::RemoveNetwork {
            id: NetworkId::from_bits(1),
        };
        let refused = |why| resolve_retried_reply(&remove, Reply::Rejected(why), "lost".to_owned());
        let gone = Rejected::NotFound {
            kind,
            name: name.clone(),
        };
        assert_eq!(refused(gone), Ok(Reply::Done));
        let stale = Rejected::Stale {
            kind,
            name: name.clone(),
            current: 2,
            sent: 1,
        };
        let unknown = ProposeError::Unknown("lost".to_owned());
        assert_eq!(refused(stale), Err(unknown));
        let by = "web".to_owned();
        let used = Rejected::InUse { kind, name, by };
        assert_eq!(refused(used.clone()), Ok(Reply::Rejected(used)));
    }
}
