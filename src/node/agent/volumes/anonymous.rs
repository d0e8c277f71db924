//! The data of anonymous volumes, which the engine deletes with their container.
//!
//! A release has it adopted by a named volume. The engine cannot rename a volume, so the two exchange their
//! directories. The mount of a running container follows the directory, so that no write is lost.
//!
//! Any other that was written to goes to the trash, under the name that an implicit volume would have.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use async_trait::async_trait;
use rustix::fs::{CWD, RenameFlags};
use swarmr_protocol::logs::LogOwner;
use swarmr_protocol::slot::{Adoption, AnonymousVolume, ContainerData};
use swarmr_runtime::{ContainerSetup, EngineVolume, RuntimeError};
use swarmr_spec::Timestamp;
use swarmr_spec::drill::is_drill_object;
use swarmr_spec::extension::ContainerOptions;
use swarmr_spec::service::STACK_LABEL;
use swarmr_spec::slot::ContainerPath;
use swarmr_state::objects::volume::DeletionReason;

use super::deletion::{move_to_trash, run_blocking};
use super::trash::sync_parent;
use super::{Volumes, data_directory};
use crate::logs::VolumeKeeper;

impl Volumes {
    /// Returns what would end with a container, or `None` if it does not exist.
    pub(crate) async fn container_data(
        &self,
        container: &str,
    ) -> Result<Option<ContainerData>, RuntimeError> {
        let Some(view) = self.runtime.inspect(container).await? else {
            return Ok(None);
        };
        let setup = *view.setup;
        let mut anonymous_volumes = Vec::new();
        for (path, name) in setup.anonymous_volumes {
            if let Some(volume) = self.runtime.inspect_volume(&name).await? {
                anonymous_volumes.push(AnonymousVolume {
                    name,
                    path,
                    is_empty: data_directory(&volume).is_ok_and(|root| is_empty(&root)),
                });
            }
        }
        Ok(Some(ContainerData {
            hostname: setup.hostname,
            image_volumes: setup.image_volumes,
            anonymous_volumes,
        }))
    }

    pub(crate) async fn adopt(&self, adoption: Adoption) -> Result<(), RuntimeError> {
        let Adoption { from, to, labels } = adoption;
        self.check_not_moving(&to)?;
        let _claim = self.claim_for_writing(&to).await?;
        // Managers must not learn of the volume before it has its data.
        let _listing_guard = self.listing.lock().await;
        let source = self.runtime.inspect_volume(&from).await?;
        let source = source
            .ok_or_else(|| RuntimeError::Refused(format!("volume {from} no longer exists")))?;
        let source = data_directory(&source)?;
        let existing = self.runtime.inspect_volume(&to).await?;
        if let Some(existing) = &existing {
            if is_empty(&source) {
                return Ok(());
            }
            if !is_empty(&data_directory(existing)?) {
                return Err(RuntimeError::Refused(format!(
                    "volume {to} exists and is not empty"
                )));
            }
            self.check_unused(&to).await?;
        }
        let desired = EngineVolume {
            labels,
            ..EngineVolume::local(&to)
        };
        let target = self.runtime.create_volume(&desired).await?.mountpoint;
        let exchanged = run_blocking(move || exchange(&source, &target)).await;
        if exchanged.is_err() && existing.is_none() {
            self.runtime.remove_volume(&to).await?;
        }
        self.report_changed.notify_one();
        exchanged
    }

    async fn set_aside(
        &self,
        volume: EngineVolume,
        name: String,
        stack: &str,
    ) -> Result<(), RuntimeError> {
        let mut manifest = self.manifest(&volume, DeletionReason::Removed).await;
        manifest.volume.name.clone_from(&name);
        manifest.is_anonymous = true;
        // With the engine's labels, it would be anonymous again after an undelete.
        manifest.labels.clear();
        if !stack.is_empty() {
            manifest
                .labels
                .insert(STACK_LABEL.to_owned(), stack.to_owned());
        }
        self.with_trash(move |trash| {
            move_to_trash(trash, manifest, &volume.mountpoint)?;
            trash.limit_anonymous(&name)
        })
        .await?;
        self.trash_changed();
        Ok(())
    }
}

#[async_trait]
impl VolumeKeeper for Volumes {
    async fn keep(&self, owner: &LogOwner, setup: &ContainerSetup) -> Result<(), RuntimeError> {
        if !self.keeps_deleted_data() || is_drill_object(&owner.service_name) {
            return Ok(());
        }
        for (path, name) in &setup.anonymous_volumes {
            let volume = self.runtime.inspect_volume(name).await?;
            let Some(volume) = volume.filter(EngineVolume::is_plain) else {
                continue;
            };
            // The engine does not delete a volume that another container mounts.
            let users = self.users(name).await?;
            if users.iter().any(|it| it.id != owner.container_id) {
                continue;
            }
            let root = volume.mountpoint.clone();
            let created_at = setup.created_at;
            let started_at = setup.started_at;
            if run_blocking(move || is_written(&root, created_at, started_at)).await? {
                let name = trash_name(owner, path).unwrap_or_else(|| name.clone());
                self.set_aside(volume, name, &owner.stack).await?;
            }
        }
        Ok(())
    }
}

fn is_empty(root: &Path) -> bool {
    swarmr_volume::is_empty(root).unwrap_or(false)
}

pub(super) fn exchange(source: &Path, target: &Path) -> io::Result<()> {
    rustix::fs::renameat_with(CWD, source, CWD, target, RenameFlags::EXCHANGE)?;
    // A failure now must not have the caller remove the volume that has the data.
    if let Err(error) = sync_parent(target).and_then(|()| sync_parent(source)) {
        tracing::warn!(%error, "cannot flush the data of an adopted volume");
    }
    Ok(())
}

fn trash_name(owner: &LogOwner, path: &str) -> Option<String> {
    let container = match owner.container_name.as_str() {
        ContainerOptions::MAIN => "",
        name => name,
    };
    let slot = owner.task_name.rsplit('.').next();
    let slot = slot.filter(|it| it.parse::<u64>().is_ok());
    let at = ContainerPath::new(container, path)?;
    Some(at.volume_name(&owner.service_name, slot.unwrap_or_default()))
}

/// Returns whether a volume has more than what the engine has copied from the image. It does that between
/// the container's creation and its start, and keeps the files' modification times.
fn is_written(root: &Path, created_at: Timestamp, started_at: Timestamp) -> io::Result<bool> {
    let time = |seconds: i64, nanos: i64| {
        Timestamp(seconds.saturating_mul(1_000_000_000).saturating_add(nanos))
    };
    let is_new = |file: &Metadata| {
        time(file.ctime(), file.ctime_nsec()) >= started_at
            || (!file.is_dir() && time(file.mtime(), file.mtime_nsec()) >= created_at)
    };
    if !root.try_exists()? {
        return Ok(false);
    }
    let mut directories = vec![root.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let file = entry.metadata()?;
            if is_new(&file) {
                return Ok(true);
            }
            if file.is_dir() {
                directories.push(entry.path());
            }
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use swarmr_io::clock::{Clock as _, SystemClock};
    use swarmr_spec::Nanos;

    use super::*;

    #[test]
    fn a_copy_of_the_images_files_is_not_written_to() {
        let root = tempfile::tempdir().unwrap();
        let now = SystemClock.now();
        let (before, after) = (now + Nanos::from_secs(-60), now + Nanos::from_secs(60));
        assert!(!is_written(root.path(), before, before).unwrap());
        assert!(!is_written(&root.path().join("gone"), before, before).unwrap());

        fs::create_dir(root.path().join("tables")).unwrap();
        let file = fs::File::create(root.path().join("tables/rows")).unwrap();
        assert!(is_written(root.path(), before, after).unwrap());
        file.set_modified(SystemTime::now() - Duration::from_secs(3600))
            .unwrap();
        assert!(!is_written(root.path(), before, after).unwrap());
        assert!(is_written(root.path(), before, before).unwrap());
    }
}
