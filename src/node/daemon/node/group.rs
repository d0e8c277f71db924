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
    match ask_leader(node, &ControlRequest::IsMember { raft_id }).await? {
        ControlResponse::Member(member) => Some(member),
        _ => None,
    }
}

/// Returns the ID that the Raft group has for this node, if it has one and a leader.
pub(super) async fn member_id(node: &Node) -> Option<u64> {
    match ask_leader(node, &ControlRequest::MemberId).await? {
        ControlResponse::MemberId(id) => id,
        _ => None,
    }
}

async fn ask_leader(node: &Node, control_request: &ControlRequest) -> Option<ControlResponse> {
    for other in node.known_managers() {
        if other.node == node.id {
            continue;
        }
        let response = ask(
            &node.pool,
            other.node,
            &other.addr,
            control_request,
            RESPONSE_DEADLINE,
        );
        if let Ok(answer @ (ControlResponse::Member(_) | ControlResponse::MemberId(_))) =
            response.await
        {
            return Some(answer);
        }
    }
    None
}
