//! Backups of the cluster's state in a restic repository.
//!
//! Each is a tar archive of an ordinary backup file and its key, so that `swarmr restore` also works
//! with what plain restic extracts. The archive exists only in memory.

use std::fs::File;
use std::io::{self, Read as _};

use swarmr_restic::{BackupLabel, Content, Repository, StoredBackup};
use swarmr_spec::Timestamp;
use swarmr_spec::protection::{DestinationSpec, Retention};
use swarmr_state::State;
use swarmr_state::backup::{Backup, BackupKey, BackupWriter};
use swarmr_state::objects::protection::{BackupOutcome, Destination};
use tokio::task::spawn_blocking;

use super::BackupError;
use super::repositories::{admit_request, open_cluster_repository};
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

/// Reads the newest backup of the cluster's state, or the newest from `at` or earlier.
pub async fn read_cluster_backup(
    spec: &DestinationSpec,
    at: Option<Timestamp>,
) -> Result<ClusterBackup, BackupError> {
    let _permit = admit_request().await?;
    let repository = Repository::of_cluster(spec)?;
    let backups = repository.list().await?;
    let chosen = choose(&backups, at)?;
    let archive = repository.read_file(chosen, ARCHIVE_NAME).await?;
    let read = spawn_blocking(move || read_archive(archive)).await;
    let read = read.unwrap_or_else(|error| Err(error.into()));
    read.map_err(BackupError::Read)
}

/// `backups` is sorted by time. Times are shown in whole seconds, so `at` selects its whole second.
fn choose(backups: &[StoredBackup], at: Option<Timestamp>) -> Result<&StoredBackup, BackupError> {
    let oldest = backups.first().ok_or(BackupError::NoBackup)?.time;
    let at = at.unwrap_or(Timestamp(i64::MAX));
    let is_early_enough = |it: &&StoredBackup| it.time <= at || it.time.whole_seconds() == at;
    let newest = backups.iter().rfind(is_early_enough);
    newest.ok_or(BackupError::NoEarlierBackup { at, oldest })
}

/// Backs up the current state to a destination, and applies the retention policy.
pub(super) async fn back_up(
    control: &dyn Control,
    destination: &Destination,
    verify: bool,
) -> Result<BackupOutcome, BackupError> {
    let repository = open_cluster_repository(&destination.spec).await?;
    // The time comes first, so that the backup has every write that was acknowledged before it.
    let time = control.now();
    let state = control.read().await?;
    let term = control.consensus().term;
    let identity = identity(&state);
    let policy = state.cluster().and_then(|it| it.spec.backup_policy());
    let policy = policy.filter(|it| it.destination == destination.name);
    let retention = policy.map_or(Retention::DEFAULT, |it| it.retention);

    let written = spawn_blocking(move || write_archive(&state, term, time)).await;
    let written = written.unwrap_or_else(|error| Err(error.into()));
    let archive = written.map_err(BackupError::Write)?;
    let label = BackupLabel {
        time,
        identity,
        namespace: None,
        size: archive.metadata().map_err(BackupError::Write)?.len(),
    };
    let content = Content::File {
        file: &archive,
        name: ARCHIVE_NAME,
    };
    repository.back_up(content, &label, retention).await?;
    drop(archive);
    let warning = repository
        .maintain(&label.identity, retention, verify)
        .await;
    Ok(BackupOutcome::Succeeded {
        snapshot_at: time,
        verified: verify,
        warning: warning.map_err(BackupError::Maintenance)?,
    })
}

/// A restored cluster has a new identity. Its backups of an old state would otherwise displace the
/// newer ones, which are needed if the wrong time was chosen.
fn identity(state: &State) -> String {
    let id = state
        .cluster()
        .map(|it| it.id.to_string())
        .unwrap_or_default();
    match state.recovered_at() {
        Some(time) => format!("{id}-{}", time.0),
        None => id,
    }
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
            size: None,
            identity: None,
            namespace: None,
        });
        let chosen = |at: Option<&str>| choose(&backups, at.map(time)).map(|it| it.id.as_str());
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
