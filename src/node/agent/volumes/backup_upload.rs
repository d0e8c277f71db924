//! One attempt at a backup run: the snapshot, the uploads, and the maintenance of the repositories.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use swarmr_restic::{BackupLabel, Content, ErrorKind, Expiry, Position, Repository, StoredBackup};
use swarmr_spec::protection::Location;
use swarmr_state::objects::protection::{
    AssignedBackup, BackupContext, BackupOutcome, RepositoryAccess, SnapshotGroup,
};
use tokio_util::sync::CancellationToken;

use super::backup::DATA_DIRECTORY;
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
    earlier: Vec<StoredBackup>,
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
        // This comes first, so that containers are not paused for a backup that cannot be stored.
        let mut uploads = Vec::new();
        for access in &backup.repositories {
            uploads.push(Upload::open(access, backup, cancel).await?);
        }
        // A volume of the group that is not backed up takes no space, and cannot make the others fail.
        let group = SnapshotGroup {
            volumes: uploads.iter().map(|it| it.access.volume.clone()).collect(),
            ..backup.group.clone()
        };
        let taking = self.snapshot(&group, SnapshotUse::Backup, Duration::ZERO);
        let taken = cancel.run_until_cancelled(taking).await;
        let snapshot = taken.ok_or(BackupError::Cancelled)??;
        let mut included = Vec::new();
        for upload in &mut uploads {
            upload.describe(&snapshot, backup).await?;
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
}

impl Upload {
    /// Opens a repository that the leader has prepared. A node never creates one, so that a directory
    /// which only this node has cannot pass for the destination.
    async fn open(
        access: &RepositoryAccess,
        backup: &AssignedBackup,
        cancel: &CancellationToken,
    ) -> Result<Self, BackupError> {
        let repository = Repository::of_volume(&access.spec, &access.volume)?;
        let repository = repository.cancelled_by(cancel.clone());
        let remedy = match access.spec.location {
            Location::Path(_) => "mount the same shared file system at that path on every node",
            _ => {
                "if it was deleted, `swarmr backup destination update NAME --password-file FILE` \
                 creates it again"
            }
        };
        let earlier = repository
            .list()
            .await
            .map_err(|error| match error.kind() {
                ErrorKind::NoRepository => BackupError::NoRepository(error, remedy),
                _ => error.into(),
            })?;
        Ok(Self {
            access: access.clone(),
            context: backup
                .contexts
                .get(&access.volume)
                .cloned()
                .unwrap_or_default(),
            repository,
            earlier,
            label: BackupLabel::default(),
            was_emptied: false,
            warning: None,
        })
    }

    async fn describe(
        &mut self,
        snapshot: &Snapshot,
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
            .earlier
            .iter()
            .rfind(|it| it.identity.as_ref() == Some(&identity));
        let had_content = previous.is_some_and(|it| it.companions.is_some() && !it.is_empty);
        self.was_emptied = is_empty && (had_content || snapshot.had_content(volume));
        let context = &self.context;
        let label = BackupLabel {
            time: snapshot.taken_at(),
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
            is_routine: context.is_scheduled || context.by_operator,
            is_empty,
            is_restored: context.is_restored,
            is_bind_mount: backup.group.host_path.is_some(),
            ..BackupLabel::default()
        };
        self.label = label.after(&self.earlier);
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
        if self.context.is_scheduled {
            self.repository.back_up(content, &self.label).await?;
        } else {
            self.repository
                .back_up_making_room(content, self.expiry(backup))
                .await?;
        }
        let source = backup.group.host_path.as_deref().map_or(root, Path::new);
        self.warning = same_disk_warning(&self.access, source).await;
        Ok(())
    }

    fn expiry(&self, backup: &AssignedBackup) -> Expiry<'_> {
        Expiry {
            earlier: &self.earlier,
            label: &self.label,
            retention: backup.retention,
            floor: self.context.cluster_policy.as_ref(),
            verified: self.context.verified_snapshot,
            before_failover: self.context.backup_before_failover,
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

/// Checks each repository and applies its retention. Returns one outcome for each upload.
pub(super) async fn maintain(
    uploads: Vec<Upload>,
    backup: &AssignedBackup,
) -> Result<Vec<Result<BackupOutcome, BackupError>>, BackupError> {
    let verify = backup.run.verify;
    // An intact repository must keep the backups that match those of a damaged one.
    for upload in &uploads {
        if !upload.was_emptied {
            upload
                .repository
                .check(verify)
                .await
                .map_err(BackupError::Maintenance)?;
        }
    }
    let mut outcomes = Vec::new();
    for upload in uploads {
        if upload.was_emptied {
            outcomes.push(Err(SnapshotError::Empty(upload.access.volume).into()));
            continue;
        }
        let postponed = upload
            .repository
            .apply_retention(upload.expiry(backup), verify)
            .await;
        let postponed = postponed.map_err(BackupError::Maintenance)?;
        outcomes.push(Ok(BackupOutcome::Succeeded {
            snapshot_at: upload.label.time,
            verified: verify,
            warning: postponed
                .map(|text| upload.access.conceal(&text))
                .or(upload.warning),
        }));
    }
    Ok(outcomes)
}
