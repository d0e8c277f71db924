//! Proposals from wherever this manager stands: here if it leads, else through the leader, again while
//! leadership moves.

use std::time::Duration;

use bytes::Bytes;
use swarmr_raft::ReadError;
use tokio::time::{Instant, sleep_until};

use super::{LEADER_PATIENCE, Leader, PATIENCE, Store};
use crate::api::control::{ProposeError, Unavailable};
use crate::manager::peers::{AskError, ask, connect};
use crate::message::control::{Answer, Ask};
use crate::state::{Command, Op, Origin, Rejected, Reply, codec};

/// What Raft has not refused in this time it has taken: the longest election time, and some more.
const UNTAKEN: Duration = Duration::from_millis(700);

/// What is proposed, and for whom.
#[derive(Debug, Clone)]
pub(in crate::manager) struct Proposal {
    pub(in crate::manager) op: Op,
    pub(in crate::manager) origin: Option<Box<Origin>>,
}

/// Why this member itself could not take a proposal.
#[derive(Debug)]
pub(in crate::manager) enum HereError {
    /// Nothing was done.
    NotLeader,
    /// Nothing was done: this leader does not hear from a majority.
    NoQuorum,
    Refused(String),
    TooLarge(String),
    Unknown(String),
}

/// The outcome of one attempt.
enum Once {
    Replied(Reply),
    /// Nothing was done; another attempt may succeed.
    NotTaken(String),
    /// It may or may not have been done.
    Lost(String),
    /// Another attempt would not help.
    Failed(ProposeError),
}

impl Store {
    /// Proposes from wherever this manager stands. When a leader is lost before it answered, the
    /// operation is proposed again to the next one. With an origin it is done once all the same; without
    /// one, ids and versions inside it tell a repetition.
    pub(crate) async fn propose(
        &self,
        op: Op,
        origin: Option<Origin>,
    ) -> Result<Reply, ProposeError> {
        let proposal = Proposal {
            op,
            origin: origin.map(Box::new),
        };
        // Managers of an older release know no names.
        let is_named = proposal.origin.is_some() && self.state().level() >= Origin::LEVEL;
        let (asked, mut lost) = (Instant::now(), None);
        loop {
            let patience = if lost.is_some() {
                PATIENCE
            } else {
                LEADER_PATIENCE
            };
            let failed = match self.propose_once(&proposal, asked).await {
                Once::Replied(reply) => {
                    return match lost {
                        Some(lost) if !is_named => settle(&proposal.op, reply, lost),
                        _ => Ok(reply),
                    };
                }
                Once::Failed(error) => error,
                Once::NotTaken(_) if self.may_wait(asked, patience) => {
                    self.leadership_moves().await;
                    continue;
                }
                Once::NotTaken(why) => {
                    Unavailable::NoQuorum(format!("{}. {why}", self.no_leader())).into()
                }
                Once::Lost(why) if self.may_wait(asked, PATIENCE) => {
                    lost = Some(why);
                    continue;
                }
                Once::Lost(why) => ProposeError::Unknown(why),
            };
            // An earlier attempt may have been carried out, whatever became of the last one.
            return Err(lost.map_or(failed, ProposeError::Unknown));
        }
    }

    async fn propose_once(&self, proposal: &Proposal, asked: Instant) -> Once {
        // A follower's own Raft would turn it away, but only after a way through its thread.
        if !self.follows()
            && let Some(outcome) = self.propose_as_leader(proposal, asked).await
        {
            return outcome;
        }
        let deadline = asked + PATIENCE;
        // Nothing has left this manager before there is a connection.
        let found = tokio::select! {
            biased;
            found = self.reach_leader(deadline) => found,
            () = self.majority_lost(asked) => Err("the leader does not answer".to_owned()),
        };
        match found {
            Ok(Some(leader)) => self.propose_there(&leader, proposal, asked).await,
            Ok(None) => Once::NotTaken("leadership just moved here".to_owned()),
            Err(why) => Once::NotTaken(why),
        }
    }

    /// What comes of proposing it here; `None` when this manager does not lead.
    async fn propose_as_leader(&self, proposal: &Proposal, asked: Instant) -> Option<Once> {
        let begun = Instant::now();
        let in_vain = async {
            sleep_until(begun + UNTAKEN).await;
            self.majority_lost(asked).await;
        };
        let here = tokio::select! {
            biased;
            here = self.propose_for(proposal.clone()) => here,
            () = in_vain => {
                let why = "too few managers answer this one, which leads".to_owned();
                return Some(Once::Lost(why));
            }
        };
        Some(match here {
            Ok((reply, _)) => Once::Replied(reply),
            Err(HereError::TooLarge(why)) => Once::Failed(ProposeError::TooLarge(why)),
            Err(HereError::Unknown(why)) => Once::Lost(why),
            Err(HereError::Refused(why)) => Once::Failed(Unavailable::NoQuorum(why).into()),
            Err(HereError::NoQuorum) => {
                Once::NotTaken("This manager leads, but does not hear from a majority".to_owned())
            }
            Err(HereError::NotLeader) => return None,
        })
    }

    /// The leader with a connection to it; `None` when it is this manager after all.
    async fn reach_leader(&self, deadline: Instant) -> Result<Option<Leader>, String> {
        let leader = self.leader_elsewhere(deadline).await;
        let Some(leader) = leader.map_err(|error| error.to_string())? else {
            return Ok(None);
        };
        // An old connection would take what nobody reads.
        if self.is_silent(leader.node) {
            return Err(format!("the leader, node {}, does not answer", leader.node));
        }
        let left = deadline.saturating_duration_since(Instant::now());
        let connected = tokio::select! {
            connected = connect(&self.pool, leader.node, &leader.addr, left) => connected,
            () = self.leads_no_more(leader.node) => return Err("the leader just changed".to_owned()),
        };
        connected
            .map(|()| Some(leader))
            .map_err(|error| error.to_string())
    }

    async fn propose_there(&self, leader: &Leader, proposal: &Proposal, asked: Instant) -> Once {
        let Proposal { op, origin } = proposal.clone();
        let op = Box::new(op);
        let question = match origin {
            Some(origin) if self.state().level() >= Origin::LEVEL => Ask::ProposeFor { op, origin },
            _ => Ask::Propose(op),
        };
        let deadline = asked + PATIENCE;
        let left = deadline.saturating_duration_since(Instant::now());
        let lost = || {
            let node = leader.node;
            Once::Lost(format!(
                "the leader, node {node}, was lost before it answered"
            ))
        };
        let answer = tokio::select! {
            biased;
            answer = ask(&self.pool, leader.node, &leader.addr, &question, left) => answer,
            () = self.leads_no_more(leader.node) => return lost(),
            () = self.majority_lost(asked) => return lost(),
        };
        match answer {
            Ok(Answer::Proposed { reply, index }) => {
                let left = deadline.saturating_duration_since(Instant::now());
                // The write is durable; that this manager lags does not make it less so.
                let _ = self.raft.wait_applied(index, left).await;
                Once::Replied(reply)
            }
            Ok(Answer::NotLeader { .. }) => Once::NotTaken("the leader just changed".to_owned()),
            Err(error @ AskError::Unreachable { .. }) => Once::NotTaken(error.to_string()),
            // A leader of an older release cannot even read it.
            Ok(Answer::Refused(why)) => match self.state().permits(&proposal.op) {
                Ok(()) => Once::Failed(Unavailable::NoQuorum(why).into()),
                Err(why) => Once::Replied(Reply::Rejected(why)),
            },
            Ok(Answer::Unknown(why)) => Once::Lost(why),
            Ok(other) => Once::Failed(ProposeError::Unknown(format!(
                "the leader answered {other:?}"
            ))),
            Err(error @ AskError::Silent { .. }) => Once::Lost(error.to_string()),
        }
    }

    /// Proposes as the leader, for the managers themselves.
    pub(in crate::manager) async fn propose_here(&self, op: Op) -> Result<(Reply, u64), HereError> {
        self.propose_for(Proposal { op, origin: None }).await
    }

    /// Proposes as the leader, if all managers understand it. Stamps the time.
    pub(in crate::manager) async fn propose_for(
        &self,
        mut proposal: Proposal,
    ) -> Result<(Reply, u64), HereError> {
        if self.state().permits(&proposal.op).is_err() {
            // A leader of this moment may have yet to apply what says otherwise.
            let caught_up = self.raft.read_barrier().await;
            caught_up.map_err(|error| match error {
                ReadError::NotLeader { .. } | ReadError::Stopped => HereError::NotLeader,
                ReadError::NoQuorum | ReadError::TimedOut => HereError::NoQuorum,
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
            return Err(HereError::Refused(why.to_string()));
        }
        if self.state().level() < Origin::LEVEL {
            proposal.origin = None;
        }
        let command = Command {
            at: self.clock.now(),
            op: proposal.op,
            origin: proposal.origin,
        };
        let bytes =
            codec::encode(&command).map_err(|error| HereError::Refused(error.to_string()))?;
        let begun = Instant::now();
        let proposed = self.raft.propose(Bytes::from(bytes)).await;
        self.tally.proposed(begun.elapsed(), &proposed);
        let applied = proposed.map_err(|error| {
            use swarmr_raft::ProposeError as Raft;
            match error {
                Raft::NotLeader { .. } => HereError::NotLeader,
                Raft::NoQuorum => HereError::NoQuorum,
                Raft::Busy => HereError::Refused(
                    "too many writes are waiting: slow down and retry".to_owned(),
                ),
                Raft::Unknown => {
                    HereError::Unknown("no answer from a majority of managers in time".to_owned())
                }
                Raft::TooLarge { .. } => HereError::TooLarge(error.to_string()),
                Raft::Stopped => HereError::Refused(
                    self.failure()
                        .unwrap_or_else(|| "this manager is stopping".to_owned()),
                ),
            }
        })?;
        let reply = codec::decode(&applied.reply).map_err(|error| {
            HereError::Unknown(format!("applied, but its reply cannot be read: {error}"))
        })?;
        Ok((reply, applied.index))
    }
}

/// What a reply means when an earlier attempt was lost, where nothing but the operation itself tells a
/// repetition.
fn settle(op: &Op, reply: Reply, lost: String) -> Result<Reply, ProposeError> {
    match (&reply, op) {
        (
            Reply::Rejected(Rejected::NotFound { .. }),
            Op::RemoveService { .. }
            | Op::RemoveNetwork { .. }
            | Op::RemoveConfig { .. }
            | Op::RemoveSecret { .. }
            | Op::RemoveClient { .. }
            | Op::RemoveNode { .. },
        ) => Ok(Reply::Done),
        // It may be the lost attempt itself that moved the version on.
        (Reply::Rejected(Rejected::Stale { .. }), _) => Err(ProposeError::Unknown(lost)),
        _ => Ok(reply),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::NetworkId;
    use crate::state::rejected::Kind;

    #[test]
    fn what_a_lost_attempt_did_is_no_reason_to_refuse_the_next_one() {
        let (kind, name) = (Kind::Network, "app".to_owned());
        let remove = Op::RemoveNetwork {
            id: NetworkId::from_bits(1),
        };
        let refused = |why| settle(&remove, Reply::Rejected(why), "lost".to_owned());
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
