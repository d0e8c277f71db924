//! The manager's handlers for control requests from other nodes.

use bytes::Bytes;
use futures::future::join_all;
use swarmr_net::identity::requested_key;
use swarmr_protocol::control::{ControlRequest, ControlResponse, PROPOSALS_MAX};
use swarmr_protocol::image::NeededImages;
use swarmr_protocol::import::StackOutcome;
use swarmr_spec::{Nanos, NodeId, Role};
use swarmr_state::Reply;
use swarmr_state::command::{NodeObservation, Op};
use swarmr_state::objects::node::{NodeState, NodeStatus};
use swarmr_state::objects::standalone::NAME_BYTES_MAX;

use crate::store::{LocalProposeError, Proposal, Store};
use crate::{authority, state_check};

/// Time limit for moving tasks one at a time off a host that is shutting down. Users will not wait
/// much longer for a reboot.
const SHUTDOWN_DRAIN_LIMIT: Nanos = Nanos::from_secs(30);

/// Handles one request from `from`, which has already been authorized.
pub(crate) async fn answer(
    store: &Store,
    from: NodeId,
    request: ControlRequest,
) -> ControlResponse {
    match request {
        ControlRequest::Propose(_) | ControlRequest::ProposeFor { .. } => {
            propose(store, request).await
        }
        ControlRequest::ProposeBatch(requests) => propose_batch(store, &requests).await,
        ControlRequest::Renew { csr_pem } => renew(store, from, &csr_pem).await,
        ControlRequest::Leave { force } => leave(store, from, force).await,
        ControlRequest::ShutDown => shut_down(store, from).await,
        ControlRequest::ReserveAttachment(request) if request.network.len() <= NAME_BYTES_MAX => {
            let node = from;
            let request = Box::new(request);
            propose_for_node(store, Op::ReserveAttachment { node, request }).await
        }
        ControlRequest::ChangeAttachments(changes) if changes.is_within_limits() => {
            let node = from;
            let changes = Box::new(changes);
            propose_for_node(store, Op::ChangeAttachments { node, changes }).await
        }
        ControlRequest::ReserveAttachment(_) | ControlRequest::ChangeAttachments(_) => {
            ControlResponse::Refused(
                "the request exceeds the limits for container attachments".to_owned(),
            )
        }
        ControlRequest::IsMember { raft_id } => match member_ids(store, from).await {
            Some(ids) => ControlResponse::Member(ids.contains(&raft_id)),
            None => not_leader(store),
        },
        ControlRequest::MemberId => match member_ids(store, from).await {
            Some(ids) => ControlResponse::MemberId(ids.into_iter().max()),
            None => not_leader(store),
        },
        ControlRequest::StateDigest { index } => {
            ControlResponse::StateDigest(state_check::digest_at(store, index).await)
        }
        ControlRequest::Diverged => {
            store.raft().mark_diverged();
            ControlResponse::Done
        }
        ControlRequest::HandOver { to } => match store.transfer_local_leadership(to).await {
            Ok(()) => ControlResponse::Done,
            Err(error) => ControlResponse::Refused(format!("{error:#}")),
        },
        ControlRequest::SteadyTime if store.status().is_leader() && store.clock().is_set() => {
            ControlResponse::SteadyTime(store.clock().steady(&store.state()))
        }
        ControlRequest::SteadyTime => not_leader(store),
        ControlRequest::NeededImages => match store.read().await {
            Ok(state) => ControlResponse::NeededImages(NeededImages::for_node(&state, from)),
            Err(unavailable) => ControlResponse::Refused(unavailable.to_string()),
        },
        ControlRequest::StackOutcome { stack } => match store.read().await {
            Ok(state) => ControlResponse::StackOutcome(StackOutcome::of(&state, &stack)),
            Err(unavailable) => ControlResponse::Refused(unavailable.to_string()),
        },
        ControlRequest::Ping
        | ControlRequest::PruneImages { .. }
        | ControlRequest::PrepareBuild { .. }
        | ControlRequest::Slots(_)
        | ControlRequest::CopyImage { .. }
        | ControlRequest::ImageProgress { .. }
        | ControlRequest::HandOverImages
        | ControlRequest::Upgrade(_)
        | ControlRequest::StoreArtifact(_)
        | ControlRequest::RetainedLogs(_)
        | ControlRequest::RetainedLogPart { .. }
        | ControlRequest::Examine { .. }
        | ControlRequest::InspectRelease(_)
        | ControlRequest::Import(_)
        | ControlRequest::Images
        | ControlRequest::RemoveImage { .. }
        | ControlRequest::Volumes
        | ControlRequest::RemoveVolume { .. }
        | ControlRequest::VolumeDeletion(_)
        | ControlRequest::Missing { .. }
        | ControlRequest::PrepareLevel { .. }
        | ControlRequest::PrepareMember { .. }
        | ControlRequest::Superseded { .. }
        | ControlRequest::Start
        | ControlRequest::FindMe { .. }
        | ControlRequest::Moved { .. }
        | ControlRequest::HasTwin { .. } => ControlResponse::Refused(
            "this request is handled by the node, not by its manager".to_owned(),
        ),
    }
}

async fn propose_batch(store: &Store, requests: &[Bytes]) -> ControlResponse {
    if requests.len() > PROPOSALS_MAX {
        return ControlResponse::Refused(format!("a batch has at most {PROPOSALS_MAX} proposals"));
    }
    let responses = requests.iter().map(|request| async move {
        match ControlRequest::decode(request) {
            Ok(request) => propose(store, request).await,
            Err(error) => ControlResponse::Refused(format!("cannot decode the request: {error}")),
        }
    });
    ControlResponse::Batch(join_all(responses).await)
}

async fn propose(store: &Store, request: ControlRequest) -> ControlResponse {
    let (op, origin) = match request {
        ControlRequest::Propose(op) => (*op, None),
        ControlRequest::ProposeFor { op, origin } => (*op, Some(origin)),
        _ => return ControlResponse::Refused("the request is not a proposal".to_owned()),
    };
    match store.propose_for(Proposal { op, origin }).await {
        Ok((reply, index)) => {
            // Announce the commit immediately, because the forwarding manager responds to its
            // client only after it has applied the entry itself.
            store.raft().announce(index);
            ControlResponse::Proposed { reply, index }
        }
        Err(LocalProposeError::NotLeader | LocalProposeError::NoQuorum) => not_leader(store),
        Err(LocalProposeError::Refused(why) | LocalProposeError::TooLarge(why)) => {
            ControlResponse::Refused(why)
        }
        Err(LocalProposeError::Unknown(why)) => ControlResponse::Unknown(why),
    }
}

/// Proposes a change to the requesting node's own objects, forwarding it to the leader if
/// necessary.
async fn propose_for_node(store: &Store, op: Op) -> ControlResponse {
    match store.propose(op, None).await {
        Ok(reply) => ControlResponse::Proposed {
            reply,
            index: store.state().index(),
        },
        Err(error) => ControlResponse::Unknown(error.to_string()),
    }
}

fn not_leader(store: &Store) -> ControlResponse {
    ControlResponse::NotLeader {
        leader: store
            .status()
            .leader
            .and_then(|leader| leader.label.parse().ok()),
    }
}

/// Returns the IDs under which a node is in the Raft group, if this manager leads it with a quorum.
async fn member_ids(store: &Store, node: NodeId) -> Option<Vec<u64>> {
    store.raft().read_barrier().await.ok()?;
    let status = store.status();
    let label = node.to_string();
    let all = status.members.iter().chain(&status.learners);
    Some(all.filter(|it| it.label == label).map(|it| it.id).collect())
}

async fn renew(store: &Store, from: NodeId, csr_pem: &str) -> ControlResponse {
    let state = match store.read().await {
        Ok(state) => state,
        Err(error) => return ControlResponse::Refused(error.to_string()),
    };
    let (Some(cluster), Some(node)) = (state.cluster(), state.node(from)) else {
        return ControlResponse::Refused(format!("node {from} is not part of this cluster"));
    };
    let key = requested_key(csr_pem).map(hex::encode);
    if !key.is_ok_and(|key| node.is_known_by(&key)) {
        return ControlResponse::Refused(format!(
            "the key does not match the registered key of node {from}"
        ));
    }
    let role = (node.spec.role, Some(state.index()));
    match authority::issue(cluster, csr_pem, from, role, None) {
        Ok(issued) => ControlResponse::Renewed {
            chain_pem: issued.chain_pem,
            roots_pem: issued.roots_pem,
            since: issued.since,
        },
        Err(error) => ControlResponse::Refused(error.to_string()),
    }
}

/// Handles a node that leaves. A manager is demoted first, which removes it from the Raft group.
async fn leave(store: &Store, from: NodeId, force: bool) -> ControlResponse {
    let state = store.state();
    let Some(node) = state.node(from).filter(|node| !node.status.has_left()) else {
        return ControlResponse::Done;
    };
    if node.is_manager() && !force {
        return ControlResponse::Refused(format!("node {from} is a manager"));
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
            Ok(Reply::Rejected(why)) => return ControlResponse::Refused(why.to_string()),
            Ok(_) => {}
            Err(error) => return ControlResponse::Unknown(error.to_string()),
        }
    }
    let observation = NodeObservation {
        node: from,
        state: Some((NodeState::Down, NodeStatus::LEFT.to_owned())),
        description: None,
        addr: None,
    };
    match store
        .propose(Op::ObserveNodes(vec![observation]), None)
        .await
    {
        Ok(_) => ControlResponse::Done,
        Err(error) => ControlResponse::Unknown(error.to_string()),
    }
}

/// Starts draining a node whose host is shutting down, and returns the number of tasks left.
async fn shut_down(store: &Store, from: NodeId) -> ControlResponse {
    let state = match store.read().await {
        Ok(state) => state,
        Err(error) => return ControlResponse::Refused(error.to_string()),
    };
    let is_shutting_down = state.node(from).is_some_and(|node| node.goes_down());
    if !is_shutting_down {
        let op = Op::NodeShutsDown {
            node: from,
            limit: SHUTDOWN_DRAIN_LIMIT,
        };
        match store.propose(op, None).await {
            Ok(Reply::Rejected(why)) => return ControlResponse::Refused(why.to_string()),
            Ok(_) => {}
            Err(error) => return ControlResponse::Unknown(error.to_string()),
        }
    }
    // No new tasks are scheduled on the node from here on.
    let state = store.state();
    let remaining = state.tasks_on(from).filter(|task| {
        let stays = task.is_wanted() && state.spec_of(task).is_some_and(|it| it.survives_reboot());
        !task.has_ended() && !stays
    });
    ControlResponse::TasksLeft(remaining.count() as u64)
}
