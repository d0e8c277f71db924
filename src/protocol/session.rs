//! The long-lived stream between a node's agent and the leader.

use std::collections::BTreeSet;

use bytes::Bytes;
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
    Redirect { leader: Option<ManagerAddr> },
    /// A complete assignment, for agents below level 3.
    Assign(Box<Assignment>),
    /// Shows that the sender is still the leader.
    Heartbeat,
    /// This node is not part of the cluster.
    Removed,
    /// Grants a `MayRun` request: this node has not been declared down.
    MayRun(u64),
    /// The recipient is a clone of the node at the address `of`. Sent only to agents that report a
    /// start ID.
    Twin { of: String },
    /// The response to `AskTime`.
    Time { asked: Timestamp, now: Timestamp },
    /// A piece of an encoded `AssignmentDelta`, which is relative to the previous one of this
    /// session. Sent only to agents of level 3 or higher.
    AssignChunk { bytes: Bytes, is_last: bool },
}

/// Maximum length in bytes of a task report's message and of its error.
pub const REPORT_TEXT_BYTES_MAX: usize = 4 << 10;
/// Maximum length of a container ID, which normally has 64 characters.
const CONTAINER_BYTES_MAX: usize = 128;

/// Cuts a report down to the size that the leader records.
pub fn shortened(mut report: TaskReport) -> TaskReport {
    for text in [&mut report.message, &mut report.err] {
        text.truncate(text.floor_char_boundary(REPORT_TEXT_BYTES_MAX));
    }
    let container = report.container.take();
    report.container = container.filter(|it| it.id.to_string().len() <= CONTAINER_BYTES_MAX);
    report
}
