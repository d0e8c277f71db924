//! Requests the moves of all volumes off some nodes, and their drain, as one operation.

use std::collections::BTreeSet;

use swarmr_spec::{Availability, Nanos, NodeId};
use swarmr_state::objects::volume::{
    Drain, Members, OperationChange, QueuedMove, VolumeAction, Work,
};
use swarmr_state::{Op, Reply, State};

use crate::request::{RequestContext, RequestError};
use crate::volumes::moves::choose_target;
use crate::volumes::{change, refused};

/// How many nodes are recorded for each move. Each costs a dry run of the scheduler.
const TARGETS_MAX: usize = 8;

/// Refuses before the first move if any volume has nowhere to go. Returns `None`, and drains nothing, if
/// the nodes have no volume to move.
pub async fn begin_drain(
    api: &RequestContext,
    names: &[String],
    limit: Option<Nanos>,
) -> Result<Option<u64>, RequestError> {
    let state = api.read().await?;
    let mut nodes = BTreeSet::new();
    for name in names {
        let node = state.find_node(name)?;
        let mut spec = node.spec.clone();
        spec.availability = Availability::Drain;
        api.authorize(&Op::UpdateNode {
            id: node.id,
            version: node.meta.version,
            spec,
            drain_limit: limit,
        })?;
        nodes.insert(node.id);
    }
    let mut queue = Vec::new();
    for &from in &nodes {
        let mut volumes = Vec::from_iter(state.volumes_bound_to(from).map(str::to_owned));
        volumes.retain(|it| state.volume_node(it) == Some(from));
        for volume in volumes {
            let work = Work::Move {
                volumes: vec![volume.clone()],
                from,
                to: from,
            };
            let targets = targets(api, &state, &volume, &nodes).await?;
            queue.push(QueuedMove {
                volume,
                stacks: state.operation_spec(String::new(), work).stacks,
                targets,
            });
        }
    }
    let Some(from) = nodes.first().copied().filter(|_| !queue.is_empty()) else {
        return Ok(None);
    };
    let work = Work::Move {
        volumes: Vec::new(),
        from,
        to: from,
    };
    let mut spec = state.operation_spec(api.caller.name(), work);
    spec.drain = Some(Drain {
        nodes,
        limit,
        queue,
        targets: Vec::new(),
    });
    let request = OperationChange::Request {
        spec,
        release: None,
        members: Members::default(),
    };
    match api.propose(Op::ChangeOperation(Box::new(request))).await? {
        Reply::Written { version } => Ok(Some(version)),
        _ => Ok(None),
    }
}

/// Authorizes the move of a volume, and returns the nodes on which its tasks can run.
async fn targets(
    api: &RequestContext,
    state: &State,
    volume: &str,
    leaving: &BTreeSet<NodeId>,
) -> Result<Vec<NodeId>, RequestError> {
    // The drain waits for this move.
    if let Some(to) = state.volume_move(volume).map(|it| it.to) {
        api.authorize(&change(volume, VolumeAction::Move { to }))?;
        return Ok(vec![to]);
    }
    let mut candidates = state.move_targets(volume)?;
    candidates.retain(|it| !leaving.contains(it));
    let (mut targets, mut refusal) = (Vec::new(), None);
    for node in candidates {
        match choose_target(api, volume, vec![node]).await {
            Ok(node) => targets.push(node),
            Err(error) => refusal = refusal.or(Some(error)),
        }
        if targets.len() == TARGETS_MAX {
            break;
        }
    }
    if targets.is_empty() {
        let problem = "only nodes that are being drained could take it".to_owned();
        return Err(refusal.unwrap_or_else(|| refused(volume, problem).into()));
    }
    Ok(targets)
}
