//! Finds the changes to a replica since the round that verified it: first in its metadata, and then in
//! its content.

use std::fmt;
use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use swarmr_protocol::volume::{ArchiveError, ArchiveMessage};
use swarmr_spec::Timestamp;
use swarmr_volume::TreeSize;
use tokio::time::timeout;

use super::store::{Generation, Store, promotable};
use super::{ReplicaError, Volumes};
use crate::volumes::archive::ManagerStream;
use crate::volumes::blocking;

/// The interval of the messages that keep a manager waiting for a check.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Damage {
    description: String,
    pub(super) tree: PathBuf,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.description)
    }
}

fn describe_change(volume: &str, expected: TreeSize, found: TreeSize) -> Option<String> {
    let files = expected.entries.saturating_sub(found.entries);
    let bytes = expected.bytes.saturating_sub(found.bytes);
    if files > 0 || bytes > 0 {
        return Some(format!(
            "{volume} has lost {files} of its files and {bytes} of its bytes since it was received"
        ));
    }
    let has_changed = expected.metadata.is_some() && expected.metadata != found.metadata;
    has_changed.then(|| format!("files of {volume} have changed since it was received"))
}

impl Volumes {
    /// Fails with `Verifying` if the content has not been read after `patience`.
    pub(super) async fn find_damage(
        &self,
        generation: &Generation,
        name: &str,
        patience: Duration,
    ) -> Result<Option<Damage>, ReplicaError> {
        let tree = generation.trees.get(name);
        let Some((tree, expected)) = tree.zip(generation.manifest.sizes.get(name)) else {
            return Ok(None);
        };
        let root = tree.clone();
        let found = blocking::run(move |_| swarmr_volume::tree_size(&root)).await?;
        let mut description = describe_change(name, *expected, found);
        if description.is_none()
            && let Some(damage) = self.verify_content(name, tree, patience).await?
        {
            self.replicas.holder.note_damage(name);
            description = Some(format!("{name} is damaged ({damage})"));
        }
        Ok(description.map(|description| Damage {
            description,
            tree: tree.clone(),
        }))
    }

    /// Checks that a failover could promote a snapshot, before that stops the tasks on the old copy.
    pub(in crate::volumes) async fn check_replica(
        &self,
        volumes: &[String],
        snapshot_at: Timestamp,
        manager: &ManagerStream,
    ) -> Result<(), ArchiveError> {
        let mut search = pin!(self.find_replica_problem(volumes, snapshot_at));
        loop {
            match timeout(PROGRESS_INTERVAL, &mut search).await {
                Ok(Ok(None)) => return Ok(()),
                Ok(Ok(Some(problem))) => return Err(ArchiveError::Conflict(problem)),
                Ok(Err(error)) => return Err(ArchiveError::Failed(error.to_string())),
                Err(_) => {}
            }
            let progress = ArchiveMessage::Progress { done: 0, total: 0 };
            manager.send(&progress).await?;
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
            if let Some(damage) = self.find_damage(&generation, name, Duration::MAX).await? {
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
