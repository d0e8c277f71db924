//! The trees for backups between two uses.
//!
//! After an upload, a tree is a cache: the next snapshot only has to update it, and it is deleted when its
//! space is needed. From a stack's capture until the first attempt to upload it, it is not.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::Timestamp;
use swarmr_state::objects::protection::SnapshotGroup;

use super::{Capture, Snapshot, SnapshotUse, TreeKey};
use crate::volumes::{Volumes, space};

/// A volume's part of a stack's snapshot. A later snapshot of the tree has another time.
#[derive(Debug, Clone)]
pub(super) struct Handover {
    id: String,
    taken_at: Timestamp,
}

fn key(volume: &str) -> TreeKey {
    TreeKey {
        usage: SnapshotUse::Backup,
        volume: volume.to_owned(),
    }
}

impl Volumes {
    /// Leaves a snapshot of the trees for backups to the run that names `id`.
    pub(in crate::volumes) fn hand_over_snapshot(&self, id: &str, snapshot: &Snapshot) {
        let handover = Handover {
            id: id.to_owned(),
            taken_at: snapshot.taken_at(),
        };
        let mut handovers = self.snapshots.handovers.lock();
        for (origin, paths) in snapshot.capture.origins.iter().zip(&snapshot.paths) {
            handovers.insert(origin.volume.name.clone(), handover.clone());
            if let Some(directory) = paths.root.parent() {
                space::remove_cache(directory);
            }
        }
    }

    /// Returns a group's part of the snapshot `id`, if the trees still hold it and the volumes have not been
    /// replaced since.
    pub(in crate::volumes) async fn handed_over(
        &self,
        group: &SnapshotGroup,
        id: &str,
    ) -> Option<Snapshot> {
        let mut trees = Vec::new();
        for name in BTreeSet::from_iter(&group.volumes) {
            trees.push(self.snapshots.tree(key(name)).read_owned().await);
        }
        let sources = self.claim_sources(group, SnapshotUse::Backup).await.ok()?;
        for (tree, origin) in trees.iter().zip(&sources.origins) {
            let capture = tree.capture.as_ref()?;
            let handovers = self.snapshots.handovers.lock();
            let handover = handovers.get(&origin.volume.name)?;
            let is_same = handover.id == id && handover.taken_at == capture.taken_at;
            if !is_same || !capture.origins.contains(origin) {
                return None;
            }
        }
        let capture = Capture {
            origins: sources.origins,
            ..trees.first()?.capture.clone()?
        };
        Some(Snapshot {
            capture,
            paths: sources.paths,
            trees,
            _claims: sources.claims,
        })
    }

    /// Makes the next attempt take a new snapshot of a volume.
    pub(in crate::volumes) fn forget_handover(&self, volume: &str) {
        self.snapshots.handovers.lock().remove(volume);
    }

    /// Deletes the trees of all volumes but `backed_up`, and makes caches of those that are `released`.
    pub(in crate::volumes) async fn release_backup_trees(
        &self,
        backed_up: &BTreeSet<String>,
        released: &[String],
    ) {
        self.snapshots
            .handovers
            .lock()
            .retain(|volume, _| backed_up.contains(volume));
        self.discard_snapshots(SnapshotUse::Backup, backed_up).await;
        for (volume, directory) in self.trees_on_disk(SnapshotUse::Backup).await {
            if !released.contains(&volume) || !backed_up.contains(&volume) {
                continue;
            }
            let tree = Arc::downgrade(&self.snapshots.tree(key(&volume)));
            let path = directory.clone();
            let evict = move || {
                if let Some(Ok(mut tree)) = tree.upgrade().map(|it| it.try_write_owned()) {
                    tree.discard(&path);
                }
            };
            space::add_cache(directory, Arc::new(evict));
        }
    }
}
