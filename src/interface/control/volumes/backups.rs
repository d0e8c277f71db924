//! Lists a volume's backups at a destination, and begins to restore one.
//!
//! The volume's node downloads the backup itself. The rest of a restore is that of an archive.

use swarmr_api_types::destination::StoredBackup;
use swarmr_api_types::protection::{BackupRestore, RestoreEvent};
use swarmr_protocol::volume::ArchiveMessage;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::shell::quote;
use swarmr_spec::{NodeId, Timestamp};
use swarmr_state::State;
use swarmr_state::objects::protection::{Destination, ProtectionChange, RestoredBackup};
use swarmr_state::objects::volume::VolumeAction;

use super::locate::{check_name, restore_node};
use super::siblings::check_siblings;
use super::transfer::ArchiveTransfer;
use super::users::is_stopping;
use super::{change, operation, refused};
use crate::backups::{BackupError, Selector, VolumeRepository};
use crate::destinations::{self, render_backup};
use crate::request::{RequestContext, RequestError};

/// A restore whose node has begun to download.
#[derive(Debug)]
pub struct StartedRestore {
    pub transfer: ArchiveTransfer,
    /// The first event for the client.
    pub started: RestoreEvent,
    /// The backup for [`record_restore`], unless it is of another volume.
    pub own_backup: Option<RestoredBackup>,
    pub warnings: Vec<String>,
}

/// Lists a volume's backups. An empty `destination` is the volume's own.
pub async fn list(
    api: &RequestContext,
    name: &str,
    destination: &str,
) -> Result<Vec<StoredBackup>, RequestError> {
    check_name(name)?;
    api.check_policy(|it| it.change_volume(name)).await?;
    let state = api.read_unrestricted().await?;
    let repository = read_repository(api, &state, name, destination).await?;
    let destination = &repository.access.destination;
    let backups = repository.backups.iter();
    Ok(backups
        .map(|backup| render_backup(destination, backup))
        .collect())
}

/// Lists the backups that the caller may see. `state` is unrestricted.
pub(super) async fn read_repository(
    api: &RequestContext,
    state: &State,
    volume: &str,
    destination: &str,
) -> Result<VolumeRepository, RequestError> {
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
fn concealed(api: &RequestContext, destination: &Destination, error: BackupError) -> RequestError {
    let mut message = error.to_string();
    if api.caller.role() != ClientRole::Admin {
        message = destination.conceal(&message);
    }
    RequestError::Backup {
        kind: error.kind(),
        message,
    }
}

/// Returns the named destination, else the one that the volume is or was backed up to, else the only one.
fn choose_destination<'a>(
    state: &'a State,
    volume: &str,
    name: &str,
) -> Result<&'a Destination, RequestError> {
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
        (Some(_), Some(_)) => Err(RequestError::Invalid(format!(
            "volume {volume} has no backup policy; choose a destination with --from"
        ))),
        (None, _) => Err(RequestError::NotFound("the cluster has no backup destination; create one with `swarmr backup destination create`".to_owned(),
        )),
    }
}

/// Chooses the backup and the node, and has the node download it.
pub async fn begin_restore(
    api: &RequestContext,
    name: &str,
    request: &BackupRestore,
    selector: Selector<'_>,
) -> Result<StartedRestore, RequestError> {
    let source = non_empty(&request.source).unwrap_or(name);
    for volume in [name, source] {
        check_name(volume)?;
        api.check_policy(|it| it.change_volume(volume)).await?;
    }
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
    transfer.stops_services = request.stop || is_stopping(&state, name);
    let begin = ArchiveMessage::RestoreBackup {
        volume: name.to_owned(),
        repository: Box::new(repository.access),
        backup: backup.id.clone(),
        stop: transfer.stops_services,
        force: request.force,
        keep_as: None,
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
    Ok(StartedRestore {
        transfer,
        started,
        own_backup,
        warnings,
    })
}

/// If this fails, a later restore at worst asks which lineage is meant.
pub async fn record_restore(
    api: &RequestContext,
    name: String,
    node: NodeId,
    backup: Option<RestoredBackup>,
) {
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
fn check_no_later_copy(state: &State, name: &str) -> Result<(), RequestError> {
    let later = state.newer_copy(name);
    let Some(later) = later.filter(|_| state.is_volume_lost(name)) else {
        return Ok(());
    };
    let host = state.volume_host(name, later);
    let problem = format!(
        "node {host} has a copy that was used later than the lost one. Use it with `swarmr volume \
         bind {name} {}`, or give it up by selecting a backup with --time",
        quote(&host)
    );
    Err(refused(name, problem).into())
}

/// A restore supersedes the replicas, which may be all that is left of a lost volume's later writes.
fn check_no_newer_replica(
    state: &State,
    name: &str,
    backup_at: Timestamp,
) -> Result<(), RequestError> {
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
    api: &RequestContext,
    state: &State,
    name: &str,
    requested: Option<&str>,
) -> Result<NodeId, RequestError> {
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
            "node {hostname} does not respond. If it is gone, run `swarmr node rm --force {}` and \
             restore again",
            quote(&hostname)
        ),
        _ => return Ok(node),
    };
    Err(refused(name, problem).into())
}

fn non_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}
