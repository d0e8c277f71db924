//! One attempt at a backup run: the snapshot, the uploads, and the maintenance of the repositories.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use swarmr_restic::{BackupLabel, Content, ErrorKind, Expiry, Position, Repository, StoredBackup};
use swarmr_spec::protection::Location;
use swarmr_state::objects::protection::{
    AssignedBackup, BackupContext, BackupOutcome, BackupSnapshot, RepositoryAccess, SnapshotGroup,
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::backup::DATA_DIRECTORY;
use super::backup_history::RepositoryHistory;
use super::snapshot::{Snapshot, SnapshotError, SnapshotUse};
use super::{Volumes, blocking};

#[derive(Debug, thiserror::Error)]
pub(super) enum BackupError {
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
    pub(super) fn lacks_room(&self) -> bool {
        matches!(self, Self::Snapshot(error) if error.is_disk_full())
    }

    pub(super) const fn restic_kind(&self) -> Option<ErrorKind> {
        match self {
            Self::Restic(error) | Self::Maintenance(error) => Some(error.kind()),
            _ => None,
        }
    }
}

/// The backup of one volume.
pub(super) struct Upload {
    access: RepositoryAccess,
    context: BackupContext,
    repository: Repository,
    /// It has the backups before this one.
    history: RepositoryHistory,
    /// Whether `history` is from the previous run, so that the repository was not listed.
    is_remembered: bool,
    label: BackupLabel,
    /// Whether it is left out, so that the loss of the volume's content cannot displace good backups.
    was_emptied: bool,
    warning: Option<String>,
}

impl Volumes {
    /// Returns one upload for each repository of `backup`.
    pub(super) async fn upload_group(
        self: &Arc<Self>,
        backup: &AssignedBackup,
        cancel: &CancellationToken,
    ) -> Result<Vec<Upload>, BackupError> {
        // This comes first, so that containers are not paused for each attempt at a failing destination.
        let mut uploads = Vec::new();
        for access in &backup.repositories {
            let history = self.backups.histories.lock().remove(&access.volume);
            uploads.push(Upload::open(access, history, backup, cancel).await?);
        }
        // A volume of the group that is not backed up takes no space, and cannot make the others fail.
        let group = SnapshotGroup {
            volumes: uploads.iter().map(|it| it.access.volume.clone()).collect(),
            ..backup.group.clone()
        };
        let taking = self.snapshot_of_run(&group, backup, cancel);
        let taken = cancel.run_until_cancelled(taking).await;
        let (snapshot, shared) = taken.ok_or(BackupError::Cancelled)??;
        let mut included = Vec::new();
        for upload in &mut uploads {
            upload.describe(&snapshot, shared, backup).await?;
            if upload.was_emptied {
                self.forget_handover(&upload.access.volume);
            }
            included.extend((!upload.was_emptied).then(|| upload.access.volume.clone()));
        }
        for upload in &mut uploads {
            if !upload.was_emptied {
                upload.label.companions = included
                    .iter()
                    .filter(|it| **it != upload.access.volume)
                    .cloned()
                    .collect();
                upload.store(&snapshot, backup).await?;
            }
        }
        Ok(uploads)
    }

    /// Returns the snapshot that the leader has captured, with its description, or else a new one.
    async fn snapshot_of_run<'a>(
        self: &Arc<Self>,
        group: &SnapshotGroup,
        backup: &'a AssignedBackup,
        cancel: &CancellationToken,
    ) -> Result<(Snapshot, Option<&'a BackupSnapshot>), BackupError> {
        if let Some(run) = backup.stack_run() {
            if let Some(shared) = run.snapshot()
                && let Some(snapshot) = self.handed_over(group, &shared.id).await
            {
                return Ok((snapshot, Some(shared)));
            }
            // A new snapshot could overwrite that of the run which has replaced this one.
            if !self.backups.is_assigned(backup.run.id) {
                cancel.cancel();
                return Err(BackupError::Cancelled);
            }
        }
        let taking = self.snapshot(group, SnapshotUse::Backup, Duration::ZERO);
        Ok((taking.await?, None))
    }

    /// Checks each repository and applies its retention, unless a scheduled run can leave that to a later
    /// one. Returns one outcome for each upload.
    pub(super) async fn maintain_repositories(
        &self,
        uploads: Vec<Upload>,
        backup: &AssignedBackup,
    ) -> Result<Vec<Result<BackupOutcome, BackupError>>, BackupError> {
        let verify = backup.run.verify;
        let now = Instant::now();
        let needs_maintenance =
            |it: &Upload| !it.context.is_scheduled || it.history.needs_maintenance(now);
        let is_due = verify || uploads.iter().any(needs_maintenance);
        // An intact repository must keep the backups that match those of a damaged one.
        for upload in &uploads {
            if is_due && !upload.was_emptied {
                let checked = upload.repository.check(verify).await;
                checked.map_err(BackupError::Maintenance)?;
            }
        }
        let mut outcomes = Vec::new();
        for mut upload in uploads {
            if upload.was_emptied {
                outcomes.push(Err(SnapshotError::Empty(upload.access.volume).into()));
                continue;
            }
            if is_due {
                let applied = upload.apply_retention(backup).await;
                applied.map_err(BackupError::Maintenance)?;
            }
            outcomes.push(Ok(BackupOutcome::Succeeded {
                snapshot_at: upload.label.time,
                verified: verify,
                warning: upload.warning.take(),
            }));
            if self.backups.is_backed_up(&upload.access.volume) {
                upload.history.record_success(backup.run.id, is_due, now);
                self.remember_repository(upload).await;
            }
        }
        Ok(outcomes)
    }

    async fn remember_repository(&self, upload: Upload) {
        let mut history = upload.history;
        history.backups.push(StoredBackup {
            id: format!("run {}", history.run),
            ..upload.label.to_stored()
        });
        if !upload.is_remembered {
            history.key_id = upload.repository.key_id().await;
        }
        let mut histories = self.backups.histories.lock();
        histories.insert(upload.access.volume, history);
    }
}

/// Adds the remedy to the error for a missing repository.
fn explained(access: &RepositoryAccess, error: swarmr_restic::Error) -> BackupError {
    if error.kind() != ErrorKind::NoRepository {
        return error.into();
    }
    let remedy = match access.spec.location {
        Location::Path(_) => "mount the same shared file system at that path on every node",
        _ => {
            "if it was deleted, `swarmr backup destination update NAME --password-file FILE` \
             creates it again"
        }
    };
    BackupError::NoRepository(error, remedy)
}

impl Upload {
    /// Opens a repository that the leader has prepared. A node never creates one, so that a directory
    /// which only this node has cannot pass for the destination.
    async fn open(
        access: &RepositoryAccess,
        history: Option<RepositoryHistory>,
        backup: &AssignedBackup,
        cancel: &CancellationToken,
    ) -> Result<Self, BackupError> {
        let context = backup.contexts.get(&access.volume);
        let context = context.cloned().unwrap_or_default();
        let repository = Repository::of_volume(&access.spec, &access.volume)?;
        let repository = repository.cancelled_by(cancel.clone());
        let history = history.filter(|it| !backup.run.verify && it.is_current(access, &context));
        let is_remembered = history.is_some();
        let history = match history {
            Some(history) => history,
            None => {
                let listed = repository.list().await;
                let listed = listed.map_err(|error| explained(access, error))?;
                RepositoryHistory::new(access, &context, listed)
            }
        };
        Ok(Self {
            access: access.clone(),
            context,
            repository: repository.with_key_hint(history.key_id.clone()),
            history,
            is_remembered,
            label: BackupLabel::default(),
            was_emptied: false,
            warning: None,
        })
    }

    async fn describe(
        &mut self,
        snapshot: &Snapshot,
        shared: Option<&BackupSnapshot>,
        backup: &AssignedBackup,
    ) -> Result<(), BackupError> {
        let volume = &self.access.volume;
        let root = snapshot
            .root(volume)
            .ok_or(BackupError::NotInSnapshot)?
            .to_owned();
        let (size, is_empty) = blocking::run(move |_| {
            Ok((
                swarmr_volume::disk_usage(&root, &mut || Ok(()))?,
                swarmr_volume::is_empty(&root)?,
            ))
        })
        .await?;
        let identity = format!("{:016x}", snapshot.backup_identity(volume)?);
        // The repository also remembers content from before the volume came to this node.
        let previous = self
            .history
            .backups
            .iter()
            .rfind(|it| it.identity.as_ref() == Some(&identity));
        let had_content = previous.is_some_and(|it| it.companions.is_some() && !it.is_empty);
        self.was_emptied = is_empty && (had_content || snapshot.had_content(volume));
        let context = &self.context;
        let label = BackupLabel {
            time: shared.map_or(snapshot.taken_at(), |it| it.time),
            identity,
            namespace: Some(self.access.namespace.clone()),
            size,
            position: context.timeline.clone().map(|timeline| Position {
                timeline,
                epoch: context.epoch,
                run: backup.run.id,
                previous_run: context.completed_run,
            }),
            node: context.hostname.clone(),
            policy: context.policy.clone(),
            stack: backup.stack_run().map(|it| it.stack.clone()),
            snapshot: shared.cloned(),
            is_routine: context.is_scheduled || context.by_operator,
            is_empty,
            is_restored: context.is_restored,
            is_bind_mount: backup.group.host_path.is_some(),
            ..BackupLabel::default()
        };
        self.label = label.after(&self.history.backups);
        Ok(())
    }

    async fn store(
        &mut self,
        snapshot: &Snapshot,
        backup: &AssignedBackup,
    ) -> Result<(), BackupError> {
        let root = snapshot
            .root(&self.access.volume)
            .ok_or(BackupError::NotInSnapshot)?;
        let content = Content::Directory {
            parent: root.parent().unwrap_or(root),
            name: DATA_DIRECTORY,
        };
        // Only this process writes to the snapshot, with system calls, which change the change time unless
        // that counts whole seconds. After a failure, the previous backup may be damaged.
        let metadata = tokio::fs::metadata(root).await;
        let skips = self.is_remembered && metadata.is_ok_and(|it| it.ctime_nsec() != 0);
        let repository = self.repository.clone().skipping_unchanged(skips);
        let stored = if self.context.is_scheduled {
            repository.back_up(content, &self.label).await
        } else {
            let expiry = self.expiry(backup);
            repository.back_up_making_room(content, expiry).await
        };
        stored.map_err(|error| explained(&self.access, error))?;
        let source = backup.group.host_path.as_deref().map_or(root, Path::new);
        self.warning = same_disk_warning(&self.access, source).await;
        Ok(())
    }

    async fn apply_retention(
        &mut self,
        backup: &AssignedBackup,
    ) -> Result<(), swarmr_restic::Error> {
        if self.is_remembered {
            if self.expiry(backup).expired(true).is_empty() {
                return Ok(());
            }
            let mut listed = self.repository.list().await?;
            listed.retain(|it| (Some(it.order), it.time) != (self.label.order, self.label.time));
            self.history.backups = listed;
        }
        let expiry = self.expiry(backup);
        let expired = expiry.expired(true);
        let applied = self.repository.apply_retention(expiry, backup.run.verify);
        match applied.await? {
            Some(postponed) => self.warning = Some(self.access.conceal(&postponed)),
            None => self.history.backups.retain(|it| !expired.contains(&it.id)),
        }
        Ok(())
    }

    fn expiry(&self, backup: &AssignedBackup) -> Expiry<'_> {
        Expiry {
            earlier: &self.history.backups,
            label: &self.label,
            retention: backup.retention,
            floor: self.context.cluster_policy.as_ref(),
            verified: self.context.verified_snapshot,
            before_failover: self.context.backup_before_failover,
            stack_snapshot: self.context.stack_snapshot_at,
        }
    }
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
