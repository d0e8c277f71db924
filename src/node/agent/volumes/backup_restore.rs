//! The extraction of a restic backup into a volume's staging directory. `archive` does the rest of
//! the restore.

use std::path::{Path, PathBuf};
use std::time::Duration;

use swarmr_protocol::volume::{ArchiveError, ArchiveMessage};
use swarmr_restic::{Repository, StoredBackup};
use swarmr_state::objects::protection::RepositoryAccess;
use swarmr_volume::archive::Staged;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::archive::{ManagerStream, archive_error};
use super::backup::DATA_DIRECTORY;
use super::blocking;
use super::space::{self, Reservation, Shortage};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// A backup to restore.
pub(super) struct BackupSource {
    pub(super) repository: Box<RepositoryAccess>,
    pub(super) id: String,
}

impl BackupSource {
    /// Extracts the backup next to `root`, and reports the progress. Stops if the manager is gone.
    pub(super) async fn extract(
        &self,
        root: PathBuf,
        manager: &ManagerStream,
    ) -> Result<Staged, ArchiveError> {
        self.download(root, manager)
            .await
            .map_err(|error| match error {
                ArchiveError::Failed(text) => ArchiveError::Failed(self.repository.conceal(&text)),
                other => other,
            })
    }

    async fn download(
        &self,
        root: PathBuf,
        manager: &ManagerStream,
    ) -> Result<Staged, ArchiveError> {
        let cancel = CancellationToken::new();
        let repository = Repository::of_volume(&self.repository.spec, &self.repository.volume);
        let repository = repository.map_err(failed)?.cancelled_by(cancel.clone());
        let backups = repository.list().await.map_err(failed)?;
        let missing = || ArchiveError::NotFound(format!("no such backup: {}", self.id));
        let backup = backups.iter().find(|it| it.id == self.id);
        let backup = backup.ok_or_else(missing)?;
        let total = backup.size.unwrap_or(0);
        let (written, progress) = watch::channel(0);
        let reporting = async {
            loop {
                // restic also writes its cache, so the count can exceed the total.
                let done = (*progress.borrow()).min(backup.size.unwrap_or(u64::MAX));
                let message = ArchiveMessage::Progress { done, total };
                if manager.send(&message).await.is_err() {
                    return cancel.cancel();
                }
                if cancel.is_cancelled() {
                    return;
                }
                cancel.run_until_cancelled(sleep(PROGRESS_INTERVAL)).await;
            }
        };
        let staging = async {
            let _end_reports = cancel.clone().drop_guard();
            stage(&repository, backup, root, written).await
        };
        // Neither is dropped early: a message must be sent whole, and restic must have exited before
        // its files are removed.
        let (staged, ()) = tokio::join!(staging, reporting);
        staged
    }
}

async fn stage(
    repository: &Repository,
    backup: &StoredBackup,
    root: PathBuf,
    written: watch::Sender<u64>,
) -> Result<Staged, ArchiveError> {
    let tree = root.clone();
    let staged = blocking::run(move |_| Staged::create(&tree)).await;
    let staged = staged.map_err(archive_error)?;
    let directory = staged.directory(&root)?;
    let _reservation = reserve_space(&directory, backup.size.unwrap_or(0))?;
    let restored = repository.restore(backup, &directory, written).await;
    let restored = restored.map_err(failed).and_then(|()| {
        if directory.join(DATA_DIRECTORY).is_dir() {
            return Ok(());
        }
        Err(ArchiveError::Invalid(format!(
            "backup {} has no directory /{DATA_DIRECTORY}, so it is not the backup of a volume",
            backup.id
        )))
    });
    // Both flushing the files and removing them block.
    let adopted = blocking::run(move |_| match restored {
        Ok(()) => staged.adopt(DATA_DIRECTORY).map(Ok),
        Err(error) => Ok(Err(error)),
    });
    adopted.await.map_err(archive_error)?
}

/// Refuses a backup that cannot fit, because a full disk would harm the node's other tasks.
fn reserve_space(directory: &Path, size: u64) -> Result<Reservation, ArchiveError> {
    space::reserve(directory, size)?.map_err(|Shortage { needed, free }| {
        ArchiveError::Conflict(format!(
            "the backup needs {} MiB, but only {} MiB are free; free some space, or choose another \
             node with --node",
            needed.div_ceil(1 << 20),
            free >> 20
        ))
    })
}

fn failed(error: swarmr_restic::Error) -> ArchiveError {
    ArchiveError::Failed(error.to_string())
}
