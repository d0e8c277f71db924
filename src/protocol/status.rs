//! A node's cluster membership and its view of consensus, and the errors of reads and writes.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmr_spec::{ClusterId, NodeId, Role, Timestamp};

/// This node's part in a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocalNodeState {
    /// In no cluster.
    Inactive,
    /// Joining.
    Pending,
    /// A manager that waits for the unlock key.
    Locked,
    /// In no cluster, though it has a copy of a node's disk. The node is another machine, at that address.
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
    /// Since it last heard from a leader, or as the leader from a majority; `None`: never since it started.
    /// What was written in this time it may not know.
    pub silence: Option<Duration>,
    /// Changes that it has heard of and not made yet.
    pub changes: u64,
}

/// Who leads and who is missing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consensus {
    pub term: u64,
    pub leader: Option<NodeId>,
    /// Voting managers.
    pub voters: Vec<NodeId>,
    /// Voters that have not been heard of lately, as the leader (or, without one, this manager) sees it.
    pub unreachable: Vec<NodeId>,
    /// Since when this manager misses nodes.
    #[serde(default)]
    pub missed_since: BTreeMap<NodeId, Timestamp>,
    pub last_log_index: u64,
    pub applied_index: u64,
}

impl Consensus {
    /// Voters that must answer before anything is written.
    pub const fn quorum(&self) -> usize {
        self.voters.len() / 2 + 1
    }
}

/// Why nothing can be read or written here now.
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

/// Why a proposal did not go through.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// It may or may not take effect.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    #[error("{0}")]
    TooLarge(String),
}
