//! Retires the generations and spare trees that are no longer needed.
//!
//! A tree is deleted only if this node has a later state of the same data. Any other goes to the
//! trash: the state that no longer lists it may have been restored from a backup, or have given up a
//! volume of which this is the last copy.

use std::fs;
use std::io::{self, ErrorKind};

use swarmr_state::objects::volume::{BindCause, CopyRecord};
use tokio::time::sleep;

use super::store::{Generation, Store, obsolete};
use super::{DesiredReplicas, RETRY_MAX, ReplicaError, Volumes, on_blocking_thread};

impl Volumes {
    pub(super) async fn retire_replicas(
        &self,
        desired: &DesiredReplicas,
    ) -> Result<(), ReplicaError> {
        let retired = self.retire_trees(desired).await;
        self.replicas.garbage_added.notify_one();
        retired
    }

    async fn retire_trees(&self, desired: &DesiredReplicas) -> Result<(), ReplicaError> {
        let is_promoted = |volume: &String| desired.promotions.contains_key(volume);
        let mut kept = desired.kept.clone();
        kept.retain(|volume, _| !is_promoted(volume));
        let recycled = kept.clone();
        let recycle = move |store: &Store| {
            store.discard_incoming()?;
            let generations = store.generations()?;
            for (volume, recorded) in &recycled {
                store.recycle(&generations, volume, *recorded)?;
            }
            Ok((store.generations()?, store.spares()?))
        };
        let (generations, spares) = self.with_store(recycle).await?;
        // Spares go first, because the trash needs space for its manifests.
        for volume in spares.into_iter().filter(|it| !desired.receives(it)) {
            self.with_store(move |store| store.discard_spare(&volume))
                .await?;
        }
        for (volume, recorded) in &kept {
            for old in obsolete(&generations, volume, *recorded) {
                if !old.is_continued {
                    self.retire_tree(old.generation, volume).await?;
                }
            }
        }
        let is_wanted = |volume: &String| {
            kept.contains_key(volume) || is_promoted(volume) || desired.receives(volume)
        };
        // Oldest first, so that `volume undelete` takes the newest.
        for generation in generations.into_iter().rev() {
            for volume in generation.trees.keys().filter(|it| !is_wanted(it)) {
                self.retire_tree(&generation, volume).await?;
            }
            // The manifest of a promoted generation shows where its trees went.
            let is_needed = generation.trees.keys().any(is_wanted)
                || generation.manifest.volumes.keys().any(is_promoted);
            if !is_needed {
                self.with_store(move |store| store.discard_generation(&generation))
                    .await?;
            }
        }
        Ok(())
    }

    async fn retire_tree(&self, generation: &Generation, name: &str) -> Result<(), ReplicaError> {
        let (Some(tree), Some(settings)) = (
            generation.trees.get(name).cloned(),
            generation.manifest.volumes.get(name),
        ) else {
            return Ok(());
        };
        // If a promotion has left its tree behind, the volume has other content, such as a backup's.
        let was_abandoned = generation.manifest.promoted_for.is_some();
        if !was_abandoned && self.has_taken_over(name, settings.identity).await? {
            return self.with_store(move |store| store.discard(&tree)).await;
        }
        if !self.trash_replica(name, tree.clone(), settings).await? {
            return self.with_store(move |store| store.discard(&tree)).await;
        }
        tracing::info!(volume = name, "moved a replica to the deleted volumes");
        Ok(())
    }

    /// Returns whether a move or a failover has brought the volume itself to this node.
    async fn has_taken_over(
        &self,
        name: &str,
        identity: Option<u64>,
    ) -> Result<bool, ReplicaError> {
        let binding = self.assigned(name).and_then(|it| it.binding);
        let has_arrived = binding.is_some_and(|it| {
            it.node == self.node
                && it.recovery.is_none()
                && matches!(it.cause, BindCause::Move | BindCause::Failover)
        });
        if !has_arrived {
            return Ok(false);
        }
        let Some(volume) = self.runtime.inspect_volume(name).await? else {
            return Ok(false);
        };
        let record = self.update_record(&volume).await?;
        Ok(record.is_some_and(|it| {
            matches!(it.state, CopyRecord::Current { .. }) && Some(it.identity) == identity
        }))
    }

    /// Deletes the files of discarded trees. That can take long, so promotions do not wait for it.
    pub(super) async fn delete_replica_garbage(&self) {
        loop {
            self.replicas.garbage_added.notified().await;
            loop {
                match self.delete_discarded().await {
                    Ok(()) | Err(ReplicaError::NoDirectory) => break,
                    Err(error) => tracing::warn!(%error, "cannot delete an old replica"),
                }
                sleep(RETRY_MAX).await;
            }
        }
    }

    async fn delete_discarded(&self) -> Result<(), ReplicaError> {
        let garbage = self.with_store(Store::garbage).await?;
        let delete = move || {
            let mut result: io::Result<()> = Ok(());
            for directory in garbage {
                match fs::remove_dir_all(directory) {
                    Err(error) if error.kind() != ErrorKind::NotFound => result = Err(error),
                    _ => {}
                }
            }
            result
        };
        Ok(on_blocking_thread(delete).await?)
    }
}
