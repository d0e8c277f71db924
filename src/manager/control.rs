//! The manager's handlers for control requests from other nodes.

use swarmr_net::identity::requested_key;
use swarmr_protocol::control::{Answer, Ask};
use swarmr_spec::{Nanos, NodeId, Role};
use swarmr_state::Reply;
use swarmr_state::command::{NodeObservation, Op};
use swarmr_state::objects::node::{NodeState, NodeStatus};
use swarmr_state::objects::standalone::NAME_BYTES_MAX;

use crate::authority;
use crate::returning::hexadecimal;
use crate::store::{HereError, Proposal, Store};

/// Time limit for moving tasks one at a time off a host that is shutting down. Users will not wait
/// much longer for a reboot.
const LEAVE_IN_TURN: Nanos = Nanos::from_secs(30);

/// Handles one request from `from`, which has already been authorized.
pub(crate) async fn answer(store: &Store, from: NodeId, question: Ask) -> Answer {
    match question {
        Ask::Propose(op) => {
            let (op, origin) = (*op, None);
            propose(store, Proposal { op, origin }).await
        }
        Ask::ProposeFor { op, origin } => {
            let (op, origin) = (*op, Some(origin));
            propose(store, Proposal { op, origin }).await
        }
        Ask::Renew { csr_pem } => renew(store, from, &csr_pem).await,
        Ask::Leave { force } => leave(store, from, force).await,
        Ask::ShutDown => shut_down(store, from).await,
        Ask::ReserveAttachment(request) if request.network.len() <= NAME_BYTES_MAX => {
            let (node, request) = (from, Box::new(request));
            propose_for_node(store, Op::ReserveAttachment { node, request }).await
        }
        Ask::ChangeAttachments(changes) if changes.is_within_limits() => {
            let (node, changes) = (from, Box::new(changes));
            propose_for_node(store, Op::ChangeAttachments { node, changes }).await
        }
        Ask::ReserveAttachment(_) | Ask::ChangeAttachments(_) => {
            Answer::Refused("the request exceeds the limits for container attachments".to_owned())
        }
        Ask::IsMember { raft_id } => is_member(store, from, raft_id).await,
        Ask::HandOver { to } => match store.hand_over_from_here(to).await {
            Ok(()) => Answer::Done,
            Err(why) => Answer::Refused(why),
        },
        Ask::Ping
        | Ask::Examine { .. }
        | Ask::Images
        | Ask::RemoveImage { .. }
        | Ask::Volumes
        | Ask::RemoveVolume { .. }
        | Ask::Missing { .. }
        | Ask::PrepareLevel { .. }
        | Ask::PrepareMember { .. }
        | Ask::Superseded { .. }
        | Ask::Start
        | Ask::FindMe { .. }
        | Ask::HasTwin { .. } => {
            Answer::Refused("the node answers this, not its manager".to_owned())
        }
    }
}

async fn propose(store: &Store, proposal: Proposal) -> Answer {
    match store.propose_for(proposal).await {
        Ok((reply, index)) => {
            // The forwarding manager responds to its client only after applying the entry itself.
            store.raft().announce(index);
            Answer::Proposed { reply, index }
        }
        Err(HereError::NotLeader | HereError::NoQuorum) => not_leader(store),
        Err(HereError::Refused(why) | HereError::TooLarge(why)) => Answer::Refused(why),
        Err(HereError::Unknown(why)) => Answer::Unknown(why),
    }
}

/// Proposes a change to a node's own objects, through whichever manager leads.
async fn propose_for_node(store: &Store, op: Op) -> Answer {
    match store.propose(op, None).await {
        Ok(reply) => Answer::Proposed {
            reply,
            index: store.state().index(),
        },
        Err(error) => Answer::Unknown(error.to_string()),
    }
}

fn not_leader(store: &Store) -> Answer {
    Answer::NotLeader {
        leader: store
            .status()
            .leader
            .and_then(|leader| leader.label.parse().ok()),
    }
}

async fn is_member(store: &Store, from: NodeId, raft_id: u64) -> Answer {
    if store.raft().read_barrier().await.is_err() {
        return not_leader(store);
    }
    let (status, from) = (store.status(), from.to_string());
    let mut all = status.members.iter().chain(&status.learners);
    Answer::Member(all.any(|member| member.id == raft_id && member.label == from))
}

async fn renew(store: &Store, from: NodeId, csr_pem: &str) -> Answer {
    let state = match store.read().await {
        Ok(state) => state,
        Err(error) => return Answer::Refused(error.to_string()),
    };
    let (Some(cluster), Some(node)) = (state.cluster(), state.node(from)) else {
        return Answer::Refused(format!("node {from} is not part of this cluster"));
    };
    let key = requested_key(csr_pem).map(|key| hexadecimal(&key));
    if !key.is_ok_and(|key| node.is_known_by(&key)) {
        return Answer::Refused(format!("this is not the key of node {from}"));
    }
    let role = (node.spec.role, Some(state.index()));
    match authority::issue(cluster, csr_pem, from, role, None) {
        Ok(issued) => Answer::Renewed {
            chain_pem: issued.chain_pem,
            roots_pem: issued.roots_pem,
            since: issued.since,
        },
        Err(error) => Answer::Refused(error.to_string()),
    }
}

/// Handles a node that leaves. A manager is demoted first, which removes it from the Raft group.
async fn leave(store: &Store, from: NodeId, force: bool) -> Answer {
    let state = store.state();
    let Some(node) = state.node(from).filter(|node| !node.status.has_left()) else {
        return Answer::Done;
    };
    if node.is_manager() && !force {
        return Answer::Refused(format!("node {from} is a manager"));
    }
    if node.is_manager() {
        let spec = swarmr_spec::NodeSpec {
            role: Role::Worker,
            ..node.spec.clone()
        };
        let demote = Op::UpdateNode {
            id: from,
            version: node.meta.version,
            spec,
            drain_limit: None,
        };
        match store.propose(demote, None).await {
            Ok(Reply::Rejected(why)) => return Answer::Refused(why.to_string()),
            Ok(_) => {}
            Err(error) => return Answer::Unknown(error.to_string()),
        }
    }
    let gone = NodeObservation {
        node: from,
        state: Some((NodeState::Down, NodeStatus::LEFT.to_owned())),
        description: None,
        addr: None,
    };
    match store.propose(Op::ObserveNodes(vec![gone]), None).await {
        Ok(_) => Answer::Done,
        Err(error) => Answer::Unknown(error.to_string()),
    }
}

/// Starts draining a node whose host is shutting down, and returns the number of tasks left.
async fn shut_down(store: &Store, from: NodeId) -> Answer {
    let state = match store.read().await {
        Ok(state) => state,
        Err(error) => return Answer::Refused(error.to_string()),
    };
    let is_known = state.node(from).is_some_and(|node| node.goes_down());
    if !is_known {
        let op = Op::NodeShutsDown {
            node: from,
            limit: LEAVE_IN_TURN,
        };
        match store.propose(op, None).await {
            Ok(Reply::Rejected(why)) => return Answer::Refused(why.to_string()),
            Ok(_) => {}
            Err(error) => return Answer::Unknown(error.to_string()),
        }
    }
    // No new tasks are scheduled on the node from here on.
    let state = store.state();
    let left = state.tasks_on(from).filter(|task| !task.has_ended());
    Answer::TasksLeft(left.count() as u64)
}
