//! Stores each copy's [`StoredRecord`], and checks it before a task starts on the copy or a move
//! overwrites it.
//!
//! The record is a file beside the volume's data directory, so the engine deletes it with the volume.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use swarmr_os::file::{PRIVATE, write_atomically};
use swarmr_runtime::{EngineVolume, RuntimeError};
use swarmr_spec::container::Mount;
use swarmr_spec::{Nanos, NodeId};
use swarmr_state::objects::volume::{AssignedVolume, CopyRecord, NodeVolume, StoredRecord};
use tokio::task::spawn_blocking;

use super::Volumes;

const FILE_NAME: &str = "swarmr.json";

/// Why a copy cannot be used or overwritten now. Most variants hold the volume's name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CopyError {
    #[error("waiting for a backup or restore of volume {0}")]
    Held(String),
    #[error(
        "volume {0} has disappeared from this node: the alert volume-lost shows how to recover it"
    )]
    Missing(String),
    #[error(
        "volume {0} has disappeared from this node, and another volume has taken its name: accept that with \
         `swarmr volume bind {0} NODE`"
    )]
    Recreated(String),
    #[error(
        "this node's copy of volume {0} is incomplete: select the copy to use with `swarmr volume bind {0} NODE`"
    )]
    Incomplete(String),
    #[error(
        "this node's copy of volume {0} may be outdated: select the copy to use with `swarmr volume bind {0} NODE`"
    )]
    Outdated(String),
    #[error(
        "the node of volume {0} has gone back in time, so its later replica is kept: use that with `swarmr volume \
         failover --force {0}`, or keep the node's copy with `swarmr volume bind {0} NODE`"
    )]
    BehindReplica(String),
    #[error(
        "its copy of volume {0} may hold data that no other copy has, so it is not overwritten"
    )]
    NotDisposable(String),
    #[error("waiting for the replica of volume {0} to be promoted")]
    Promoting(String),
    #[error("cannot promote the replica of volume {volume}: {reason}")]
    NotPromoted { volume: String, reason: String },
    #[error("cannot use the record {}: {error}", path.display())]
    Record { path: PathBuf, error: io::Error },
    #[error(transparent)]
    Engine(#[from] RuntimeError),
}

impl From<CopyError> for RuntimeError {
    fn from(error: CopyError) -> Self {
        match error {
            CopyError::Engine(error) => error,
            other => Self::Refused(other.to_string()),
        }
    }
}

/// The volumes of the node's newest assignment.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct AssignedVolumes {
    /// How long deleted data is kept. `None` if the cluster's format level includes neither that nor
    /// records.
    pub(super) retention: Option<Nanos>,
    by_name: BTreeMap<String, AssignedVolume>,
}

impl AssignedVolumes {
    pub(super) fn owners(&self) -> impl Iterator<Item = (String, String)> {
        self.by_name
            .values()
            .filter_map(|volume| Some((volume.name.clone(), volume.owner.clone()?)))
    }

    /// Returns the volumes that have failed over to `node`, and whose promotion the state awaits.
    pub(super) fn promotions(&self, node: NodeId) -> BTreeMap<String, AssignedVolume> {
        self.by_name
            .iter()
            .filter(|(_, volume)| volume.pending_promotion(node, None).is_some())
            .map(|(name, volume)| (name.clone(), volume.clone()))
            .collect()
    }
}

impl Volumes {
    /// Stores the volumes of a new assignment, and triggers an update of their records.
    pub(crate) fn assign_copies(&self, retention: Option<Nanos>, volumes: &[AssignedVolume]) {
        let next = AssignedVolumes {
            retention,
            by_name: volumes
                .iter()
                .map(|it| (it.name.clone(), it.clone()))
                .collect(),
        };
        let mut assigned = self.assigned.lock();
        if *assigned != next {
            *assigned = next;
            self.report_changed.notify_one();
        }
    }

    /// Returns the names of this node's copies of bound volumes and of claims.
    pub fn assigned_names(&self) -> BTreeSet<String> {
        self.assigned.lock().by_name.keys().cloned().collect()
    }

    pub(super) fn assigned(&self, name: &str) -> Option<AssignedVolume> {
        self.assigned.lock().by_name.get(name).cloned()
    }

    /// Checks that a container with these mounts may be created now. The error is the reason to wait.
    pub(crate) async fn check_mounts(&self, mounts: &[Mount]) -> Result<(), CopyError> {
        for mount in mounts.iter().filter(|mount| mount.is_named_volume()) {
            self.check_mount(mount).await?;
        }
        Ok(())
    }

    async fn check_mount(&self, mount: &Mount) -> Result<(), CopyError> {
        let name = mount.source.clone();
        if self.claims.holds_tasks(&name) {
            return Err(CopyError::Held(name));
        }
        self.check_promoted(&name).await?;
        let Some(assigned) = self.assigned(&name) else {
            return Ok(());
        };
        let Some(volume) = self.runtime.inspect_volume(&name).await? else {
            if assigned.must_exist_on(self.node) {
                // The engine would create an empty volume in its place.
                return Err(CopyError::Missing(name));
            }
            return Ok(());
        };
        let record = self.update_record(&volume).await?;
        if assigned.is_recreated(self.node, record) {
            return Err(CopyError::Recreated(name));
        }
        let Some(StoredRecord { state, .. }) = record else {
            return Ok(());
        };
        let is_usable = match &assigned.binding {
            Some(binding) if binding.node == self.node => state.is_usable_with(binding),
            Some(_) if assigned.is_outdated && mount.pin() != Some(false) => false,
            _ => state != CopyRecord::Partial,
        };
        match state {
            _ if is_usable => Ok(()),
            CopyRecord::Partial => Err(CopyError::Incomplete(name)),
            _ => Err(CopyError::Outdated(name)),
        }
    }

    /// Checks that the copy which a move is about to send has the volume's latest data. A restored
    /// manager can start a move before this node has reported otherwise.
    pub(super) async fn check_source(&self, volume: &EngineVolume) -> Result<(), CopyError> {
        let record = self.update_record(volume).await?;
        let Some(assigned) = self.assigned(&volume.name) else {
            return Ok(());
        };
        if assigned.is_recreated(self.node, record) {
            return Err(CopyError::Recreated(assigned.name));
        }
        match record.zip(assigned.binding) {
            Some((record, binding)) if !record.state.is_usable_with(&binding) => {
                Err(CopyError::Outdated(assigned.name))
            }
            _ => Ok(()),
        }
    }

    /// Brings a copy's record up to date with the assignment, and returns it.
    pub(super) async fn update_record(
        &self,
        volume: &EngineVolume,
    ) -> Result<Option<StoredRecord>, CopyError> {
        let _recording = self.recording.lock().await;
        let Some(path) = self.record_path(volume) else {
            return Ok(None);
        };
        let stored = access(&path, read).await?;
        let assigned = self.assigned(&volume.name);
        let Some(assigned) = assigned.filter(|it| !it.is_recreated(self.node, stored)) else {
            return Ok(stored);
        };
        let present = stored.map(|it| it.state);
        let Some(state) = assigned
            .next_record(self.node, present)
            .filter(|it| Some(*it) != present)
        else {
            return Ok(stored);
        };
        let bound = assigned.identity().filter(|_| !state.is_outdated());
        let identity = match bound.or(stored.map(|it| it.identity)) {
            // The copy's backups continue their lineage.
            None => {
                access(&path, |path| {
                    Ok(super::snapshot::stored_unbound_identity(path))
                })
                .await?
            }
            known => known,
        };
        match self.store(&path, state, identity).await {
            Ok(record) => Ok(Some(record)),
            // A full disk must not keep tasks from starting, or data from being moved off it. The
            // stored record is safe to keep unless it would allow overwriting the copy.
            Err(error) if !present.is_some_and(CopyRecord::is_disposable) => {
                tracing::warn!(%error, "cannot update a volume's record");
                Ok(stored)
            }
            Err(error) => Err(error),
        }
    }

    /// Updates the record of a volume, and adds it to the volume's description.
    pub(super) async fn add_record(&self, volume: &EngineVolume, described: &mut NodeVolume) {
        let record = match self.update_record(volume).await {
            Ok(record) => record,
            Err(error) => return tracing::warn!(%error, "cannot report a volume's record"),
        };
        described.record = record.map(|it| it.state);
        described.identity = record.map(|it| it.identity);
        described.recorded_at = record.map(|it| it.since);
        let assigned = self.assigned(&volume.name);
        described.is_recreated = assigned.is_some_and(|it| it.is_recreated(self.node, record));
    }

    /// Marks a copy as incomplete before a move writes to it. Fails if it may hold data that no other
    /// copy has.
    pub(super) async fn begin_overwrite(&self, volume: &EngineVolume) -> Result<(), CopyError> {
        let (Some(assigned), Some(path)) = (self.assigned(&volume.name), self.record_path(volume))
        else {
            return Ok(());
        };
        let record = self.update_record(volume).await?;
        let is_empty = swarmr_volume::is_empty(&volume.mountpoint).unwrap_or(false);
        if !assigned.is_outdated || !(is_empty || record.is_some_and(|it| it.state.is_disposable()))
        {
            return Err(CopyError::NotDisposable(volume.name.clone()));
        }
        if record.is_some_and(|it| it.state == CopyRecord::Partial) {
            return Ok(());
        }
        // The data that was moved from here has since been released or deleted, so this may be all
        // that is left of it.
        let is_other_volume = record
            .zip(assigned.identity())
            .is_some_and(|(old, new)| old.identity != new);
        if is_other_volume && !is_empty && self.keeps_deleted_data() {
            self.clear_outdated(volume).await?;
        }
        let _recording = self.recording.lock().await;
        self.store(&path, CopyRecord::Partial, assigned.identity())
            .await?;
        self.report_changed.notify_one();
        Ok(())
    }

    /// Replaces the record of a copy whose content a user has replaced.
    pub(super) async fn reset_record(&self, volume: &EngineVolume) -> Result<(), CopyError> {
        let _recording = self.recording.lock().await;
        let Some(path) = self.record_path(volume) else {
            return Ok(());
        };
        let assigned = self.assigned(&volume.name);
        if let Some(state) = assigned
            .as_ref()
            .and_then(|it| it.restored_record(self.node))
        {
            let stored = access(&path, read).await.ok().flatten();
            let identity = assigned
                .and_then(|it| it.identity())
                .or(stored.map(|it| it.identity));
            self.store(&path, state, identity).await?;
        } else {
            access(&path, remove).await?;
        }
        self.report_changed.notify_one();
        Ok(())
    }

    /// Replaces the record of a copy that is being promoted.
    pub(super) async fn write_record(
        &self,
        volume: &EngineVolume,
        state: CopyRecord,
        identity: Option<u64>,
    ) -> Result<(), CopyError> {
        let _recording = self.recording.lock().await;
        let path = self.record_path(volume).ok_or_else(|| CopyError::Record {
            path: volume.mountpoint.clone(),
            error: io::Error::other("the engine does not keep the volume in a `_data` directory"),
        })?;
        self.store(&path, state, identity).await?;
        self.report_changed.notify_one();
        Ok(())
    }

    /// Writes a record. Without an `identity`, the copy gets a new one.
    async fn store(
        &self,
        path: &Path,
        state: CopyRecord,
        identity: Option<u64>,
    ) -> Result<StoredRecord, CopyError> {
        let record = StoredRecord {
            state,
            identity: identity.unwrap_or_else(rand::random),
            since: self.clock.now(),
        };
        access(path, move |path| {
            write_atomically(path, PRIVATE, &serde_json::to_vec(&record)?)
        })
        .await?;
        Ok(record)
    }

    /// Returns `None` below format level 4, and for a volume whose data is not in a directory of the
    /// engine.
    pub(super) fn record_path(&self, volume: &EngineVolume) -> Option<PathBuf> {
        self.assigned.lock().retention?;
        let has_directory = volume.is_plain() && volume.mountpoint.ends_with("_data");
        has_directory.then(|| volume.mountpoint.with_file_name(FILE_NAME))
    }
}

/// Runs `work` on a blocking thread, because it may wait for the disk.
pub(super) async fn access<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, CopyError> {
    let owned = path.to_owned();
    let result = spawn_blocking(move || work(&owned)).await;
    let result = result.unwrap_or_else(|error| Err(io::Error::other(error)));
    result.map_err(|error| CopyError::Record {
        path: path.to_owned(),
        error,
    })
}

fn read(path: &Path) -> io::Result<Option<StoredRecord>> {
    use io::ErrorKind::{NotFound, PermissionDenied};
    match fs::read(path) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        // A daemon without access to the engine's directory cannot move volumes either.
        Err(error) if matches!(error.kind(), NotFound | PermissionDenied) => Ok(None),
        Err(error) => Err(error),
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
