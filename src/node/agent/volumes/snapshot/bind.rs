//! Snapshots of bind mounts. Each has a directory like a volume's, beside the engine's volumes.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, io};

use swarmr_protocol::volume::VolumeUser;
use swarmr_runtime::EngineVolume;
use tokio::task::spawn_blocking;

use super::tree::{Paths, file_error};
use super::{Origin, SnapshotError, SnapshotUse, Sources};
use crate::volumes::Volumes;

pub(super) fn directory(volumes: &Path) -> PathBuf {
    volumes.with_file_name("swarmr-bind-mounts")
}

impl Volumes {
    pub(super) async fn bind_source(
        &self,
        name: &str,
        source: &str,
    ) -> Result<Sources, SnapshotError> {
        let source = PathBuf::from(source);
        let volumes = self.runtime.volumes_directory().await;
        let unknown =
            || file_error(&source)(io::Error::other("the engine's data directory is unknown"));
        let home = directory(&volumes.ok_or_else(unknown)?).join(name);
        let name = name.to_owned();
        let prepared = spawn_blocking(move || prepare(&name, &source, &home)).await;
        prepared.map_err(|_| SnapshotError::Interrupted)?
    }

    /// Returns the running containers that mount a directory of the host, or a part of it.
    pub(super) async fn bind_users(&self, source: &str) -> Result<Vec<VolumeUser>, SnapshotError> {
        let mounts = self.runtime.writable_mounts().await?.into_iter();
        let mut users: Vec<VolumeUser> = mounts
            .filter(|it| it.source.starts_with(source))
            .map(|it| it.user)
            .collect();
        users.dedup();
        Ok(users)
    }
}

fn prepare(name: &str, source: &Path, home: &Path) -> Result<Sources, SnapshotError> {
    let mut paths = Paths::new(name, home.join("_data"), SnapshotUse::Backup);
    fs::create_dir_all(&paths.data).map_err(file_error(home))?;
    paths.data = fs::canonicalize(source).map_err(file_error(source))?;
    if !paths.data.is_dir() || home.starts_with(&paths.data) {
        let problem = "it must be a directory that does not contain the engine's data";
        return Err(file_error(source)(io::Error::other(problem)));
    }
    // Another directory at the same target is other data, with a lineage of its own.
    let link = home.join("source");
    if fs::read_link(&link).ok().as_deref() != Some(source) {
        fs::remove_dir_all(home)
            .and_then(|()| fs::create_dir_all(home.join("_data")))
            .and_then(|()| symlink(source, &link))
            .map_err(file_error(home))?;
    }
    let origin = Origin {
        volume: EngineVolume::local(name),
        identity: None,
        bound_at: None,
        directory: paths.directory_id()?,
    };
    Ok(Sources {
        origins: vec![origin],
        paths: vec![paths],
        claims: Vec::new(),
    })
}
