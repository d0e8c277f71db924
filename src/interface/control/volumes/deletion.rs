//! Removing volumes, and undeleting or purging the data that their nodes keep afterwards.

use swarmr_protocol::volume::DeletionRequest;
use swarmr_spec::NodeId;
use swarmr_spec::namespace::DEFAULT;
use swarmr_state::objects::task::TaskState;
use swarmr_state::objects::volume::{
    CopyRecord, DeletedVolume, DeletionReason, RestoreSource, VolumeAction, VolumeRestore,
};
use swarmr_state::{Op, Rejected, State};

use super::{change, refused, remove_copies, requested_node, wait_for_report, wait_until_unlisted};
use crate::request::{RequestContext, RequestError};

/// The data that a request about a volume's name refers to.
#[derive(Debug, Clone, Copy)]
pub struct Selection<'a> {
    /// The name or ID of a node. `None` selects all.
    pub node: Option<&'a str>,
    /// The ID of a deleted volume.
    pub id: Option<&'a str>,
}

/// Removes one copy of a volume, or all.
pub async fn remove(
    api: &RequestContext,
    name: &str,
    selection: Selection<'_>,
    purges: bool,
) -> Result<(), RequestError> {
    let state = api.read().await?;
    let only = requested_node(&state, selection.node)?;
    let retained_copies = if purges {
        retained(&state, name, only, None)
    } else {
        Vec::new()
    };
    let has_copy = state
        .volume_copies(name)
        .any(|it| only.is_none_or(|only| only == it));
    if !has_copy && !retained_copies.is_empty() {
        return purge(api, name, selection).await;
    }
    api.propose(change(name, VolumeAction::Remove { node: only }))
        .await?;
    // The removal was checked against a later state, which may list more copies.
    let latest = api.read().await?;
    remove_copies(api, &latest, name, only, purges).await?;
    if !retained_copies.is_empty() {
        propose_follow_up(api, change(name, VolumeAction::Purge)).await?;
        purge_all(api, &state, name, &retained_copies).await?;
    }
    Ok(())
}

/// Handles Docker's request to remove a volume of this node. Returns whether that is done. If not, the
/// cluster has no interest in the volume, and the request is for the engine.
pub async fn remove_local(api: &RequestContext, name: &str) -> Result<bool, RequestError> {
    let conflict =
        |reason: &str| RequestError::Conflict(format!("remove {name}: {}", api.conceal(reason)));
    // The engine protects a volume only while a container refers to it.
    if let Some(user) = api.control.protected_volumes().get(name) {
        return Err(conflict(&format!("volume is in use by {user}")));
    }
    let Some(here) = api
        .here()
        .filter(|_| api.control.managed_volumes().contains(name))
    else {
        return Ok(false);
    };
    // A manager knows of a new service or claim before its own agent does.
    if let Some(user) = api.control.local_state().copy_owner(name, here) {
        return Err(conflict(&format!("volume is in use by {user}")));
    }
    let removed = api.control.remove_volume(here, name).await;
    removed.map_err(|error| conflict(&error))?;
    wait_until_unlisted(api, name, &[here]).await;
    Ok(true)
}

/// Sets aside the data that keeps a volume from moving to `target`.
pub async fn clear_move_target(
    api: &RequestContext,
    state: &State,
    name: &str,
    target: NodeId,
) -> Result<(), RequestError> {
    let has_conflicting_copy = state
        .reported_copy(name, target)
        .is_some_and(|copy| !copy.record.is_some_and(CopyRecord::is_disposable));
    // If the bound copy is lost or in doubt, the move is refused, and the target's may be the best.
    let has_source = state.volume_node(name).is_some_and(|source| {
        source != target && state.node(source).is_some_and(|it| it.responds())
    });
    let is_source_healthy =
        state.bound_copy_problem(name).is_none() && !state.is_binding_stale(name);
    if has_conflicting_copy && has_source && is_source_healthy {
        propose_follow_up(
            api,
            change(name, VolumeAction::Remove { node: Some(target) }),
        )
        .await?;
        remove_copies(api, state, name, Some(target), false).await?;
    }
    Ok(())
}

/// Chooses the data that an undelete brings back.
pub async fn choose_deleted(
    api: &RequestContext,
    name: &str,
    id: Option<&str>,
    replace: bool,
) -> Result<VolumeRestore, RequestError> {
    let state = api.read().await?;
    api.check_policy(|policy| policy.change_volume(name))
        .await?;
    // Removing a volume also removes its outdated copies, so the newest entry can be one of those.
    let (node, deleted) = retained(&state, name, None, id)
        .into_iter()
        .max_by_key(|(_, it)| (it.reason != DeletionReason::Outdated, it.deleted_at))
        .ok_or_else(|| not_retained(name))?;
    // An adopting namespace records `default`, which its clients cannot see.
    if let Some(namespace) = &deleted.namespace
        && namespace.name != DEFAULT
        && state.namespace(&namespace.name).is_none()
    {
        let problem = format!(
            "its namespace has been removed. Run `swarmr namespace create {}` first",
            namespace.name
        );
        return Err(refused(name, problem).into());
    }
    // The node would name only the container, and a task that is stopped there is replaced.
    if let Some(service) = running_service(&state, name, node) {
        let problem = format!(
            "service {service} runs on a volume of this name; stop it with `swarmr service stop {service}`, \
             undelete with --force, which sets the present content aside, and run `swarmr service start {service}`"
        );
        return Err(refused(name, problem).into());
    }
    let other_holder = state
        .volume_holders(name)
        .into_iter()
        .find(|it| *it != node);
    if let Some(other) = other_holder.filter(|_| !replace) {
        let problem = format!(
            "node {} has a volume of this name now. Use --force to release that one",
            state.volume_host(name, other)
        );
        return Err(refused(name, problem).into());
    }
    Ok(VolumeRestore {
        volume: name.to_owned(),
        node,
        source: RestoreSource::Deleted {
            id: deleted.id.clone(),
        },
    })
}

/// Returns the name of a service that keeps a task running on a node's copy of a volume.
fn running_service<'a>(state: &'a State, name: &str, node: NodeId) -> Option<&'a str> {
    state
        .tasks_on(node)
        .filter(|task| task.is_wanted() && task.status.state == TaskState::Running)
        .filter(|task| {
            state
                .task_volumes(task)
                .iter()
                .any(|used| used.name == name)
        })
        .filter_map(|task| state.service(task.service))
        .find(|service| !service.stopped && service.job.is_none() && !service.spec.is_workload())
        .map(|service| service.name())
}

pub async fn purge(
    api: &RequestContext,
    name: &str,
    selection: Selection<'_>,
) -> Result<(), RequestError> {
    let state = api.read().await?;
    api.check_policy(|policy| policy.change_volume(name))
        .await?;
    let entries = retained(
        &state,
        name,
        requested_node(&state, selection.node)?,
        selection.id,
    );
    if entries.is_empty() {
        return Err(not_retained(name));
    }
    api.propose(change(name, VolumeAction::Purge)).await?;
    purge_all(api, &state, name, &entries).await?;
    Ok(())
}

async fn purge_all(
    api: &RequestContext,
    state: &State,
    name: &str,
    entries: &[(NodeId, &DeletedVolume)],
) -> Result<(), RequestError> {
    for (node, deleted) in entries {
        let id = deleted.id.clone();
        request(api, state, name, *node, DeletionRequest::Purge { id }).await?;
    }
    wait_for_report(api, |state| {
        !state.deleted_volumes().any(|it| entries.contains(&it))
    })
    .await;
    Ok(())
}

/// Returns the deleted volumes of this name, optionally only those on one node or with one ID.
fn retained<'a>(
    state: &'a State,
    name: &str,
    node: Option<NodeId>,
    id: Option<&str>,
) -> Vec<(NodeId, &'a DeletedVolume)> {
    state
        .deleted_volumes()
        .filter(|(holder, _)| node.is_none_or(|node| node == *holder))
        .filter(|(_, it)| it.name == name && id.is_none_or(|id| id == it.id))
        .collect()
}

pub(super) async fn request(
    api: &RequestContext,
    state: &State,
    name: &str,
    node: NodeId,
    request: DeletionRequest,
) -> Result<(), Rejected> {
    let result = if state.node(node).is_some_and(|it| it.responds()) {
        api.control.volume_deletion(node, request).await
    } else {
        Err("the node does not respond".to_owned())
    };
    let hostname = state.volume_host(name, node);
    result.map_err(|error| refused(name, format!("node {hostname}: {}", api.conceal(&error))))
}

/// Proposes a further operation of a request. Only one operation can have the request's idempotency key.
async fn propose_follow_up(api: &RequestContext, op: Op) -> Result<(), RequestError> {
    let mut api = api.clone();
    api.write = None;
    api.propose(op).await?;
    Ok(())
}

fn not_retained(name: &str) -> RequestError {
    let message =
        format!("no such deleted volume: {name}; `swarmr volume ls --deleted` lists them");
    RequestError::NotFound(message)
}
