//! Backups of the cluster's state in a restic repository.
//!
//! Each is a tar archive of an ordinary backup file and its key, so that `swarmr restore` also works
//! with what plain restic extracts. The archive exists only in memory.

use std::fs::File;
use std::io::{self, Read as _};

use swarmr_restic::{
    BackupLabel, Content, ErrorKind, Expiry, Lineage, Position, Repository, StoredBackup,
};
use swarmr_spec::Timestamp;
use swarmr_spec::protection::{BackupPolicy, DestinationSpec};
use swarmr_state::State;
use swarmr_state::backup::{Backup, BackupKey, BackupWriter};
use swarmr_state::objects::protection::{BackupOutcome, BackupRun, Destination};
use tokio::task::spawn_blocking;

use super::BackupError;
use super::choice::{Selector, ambiguous, find_by_id};
use super::images::ImageRun;
use super::repositories::admit_request;
use crate::daemon::Control;

const ARCHIVE_NAME: &str = "cluster.tar";
const KEY_NAME: &str = "cluster.key";
const BACKUP_NAME: &str = "cluster.backup";
const KEY_BYTES_MAX: u64 = 256;

/// A backup of the cluster's state that is ready to be restored.
#[derive(Debug)]
pub struct ClusterBackup {
    pub backup: Backup,
    pub state: State,
}

/// Reads a backup of the cluster's state, for a disaster recovery.
pub async fn read_cluster_backup(
    spec: &DestinationSpec,
    selector: Selector<'_>,
) -> Result<ClusterBackup, BackupError> {
    let _permit = admit_request().await?;
    let repository = Repository::of_cluster(spec)?;
    let backups = repository.list().await?;
    let chosen = match selector {
        Selector::Newest(at) => &choose(&backups, at)?,
        Selector::Id(prefix) => find_by_id(&backups, prefix)?.ok_or_else(|| {
            BackupError::NoMatch(format!(
                "the destination has no backup with the ID {prefix}"
            ))
        })?,
    };
    let archive = repository.read_file(chosen, ARCHIVE_NAME).await?;
    let read = spawn_blocking(move || read_archive(archive)).await;
    let read = read.unwrap_or_else(|error| Err(error.into()));
    let mut read = read.map_err(BackupError::Read)?;
    read.state
        .relocate_destination(chosen.destination.as_deref(), spec);
    Ok(read)
}

/// Times are shown in whole seconds, so `at` selects its whole second.
fn choose(backups: &[StoredBackup], at: Option<Timestamp>) -> Result<StoredBackup, BackupError> {
    let oldest = backups
        .iter()
        .map(|it| it.time)
        .min()
        .ok_or(BackupError::NoBackup)?;
    let at = at.unwrap_or(Timestamp(i64::MAX));
    let is_early_enough = |it: &&StoredBackup| it.time <= at || it.time.whole_seconds() == at;
    let eligible: Vec<StoredBackup> = backups.iter().filter(is_early_enough).cloned().collect();
    match &Lineage::candidates(&eligible, None)[..] {
        [] => Err(BackupError::NoEarlierBackup { at, oldest }),
        [only] => Ok(only.newest.clone()),
        several => Err(ambiguous(
            "several clusters have written backups to this location",
            several,
        )),
    }
}

/// Backs up the current state to a destination, and applies the retention policy.
pub(super) async fn back_up(
    control: &dyn Control,
    destination: &Destination,
    run: BackupRun,
) -> Result<BackupOutcome, BackupError> {
    let repository = Repository::of_cluster(&destination.spec)?;
    let earlier = repository
        .list()
        .await
        .map_err(|error| match error.kind() {
            ErrorKind::NoRepository => BackupError::NoRepository(error),
            _ => error.into(),
        })?;
    let status = &destination.cluster_backup;
    // The time comes first, so that the backup has every write that was acknowledged before it.
    let time = control.now();
    let state = control.read().await?;
    let term = control.consensus().term;
    let timeline = state.timeline();
    let manager = control.member().and_then(|(id, _)| state.node(id));
    let node = manager
        .map(|it| it.description.hostname.clone())
        .unwrap_or_default();
    let policy = state.cluster().and_then(|it| it.spec.backup_policy());
    let policy = policy.filter(|it| it.destination == destination.name);
    let policy = policy
        .cloned()
        .unwrap_or_else(|| BackupPolicy::new(&destination.name));

    let mut images = ImageRun::new(control, destination)?;
    let stored = Box::pin(images.store(&state, destination, run.verify)).await;
    let image_error = stored.err().map(BackupError::Images);
    let state = state.with_image_backups(&destination.name, images.needed.clone());

    let written = spawn_blocking(move || write_archive(&state, term, time)).await;
    let written = written.unwrap_or_else(|error| Err(error.into()));
    let archive = written.map_err(BackupError::Write)?;
    let label = BackupLabel {
        time,
        node,
        destination: Some(destination.name.clone()),
        identity: timeline
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
        position: timeline.map(|timeline| Position {
            timeline,
            epoch: 0,
            run: run.id,
            previous_run: status.completed_run,
        }),
        size: archive.metadata().map_err(BackupError::Write)?.len(),
        images: images.needed_ids(),
        is_routine: status.is_scheduled || status.by_operator,
        ..BackupLabel::default()
    }
    .after(&earlier);
    let expiry = Expiry {
        earlier: &earlier,
        label: &label,
        retention: policy.retention,
        // Each backup of a volume starts one of the state, at any rate that an operator chooses.
        floor: Some(&policy),
        verified: status.verified_snapshot,
        before_failover: None,
        stack_snapshot: None,
    };
    let content = Content::File {
        file: &archive,
        name: ARCHIVE_NAME,
    };
    if status.is_scheduled {
        repository.back_up(content, &label).await?;
    } else {
        repository.back_up_making_room(content, expiry).await?;
    }
    drop(archive);
    if let Some(error) = image_error {
        // The error about the images says more than one of the clean-up would.
        let needs_room = !status.is_scheduled && error.restic_kind() == Some(ErrorKind::Full);
        if needs_room && images.check(true).await.is_ok() {
            drop(repository.maintain(expiry, false).await);
            drop(images.remove_unneeded(&repository).await);
        } else {
            remove_failed_attempts(&repository, expiry, status.completed_run).await;
        }
        return Err(error);
    }
    let postponed = repository
        .maintain(expiry, run.verify)
        .await
        .map_err(BackupError::Maintenance)?;
    let removed = images.remove_unneeded(&repository).await;
    let postponed = postponed.or(removed.err().map(|it| it.to_string()));
    Ok(BackupOutcome::Succeeded {
        snapshot_at: time,
        verified: run.verify,
        warning: postponed
            .map(|text| destination.conceal(&text))
            .or_else(|| other_writer_warning(&earlier, &label))
            .or(images.warning),
    })
}

/// Keeps retries from piling up. A backup that lacks images must displace no complete one.
async fn remove_failed_attempts(repository: &Repository, expiry: Expiry<'_>, completed_run: u64) {
    let mut failed = expiry.earlier.to_vec();
    failed.retain(|it| {
        it.position
            .as_ref()
            .is_some_and(|it| it.run > completed_run)
    });
    let expiry = Expiry {
        earlier: &failed,
        ..expiry
    };
    drop(repository.maintain(expiry, false).await);
}

/// Warns if another cluster has made a backup since this one's last.
fn other_writer_warning(earlier: &[StoredBackup], label: &BackupLabel) -> Option<String> {
    let is_own = |backup: &StoredBackup| backup.identity.as_ref() == Some(&label.identity);
    (earlier.iter().any(is_own) && !is_own(earlier.last()?)).then(|| {
        "another cluster writes to the same location, so a restore will need --id; \
         turn that cluster off, or give it another location"
            .to_owned()
    })
}

fn write_archive(state: &State, term: u64, time: Timestamp) -> io::Result<File> {
    let key = BackupKey::new(rand::random());
    let mut header = tar::Header::new_gnu();
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime((time - Timestamp(0)).to_std().as_secs());
    let mut archive = tar::Builder::new(swarmr_restic::memory_file()?);
    let line = key.reveal() + "\n";
    header.set_size(line.len() as u64);
    archive.append_data(&mut header, KEY_NAME, line.as_bytes())?;
    let mut entry = archive.append_writer(&mut header, BACKUP_NAME)?;
    BackupWriter::new(state, term, time)?.write_to(&mut entry, &key, rand::random())?;
    entry.finish()?;
    archive.into_inner()
}

fn read_archive(file: File) -> io::Result<ClusterBackup> {
    let mut archive = tar::Archive::new(file);
    let mut entries = archive.entries()?;
    let missing = |name: &str| io::Error::other(format!("{ARCHIVE_NAME} has no {name}"));
    let mut line = String::new();
    let key_entry = entries.next().ok_or_else(|| missing(KEY_NAME))??;
    key_entry.take(KEY_BYTES_MAX).read_to_string(&mut line)?;
    let key: BackupKey = line.parse().map_err(io::Error::other)?;
    let mut entry = entries.next().ok_or_else(|| missing(BACKUP_NAME))??;
    let (backup, state) = Backup::read_from(&mut entry, &key).map_err(io::Error::other)?;
    Ok(ClusterBackup { backup, state })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_selects_the_newest_backup_that_is_not_later() {
        let time = |text: &str| -> Timestamp { format!("2026-01-01T{text}Z").parse().unwrap() };
        let backups = ["01:00:00.5", "02:00:00.5"].map(|text| StoredBackup {
            id: text.to_owned(),
            time: time(text),
            ..StoredBackup::default()
        });
        let chosen = |at: Option<&str>| choose(&backups, at.map(time)).map(|it| it.id);
        assert_eq!(chosen(None).unwrap(), "02:00:00.5");
        assert_eq!(chosen(Some("02:00:00")).unwrap(), "02:00:00.5");
        assert_eq!(chosen(Some("02:00:00.1")).unwrap(), "01:00:00.5");
        let error = chosen(Some("00:59:59")).unwrap_err().to_string();
        assert!(
            error.contains("oldest is from 2026-01-01T01:00:00.5Z"),
            "{error}"
        );
        assert!(matches!(choose(&[], None), Err(BackupError::NoBackup)));
    }
}
