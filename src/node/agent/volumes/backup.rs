//! The backup runs that are assigned to this node: a snapshot of a group, its upload with restic,
//! and the retention and verification of each repository.
//!
//! A run succeeds or fails for all its volumes together. Retrying only some would leave no backups of
//! one instant, which a database with several volumes needs. The exception is a volume that has
//! become empty, which fails alone. The run of a stack uploads the snapshot that the leader has captured.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarmr_restic::retry_delay;
use swarmr_state::objects::protection::{
    AssignedBackup, AssignedProtection, BackupOutcome, CaptureStage, ProtectionReport,
    RepositoryAccess,
};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::backup_history::RepositoryHistory;
use super::backup_upload::BackupError;
use super::{Volumes, space};

/// The directory of a backup that has the volume's files. It is also the name of a snapshot's root.
pub(super) const DATA_DIRECTORY: &str = "_data";
/// Maximum number of groups that are backed up at once. With two, a long upload does not hold up
/// all others.
const GROUPS_MAX: usize = 2;
/// Interval at which the disks with kept snapshots are measured.
const TRIM_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Backups {
    /// The runs of the newest assignment that a leader sent to this process, or `None` before the
    /// first.
    assigned: watch::Sender<Option<Vec<AssignedBackup>>>,
    /// The volumes that this node backs up, by the same assignment.
    backed_up: watch::Sender<BTreeSet<String>>,
    /// By volume. An attempt takes the entry, and only a successful one returns it.
    pub(super) histories: parking_lot::Mutex<BTreeMap<String, RepositoryHistory>>,
    /// For each volume that an attempt is reading, the token that cancels that attempt.
    uploads: parking_lot::Mutex<BTreeMap<String, CancellationToken>>,
}

impl Backups {
    pub(super) fn assign(&self, protection: &AssignedProtection) {
        let (backups, backed_up) = (&protection.backups[..], &protection.backed_up);
        self.histories
            .lock()
            .retain(|name, _| backed_up.contains(name));
        self.backed_up.send_if_modified(|known| {
            let is_changed = known != backed_up;
            if is_changed {
                known.clone_from(backed_up);
            }
            is_changed
        });
        self.assigned.send_if_modified(|known| {
            let is_changed = known.as_deref() != Some(backups);
            if is_changed {
                *known = Some(backups.to_vec());
            }
            is_changed
        });
    }

    pub(super) fn is_backed_up(&self, volume: &str) -> bool {
        self.backed_up.borrow().contains(volume)
    }

    pub(super) fn is_assigned(&self, run: u64) -> bool {
        let assigned = self.assigned.borrow();
        assigned.iter().flatten().any(|it| it.run.id == run)
    }

    /// Cancels the attempt that is reading a volume, and returns whether there is one. Its run stays
    /// assigned, so it starts again.
    pub(super) fn interrupt(&self, volume: &str) -> bool {
        let uploads = self.uploads.lock();
        let upload = uploads.get(volume);
        upload.inspect(|cancel| cancel.cancel()).is_some()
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
        let shared = backup.stack_run();
        if shared.is_some_and(|it| it.stage == CaptureStage::Pending) {
            return false;
        }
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
    result: Result<Vec<Result<BackupOutcome, BackupError>>, BackupError>,
}

impl Finished {
    fn outcomes(
        &self,
    ) -> impl Iterator<Item = (&RepositoryAccess, Result<&BackupOutcome, &BackupError>)> {
        let repositories = self.backup.repositories.iter().enumerate();
        repositories.map(|(index, access)| {
            (
                access,
                self.result.as_ref().and_then(|all| all[index].as_ref()),
            )
        })
    }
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
        // An earlier process has left these.
        self.discard_archive_snapshots().await;
        let mut backed_up = self.backups.backed_up.subscribe();
        let inherited = Vec::from_iter(backed_up.borrow_and_update().iter().cloned());
        self.release_trees(&inherited).await;
        let keeping = async {
            loop {
                let has_any = !backed_up.borrow().is_empty();
                tokio::select! {
                    Ok(()) = backed_up.changed() => self.release_trees(&[]).await,
                    () = sleep(TRIM_INTERVAL), if has_any => {
                        let _ = spawn_blocking(space::trim_caches).await;
                    }
                    else => return,
                }
            }
        };
        tokio::join!(keeping, self.follow_runs(assignments));
    }

    async fn follow_runs(
        self: &Arc<Self>,
        mut assignments: watch::Receiver<Option<Vec<AssignedBackup>>>,
    ) {
        let mut attempts = Attempts::default();
        let mut running: Vec<Running> = Vec::new();
        let mut jobs = FuturesUnordered::new();
        // The last run that succeeded for each volume, which the next assignment may not show yet.
        let mut completed: BTreeMap<String, u64> = BTreeMap::new();
        let mut groups_max = GROUPS_MAX;
        loop {
            let mut assigned = assignments.borrow_and_update().clone().unwrap_or_default();
            attempts.retain_assigned(&assigned);
            if assigned.is_empty() {
                completed.clear();
                groups_max = GROUPS_MAX;
            }
            for (volume, context) in assigned.iter_mut().flat_map(|it| &mut it.contexts) {
                context.completed_run = context
                    .completed_run
                    .max(completed.get(volume).copied().unwrap_or(0));
            }
            for job in running.iter().filter(|job| !job.is_needed(&assigned)) {
                job.cancel.cancel();
            }
            // A group with a frequent schedule must not keep the others waiting.
            assigned.sort_by_key(|backup| backup.run.id);
            let now = Instant::now();
            for backup in assigned.into_iter().filter(|it| attempts.is_due(it, now)) {
                let is_busy = running.iter().any(|job| job.shares_volumes_with(&backup));
                if running.len() < groups_max && !is_busy {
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
                    if job.is_none_or(|job| job.cancel.is_cancelled()) {
                        continue;
                    }
                    let error = finished.outcomes().find_map(|(_, outcome)| outcome.err());
                    // The disk may have room for one snapshot at a time.
                    if groups_max > 1 && error.is_some_and(BackupError::lacks_room) {
                        groups_max = 1;
                        continue;
                    }
                    attempts.record(&finished.backup, error, Instant::now());
                    for (access, _) in finished.outcomes().filter(|(_, outcome)| outcome.is_ok()) {
                        completed.insert(access.volume.clone(), finished.backup.run.id);
                    }
                    self.report_backup(&finished);
                }
            }
        }
    }

    fn report_backup(&self, finished: &Finished) {
        for (access, outcome) in finished.outcomes() {
            let outcome = outcome.cloned().unwrap_or_else(|error| {
                tracing::warn!(volume = access.volume, %error, "a backup failed");
                let repositories = finished.backup.repositories.iter();
                BackupOutcome::Failed {
                    error: repositories.fold(error.to_string(), |text, it| it.conceal(&text)),
                }
            });
            self.report_protection(ProtectionReport::Backup {
                volume: access.volume.clone(),
                run: finished.backup.run.id,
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
        let uploaded = Vec::from_iter(backup.repositories.iter().map(|it| it.volume.clone()));
        self.release_trees(&uploaded).await;
        let result = match uploads {
            Ok(uploads) => self.maintain_repositories(uploads, &backup).await,
            Err(error) => Err(error),
        };
        Finished { backup, result }
    }

    async fn release_trees(&self, volumes: &[String]) {
        let backed_up = self.backups.backed_up.borrow().clone();
        self.release_backup_trees(&backed_up, volumes).await;
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::protection::{DestinationSpec, Location, Retention};
    use swarmr_spec::secret::SecretPayload;
    use swarmr_spec::{Nanos, Timestamp};
    use swarmr_state::objects::protection::{BackupRun, SnapshotGroup, StackRun};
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
                ..SnapshotGroup::default()
            },
            run: BackupRun {
                id: run,
                requested_at: Timestamp(1),
                verify: false,
            },
            retention: Retention::DEFAULT,
            contexts: BTreeMap::new(),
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
    fn run_of_a_stack_waits_for_the_capture() {
        let in_stage = |stage| {
            let mut backup = assigned(7, "secret");
            let context = backup.contexts.entry("data".to_owned()).or_default();
            context.stack_run = Some(StackRun {
                stack: "shop".to_owned(),
                stage,
                is_repeat: false,
            });
            Attempts::default().is_due(&backup, Instant::now())
        };
        assert!(!in_stage(CaptureStage::Pending));
        let reason = String::new();
        assert!(in_stage(CaptureStage::Alone { reason }));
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
