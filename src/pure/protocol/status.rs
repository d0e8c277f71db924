//! A node's cluster membership and its view of consensus, and the errors of reads and writes.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmr_spec::{ClusterId, NodeId, Role, Timestamp};

/// A control loop of the leader whose attempts keep failing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailingLoop {
    /// What the loop does, such as `scheduling service web`.
    pub activity: String,
    /// The most recent error.
    pub error: String,
    pub failing_for: Duration,
}

/// This node's cluster membership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocalNodeState {
    /// Not in a cluster.
    Inactive,
    /// Joining.
    Pending,
    /// A manager that waits for the unlock key.
    Locked,
    /// Not in a cluster, because its disk is a clone of the node at the address `of`.
    Twin { of: String },
    Member {
        node: NodeId,
        cluster: ClusterId,
        role: Role,
        /// The address that others dial.
        addr: String,
        /// Managers that this node knows.
        managers: Vec<(NodeId, String)>,
    },
}

impl LocalNodeState {
    pub const fn is_manager(&self) -> bool {
        matches!(
            self,
            Self::Member {
                role: Role::Manager,
                ..
            }
        )
    }
}

/// How far a manager's own state may be behind that of the cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lag {
    /// Time since the manager's last contact with a leader or, on the leader, with a majority. It
    /// may have missed writes in this period. `None` if it has had no contact since it started.
    pub silence: Option<Duration>,
    /// Number of log entries that it knows of but has not applied yet.
    pub changes: u64,
}

/// The Raft leader and the reachability of the voters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consensus {
    pub term: u64,
    pub leader: Option<NodeId>,
    /// Voting managers.
    pub voters: Vec<NodeId>,
    /// Voters that have not responded recently, according to the leader or, if there is no leader,
    /// to this manager.
    pub unreachable: Vec<NodeId>,
    /// The time since which each node has been unreachable from this manager.
    #[serde(default)]
    pub missed_since: BTreeMap<NodeId, Timestamp>,
    /// Managers that take no part until they have regained entries that their disks have lost.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub catching_up: Vec<NodeId>,
    /// Managers that refuse a leader, because their histories differ.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disputing: Vec<NodeId>,
    pub last_log_index: u64,
    pub applied_index: u64,
}

impl Consensus {
    /// Returns the number of voters that must acknowledge a write.
    pub const fn quorum(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    pub fn reachable_voters(&self) -> usize {
        let voters = self.voters.iter();
        voters.filter(|it| !self.unreachable.contains(it)).count()
    }

    /// Returns whether enough voters respond to commit a write.
    pub fn has_quorum(&self) -> bool {
        self.leader.is_some() && self.reachable_voters() >= self.quorum()
    }
}

/// The reason why this node cannot serve reads or writes now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    #[error(
        "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"swarmr unlock\" to unlock it."
    )]
    Locked,
    #[error(
        "This node is not a swarm manager. Use \"swarmr init\" or \"swarmr join\" to connect this node to swarm and try again."
    )]
    NotInCluster,
    #[error(
        "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager."
    )]
    NotManager,
    #[error("{0}")]
    NoQuorum(String),
}

/// The reason why a proposal failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// The proposal may or may not take effect.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    #[error("{0}")]
    TooLarge(String),
}
