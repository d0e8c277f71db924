//! Finds the changes to a replica since the round that verified it, without reading its files.

use std::fmt;
use std::path::PathBuf;

use swarmr_protocol::volume::ArchiveError;
use swarmr_spec::Timestamp;

use super::store::{Generation, Store, promotable};
use super::{ReplicaError, Volumes};
use crate::volumes::blocking;

#[derive(Debug)]
pub(super) struct Damage {
    volume: String,
    lost_files: u64,
    lost_bytes: u64,
    pub(super) tree: PathBuf,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let volume = &self.volume;
        match (self.lost_files, self.lost_bytes) {
            (0, 0) => write!(f, "files of {volume} have changed since it was received"),
            (files, bytes) => write!(
                f,
                "{volume} has lost {files} of its files and {bytes} of its bytes since it was received"
            ),
        }
    }
}

pub(super) async fn find_damage(
    generation: &Generation,
    name: &str,
) -> Result<Option<Damage>, ReplicaError> {
    let tree = generation.trees.get(name);
    let Some((tree, expected)) = tree.zip(generation.manifest.sizes.get(name)) else {
        return Ok(None);
    };
    let root = tree.clone();
    let found = blocking::run(move |_| swarmr_volume::tree_size(&root)).await?;
    let damage = Damage {
        volume: name.to_owned(),
        lost_files: expected.entries.saturating_sub(found.entries),
        lost_bytes: expected.bytes.saturating_sub(found.bytes),
        tree: tree.clone(),
    };
    let has_changed = expected.metadata.is_some() && expected.metadata != found.metadata;
    Ok((damage.lost_files > 0 || damage.lost_bytes > 0 || has_changed).then_some(damage))
}

impl Volumes {
    /// Checks that a failover could promote a snapshot, before that stops the tasks on the old copy.
    pub(in crate::volumes) async fn check_replica(
        &self,
        volumes: &[String],
        snapshot_at: Timestamp,
    ) -> Result<(), ArchiveError> {
        match self.find_replica_problem(volumes, snapshot_at).await {
            Ok(None) => Ok(()),
            Ok(Some(problem)) => Err(ArchiveError::Conflict(problem)),
            Err(error) => Err(ArchiveError::Failed(error.to_string())),
        }
    }

    async fn find_replica_problem(
        &self,
        volumes: &[String],
        snapshot_at: Timestamp,
    ) -> Result<Option<String>, ReplicaError> {
        let Some(generation) = self.newest_generation(volumes, snapshot_at).await? else {
            return Ok(Some(format!("the snapshot of {snapshot_at} is gone")));
        };
        for name in volumes {
            if let Some(damage) = find_damage(&generation, name).await? {
                // A round may have added a generation meanwhile, and recycled this tree.
                let newest = self.newest_generation(volumes, snapshot_at).await?;
                let is_newest = newest.is_some_and(|newest| newest.trees == generation.trees);
                let tree = damage.tree.display();
                return Ok(
                    is_newest.then(|| format!("{damage}. The remaining files are in {tree}"))
                );
            }
        }
        Ok(None)
    }

    async fn newest_generation(
        &self,
        volumes: &[String],
        snapshot_at: Timestamp,
    ) -> Result<Option<Generation>, ReplicaError> {
        let names = volumes.to_vec();
        let load = move |store: &Store| store.generations_of(&names);
        let generations = self.with_store(load).await?;
        let complete = generations.iter().filter(|it| it.covers(volumes));
        Ok(promotable(complete, snapshot_at).cloned())
    }
}
