//! This node's parts of stack snapshots, which are entries of the trash.
//!
//! A part is a captured tree, or the content that a restore has replaced, and never changes. `retention`
//! decides when it is given up. A copy of its [`Entry`] keeps that from happening while it is read.

mod retention;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;

use swarmr_protocol::volume::ArchiveError;
use swarmr_runtime::RuntimeError;
use swarmr_state::objects::stack_snapshot::AssignedSnapshot;
use swarmr_volume::archive::Staged;

pub(super) use self::retention::Retention;
use super::archive::{ManagerStream, archive_error};
use super::space::{self, Shortage};
use super::trash::Entry;
use super::{Claim, Volumes, blocking};

/// Names one volume of a kept snapshot.
#[derive(Debug, Clone)]
pub(super) struct PartName {
    pub(super) snapshot: String,
    pub(super) volume: String,
}

impl Volumes {
    pub(super) fn assign_snapshots(&self, snapshots: &[AssignedSnapshot]) {
        if self.retention.lock().assign(snapshots) {
            self.sweep_due.notify_one();
        }
    }

    pub(super) async fn find_part(&self, name: &PartName) -> Result<Option<Entry>, RuntimeError> {
        let PartName { snapshot, volume } = name.clone();
        self.with_trash(move |trash| Ok(trash.part(&snapshot, &volume).cloned()))
            .await
    }

    /// A user can still purge or undelete a part that is being read, so a reader calls this again at its end.
    async fn require_part(&self, name: &PartName) -> Result<Entry, ArchiveError> {
        self.find_part(name).await?.ok_or_else(|| {
            ArchiveError::NotFound(format!(
                "snapshot {} no longer has volume {}; choose another snapshot",
                name.snapshot, name.volume
            ))
        })
    }

    /// Copies a part next to `root`, by reflink where the file system allows it.
    pub(super) async fn stage_part(
        &self,
        name: &PartName,
        root: PathBuf,
        claim: Arc<Claim>,
        manager: &ManagerStream,
    ) -> Result<Staged, ArchiveError> {
        let part = self.require_part(name).await?;
        let source = part.data();
        let staging = blocking::run(move |waiter| {
            let _claim = claim;
            let staged = Staged::create(&root)?;
            let directory = staged
                .directory(&root)
                .map_err(swarmr_volume::Error::Stream)?;
            let reserved = if swarmr_volume::shares_blocks(&source, &directory) {
                None
            } else {
                let bytes = swarmr_volume::disk_usage(&source, &mut || waiter.check())?;
                Some(space::reserve(&directory, bytes).map_err(swarmr_volume::Error::Stream)?)
            };
            let _reservation = match reserved.transpose() {
                Ok(reservation) => reservation,
                Err(shortage) => return Ok(Err(shortage)),
            };
            swarmr_volume::copy_durably(&source, &directory, &mut || waiter.check())?;
            Ok(Ok(staged))
        });
        let staged = manager.while_working(staging).await?;
        let staged = staged.map_err(archive_error)?;
        let staged = staged.map_err(|Shortage { needed, free }| {
            ArchiveError::Conflict(format!(
                "a copy of volume {} from the snapshot needs {} MiB, but only {} MiB are free; free some \
                 space",
                name.volume,
                needed.div_ceil(1 << 20),
                free >> 20
            ))
        })?;
        self.require_part(name).await?;
        drop(part);
        Ok(staged)
    }

    /// Sends a part as a tar archive.
    pub(super) async fn send_part(
        &self,
        name: &PartName,
        manager: &ManagerStream,
    ) -> Result<(), ArchiveError> {
        let part = self.require_part(name).await?;
        manager.synchronize(&[]).await?;
        self.send_archive(&name.volume, part.data(), None, manager)
            .await?;
        self.require_part(name).await.map(drop)
    }

    /// Deletes all parts of a volume whose data a user has deleted for good.
    pub(super) async fn purge_parts(&self, volume: String) -> Result<(), RuntimeError> {
        let retention = self.retention.clone();
        self.with_trash(move |trash| {
            let spare = retention.lock().spare_parts(trash);
            let mut parts = spare.iter().filter(|it| it.manifest.volume.name == volume);
            parts.try_for_each(|part| trash.remove(part))
        })
        .await?;
        self.trash_changed();
        Ok(())
    }
}
