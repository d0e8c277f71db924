//! Checks whether this node has left the Raft group. It queries the remaining managers, because a
//! removed member may never learn of its removal. Callers wait for the removal before stopping the
//! manager, because a voter that stops while it is still a member can cost the others their quorum.

use std::time::Duration;

use swarmr_manager::peers::ask;
use swarmr_protocol::control::{ControlRequest, ControlResponse};

use super::Node;

/// Interval between queries.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RESPONSE_DEADLINE: Duration = Duration::from_secs(1);

/// Returns whether the leader confirms that this node has left the group, or the node is not a
/// manager.
pub(crate) async fn has_left_group(node: &Node) -> bool {
    match node.manager() {
        Some(manager) => is_member(node, manager.raft_id()).await == Some(false),
        None => true,
    }
}

/// Queries the other managers for whether `raft_id` is in the group. Returns `None` if none of them
/// leads with a quorum.
pub(crate) async fn is_member(node: &Node, raft_id: u64) -> Option<bool> {
    let control_request = ControlRequest::IsMember { raft_id };
    for other in node.known_managers() {
        if other.node == node.id {
            continue;
        }
        let response = ask(
            &node.pool,
            other.node,
            &other.addr,
            &control_request,
            RESPONSE_DEADLINE,
        );
        if let Ok(ControlResponse::Member(member)) = response.await {
            return Some(member);
        }
    }
    None
}
