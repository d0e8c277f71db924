//! Records an operation, after every refusal that can be known before anything changes.

use std::sync::Arc;
use std::time::Duration;

use swarmr_api_types::operation::{Operation, render};
use swarmr_protocol::volume::ArchiveMessage;
use swarmr_spec::{Nanos, NodeId};
use swarmr_state::objects::volume::{
    CopyRecord, Members, OperationChange, OperationPhase, OperationRelease, OperationSpec, Restore,
    RestoreSource, VolumeAction, VolumeOperation, VolumeRestore, Work,
};
use swarmr_state::{Op, Reply, State};
use tokio::time::timeout;

use crate::request::{RequestContext, RequestError};
use crate::snapshots;
use crate::volumes::change;
use crate::volumes::transfer::{NodeStream, keeps_replaced};
use crate::volumes::users::{check_jobs, check_pods, is_stopping};

const PUBLICATION_DEADLINE: Duration = Duration::from_secs(30);

/// The request for an operation. Its maker has authorized the source of a restore, and has checked the
/// release with [`RequestContext::check_release`].
#[derive(Debug, Clone)]
pub struct OperationRequest {
    /// A restore without `keep_as` gets a new ID.
    pub work: Work,
    /// By default, the operation belongs to the stacks whose services mount its volumes.
    pub stack: Option<String>,
    pub release: Option<OperationRelease>,
    /// Whether a restore may stop the tasks that use its volumes.
    pub stop: bool,
    /// How long each service may take to start.
    pub timeout: Option<Nanos>,
}

impl OperationRequest {
    pub const fn new(work: Work) -> Self {
        Self {
            work,
            stack: None,
            release: None,
            stop: true,
            timeout: None,
        }
    }
}

/// Authorizes, checks and records an operation, and returns its ID. If the same one is in progress, that is
/// its ID.
pub async fn begin(api: &RequestContext, request: OperationRequest) -> Result<u64, RequestError> {
    begin_on(api, request, None).await
}

/// `manager` does the work in place of the leader.
pub(super) async fn begin_on(
    api: &RequestContext,
    request: OperationRequest,
    manager: Option<NodeId>,
) -> Result<u64, RequestError> {
    let id = propose(api, request, manager).await?;
    id.ok_or_else(|| RequestError::Conflict("the volume is on that node already".to_owned()))
}

/// Returns `None` if there is nothing to do.
pub(super) async fn propose(
    api: &RequestContext,
    mut request: OperationRequest,
    manager: Option<NodeId>,
) -> Result<Option<u64>, RequestError> {
    if let Work::Restore(restore) = &mut request.work
        && restore.keep_as.is_empty()
    {
        restore.keep_as = snapshots::fresh_id(&*api.control);
    }
    let state = api.read_unrestricted().await?;
    let op = request_op(api, &state, &request, manager);
    if let Some(id) = check(api, &state, &request)? {
        return Ok(Some(id));
    }
    let proposed = async {
        if let Work::Restore(restore) = &request.work {
            check_restore(api, &state, restore, request.stop).await?;
        }
        Ok::<_, RequestError>(api.propose(op).await?)
    };
    match proposed.await {
        Ok(Reply::Written { version }) => Ok(Some(version)),
        Ok(_) => Ok(None),
        // The same request may have been recorded meanwhile.
        Err(error) => repeated(&api.control.local_state(), &request)
            .map(Some)
            .ok_or(error),
    }
}

/// Makes the refusals that the unrestricted `state` shows, and returns the ID of the same operation if that
/// is in progress.
pub fn check(
    api: &RequestContext,
    state: &State,
    request: &OperationRequest,
) -> Result<Option<u64>, RequestError> {
    let op = request_op(api, state, request, None);
    api.authorize(&op)?;
    if let Some(id) = repeated(state, request) {
        return Ok(Some(id));
    }
    api.try_out(state, &op)?;
    let conflict = |problem: String| RequestError::Conflict(api.conceal(&problem));
    check_users(state, &request.work).map_err(conflict)?;
    let spec = request_spec(api, state, request);
    let release = request.release.as_ref().and_then(OperationRelease::commit);
    let obstacle = state.restart_obstacle(&spec, release.as_ref(), api.control.cluster_time(state));
    obstacle.map_or(Ok(None), |problem| Err(conflict(problem)))
}

fn request_spec(api: &RequestContext, state: &State, request: &OperationRequest) -> OperationSpec {
    let mut spec = state.operation_spec(api.caller.name(), request.work.clone());
    if let Some(stack) = &request.stack {
        spec.stacks = [stack.clone()].into();
    }
    spec
}

fn request_op(
    api: &RequestContext,
    state: &State,
    request: &OperationRequest,
    manager: Option<NodeId>,
) -> Op {
    let mut spec = request_spec(api, state, request);
    (spec.manager, spec.timeout) = (manager, request.timeout);
    let members = match spec.work {
        Work::Failover { .. } => state.operation_members(&spec, api.control.cluster_time(state)),
        _ => Members::default(),
    };
    Op::ChangeOperation(Box::new(OperationChange::Request {
        spec,
        release: request.release.clone().map(Arc::new),
        members,
    }))
}

/// Finds the restore in progress that puts the same data in the same place. `apply` recognizes a move.
fn repeated(state: &State, request: &OperationRequest) -> Option<u64> {
    let wanted = request.work.restore()?;
    let is_upload = (wanted.volumes.iter()).any(|it| it.source == RestoreSource::Upload);
    let mut active = state.active_operations().filter(|_| !is_upload);
    let same = active.find(|it| {
        let has_release = it.release.is_some() || it.release_number.is_some();
        let is_same = |restore: &Restore| {
            restore.volumes == wanted.volumes && restore.stops_stacks == wanted.stops_stacks
        };
        it.error.is_none()
            && !it.is_cancelled
            && has_release == request.release.is_some()
            && it.spec.work.restore().is_some_and(is_same)
    });
    same.map(|it| it.id)
}

/// Refuses to stop what would not come back, or would begin again on the data that it has half written.
/// The restore of a whole stack waits for its jobs instead.
fn check_users(state: &State, work: &Work) -> Result<(), String> {
    let waits_for_jobs = work.restore().is_some_and(|it| it.stops_stacks);
    for (name, node) in work.copies().into_iter().filter(|_| !work.changes_node()) {
        check_pods(state, name, node).map_err(|it| it.to_string())?;
        if !waits_for_jobs && !state.is_volume_lost(name) {
            check_jobs(state, name, node).map_err(|it| it.to_string())?;
        }
    }
    Ok(())
}

/// Refuses before the copy what would be refused after it.
pub(super) fn check_placement(
    api: &RequestContext,
    state: &State,
    volume: &VolumeRestore,
) -> Result<(), RequestError> {
    let (name, node) = (&volume.volume, volume.node);
    api.try_out(state, &change(name, volume.action()))?;
    if state.is_volume_lost(name) && state.volume_node(name) != Some(node) {
        api.try_out(state, &change(name, VolumeAction::Bind { node }))?;
    }
    Ok(())
}

/// What a move has left behind is overwritten as by the next move.
pub(super) fn may_overwrite(state: &State, restore: &Restore, volume: &VolumeRestore) -> bool {
    let (name, node) = (&volume.volume, volume.node);
    let is_left_behind = state.is_outdated_copy(name, node)
        && (state.copy_record(name, node)).is_some_and(CopyRecord::is_disposable);
    restore.force || is_left_behind
}

async fn check_restore(
    api: &RequestContext,
    state: &State,
    restore: &Restore,
    stop: bool,
) -> Result<(), RequestError> {
    for volume in &restore.volumes {
        check_placement(api, state, volume)?;
        let name = &volume.volume;
        if restore.volumes.len() > 1
            && !keeps_replaced(state, volume.node)
            && !state.is_volume_lost(name)
        {
            return Err(RequestError::Conflict(format!(
                "node {} cannot restore volume {name} together with others until it is upgraded; stop their \
                 services, and restore each volume by itself",
                state.volume_host(name, volume.node)
            )));
        }
    }
    // Only a node knows whether its volume is empty, and which containers mount it. It checks that before
    // it accepts an archive.
    for volume in &restore.volumes {
        let name = &volume.volume;
        let request = ArchiveMessage::Restore {
            volume: name.clone(),
            stop: stop || is_stopping(state, name),
            force: may_overwrite(state, restore, volume),
            keep_as: None,
            stack: None,
        };
        let (stream, _) =
            NodeStream::open(api, name, volume.node, &request, Duration::ZERO).await?;
        stream.abort().await;
    }
    Ok(())
}

/// Waits until an operation has ended.
pub async fn wait(api: &RequestContext, id: u64) -> Result<Arc<VolumeOperation>, RequestError> {
    wait_for_phase(api, id, OperationPhase::Ended).await
}

/// Waits until an operation is in `phase` or a later one.
pub async fn wait_for_phase(
    api: &RequestContext,
    id: u64,
    phase: OperationPhase,
) -> Result<Arc<VolumeOperation>, RequestError> {
    let mut states = api.control.watch_state();
    // The write that has recorded it may be acknowledged before its state is published here.
    let is_recorded = states.wait_for(|state| state.operations().any(|it| it.id >= id));
    if timeout(PUBLICATION_DEADLINE, is_recorded).await.is_err() {
        return Err(RequestError::Conflict(format!(
            "operation {id} has begun, but this manager lags behind; follow it with `swarmr operation wait {id}`"
        )));
    }
    loop {
        let operation = states.borrow_and_update().operation(id).cloned();
        match operation {
            Some(operation) if operation.phase >= phase => return Ok(operation),
            Some(_) if states.changed().await.is_ok() => {}
            _ => return Err(not_found(id)),
        }
    }
}

pub fn not_found(id: impl std::fmt::Display) -> RequestError {
    RequestError::NotFound(format!(
        "no such operation: {id}; `swarmr operation ls` lists them"
    ))
}

/// Returns an operation as the caller may see it. It must be one of the caller's `state`.
pub fn describe(api: &RequestContext, state: &State, operation: &VolumeOperation) -> Operation {
    let mut rendered = render(operation, state, api.control.cluster_time(state));
    let texts = [&mut rendered.message, &mut rendered.error].into_iter();
    for text in texts.chain(&mut rendered.warnings) {
        *text = api.conceal(text);
    }
    if api.caller.namespaces().is_some() {
        (rendered.stacks).retain(|it| state.stack_services(it).next().is_some());
        (rendered.failure).take_if(|it| state.find_service_named(&it.service).is_none());
    }
    rendered
}
