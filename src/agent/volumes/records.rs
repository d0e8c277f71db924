//! Stores each copy's [`CopyRecord`], and checks it before a task starts on the copy or a move
//! overwrites it.
//!
//! The record is a file beside the volume's data directory, so the engine deletes it with the volume.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use swarmr_runtime::EngineVolume;
use swarmr_spec::container::Mount;
use swarmr_state::ClusterVersion;
use swarmr_state::objects::volume::{AssignedVolume, CopyRecord, NodeVolume};
use tokio::task::spawn_blocking;

use super::{Volumes, lock};
use crate::store::write_whole;

const FILE_NAME: &str = "swarmr.json";

/// The volumes of the node's newest assignment.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct AssignedVolumes {
    /// Whether the cluster's format level includes records.
    has_records: bool,
    by_name: BTreeMap<String, AssignedVolume>,
}

impl AssignedVolumes {
    pub(super) fn owners(&self) -> impl Iterator<Item = (String, String)> {
        self.by_name
            .values()
            .filter_map(|volume| Some((volume.name.clone(), volume.owner.clone()?)))
    }
}

impl Volumes {
    /// Stores the volumes of a new assignment, and triggers an update of their records.
    pub(crate) fn assign_copies(&self, level: ClusterVersion, volumes: &[AssignedVolume]) {
        let volumes = volumes.iter();
        let next = AssignedVolumes {
            has_records: level >= ClusterVersion::FOURTH,
            by_name: volumes.map(|it| (it.name.clone(), it.clone())).collect(),
        };
        let mut assigned = lock(&self.assigned);
        if *assigned != next {
            *assigned = next;
            self.records_changed.notify_one();
        }
    }

    fn assigned(&self, name: &str) -> Option<AssignedVolume> {
        lock(&self.assigned).by_name.get(name).cloned()
    }

    /// Checks that a container with these mounts may be created now. The error is the reason to wait.
    pub(crate) async fn check_mounts(&self, mounts: &[Mount]) -> Result<(), String> {
        for mount in mounts.iter().filter(|mount| mount.is_named_volume()) {
            self.check_mount(mount).await?;
        }
        Ok(())
    }

    async fn check_mount(&self, mount: &Mount) -> Result<(), String> {
        let name = &mount.source;
        if self.claims.holds_tasks(name) {
            return Err(format!("waiting for a backup or restore of volume {name}"));
        }
        let Some(assigned) = self.assigned(name) else {
            return Ok(());
        };
        let volume = self.runtime.inspect_volume(name).await;
        let Some(volume) = volume.map_err(|error| error.to_string())? else {
            if assigned.must_exist_on(self.node) {
                // The engine would create an empty volume in its place.
                return Err(format!(
                    "volume {name} has disappeared from this node: restore it with `swarmr volume restore {name}`, \
                     or give up the data with `swarmr volume release {name}`"
                ));
            }
            return Ok(());
        };
        let Some(record) = self.update_record(&volume).await? else {
            return Ok(());
        };
        let is_usable = match &assigned.binding {
            Some(binding) if binding.node == self.node => record.is_usable_with(binding),
            Some(_) if assigned.is_outdated && mount.pin() != Some(false) => false,
            _ => record != CopyRecord::Partial,
        };
        if is_usable {
            return Ok(());
        }
        let problem = match record {
            CopyRecord::Partial => "is incomplete",
            _ => "may be outdated",
        };
        Err(format!(
            "this node's copy of volume {name} {problem}: select the copy to use with `swarmr volume bind {name} NODE`"
        ))
    }

    /// Brings a copy's record up to date with the assignment, and returns it.
    pub(super) async fn update_record(
        &self,
        volume: &EngineVolume,
    ) -> Result<Option<CopyRecord>, String> {
        let _recording = self.recording.lock().await;
        self.update_record_locked(volume).await
    }

    async fn update_record_locked(
        &self,
        volume: &EngineVolume,
    ) -> Result<Option<CopyRecord>, String> {
        let has_records = lock(&self.assigned).has_records;
        let Some(path) = record_path(volume).filter(|_| has_records) else {
            return Ok(None);
        };
        let assigned = self.assigned(&volume.name);
        let node = self.node;
        access_record(path, move |path| {
            let stored = read(path)?;
            let next = assigned.map_or(stored, |it| it.next_record(node, stored));
            if let Some(record) = next.filter(|_| next != stored)
                && let Err(error) = write(path, record)
            {
                // A full disk must not keep tasks from starting, or data from being moved off it.
                // The stored record is safe to keep unless it would allow overwriting the copy.
                if stored.is_some_and(CopyRecord::is_disposable) {
                    return Err(error);
                }
                tracing::debug!(path = %path.display(), %error, "cannot update a volume's record");
            }
            Ok(next)
        })
        .await
    }

    /// Updates the records of the engine's volumes, and adds them to their descriptions.
    pub(super) async fn add_records(&self, volumes: &[EngineVolume], described: &mut [NodeVolume]) {
        for (volume, described) in volumes.iter().zip(described) {
            match self.update_record(volume).await {
                Ok(record) => described.record = record,
                Err(error) => tracing::warn!(error, "cannot report a volume's record"),
            }
        }
    }

    /// Marks a copy as incomplete before a move writes to it. Fails if it may hold data that no other
    /// copy has.
    pub(super) async fn begin_overwrite(&self, volume: &EngineVolume) -> Result<(), String> {
        let _recording = self.recording.lock().await;
        let name = &volume.name;
        let (Some(assigned), Some(path)) = (self.assigned(name), record_path(volume)) else {
            return Ok(());
        };
        let record = self.update_record_locked(volume).await?;
        let is_disposable = record.is_some_and(CopyRecord::is_disposable)
            || swarmr_volume::is_empty(&volume.mountpoint).map_err(|error| error.to_string())?;
        if !assigned.is_outdated || !is_disposable {
            return Err(format!(
                "its copy of volume {name} may hold data that no other copy has, so it is not overwritten"
            ));
        }
        if record != Some(CopyRecord::Partial) {
            access_record(path, |path| write(path, CopyRecord::Partial)).await?;
            self.records_changed.notify_one();
        }
        Ok(())
    }

    /// Deletes the record of a copy whose content was replaced. The copy is then adopted like one
    /// that never had a record.
    pub(super) async fn forget_record(&self, volume: &EngineVolume) -> Result<(), String> {
        let _recording = self.recording.lock().await;
        let Some(path) = record_path(volume) else {
            return Ok(());
        };
        access_record(path, |path| match fs::remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        })
        .await?;
        self.update_record_locked(volume).await?;
        self.records_changed.notify_one();
        Ok(())
    }
}

/// Returns `None` for a volume whose data is not in a directory of the engine.
fn record_path(volume: &EngineVolume) -> Option<PathBuf> {
    let has_directory = volume.is_plain() && volume.mountpoint.ends_with("_data");
    has_directory.then(|| volume.mountpoint.with_file_name(FILE_NAME))
}

/// Runs `work` on a blocking thread, because it may wait for the disk.
async fn access_record<T: Send + 'static>(
    path: PathBuf,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let accessed = spawn_blocking(move || {
        work(&path).map_err(|error| format!("cannot use the record {}: {error}", path.display()))
    });
    accessed.await.map_err(|error| error.to_string())?
}

fn read(path: &Path) -> io::Result<Option<CopyRecord>> {
    use io::ErrorKind::{NotFound, PermissionDenied};
    match fs::read(path) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        // A daemon without access to the engine's directory cannot move volumes either.
        Err(error) if matches!(error.kind(), NotFound | PermissionDenied) => Ok(None),
        Err(error) => Err(error),
    }
}

fn write(path: &Path, record: CopyRecord) -> io::Result<()> {
    write_whole(path, &serde_json::to_vec(&record)?)
}
