//! Operations on volumes: `/swarmr/v1/volume-operations`.

use std::cmp::Reverse;

use hyper::StatusCode;
use swarmr_api_types::operation::OperationCreate;
use swarmr_control::operations::{self, describe, not_found};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_state::objects::volume::OperationChange;
use swarmr_state::{Feature, Op};

use super::volumes::{backups, deletion};
use crate::HandlerResult;
use crate::context::Api;

const LEVEL_TOO_LOW: &str = "operations on volumes need format level 6; finish the upgrade";

pub(crate) async fn list(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let only_active = req.query.strict_flag("active")?;
    let stack = req.query.get("stack").filter(|it| !it.is_empty());
    let state = api.read().await?;
    if !state.supports(Feature::VolumeOperations) {
        return Err(ApiError::new(StatusCode::NOT_FOUND, LEVEL_TOO_LOW));
    }
    let selected = state
        .operations()
        .filter(|it| !only_active || !it.has_ended())
        .filter(|it| stack.is_none_or(|stack| it.spec.stacks.contains(stack)));
    let mut found = Vec::from_iter(selected.map(|it| describe(api, &state, it)));
    // The caller may not know of every stack that mounts its volumes.
    found.retain(|it| stack.is_none_or(|stack| it.stacks.iter().any(|it| it == stack)));
    found.sort_by_key(|it| Reverse(it.id));
    reply::ok(&found)
}

pub(crate) async fn inspect(api: &Api, id: &str) -> HandlerResult {
    let state = api.read().await?;
    let operation = id.parse().ok().and_then(|id| state.operation(id));
    reply::ok(&describe(
        api,
        &state,
        operation.ok_or_else(|| not_found(id))?,
    ))
}

pub(crate) async fn cancel(api: &Api, id: &str) -> HandlerResult {
    let state = api.read().await?;
    let known = id.parse().ok().filter(|id| state.operation(*id).is_some());
    let id = known.ok_or_else(|| not_found(id))?;
    let change = OperationChange::Cancel { id };
    api.propose(Op::ChangeOperation(Box::new(change))).await?;
    reply::empty(StatusCode::OK)
}

pub(crate) async fn create(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let create: OperationCreate = serde_json::from_slice(&req.body)
        .map_err(|error| ApiError::bad_request(format!("invalid operation: {error}")))?;
    if !api.read().await?.supports(Feature::VolumeOperations) {
        return Err(ApiError::new(StatusCode::CONFLICT, LEVEL_TOO_LOW));
    }
    let id = match create {
        OperationCreate::Restore {
            volumes,
            backup,
            timeout,
        } => {
            let (mut chosen, _) = backups::choose(api, &volumes, &backup).await?;
            chosen.timeout = timeout;
            Some(operations::begin_restore(api, chosen).await?)
        }
        OperationCreate::Undelete { volume, id, force } => {
            let chosen = deletion::choose(api, &volume, id.as_deref(), force).await?;
            Some(operations::begin_restore(api, chosen).await?)
        }
        OperationCreate::Move {
            volume,
            node,
            force,
        } => operations::begin_move(api, &volume, node.as_deref(), force).await?,
        OperationCreate::Drain { timeout, .. } if timeout.is_some_and(|it| it.0 < 0) => {
            return Err(ApiError::bad_request(
                "invalid operation: Timeout is negative",
            ));
        }
        OperationCreate::Drain { nodes, timeout } => {
            operations::begin_drain(api, &nodes, timeout).await?
        }
        OperationCreate::Failover { volumes, force } => {
            operations::begin_failover(api, &volumes, force).await?
        }
    };
    created_response(api, id)
}

/// Responds with `null` if there was nothing to do.
pub(crate) fn created_response(api: &Api, id: Option<u64>) -> HandlerResult {
    let state = api.local_state();
    let operation = id.map(|id| state.operation(id).ok_or_else(|| not_found(id)));
    reply::ok(&operation.transpose()?.map(|it| describe(api, &state, it)))
}
