//! Lists a volume's backups at a destination, and chooses those that a restore means.

use std::collections::BTreeSet;

use swarmr_api_types::destination::StoredBackup;
use swarmr_api_types::protection::BackupRestore;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::shell::quote;
use swarmr_spec::{NodeId, Timestamp};
use swarmr_state::State;
use swarmr_state::objects::protection::Destination;
use swarmr_state::objects::volume::{RestoreSource, VolumeAction, VolumeRestore};

use super::locate::{check_name, restore_node};
use super::siblings::check_siblings;
use super::{change, refused};
use crate::backups::{BackupError, Selector, VolumeRepository};
use crate::destinations::{self, render_backup};
use crate::request::{RequestContext, RequestError};

/// Maximum number of volumes that one request names.
const VOLUMES_MAX: usize = 256;

/// The backups that a restore means, in the order of its volumes.
#[derive(Debug, Default)]
pub struct ChosenBackups {
    pub volumes: Vec<VolumeRestore>,
    pub backups: Vec<StoredBackup>,
    pub warnings: Vec<String>,
}

/// A backup, with warnings about its choice.
type Choice = (swarmr_restic::StoredBackup, Vec<String>);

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

/// Chooses each volume's backup and node. The backups are of one instant, unless all volumes are lost.
pub async fn choose(
    api: &RequestContext,
    names: &[String],
    request: &BackupRestore,
    selector: Selector<'_>,
) -> Result<ChosenBackups, RequestError> {
    let other_source = non_empty(&request.source);
    let most = other_source.map_or(VOLUMES_MAX, |_| 1);
    if !(1..=most).contains(&names.len()) || BTreeSet::from_iter(names).len() < names.len() {
        return Err(RequestError::Invalid(format!(
            "invalid restore: expected 1 to {VOLUMES_MAX} different volumes, and only one with --source"
        )));
    }
    let mut repositories = Vec::new();
    for name in names {
        let source = other_source.unwrap_or(name);
        for volume in [name.as_str(), source] {
            check_name(volume)?;
            api.check_policy(|it| it.change_volume(volume)).await?;
        }
        let state = api.read_unrestricted().await?;
        repositories.push(read_repository(api, &state, source, &request.destination).await?);
    }
    // The listing has taken seconds.
    let state = api.read_unrestricted().await?;
    let choices = choose_instant(api, &state, names, &repositories, selector).await?;
    let mut chosen = ChosenBackups::default();
    for ((name, repository), (backup, warnings)) in names.iter().zip(&repositories).zip(choices) {
        let (destination, source) = (&repository.access.destination, &repository.access.volume);
        if backup.is_bind_mount && source == name {
            let problem = format!(
                "it is a bind mount, and swarmr does not overwrite a host's directories. Run `swarmr volume restore NEW --source {name} --from {destination}`, and mount or copy that volume"
            );
            return Err(refused(name, problem).into());
        }
        if source == name && selector == Selector::Newest(None) {
            check_no_later_copy(&state, name)?;
            check_no_newer_replica(&state, name, backup.time)?;
        }
        chosen.volumes.push(VolumeRestore {
            volume: name.clone(),
            node: choose_node(api, &state, name, non_empty(&request.node))?,
            source: RestoreSource::Backup {
                destination: destination.clone(),
                volume: source.clone(),
                id: backup.id.clone(),
                time: backup.time,
            },
        });
        chosen.backups.push(render_backup(destination, &backup));
        chosen.warnings.extend(warnings);
    }
    if !request.only {
        check_siblings(api, &state, &chosen.volumes)?;
    }
    Ok(chosen)
}

/// Goes back in time until all volumes have a backup of the same instant. An ID is that of the first volume's.
async fn choose_instant(
    api: &RequestContext,
    state: &State,
    names: &[String],
    repositories: &[VolumeRepository],
    requested: Selector<'_>,
) -> Result<Vec<Choice>, RequestError> {
    let no_instant = || {
        RequestError::NotFound(format!(
            "the volumes {} have no such backup of one instant; see `swarmr backup ls`, or restore each \
             with --only",
            names.join(", ")
        ))
    };
    let is_by_id = matches!(requested, Selector::Id(_));
    // The volumes that a task mounts together then get the same instant if they have one.
    let are_lost = !is_by_id && names.iter().all(|it| state.is_volume_lost(it));
    let mut selector = requested;
    loop {
        let mut choices: Vec<Choice> = Vec::new();
        for (name, repository) in names.iter().zip(repositories) {
            let own = match choices.first() {
                Some((first, _)) if is_by_id => Selector::Newest(Some(first.time)),
                _ => selector,
            };
            let is_lost = repository.access.volume == *name && state.is_volume_lost(name);
            match repository.choose(state, own, is_lost).await {
                Ok(choice) => choices.push(choice),
                Err(BackupError::NoMatch(_)) if own != requested => return Err(no_instant()),
                Err(error) => {
                    let destination = destinations::find(state, &repository.access.destination)?;
                    return Err(concealed(api, destination, error));
                }
            }
        }
        let times = BTreeSet::from_iter(choices.iter().map(|(backup, _)| backup.time));
        if times.len() <= 1 || are_lost {
            return Ok(choices);
        }
        if is_by_id {
            return Err(no_instant());
        }
        // Each pass leaves out the newest backup of the one before.
        selector = Selector::Newest(times.first().copied());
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
