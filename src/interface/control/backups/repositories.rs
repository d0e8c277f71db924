//! The creation and listing of a destination's repositories.

use std::time::Duration;

use swarmr_restic::{ErrorKind, Repository, StoredBackup};
use swarmr_spec::protection::DestinationSpec;
use swarmr_state::State;
use swarmr_state::objects::protection::RepositoryAccess;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::BackupError;

/// Limits the restic processes of API requests. Each takes a core and 60 MiB to derive its key.
static REQUESTS: Semaphore = Semaphore::const_new(4);
const QUEUE_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) async fn admit_request() -> Result<SemaphorePermit<'static>, BackupError> {
    match timeout(QUEUE_TIMEOUT, REQUESTS.acquire()).await {
        Ok(Ok(permit)) => Ok(permit),
        _ => Err(BackupError::Busy),
    }
}

/// Opens the repository of the cluster's state, or creates it. Nothing else does, so a missing one
/// later shows that the destination is not mounted or was deleted. Returns its backups.
pub async fn test_destination(spec: &DestinationSpec) -> Result<Vec<StoredBackup>, BackupError> {
    let _permit = admit_request().await?;
    let repository = Repository::of_cluster(spec)?;
    match repository.list().await {
        Err(error) if error.kind() == ErrorKind::NoRepository => {
            Ok(repository.init().await.map(|()| Vec::new())?)
        }
        listed => Ok(listed?),
    }
}

/// Returns whether the last of a location's backups of a state is another cluster's. That includes the
/// cluster that this one was restored from.
pub fn belongs_to_another_cluster(state: &State, backups: &[StoredBackup]) -> bool {
    let owner = backups.iter().rev().find_map(StoredBackup::timeline);
    owner.is_some() && owner != state.timeline()
}

/// Returns the backups of a volume, or else those of the cluster's state, oldest first.
pub async fn list(
    spec: &DestinationSpec,
    volume: Option<&str>,
) -> Result<Vec<StoredBackup>, BackupError> {
    let _permit = admit_request().await?;
    let repository = match volume {
        Some(volume) => Repository::of_volume(spec, volume)?,
        None => Repository::of_cluster(spec)?,
    };
    match repository.list().await {
        Err(error) if error.kind() == ErrorKind::NoRepository => {
            open_cluster_repository(spec).await?;
            Ok(Vec::new())
        }
        listed => Ok(listed?),
    }
}

pub(super) async fn open_cluster_repository(
    spec: &DestinationSpec,
) -> Result<Repository, BackupError> {
    let repository = Repository::of_cluster(spec)?;
    match repository.open().await {
        Ok(()) => Ok(repository),
        Err(error) if error.kind() == ErrorKind::NoRepository => {
            Err(BackupError::NoRepository(error))
        }
        Err(error) => Err(error.into()),
    }
}

/// Makes sure that a volume's repository exists, and that the password of `access` opens it as well
/// as that of `destination`.
pub(super) async fn prepare(
    destination: &DestinationSpec,
    access: &RepositoryAccess,
) -> Result<(), BackupError> {
    let as_node = Repository::of_volume(&access.spec, &access.volume)?;
    let Err(error) = as_node.open().await else {
        return Ok(());
    };
    let repository = Repository::of_volume(destination, &access.volume)?;
    match error.kind() {
        ErrorKind::NoRepository => {
            open_cluster_repository(destination).await?;
            repository.init().await?;
        }
        ErrorKind::WrongPassword => {}
        _ => return Err(error.into()),
    }
    Ok(repository.add_key(&access.spec).await?)
}
