//! The backups of a volume at a destination: starting one, listing them, and restoring one.
//!
//! The volume's node downloads the backup itself. The rest of a restore is that of an archive.

use std::collections::BTreeSet;

use hyper::StatusCode;
use swarmr_api_types::protection::{BackupRestore, RestoreEvent};
use swarmr_api_types::volume_archive::VolumeRestored;
use swarmr_control::backups::{self, StoredBackup};
use swarmr_control::volumes::refused;
use swarmr_http_server::chunked::{self, ChunkSender};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_protocol::volume::ArchiveMessage;
use swarmr_spec::{NodeId, Timestamp};
use swarmr_state::objects::protection::{Destination, ProtectionChange, RepositoryAccess};
use swarmr_state::objects::volume::VolumeAction;
use swarmr_state::{ClusterVersion, State};

use super::archive::{ArchiveTransfer, check_name, internal, out_of_order, restore_node};
use super::deletion::change;
use super::protection::request;
use crate::HandlerResult;
use crate::context::Api;
use crate::handlers::destinations::{self, render_backup};
use crate::http::instant::instant;
use crate::http::lenient;

const NO_COMMON_BACKUP: &str = "the volumes that are mounted together with this one have no backup of the \
                                same time, so their data may not match";

pub(crate) async fn run(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let change = ProtectionChange::RequestBackup {
        name: name.to_owned(),
        verify: req.query.strict_flag("verify")?,
    };
    request(api, change).await
}

pub(crate) async fn list(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    check_name(name)?;
    api.check_policy(|it| it.change_volume(name)).await?;
    let state = api.read_unrestricted().await?;
    let destination = req.query.get("destination").unwrap_or_default();
    let repository = Repository::read(api, &state, name, destination).await?;
    let destination = &repository.access.destination;
    let backups = repository.backups.iter();
    let rendered = backups.map(|backup| render_backup(destination, backup));
    reply::ok(&rendered.collect::<Vec<_>>())
}

/// The repository of one volume.
struct Repository {
    access: RepositoryAccess,
    /// Those that the caller may see, oldest first.
    backups: Vec<StoredBackup>,
}

impl Repository {
    /// `state` is unrestricted, because only that has the credentials.
    async fn read(
        api: &Api,
        state: &State,
        volume: &str,
        destination: &str,
    ) -> Result<Self, ApiError> {
        let destination = choose_destination(state, volume, destination)?;
        let access = state.repository_access(&destination.name, volume);
        let access = access.ok_or_else(|| internal("the destination has no repository"))?;
        let mut backups = backups::list(&destination.spec, Some(volume)).await?;
        if api.caller.namespaces().is_some() {
            backups.retain(|backup| backup.is_of(&access.namespace));
        }
        Ok(Self { access, backups })
    }

    fn find_by_id(&self, prefix: &str) -> Result<&StoredBackup, ApiError> {
        let mut matches = self.backups.iter().filter(|it| it.id.starts_with(prefix));
        match (matches.next(), matches.next()) {
            (Some(backup), None) => Ok(backup),
            (Some(_), Some(_)) => Err(ApiError::bad_request(format!(
                "the IDs of several backups begin with {prefix}; give more of the ID"
            ))),
            (None, _) => Err(self.not_found(&format!("no backup with the ID {prefix}"))),
        }
    }

    /// Returns the newest backup that is not after `time`. It skips those of an earlier namespace of
    /// the same name, whose data must not reach the present one by accident.
    fn find_by_time(&self, time: Option<Timestamp>) -> Result<&StoredBackup, ApiError> {
        let is_in_time = |backup: &&StoredBackup| time.is_none_or(|time| backup.time <= time);
        let mut candidates = self.backups.iter().filter(is_in_time);
        let has_any = candidates.clone().next().is_some();
        let newest = candidates.rfind(|backup| backup.is_of(&self.access.namespace));
        newest.ok_or_else(|| match time {
            _ if has_any => {
                self.not_found("only backups from an earlier namespace, which --id can select,")
            }
            Some(time) => self.not_found(&format!("no backup from {time} or earlier")),
            None => self.not_found("no backup"),
        })
    }

    /// Returns the newest time, up to `limit`, of which the volumes that are backed up together with this
    /// one all have a backup. A run that failed may have left a newer one of only some of them.
    async fn group_time(
        &self,
        api: &Api,
        state: &State,
        limit: Option<Timestamp>,
    ) -> Result<Option<Timestamp>, ApiError> {
        let volume = &self.access.volume;
        let policy = state.backup_policy(volume);
        let mut times = self.times(limit);
        for other in state.protection_group(volume) {
            if other != *volume && state.backup_policy(&other) == policy {
                let other = Self::read(api, state, &other, &self.access.destination).await?;
                times = &times & &other.times(limit);
            }
        }
        Ok(times.pop_last())
    }

    fn times(&self, limit: Option<Timestamp>) -> BTreeSet<Timestamp> {
        let own = self.backups.iter();
        own.filter(|backup| backup.is_of(&self.access.namespace))
            .map(|backup| backup.time)
            .filter(|time| limit.is_none_or(|limit| *time <= limit))
            .collect()
    }

    fn not_found(&self, what: &str) -> ApiError {
        let RepositoryAccess {
            volume,
            destination,
            ..
        } = &self.access;
        let message = format!(
            "volume {volume} has {what} at destination {destination}; see `swarmr backup ls {volume} --from \
             {destination}`"
        );
        ApiError::new(StatusCode::NOT_FOUND, message)
    }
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
    if !request.id.is_empty() && !request.time.is_empty() {
        return Err(ApiError::bad_request("use either ID or Time, not both"));
    }
    let time = non_empty(&request.time).map(|text| instant(text, api.control.now()));
    let mut time = time.transpose()?;
    let state = api.read_unrestricted().await?;
    let repository = Repository::read(api, &state, source, &request.destination).await?;
    let mut warning = None;
    if source == name && request.id.is_empty() && state.is_volume_lost(name) {
        match repository.group_time(api, &state, time).await? {
            Some(common) => time = Some(common),
            None => warning = Some(NO_COMMON_BACKUP.to_owned()),
        }
    }
    let backup = match non_empty(&request.id) {
        Some(id) => repository.find_by_id(id)?,
        None => repository.find_by_time(time)?,
    };
    let backup = render_backup(&repository.access.destination, backup);

    // The listing has taken seconds.
    let state = api.read_unrestricted().await?;
    if source == name && request.id.is_empty() && request.time.is_empty() {
        check_no_newer_replica(&state, name, backup.time)?;
    }
    let node = choose_node(api, &state, name, non_empty(&request.node))?;
    let mut transfer = ArchiveTransfer::connect(api, &state, name, node).await?;
    if state.is_volume_lost(name) {
        transfer.lost_node = state.volume_node(name).filter(|bound| *bound != node);
    }
    let begin = ArchiveMessage::RestoreBackup {
        volume: name.to_owned(),
        repository: Box::new(repository.access),
        backup: backup.id.clone(),
        stop: request.stop,
        force: request.force,
    };
    transfer.send(&begin).await?;
    transfer.ready().await?;

    let started = RestoreEvent::Started {
        backup,
        node: state.volume_host(name, node),
    };
    let (client, response) = chunked::response("application/json");
    tokio::spawn(async move {
        let last = match complete(transfer, &client, &started, request.stop).await {
            Ok(mut restored) => {
                restored.warnings.extend(warning);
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
        Some(node) if node.description.level() < ClusterVersion::FOURTH => {
            format!("the swarmr on node {hostname} is too old to restore it; upgrade that node")
        }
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
