//! Removes volumes, and keeps their data in the [`Trash`] until it is undeleted, purged or expires.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fs, future};

use swarmr_protocol::replica::ReplicatedVolume;
use swarmr_protocol::volume::{DeletionRequest, VolumeUser};
use swarmr_runtime::{EngineVolume, RuntimeError};
use swarmr_spec::Nanos;
use swarmr_spec::drill::is_drill_object;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::volume::{CopyRecord, DeletedVolume, DeletedVolumes, DeletionReason};
use swarmr_volume::archive::Staged;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::catalog::sizes;
use super::kept::PartName;
use super::trash::{Entry, Manifest, Trash};
use super::{Purpose, Volumes, data_directory};
use crate::node::activity::record_attempt;
use crate::node::disk::Disk;

/// Interval at which a trash that is not empty is checked for expired entries and a low disk.
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);
/// Time between two evictions, in which the file system accounts for the space that was freed.
const EVICTION_INTERVAL: Duration = Duration::from_millis(100);

/// What a sweep of the trash found.
enum Sweep {
    Empty,
    NothingDue,
    RemovedOne,
}

impl Volumes {
    /// Removes a volume, and sets its data aside. Succeeds if the volume does not exist.
    pub async fn remove(&self, name: &str) -> Result<(), RuntimeError> {
        self.remove_volume(name, self.keeps_deleted_data() && !is_drill_object(name))
            .await
    }

    pub async fn handle_deletion(&self, request: DeletionRequest) -> Result<(), RuntimeError> {
        match request {
            DeletionRequest::RemoveNow { name } => {
                self.remove_volume(&name, false).await?;
                self.purge_parts(name).await
            }
            DeletionRequest::Purge { id } => self.purge(id).await,
            DeletionRequest::Undelete { id, replace } => self.undelete(id, replace).await,
        }
    }

    pub(super) fn keeps_deleted_data(&self) -> bool {
        self.assigned
            .lock()
            .retention
            .is_some_and(|it| it > Nanos(0))
    }

    async fn remove_volume(&self, name: &str, keep_data: bool) -> Result<(), RuntimeError> {
        self.check_not_moving(name)?;
        let _claim = self.claim_for_writing(name).await?;
        self.remove_ended_containers(name).await?;
        let volume = self.runtime.inspect_volume(name).await?;
        let manifest = match &volume {
            Some(volume) if keep_data => {
                self.describe_for_trash(volume, DeletionReason::Removed)
                    .await?
            }
            _ => None,
        };
        let (Some(volume), Some(manifest)) = (volume, manifest) else {
            return self.runtime.remove_volume(name).await;
        };
        // Managers learn in one report that the volume is gone and that its data is kept.
        let _listing_guard = self.listing.lock().await;
        let root = volume.mountpoint.clone();
        let entry = self
            .with_trash(move |trash| move_to_trash(trash, manifest, &root))
            .await?;
        let removed = self.runtime.remove_volume(name).await;
        // A container has come to use the volume, or the engine has failed. If it removed the volume
        // nevertheless, the data stays in the trash.
        if let (Err(_), Some(entry)) = (&removed, entry) {
            self.with_trash(
                move |trash| match fs::rename(entry.data(), volume.mountpoint) {
                    Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                    renamed => renamed.and_then(|()| trash.remove(&entry)),
                },
            )
            .await?;
        }
        self.trash_changed();
        removed
    }

    /// Removes the containers of ended tasks that mount a volume, because the engine refuses to remove
    /// a volume that a container refers to. Fails if another container mounts it.
    async fn remove_ended_containers(&self, name: &str) -> Result<(), RuntimeError> {
        let users = self.users(name).await?;
        let has_ended = |user: &VolumeUser| {
            let record = user.task.and_then(|task| self.statuses.record_of(task));
            !user.running && record.is_some_and(|record| record.has_ended())
        };
        if let Some(user) = users.iter().find(|user| !has_ended(user)) {
            return Err(RuntimeError::Refused(format!(
                "volume {name} is in use by container {}; remove that or its service first",
                user.name
            )));
        }
        for user in &users {
            match self.logs.remove_container(&user.id).await {
                Ok(()) | Err(RuntimeError::NoSuchContainer(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the manifest for a volume's present content, or `None` if that is not worth keeping:
    /// it is empty, not in the engine's directory, or a moved or partial copy.
    async fn describe_for_trash(
        &self,
        volume: &EngineVolume,
        reason: DeletionReason,
    ) -> Result<Option<Manifest>, RuntimeError> {
        if !volume.is_plain() || matches!(volume.mountpoint.try_exists(), Ok(false)) {
            return Ok(None);
        }
        let root = data_directory(volume)?;
        // Data whose record cannot be read is kept.
        let record = self
            .update_record(volume)
            .await
            .ok()
            .flatten()
            .map(|it| it.state);
        let is_empty = swarmr_volume::is_empty(&root).unwrap_or(false);
        if is_empty || record.is_some_and(CopyRecord::is_disposable) {
            return Ok(None);
        }
        let is_outdated = record.is_some_and(CopyRecord::is_outdated);
        let reason = if is_outdated {
            DeletionReason::Outdated
        } else {
            reason
        };
        Ok(Some(self.manifest(volume, reason).await))
    }

    pub(super) async fn manifest(&self, volume: &EngineVolume, reason: DeletionReason) -> Manifest {
        let size = sizes(vec![Some(volume.mountpoint.clone())])
            .await
            .pop()
            .flatten();
        self.sized_manifest(volume, reason, size)
    }

    pub(super) fn sized_manifest(
        &self,
        volume: &EngineVolume,
        reason: DeletionReason,
        size: Option<u64>,
    ) -> Manifest {
        Manifest {
            volume: DeletedVolume {
                id: format!("{:012x}", rand::random::<u64>() >> 16),
                name: volume.name.clone(),
                namespace: self.assigned(&volume.name).map(|it| it.namespace),
                deleted_at: self.clock.now(),
                reason,
                size,
                bound_at: None,
            },
            labels: volume.labels.clone(),
            options: volume.options.clone(),
            is_anonymous: false,
            snapshot: None,
            is_snapshot_only: false,
            was_missing: false,
            successor: None,
        }
    }

    /// Makes content that is about to be replaced the volume's part of the snapshot `keep_as`, unless it
    /// has one. `deleted` is its manifest if it is kept as a deleted volume.
    async fn with_snapshot(
        &self,
        volume: &EngineVolume,
        deleted: Option<Manifest>,
        keep_as: Option<&str>,
    ) -> Result<Option<Manifest>, RuntimeError> {
        let Some(snapshot) = keep_as else {
            return Ok(deleted);
        };
        let name = PartName {
            snapshot: snapshot.to_owned(),
            volume: volume.name.clone(),
        };
        if self.find_part(&name).await?.is_some() {
            return Ok(deleted);
        }
        let is_snapshot_only = deleted.is_none();
        let manifest = match deleted {
            Some(manifest) => manifest,
            None => self.manifest(volume, DeletionReason::Replaced).await,
        };
        Ok(Some(Manifest {
            snapshot: Some(name.snapshot),
            is_snapshot_only,
            ..manifest
        }))
    }

    /// Replaces a volume's content with an extracted archive, and sets the previous content aside.
    pub(super) async fn replace_content(
        &self,
        volume: &EngineVolume,
        staged: Arc<Staged>,
        keep_as: Option<&str>,
    ) -> Result<(), RuntimeError> {
        let root = volume.mountpoint.clone();
        let manifest = if self.keeps_deleted_data() {
            self.describe_for_trash(volume, DeletionReason::Replaced)
                .await?
        } else {
            None
        };
        let Some(manifest) = self.with_snapshot(volume, manifest, keep_as).await? else {
            return run_blocking(move || staged.commit(&root).map_err(io::Error::other)).await;
        };
        self.with_trash(move |trash| {
            // Until the exchange, the entry has the new content.
            let interim = Manifest {
                snapshot: None,
                is_snapshot_only: false,
                ..manifest.clone()
            };
            let entry = trash.add_replacement(interim, &root, |data| staged.persist(data))?;
            trash.exchange(&entry, &root, Some(manifest))
        })
        .await?;
        self.trash_changed();
        Ok(())
    }

    /// Empties a volume that a move is about to overwrite, and sets its content aside.
    pub(super) async fn clear_outdated(&self, volume: &EngineVolume) -> Result<(), RuntimeError> {
        let _listing_guard = self.listing.lock().await;
        self.set_content_aside(volume).await
    }

    /// Like [`Self::clear_outdated`], for a caller that holds the lock on the listing.
    pub(super) async fn set_content_aside(
        &self,
        volume: &EngineVolume,
    ) -> Result<(), RuntimeError> {
        let manifest = self.manifest(volume, DeletionReason::Outdated).await;
        let root = volume.mountpoint.clone();
        self.with_trash(move |trash| {
            trash.add(manifest, |data| fs::rename(&root, data))?;
            fs::create_dir(&root)
        })
        .await?;
        self.trash_changed();
        Ok(())
    }

    /// Moves the directory of a replica to the trash. Returns `false` if the disk is too full even for
    /// that, in which case the caller must delete it.
    pub(super) async fn trash_replica(
        &self,
        name: &str,
        root: PathBuf,
        settings: &ReplicatedVolume,
    ) -> Result<bool, RuntimeError> {
        let replica = EngineVolume {
            mountpoint: root.clone(),
            labels: settings.labels.clone(),
            options: settings.options.clone(),
            ..EngineVolume::local(name)
        };
        let mut manifest = self.manifest(&replica, DeletionReason::Outdated).await;
        manifest.volume.namespace.clone_from(&settings.namespace);
        manifest.volume.bound_at = settings.bound_at;
        let entry = self
            .with_trash(move |trash| move_to_trash(trash, manifest, &root))
            .await?;
        self.trash_changed();
        Ok(entry.is_some())
    }

    async fn undelete(&self, id: String, replace: bool) -> Result<(), RuntimeError> {
        let entry = self.find_entry(id).await?;
        let manifest = &entry.manifest;
        let name = manifest.volume.name.as_str();
        self.check_not_moving(name)?;
        let _claim = self.claim_for_writing(name).await?;
        // A task that waits for the volume must not start between its creation and the exchange.
        let _hold = self.claims.claim(name, Purpose::HoldTasks)?;
        self.bring_back(&entry, replace, None).await
    }

    /// Moves deleted data back into its volume, which the caller has claimed and holds.
    pub(super) async fn bring_back(
        &self,
        entry: &Entry,
        replace: bool,
        keep_as: Option<&str>,
    ) -> Result<(), RuntimeError> {
        let manifest = &entry.manifest;
        let name = manifest.volume.name.as_str();
        let id = manifest.volume.id.clone();
        self.check_unused(name).await?;

        let _listing_guard = self.listing.lock().await;
        let desired = EngineVolume {
            labels: manifest.labels.clone(),
            options: manifest.options.clone(),
            ..EngineVolume::local(name)
        };
        let volume = self.runtime.create_volume(&desired).await?;
        if volume.is_plain() && matches!(volume.mountpoint.try_exists(), Ok(false)) {
            // The daemon was killed in the middle of the removal.
            let root = volume.mountpoint.clone();
            run_blocking(move || fs::create_dir(root)).await?;
        }
        let root = data_directory(&volume)?;
        let present = self
            .describe_for_trash(&volume, DeletionReason::Replaced)
            .await?;
        if present.is_some() && !replace {
            return Err(RuntimeError::Refused(format!(
                "volume {name} exists and is not empty; use --force to set its content aside"
            )));
        }
        let present = self.with_snapshot(&volume, present, keep_as).await?;
        self.with_trash(move |trash| {
            let entry = trash.find(&id).cloned().ok_or_else(|| no_such_entry(&id))?;
            trash.exchange(&entry, &root, present)
        })
        .await?;
        self.trash_changed();
        Ok(self.reset_record(&volume).await?)
    }

    /// Exchanges a volume's content with the part that a restore has made of its previous one, if there is
    /// such a part. The caller has claimed and holds the volume.
    pub(super) async fn swap_back(&self, replaced: &PartName) -> Result<(), RuntimeError> {
        let name = replaced.volume.as_str();
        let Some(part) = self.find_part(replaced).await? else {
            return Ok(());
        };
        let Some(volume) = self.runtime.inspect_volume(name).await? else {
            return Ok(());
        };
        self.check_unused(name).await?;
        let _listing_guard = self.listing.lock().await;
        let root = data_directory(&volume)?;
        let present = self
            .describe_for_trash(&volume, DeletionReason::Replaced)
            .await?;
        // As part of a snapshot that nobody records, it stops being `replaced` with the exchange itself.
        let unrecorded = format!("{:012x}", rand::random::<u64>() >> 16);
        let present = self
            .with_snapshot(&volume, present, Some(&unrecorded))
            .await?;
        let was_missing = part.manifest.was_missing;
        self.with_trash(move |trash| trash.exchange(&part, &root, present))
            .await?;
        self.trash_changed();
        if was_missing {
            // Tasks that wait for the volume must not start on an empty one.
            self.remove_ended_containers(name).await?;
            self.runtime.remove_volume(name).await?;
        }
        Ok(())
    }

    pub(super) async fn find_entry(&self, id: String) -> Result<Entry, RuntimeError> {
        self.with_trash(move |trash| trash.find(&id).cloned().ok_or_else(|| no_such_entry(&id)))
            .await
    }

    /// Deletes an entry with its files. Succeeds if it does not exist.
    async fn purge(&self, id: String) -> Result<(), RuntimeError> {
        let purged = self.with_trash(move |trash| match trash.find(&id).cloned() {
            Some(entry) => trash.remove(&entry).map(|()| Some(entry.manifest.volume)),
            None => Ok(None),
        });
        let purged = purged.await?;
        if let Some(removed) = purged.filter(|it| it.reason == DeletionReason::Removed)
            && self.runtime.inspect_volume(&removed.name).await?.is_none()
        {
            self.purge_parts(removed.name).await?;
        }
        self.report_changed.notify_one();
        self.delete_garbage().await
    }

    pub(super) async fn deleted_volumes(&self) -> Result<DeletedVolumes, RuntimeError> {
        self.with_trash(|trash| Ok(trash.report())).await
    }

    /// Purges the entries whose retention has passed, and the oldest ones while the disk is low.
    pub(crate) async fn expire_deleted(
        self: Arc<Self>,
        node_description: watch::Sender<NodeDescription>,
    ) {
        let sweeping = async {
            let mut is_first = true;
            loop {
                // A clock that has jumped ahead must not shorten the retention.
                let is_clock_wrong = node_description.borrow().condition.clock_ahead.is_some();
                let mut failure = None;
                let sweep = self.sweep(is_clock_wrong).await;
                if sweep.is_ok() && std::mem::take(&mut is_first) {
                    // A process that was killed may have left some.
                    self.discard_unfinished_captures().await;
                }
                let delay = match sweep {
                    Ok(Sweep::Empty) => None,
                    Ok(Sweep::RemovedOne) => Some(EVICTION_INTERVAL),
                    Ok(Sweep::NothingDue) | Err(RuntimeError::Unavailable(_)) => {
                        Some(SWEEP_INTERVAL)
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot purge deleted volumes");
                        failure = Some(error.to_string());
                        Some(SWEEP_INTERVAL * 30)
                    }
                };
                record_attempt(
                    &node_description,
                    "purging deleted volumes",
                    failure.as_deref(),
                );
                let timer = async {
                    match delay {
                        Some(delay) => sleep(delay).await,
                        None => future::pending().await,
                    }
                };
                tokio::select! {
                    () = self.sweep_due.notified() => {}
                    () = timer => {}
                }
            }
        };
        self.stop.run_until_cancelled(sweeping).await;
    }

    async fn sweep(&self, is_clock_wrong: bool) -> Result<Sweep, RuntimeError> {
        self.delete_garbage().await?;
        let retention = self.assigned.lock().retention.filter(|_| !is_clock_wrong);
        let now = self.clock.now();
        let snapshots = self.retention.clone();
        let sweep = self.with_trash(move |trash| {
            if trash.entries().is_empty() {
                return Ok(Sweep::Empty);
            }
            let expired_until = retention.map(|it| now + Nanos(-it.0));
            let due = snapshots
                .lock()
                .next_due(trash, Instant::now(), expired_until);
            if let Some(part) = due {
                return trash.release_part(&part).map(|()| Sweep::RemovedOne);
            }
            let oldest = trash.deleted().find(|it| !snapshots.lock().is_in_use(it));
            let Some(oldest) = oldest.cloned() else {
                return Ok(Sweep::NothingDue);
            };
            let volume = &oldest.manifest.volume;
            let has_expired = retention.is_some_and(|it| now - volume.deleted_at >= it);
            if !has_expired && !Disk::of(&oldest.data()).is_some_and(Disk::is_low) {
                return Ok(Sweep::NothingDue);
            }
            if has_expired {
                trash.expire(&oldest)?;
            } else {
                trash.remove(&oldest)?;
                trash.record_eviction(volume.clone());
            }
            Ok(Sweep::RemovedOne)
        });
        let sweep = sweep.await?;
        if matches!(sweep, Sweep::RemovedOne) {
            self.report_changed.notify_one();
            self.delete_garbage().await?;
        }
        Ok(sweep)
    }

    pub(super) async fn delete_garbage(&self) -> Result<(), RuntimeError> {
        // A sweep must not evict more while the space of a purged entry is still being freed.
        let _deleting = self.deleting.lock().await;
        let garbage: Vec<PathBuf> = self.with_trash(|trash| Ok(trash.take_garbage())).await?;
        if garbage.is_empty() {
            return Ok(());
        }
        run_blocking(move || {
            let results = garbage
                .iter()
                .map(|directory| match fs::remove_dir_all(directory) {
                    Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                    removed => removed,
                });
            results.collect::<Vec<_>>().into_iter().collect()
        })
        .await
    }

    pub(super) fn trash_changed(&self) {
        self.report_changed.notify_one();
        self.sweep_due.notify_one();
    }

    /// Runs `work` on a blocking thread, with exclusive access to the trash.
    pub(super) async fn with_trash<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Trash) -> io::Result<T> + Send + 'static,
    ) -> Result<T, RuntimeError> {
        let open = || async {
            let directory = self.runtime.volumes_directory().await.ok_or_else(|| {
                RuntimeError::Unavailable("the engine's directory of volumes is unknown".to_owned())
            })?;
            self.directory.get_or_init(|| directory.clone());
            let trash = run_blocking(move || Trash::open(directory)).await?;
            Ok::<_, RuntimeError>(Arc::new(tokio::sync::Mutex::new(trash)))
        };
        let mut trash = self
            .trash
            .get_or_try_init(open)
            .await?
            .clone()
            .lock_owned()
            .await;
        run_blocking(move || work(&mut trash)).await
    }
}

/// Moves `root` to the trash. Returns `None` if the disk is too full even for that, in which case the
/// data counts as evicted: a removal must always be able to free space.
pub(super) fn move_to_trash(
    trash: &mut Trash,
    manifest: Manifest,
    root: &Path,
) -> io::Result<Option<Entry>> {
    match trash.add(manifest.clone(), |data| fs::rename(root, data)) {
        Err(error) if error.kind() == ErrorKind::StorageFull => {
            trash.record_eviction(manifest.volume);
            Ok(None)
        }
        added => added.map(Some),
    }
}

fn no_such_entry(id: &str) -> io::Error {
    io::Error::new(
        ErrorKind::NotFound,
        format!("the deleted volume {id} has been purged or undeleted"),
    )
}

pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, RuntimeError> {
    let result = spawn_blocking(work)
        .await
        .unwrap_or_else(|error| Err(io::Error::other(error)));
    result.map_err(|error| RuntimeError::Refused(error.to_string()))
}
