//! Turns the requests for single volumes into operations. Below format level 6, a move or a failover is
//! proposed by itself.

use swarmr_api_types::operation::VolumeFailover;
use swarmr_api_types::volume_archive::VolumeRestored;
use swarmr_spec::Nanos;
use swarmr_state::Feature;
use swarmr_state::objects::protection::ProtectionChange;
use swarmr_state::objects::volume::{
    GroupFailover, OperationPhase, VolumeAction, VolumeRestore, Work, WorkErrorKind,
};

use super::migrations::restore_of;
use super::request::{OperationRequest, begin, describe, not_found, propose, wait_for_phase};
use crate::request::{RequestContext, RequestError};
use crate::volumes::deletion::clear_move_target;
use crate::volumes::failover::choose_replica;
use crate::volumes::moves::choose_target;
use crate::volumes::{change, operation, requested_node};

/// The restore of some volumes, whose sources the caller may read.
#[derive(Debug, Clone, Default)]
pub struct ChosenRestore {
    pub volumes: Vec<VolumeRestore>,
    /// What the user must know about the choice.
    pub warnings: Vec<String>,
    pub stop: bool,
    pub force: bool,
    pub timeout: Option<Nanos>,
}

pub async fn begin_restore(
    api: &RequestContext,
    chosen: ChosenRestore,
) -> Result<u64, RequestError> {
    let mut restore = restore_of(&api.control.local_state(), chosen.volumes, chosen.force);
    restore.warnings.extend(chosen.warnings);
    let request = OperationRequest {
        stop: chosen.stop,
        timeout: chosen.timeout,
        ..OperationRequest::new(Work::Restore(restore))
    };
    begin(api, request).await
}

/// Waits until the work of one volume's restore is over, and returns its result.
pub async fn restored(api: &RequestContext, id: u64) -> Result<VolumeRestored, RequestError> {
    let operation = wait_for_phase(api, id, OperationPhase::Starting).await?;
    let described = describe(api, &api.local_state(), &operation);
    if !described.error.is_empty() && operation.failure.is_none() {
        let message = described.error;
        return Err(match operation.error_kind {
            Some(WorkErrorKind::Invalid) => RequestError::Invalid(message),
            Some(WorkErrorKind::NotFound) => RequestError::NotFound(message),
            Some(WorkErrorKind::Conflict) => RequestError::Conflict(message),
            Some(WorkErrorKind::Unreachable) => RequestError::NodeUnreachable(message),
            None => RequestError::Failed(message),
        });
    }
    let volume = described.volumes.into_iter().next();
    let volume = volume.ok_or_else(|| not_found(id))?;
    Ok(VolumeRestored {
        node_id: volume.node_id,
        hostname: volume.node,
        warnings: described.warnings,
        operation: Some(id),
    })
}

/// Returns the operation, if there is one. Without a `node`, that is the move in progress, if any.
pub async fn begin_move(
    api: &RequestContext,
    name: &str,
    node: Option<&str>,
    force: bool,
) -> Result<Option<u64>, RequestError> {
    let state = api.read().await?;
    let moving_to = state.volume_move(name).map(|it| it.to);
    let candidates = match (requested_node(&state, node)?, moving_to) {
        (None, _) if force => {
            let message = "the parameter force requires node";
            return Err(RequestError::Invalid(message.to_owned()));
        }
        (Some(to), _) | (None, Some(to)) => {
            if force {
                clear_move_target(api, &state, name, to).await?;
            }
            vec![to]
        }
        (None, None) => state.move_targets(name)?,
    };
    let to = choose_target(api, name, candidates).await?;
    if !state.supports(Feature::VolumeOperations) {
        api.propose(change(name, VolumeAction::Move { to })).await?;
        return Ok(None);
    }
    let work = Work::Move {
        volumes: vec![name.to_owned()],
        from: state.volume_node(name).unwrap_or(to),
        to,
    };
    propose(api, OperationRequest::new(work), None).await
}

/// Fails over all volumes or none. Returns the operation, if there is one.
pub async fn begin_failover(
    api: &RequestContext,
    volumes: &[VolumeFailover],
    force: bool,
) -> Result<Option<u64>, RequestError> {
    let mut groups: Vec<GroupFailover> = Vec::new();
    for volume in volumes {
        let name = &volume.name;
        if groups.iter().any(|it| it.volumes.contains(name)) {
            continue;
        }
        api.check_policy(|it| it.change_volume(name)).await?;
        let state = api.read_unrestricted().await?;
        let requested = requested_node(&state, volume.node.as_deref())?;
        let mut group =
            GroupFailover::from(choose_replica(api, &state, name, requested, force).await?);
        group.snapshot_at = volume.not_before.unwrap_or(group.snapshot_at);
        if volumes.len() == 1 && !state.supports(Feature::VolumeOperations) {
            let failover = ProtectionChange::Failover {
                name: name.clone(),
                node: group.to,
                snapshot_at: group.snapshot_at,
                force,
            };
            api.propose(operation(failover)).await?;
            return Ok(None);
        }
        groups.push(group);
    }
    if groups.is_empty() {
        let message = "invalid failover: it names no volume";
        return Err(RequestError::Invalid(message.to_owned()));
    }
    let work = Work::Failover { groups, force };
    propose(api, OperationRequest::new(work), None).await
}
