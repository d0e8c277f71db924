//! The backup runs that are assigned to this node: a snapshot of a group, its upload with restic,
//! and the retention and verification of each repository.
//!
//! A run succeeds or fails for all its volumes together. Retrying only some would leave no backups of
//! one instant, which a database with several volumes needs.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarmr_restic::{BackupLabel, Content, ErrorKind, Repository, retry_delay};
use swarmr_spec::protection::Location;
use swarmr_state::objects::protection::{
    AssignedBackup, BackupOutcome, ProtectionReport, RepositoryAccess,
};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::snapshot::{Snapshot, SnapshotError, SnapshotUse};
use super::{Volumes, blocking};

/// The directory of a backup that has the volume's files. It is also the name of a snapshot's root.
pub(super) const DATA_DIRECTORY: &str = "_data";
/// Maximum number of groups that are backed up at once. With two, a long upload does not hold up
/// all others.
const GROUPS_MAX: usize = 2;

#[derive(Debug, Default)]
pub(super) struct Backups {
    /// The runs of the newest assignment that a leader sent to this process, or `None` before the
    /// first.
    assigned: watch::Sender<Option<Vec<AssignedBackup>>>,
    /// For each volume that an attempt is reading, the token that cancels that attempt.
    uploads: parking_lot::Mutex<BTreeMap<String, CancellationToken>>,
}

impl Backups {
    pub(super) fn assign(&self, backups: &[AssignedBackup]) {
        self.assigned.send_if_modified(|known| {
            let is_changed = known.as_deref() != Some(backups);
            if is_changed {
                *known = Some(backups.to_vec());
            }
            is_changed
        });
    }

    /// Cancels the attempt that is reading a volume, and returns whether there is one. Its run stays
    /// assigned, so it starts again.
    pub(super) fn interrupt(&self, volume: &str) -> bool {
        let uploads = self.uploads.lock();
        let upload = uploads.get(volume);
        upload.inspect(|cancel| cancel.cancel()).is_some()
    }
}

#[derive(Debug, thiserror::Error)]
enum BackupError {
    #[error(transparent)]
    Restic(#[from] swarmr_restic::Error),
    #[error("{0}; {1}")]
    NoRepository(swarmr_restic::Error, &'static str),
    #[error("the backup was stored, but swarmr {0}")]
    Maintenance(swarmr_restic::Error),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error("cancelled")]
    Cancelled,
    #[error("the snapshot does not include the volume")]
    NotInSnapshot,
    #[error("cannot read the snapshot: {0}")]
    Read(#[from] swarmr_volume::Error),
}

impl BackupError {
    const fn restic_kind(&self) -> Option<ErrorKind> {
        match self {
            Self::Restic(error) | Self::Maintenance(error) => Some(error.kind()),
            _ => None,
        }
    }
}

/// The last attempt for one volume.
#[derive(Debug)]
struct Attempt {
    run: u64,
    access: RepositoryAccess,
    failures: u32,
    /// `None` after a success, while the report is on its way.
    retry_at: Option<Instant>,
}

/// The attempts at runs that are still assigned, by volume.
#[derive(Debug, Default)]
struct Attempts(BTreeMap<String, Attempt>);

impl Attempts {
    /// Forgets those whose run or credentials have changed, so that the next one starts at once.
    fn retain_assigned(&mut self, assigned: &[AssignedBackup]) {
        self.0.retain(|_, attempt| {
            let mut runs = assigned.iter().filter(|it| it.run.id == attempt.run);
            runs.any(|it| it.repositories.contains(&attempt.access))
        });
    }

    fn is_due(&self, backup: &AssignedBackup, now: Instant) -> bool {
        backup.repositories.iter().any(|access| {
            let last = self.0.get(&access.volume);
            last.is_none_or(|last| last.retry_at.is_some_and(|at| at <= now))
        })
    }

    fn next_retry(&self, now: Instant) -> Option<Instant> {
        let retries = self.0.values().filter_map(|attempt| attempt.retry_at);
        retries.filter(|at| *at > now).min()
    }

    fn record(&mut self, backup: &AssignedBackup, error: Option<&BackupError>, now: Instant) {
        for access in &backup.repositories {
            let failures = self.0.get(&access.volume).map_or(0, |last| last.failures) + 1;
            let attempt = Attempt {
                run: backup.run.id,
                access: access.clone(),
                failures,
                retry_at: error.map(|error| now + retry_delay(failures, error.restic_kind())),
            };
            self.0.insert(access.volume.clone(), attempt);
        }
    }
}

/// An attempt in progress.
struct Running {
    backup: AssignedBackup,
    cancel: CancellationToken,
}

impl Running {
    /// An upload continues if only its run was replaced, so that one that takes longer than the
    /// schedule's interval still ends.
    fn is_needed(&self, assigned: &[AssignedBackup]) -> bool {
        let mut repositories = assigned.iter().flat_map(|it| &it.repositories);
        repositories.any(|access| self.backup.repositories.contains(access))
    }

    fn shares_volumes_with(&self, other: &AssignedBackup) -> bool {
        let mut volumes = self.backup.group.volumes.iter();
        volumes.any(|volume| other.group.volumes.contains(volume))
    }
}

struct Finished {
    backup: AssignedBackup,
    /// One outcome for each of its repositories.
    result: Result<Vec<BackupOutcome>, BackupError>,
}

/// A backup that is in its repository.
struct Uploaded {
    repository: Repository,
    label: BackupLabel,
    warning: Option<String>,
}

impl Volumes {
    /// Performs the assigned backup runs, and retries those that fail.
    pub(crate) async fn run_backups(self: Arc<Self>) {
        self.stop.run_until_cancelled(self.follow_backups()).await;
    }

    async fn follow_backups(self: &Arc<Self>) {
        let mut assignments = self.backups.assigned.subscribe();
        if assignments.wait_for(Option::is_some).await.is_err() {
            return;
        }
        // A process that was killed may have left some.
        self.discard_backup_snapshots().await;
        let mut attempts = Attempts::default();
        let mut running: Vec<Running> = Vec::new();
        let mut jobs = FuturesUnordered::new();
        loop {
            let mut assigned = assignments.borrow_and_update().clone().unwrap_or_default();
            attempts.retain_assigned(&assigned);
            for job in running.iter().filter(|job| !job.is_needed(&assigned)) {
                job.cancel.cancel();
            }
            // A group with a frequent schedule must not keep the others waiting.
            assigned.sort_by_key(|backup| backup.run.id);
            let now = Instant::now();
            for backup in assigned.into_iter().filter(|it| attempts.is_due(it, now)) {
                let is_busy = running.iter().any(|job| job.shares_volumes_with(&backup));
                if running.len() < GROUPS_MAX && !is_busy {
                    let cancel = CancellationToken::new();
                    jobs.push(self.attempt_backup(backup.clone(), cancel.clone()));
                    running.push(Running { backup, cancel });
                }
            }
            let next_retry = attempts.next_retry(now);
            tokio::select! {
                changed = assignments.changed() => if changed.is_err() { return },
                () = sleep_until(next_retry.unwrap_or(now)), if next_retry.is_some() => {}
                Some(finished) = jobs.next() => {
                    let position = running.iter().position(|job| job.backup == finished.backup);
                    let job = position.map(|position| running.swap_remove(position));
                    if job.is_some_and(|job| !job.cancel.is_cancelled()) {
                        let error = finished.result.as_ref().err();
                        attempts.record(&finished.backup, error, Instant::now());
                        self.report_backup(finished);
                    }
                }
            }
        }
    }

    fn report_backup(&self, finished: Finished) {
        let Finished { backup, result } = finished;
        let outcomes = result.unwrap_or_else(|error| {
            tracing::warn!(volumes = ?backup.group.volumes, %error, "a backup failed");
            let error = error.to_string();
            vec![BackupOutcome::Failed { error }; backup.repositories.len()]
        });
        for (access, outcome) in backup.repositories.into_iter().zip(outcomes) {
            self.report_protection(ProtectionReport::Backup {
                volume: access.volume,
                run: backup.run.id,
                outcome,
            });
        }
    }

    async fn attempt_backup(
        self: &Arc<Self>,
        backup: AssignedBackup,
        cancel: CancellationToken,
    ) -> Finished {
        let volumes = &backup.group.volumes;
        let tokens = volumes.iter().map(|name| (name.clone(), cancel.clone()));
        self.backups.uploads.lock().extend(tokens);
        let uploads = self.upload_group(&backup, &cancel).await;
        self.backups
            .uploads
            .lock()
            .retain(|name, _| !volumes.contains(name));
        self.discard_backup_snapshots().await;
        let result = match uploads {
            Ok(uploads) => maintain(uploads, &backup).await,
            Err(error) => Err(error),
        };
        Finished { backup, result }
    }

    async fn upload_group(
        self: &Arc<Self>,
        backup: &AssignedBackup,
        cancel: &CancellationToken,
    ) -> Result<Vec<Uploaded>, BackupError> {
        // This comes first, so that containers are not paused for a backup that cannot be stored.
        let mut repositories = Vec::new();
        for access in &backup.repositories {
            repositories.push(open(access, cancel).await?);
        }
        let taking = self.snapshot(&backup.group, SnapshotUse::Backup, Duration::ZERO);
        let taken = cancel.run_until_cancelled(taking).await;
        let snapshot = taken.ok_or(BackupError::Cancelled)??;
        let mut uploads = Vec::new();
        for (access, repository) in backup.repositories.iter().zip(repositories) {
            uploads.push(upload(repository, &snapshot, access, backup).await?);
        }
        Ok(uploads)
    }

    /// Deletes the snapshots that no upload holds.
    async fn discard_backup_snapshots(&self) {
        let keep = BTreeSet::new();
        self.discard_snapshots(SnapshotUse::Backup, &keep).await;
    }
}

/// Opens a repository that the leader has prepared. A node never creates one, so that a directory
/// which only this node has cannot pass for the destination.
async fn open(
    access: &RepositoryAccess,
    cancel: &CancellationToken,
) -> Result<Repository, BackupError> {
    let repository = Repository::of_volume(&access.spec, &access.volume)?;
    let repository = repository.cancelled_by(cancel.clone());
    let remedy = match access.spec.location {
        Location::Path(_) => "mount the same shared file system at that path on every node",
        _ => "if it was deleted, `swarmr backup destination update` creates it again",
    };
    match repository.open().await {
        Ok(()) => Ok(repository),
        Err(error) if error.kind() == ErrorKind::NoRepository => {
            Err(BackupError::NoRepository(error, remedy))
        }
        Err(error) => Err(error.into()),
    }
}

async fn upload(
    repository: Repository,
    snapshot: &Snapshot,
    access: &RepositoryAccess,
    backup: &AssignedBackup,
) -> Result<Uploaded, BackupError> {
    let root = snapshot.root(&access.volume);
    let root = root.ok_or(BackupError::NotInSnapshot)?;
    let tree = root.to_owned();
    let size = blocking::run(move |_| swarmr_volume::disk_usage(&tree, &mut || Ok(()))).await?;
    let identity = snapshot.identity(&access.volume).unwrap_or_default();
    let label = BackupLabel {
        time: snapshot.taken_at(),
        identity: format!("{identity:016x}"),
        namespace: Some(access.namespace.clone()),
        size,
    };
    let content = Content::Directory {
        parent: root.parent().unwrap_or(root),
        name: DATA_DIRECTORY,
    };
    repository
        .back_up(content, &label, backup.retention)
        .await?;
    Ok(Uploaded {
        repository,
        label,
        warning: same_disk_warning(access, root).await,
    })
}

async fn same_disk_warning(access: &RepositoryAccess, root: &Path) -> Option<String> {
    let Location::Path(path) = &access.spec.location else {
        return None;
    };
    let destination = tokio::fs::metadata(path).await.ok()?;
    let volume = tokio::fs::metadata(root).await.ok()?;
    (destination.dev() == volume.dev()).then(|| {
        format!(
            "destination {} is on the same file system as the volume, so they would be lost \
             together; use another disk or host",
            access.destination
        )
    })
}

async fn maintain(
    uploads: Vec<Uploaded>,
    backup: &AssignedBackup,
) -> Result<Vec<BackupOutcome>, BackupError> {
    let verify = backup.run.verify;
    let mut outcomes = Vec::new();
    for Uploaded {
        repository,
        label,
        warning,
    } in uploads
    {
        let postponed = repository.maintain(&label.identity, backup.retention, verify);
        let postponed = postponed.await.map_err(BackupError::Maintenance)?;
        outcomes.push(BackupOutcome::Succeeded {
            snapshot_at: label.time,
            verified: verify,
            warning: warning.or(postponed),
        });
    }
    Ok(outcomes)
}

#[cfg(test)]
mod tests {
    use swarmr_spec::protection::{DestinationSpec, Retention};
    use swarmr_spec::secret::SecretPayload;
    use swarmr_spec::{Nanos, Timestamp};
    use swarmr_state::objects::protection::{BackupRun, SnapshotGroup};
    use swarmr_state::objects::volume::NamespaceIdentity;

    use super::*;

    fn assigned(run: u64, password: &'static str) -> AssignedBackup {
        let location = Location::Path("/backups".to_owned());
        let access = |volume: &str| RepositoryAccess {
            volume: volume.to_owned(),
            destination: "offsite".to_owned(),
            spec: DestinationSpec::new(location.clone(), SecretPayload::new(password)),
            namespace: NamespaceIdentity {
                name: "default".to_owned(),
                created_at: None,
            },
        };
        AssignedBackup {
            group: SnapshotGroup {
                volumes: vec!["data".to_owned(), "wal".to_owned()],
                max_pause: Nanos::from_secs(2),
                commands: BTreeMap::new(),
            },
            run: BackupRun {
                id: run,
                requested_at: Timestamp(1),
                verify: false,
            },
            retention: Retention::DEFAULT,
            repositories: vec![access("data"), access("wal")],
        }
    }

    #[test]
    fn run_is_retried_after_a_growing_delay_until_it_succeeds() {
        let backup = assigned(7, "secret");
        let mut attempts = Attempts::default();
        let mut now = Instant::now();
        for seconds in [5, 10, 20] {
            attempts.record(&backup, Some(&BackupError::NotInSnapshot), now);
            attempts.retain_assigned(std::slice::from_ref(&backup));
            assert!(!attempts.is_due(&backup, now));
            let retry_at = attempts.next_retry(now).unwrap();
            assert_eq!(retry_at - now, Duration::from_secs(seconds));
            now = retry_at;
            assert!(attempts.is_due(&backup, now));
        }
        attempts.record(&backup, None, now);
        assert_eq!(attempts.next_retry(now), None);
        assert!(!attempts.is_due(&backup, now));
    }

    #[test]
    fn new_run_or_new_credentials_end_the_delay() {
        for changed in [assigned(8, "secret"), assigned(7, "other")] {
            let mut attempts = Attempts::default();
            let now = Instant::now();
            attempts.record(
                &assigned(7, "secret"),
                Some(&BackupError::NotInSnapshot),
                now,
            );
            attempts.retain_assigned(std::slice::from_ref(&changed));
            assert!(attempts.is_due(&changed, now));
        }
    }

    #[test]
    fn upload_outlasts_its_run_but_not_its_assignment() {
        let running = Running {
            backup: assigned(7, "secret"),
            cancel: CancellationToken::new(),
        };
        assert!(running.is_needed(&[assigned(8, "secret")]));
        assert!(!running.is_needed(&[]));
    }
}
