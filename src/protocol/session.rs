//! The long-lived stream between a node's agent and the leader.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use swarmr_spec::{ServiceId, Timestamp};
use swarmr_state::assignment::{Assignment, ManagerAddr, Stamp};
use swarmr_state::command::TaskReport;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::volume::TransferReport;

/// A message from the agent to the leader.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ToManager {
    /// The first message of every session: the node's description and its latest applied
    /// assignment.
    Hello {
        addr: String,
        description: NodeDescription,
        applied: Stamp,
        /// Whether the sender knows that it is a clone of the node and is only reporting its
        /// presence.
        #[serde(default)]
        is_twin: bool,
    },
    /// Shows that the agent is alive.
    Heartbeat,
    Reports(Vec<TaskReport>),
    /// The node has applied this assignment's load balancing and DNS tables.
    Applied(Stamp),
    Described(NodeDescription),
    /// Requests a lease for the node's strict tasks, which keep running only while the leader
    /// grants these requests. Carries the send time on the node's own clock.
    MayRun(u64),
    /// Requests the leader's time, and carries the node's own time. Sent only if
    /// `Assignment::level` shows that managers support this message.
    AskTime(Timestamp),
    /// A wake-up request: clients on this node are waiting for these services, which have no task.
    /// Repeated while the clients wait. Only services that can scale to zero are reported. Such a
    /// service can exist only if all managers support this message.
    Called(BTreeSet<ServiceId>),
    /// The progress of a volume that is being moved to this node.
    Transfer(TransferReport),
}

/// A message from the leader to the agent.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ToAgent {
    /// This manager is not the leader; connect to `leader` instead.
    Redirect {
        leader: Option<ManagerAddr>,
    },
    Assign(Box<Assignment>),
    /// Shows that the sender is still the leader.
    Heartbeat,
    /// This node is not part of the cluster.
    Removed,
    /// Grants a `MayRun` request: this node has not been declared down.
    MayRun(u64),
    /// The recipient is a clone of the node at the address `of`. Sent only to agents that report a
    /// start ID.
    Twin {
        of: String,
    },
    /// The response to `AskTime`.
    Time {
        asked: Timestamp,
        now: Timestamp,
    },
}
