//! The long-lived stream between a node's agent and the leader.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::spec::{ServiceId, Timestamp};
use crate::state::assignment::{Assignment, ManagerAddr, Stamp};
use crate::state::command::TaskReport;
use crate::state::node::NodeDescription;
use crate::state::volume::TransferReport;

/// From the agent.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ToManager {
    /// First on every session: who I am, and the newest assignment in force here.
    Hello {
        addr: String,
        description: NodeDescription,
        applied: Stamp,
        /// It knows that it runs with a copy of the node's disk, and only says that it is there.
        #[serde(default)]
        is_twin: bool,
    },
    /// Nothing new; I am alive.
    Heartbeat,
    Reports(Vec<TaskReport>),
    /// This assignment's tables (balancing, names) are in force here.
    Applied(Stamp),
    Described(NodeDescription),
    /// Tasks of strict services are here: they go on while this is answered. Holds when it was sent,
    /// on the node's own clock.
    MayRun(u64),
    /// What time is it there? Here it is that. Sent to managers that know it: `Assignment::level` tells.
    AskTime(Timestamp),
    /// Somebody waits here for these services, which have no task. Said again while they do. Only services that
    /// may sleep are called, and where one is all managers know this.
    Called(BTreeSet<ServiceId>),
    /// The progress of a volume that this node receives.
    Transfer(TransferReport),
}

/// From the leader.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ToAgent {
    /// I do not lead; try there.
    Redirect {
        leader: Option<ManagerAddr>,
    },
    Assign(Box<Assignment>),
    /// Nothing new; I still lead.
    Heartbeat,
    /// This node is no (longer a) part of the cluster.
    Removed,
    /// The answer to `MayRun`: this node has not been given up.
    MayRun(u64),
    /// Another machine is this node, at that address: yours runs with a copy of its disk. Sent to those that say
    /// which start of theirs it is.
    Twin {
        of: String,
    },
    /// The answer to `AskTime`.
    Time {
        asked: Timestamp,
        now: Timestamp,
    },
}
