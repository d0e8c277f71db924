//! The backups of a volume at a destination: starting one, listing them, and restoring one.
//!
//! The volume's node downloads the backup itself. The rest of a restore is that of an archive.

use hyper::StatusCode;
use swarmr_api_types::protection::{BackupRestore, RestoreEvent};
use swarmr_api_types::volume_archive::VolumeRestored;
use swarmr_control::backups::{BackupError, VolumeRepository};
use swarmr_control::volumes::refused;
use swarmr_http_server::chunked::{self, ChunkSender};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_protocol::volume::ArchiveMessage;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{NodeId, Timestamp};
use swarmr_state::State;
use swarmr_state::objects::protection::{
    Destination, DestinationAccess, ProtectionChange, RestoredBackup,
};
use swarmr_state::objects::volume::VolumeAction;

use super::archive::{
    ArchiveTransfer, check_name, internal, is_stopping, out_of_order, restore_node,
};
use super::deletion::change;
use super::protection::{operation, request};
use super::siblings::check_siblings;
use crate::HandlerResult;
use crate::context::Api;
use crate::handlers::destinations::{self, render_backup};
use crate::http::lenient;

pub(crate) async fn run(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let change = ProtectionChange::RequestBackup {
        name: name.to_owned(),
        verify: req.query.strict_flag("verify")?,
    };
    // An admin's request for any backup takes a destination over after a restore.
    let state = api.read().await?;
    let destination = state
        .backup_policy(name)
        .and_then(|it| state.destination(&it.destination));
    if let Some(destination) = destination
        && matches!(destination.access, DestinationAccess::Restored { .. })
        && api.caller.role() == ClientRole::Admin
    {
        let name = destination.name.clone();
        api.propose(operation(ProtectionChange::TakeOverDestination { name }))
            .await?;
    }
    request(api, change).await
}

pub(crate) async fn list(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    check_name(name)?;
    api.check_policy(|it| it.change_volume(name)).await?;
    let state = api.read_unrestricted().await?;
    let destination = req.query.get("destination").unwrap_or_default();
    let repository = read_repository(api, &state, name, destination).await?;
    let destination = &repository.access.destination;
    let backups = repository.backups.iter();
    let rendered = backups.map(|backup| render_backup(destination, backup));
    reply::ok(&rendered.collect::<Vec<_>>())
}

/// Lists the backups that the caller may see. `state` is unrestricted.
async fn read_repository(
    api: &Api,
    state: &State,
    volume: &str,
    destination: &str,
) -> Result<VolumeRepository, ApiError> {
    let destination = choose_destination(state, volume, destination)?;
    let read = VolumeRepository::read(state, &destination.name, volume).await;
    let mut repository = read.map_err(|error| concealed(api, destination, error))?;
    if api.caller.namespaces().is_some() {
        repository
            .backups
            .retain(|backup| backup.is_of(&repository.access.namespace));
    }
    if api.caller.role() != ClientRole::Admin {
        repository.backups.retain(|backup| !backup.is_bind_mount);
    }
    Ok(repository)
}

/// Only admins may see where a destination is.
fn concealed(api: &Api, destination: &Destination, error: BackupError) -> ApiError {
    let mut error = ApiError::from(error);
    if api.caller.role() != ClientRole::Admin {
        error.body.message = destination.conceal(&error.body.message);
    }
    error
}

/// Returns the named destination, else the one that the volume is or was backed up to, else the only one.
fn choose_destination<'a>(
    state: &'a State,
    volume: &str,
    name: &str,
) -> Result<&'a Destination, ApiError> {
    if !name.is_empty() {
        return destinations::find(state, name);
    }
    let last_used = state
        .protection(volume)
        .and_then(|it| it.destination.clone());
    let in_policy = state.backup_policy(volume).map(|it| it.destination);
    if let Some(name) = in_policy.or(last_used) {
        return destinations::find(state, &name);
    }
    let mut all = state.destinations();
    match (all.next(), all.next()) {
        (Some(only), None) => Ok(only.as_ref()),
        (Some(_), Some(_)) => Err(ApiError::bad_request(format!(
            "volume {volume} has no backup policy; choose a destination with --from"
        ))),
        (None, _) => Err(ApiError::new(
            StatusCode::NOT_FOUND,
            "the cluster has no backup destination; create one with `swarmr backup destination create`",
        )),
    }
}

/// Restores a backup. An error that occurs once the download has begun is the response's last line.
pub(crate) async fn restore(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let request: BackupRestore = lenient::read(&req.body)?;
    let source = non_empty(&request.source).unwrap_or(name);
    for volume in [name, source] {
        check_name(volume)?;
        api.check_policy(|it| it.change_volume(volume)).await?;
    }
    let selector = destinations::selector(api, &request.id, &request.time)?;
    let state = api.read_unrestricted().await?;
    let repository = read_repository(api, &state, source, &request.destination).await?;
    let destination = destinations::find(&state, &repository.access.destination)?;
    let chosen = repository
        .choose(
            &state,
            selector,
            source == name && state.is_volume_lost(name),
        )
        .await;
    let (backup, mut warnings) = chosen.map_err(|error| concealed(api, destination, error))?;
    if backup.is_bind_mount && source == name {
        let problem = format!(
            "it is a bind mount, and swarmr does not overwrite a host's directories. Run `swarmr volume restore NEW --source {name} --from {}`, and mount or copy that volume",
            destination.name
        );
        return Err(refused(name, problem).into());
    }
    let backup = render_backup(&destination.name, &backup);

    // The listing has taken seconds.
    let state = api.read_unrestricted().await?;
    if source == name && request.id.is_empty() && request.time.is_empty() {
        check_no_later_copy(&state, name)?;
        check_no_newer_replica(&state, name, backup.time)?;
    }
    let node = choose_node(api, &state, name, non_empty(&request.node))?;
    if source == name {
        warnings.extend(check_siblings(&state, name, node, Some(backup.time))?);
    }
    let mut transfer = ArchiveTransfer::connect(api, &state, name, node).await?;
    if state.is_volume_lost(name) {
        transfer.lost_node = state.volume_node(name).filter(|bound| *bound != node);
    }
    let stop = request.stop || is_stopping(&state, name);
    let begin = ArchiveMessage::RestoreBackup {
        volume: name.to_owned(),
        repository: Box::new(repository.access),
        backup: backup.id.clone(),
        stop,
        force: request.force,
    };
    transfer.send(&begin).await?;
    transfer.ready().await?;

    let own_backup = (source == name).then(|| RestoredBackup {
        id: backup.id.clone(),
        time: backup.time,
    });
    let started = RestoreEvent::Started {
        backup,
        node: state.volume_host(name, node),
    };
    let (client, response) = chunked::response("application/json");
    let api = api.clone();
    let name = name.to_owned();
    tokio::spawn(async move {
        let last = match complete(transfer, &client, &started, stop).await {
            Ok(mut restored) => {
                record_restore(&api, name, restored.node_id, own_backup).await;
                restored.warnings.extend(warnings);
                RestoreEvent::Restored(restored)
            }
            Err(error) => RestoreEvent::Failed {
                status: error.status.as_u16(),
                message: error.body.message,
            },
        };
        if report(&client, &last).await.is_ok() {
            client.finish().await;
        }
    });
    Ok(response)
}

/// If this fails, a later restore at worst asks which lineage is meant.
async fn record_restore(api: &Api, name: String, node: NodeId, backup: Option<RestoredBackup>) {
    let state = api.control.local_state();
    if state.volume_node(&name).is_none_or(|bound| bound == node)
        && let Err(error) = api
            .propose(operation(ProtectionChange::BackupRestored { name, backup }))
            .await
    {
        tracing::warn!(?error, "cannot record that a backup was restored");
    }
}

/// A restored state may bind a lost node, although the volume has since moved or failed over to another.
fn check_no_later_copy(state: &State, name: &str) -> Result<(), ApiError> {
    let later = state.newer_copy(name);
    let Some(later) = later.filter(|_| state.is_volume_lost(name)) else {
        return Ok(());
    };
    let host = state.volume_host(name, later);
    let problem = format!(
        "node {host} has a copy that was used later than the lost one. Use it with `swarmr volume \
         bind {name} {host}`, or give it up by selecting a backup with --time"
    );
    Err(refused(name, problem).into())
}

/// A restore supersedes the replicas, which may be all that is left of a lost volume's later writes.
fn check_no_newer_replica(state: &State, name: &str, backup_at: Timestamp) -> Result<(), ApiError> {
    let replica_at = state.surviving_snapshot(name);
    let Some(replica_at) = replica_at.filter(|at| *at > backup_at) else {
        return Ok(());
    };
    let problem = format!(
        "its replica of {replica_at} is newer than its backup of {backup_at}. Use `swarmr volume \
         failover {name}`, or give up the replica by selecting a backup with --time"
    );
    Err(refused(name, problem).into())
}

/// Chooses the node, and refuses before the download what would be refused after it.
fn choose_node(
    api: &Api,
    state: &State,
    name: &str,
    requested: Option<&str>,
) -> Result<NodeId, ApiError> {
    let is_lost = state.is_volume_lost(name);
    let node = if is_lost && requested.is_none() {
        let target = state.restore_target(name);
        target.map_err(|rejection| api.conceal_rejection(rejection))?
    } else {
        restore_node(state, name, requested)?
    };
    api.try_out(state, &change(name, VolumeAction::Restore { node }))?;
    if is_lost {
        api.try_out(state, &change(name, VolumeAction::Bind { node }))?;
    }
    let hostname = state.volume_host(name, node);
    let problem = match state.node(node) {
        Some(node) if !node.responds() => format!(
            "node {hostname} does not respond. If it is gone, run `swarmr node rm --force {hostname}` and \
             restore again"
        ),
        _ => return Ok(node),
    };
    Err(refused(name, problem).into())
}

/// Reports the download's progress, and then puts the data in place. If the client disconnects during
/// the download, the stream to the node is closed and nothing changes.
async fn complete(
    mut transfer: ArchiveTransfer,
    client: &ChunkSender,
    started: &RestoreEvent,
    stop: bool,
) -> Result<VolumeRestored, ApiError> {
    report(client, started).await?;
    let mut progress = RestoreEvent::Progress { done: 0, total: 0 };
    loop {
        match transfer.receive().await? {
            ArchiveMessage::Progress { done, total } => {
                progress = RestoreEvent::Progress { done, total };
                report(client, &progress).await?;
            }
            ArchiveMessage::Ready { .. } => break,
            _ => return Err(out_of_order()),
        }
    }
    // The last chance to notice that the client has gone.
    report(client, &progress).await?;
    let committed = transfer.commit_restore(stop).await;
    transfer.end_restore(committed).await
}

async fn report(client: &ChunkSender, event: &RestoreEvent) -> Result<(), ApiError> {
    let mut line = serde_json::to_vec(event).map_err(reply::unencodable)?;
    line.push(b'\n');
    if client.send(line.into()).await {
        Ok(())
    } else {
        Err(internal("the client disconnected"))
    }
}

fn non_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}
