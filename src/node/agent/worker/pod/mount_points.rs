//! The directories and files that must exist before the engine can mount a container's volumes.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};

use swarmr_spec::container::Mount;
use swarmr_spec::mount_options::MountOption;

use super::PodWorker;
use super::launch::LaunchError;
use super::volumes::AnyError;

/// A mount whose target is inside a read-only task volume, where the engine cannot create it.
#[derive(Debug, PartialEq, Eq)]
struct NestedMount {
    /// The task volume's directory on the host.
    root: PathBuf,
    path: PathBuf,
    /// The source of a bind mount, which may be a file.
    source: Option<PathBuf>,
}

impl PodWorker {
    /// Creates the missing sources of host paths that ask for it, which older engines cannot.
    pub(super) async fn create_host_paths(
        &mut self,
        mounts: &mut [Mount],
    ) -> Result<(), LaunchError> {
        for mount in mounts {
            let creates = mount.remove_option(MountOption::CreateMountpoint);
            if creates == Some(true.into()) {
                self.create_host_path(&mount.source).await?;
            }
        }
        Ok(())
    }

    /// Creates the missing directories that the service's labels ask for.
    pub(super) async fn create_host_directories(
        &mut self,
        mounts: &[Mount],
    ) -> Result<(), LaunchError> {
        for mount in mounts {
            let directory = self.config.spec.host_directory(mount);
            if directory.is_some_and(|it| it.create) {
                self.create_host_path(&mount.source).await?;
            }
        }
        Ok(())
    }

    async fn create_host_path(&mut self, source: &str) -> Result<(), LaunchError> {
        if self.base.shared.storage.is_none() {
            return Ok(());
        }
        let path = PathBuf::from(source);
        let action = format!("create the host path {source}");
        let create = move || {
            if path.exists() {
                Ok(())
            } else {
                Ok(fs::create_dir_all(path)?)
            }
        };
        self.blocking(&action, create).await
    }

    /// Creates the targets of the mounts that are nested in the read-only task volumes, whose own
    /// targets are `task_volumes`.
    pub(super) async fn create_mount_points(
        &mut self,
        mounts: &[Mount],
        task_volumes: &[&str],
    ) -> Result<(), LaunchError> {
        for mount in mounts {
            if let Some(nested) = nested(mount, mounts, task_volumes) {
                let action = format!("create the mount point {}", mount.target);
                self.blocking(&action, move || nested.create()).await?;
            }
        }
        Ok(())
    }
}

fn nested(inner: &Mount, mounts: &[Mount], task_volumes: &[&str]) -> Option<NestedMount> {
    let around = mounts.iter().filter_map(|outer| {
        let path = Path::new(&inner.target).strip_prefix(&outer.target).ok()?;
        path.file_name().map(|_| (outer, path))
    });
    let (outer, path) = around.min_by_key(|(_, path)| path.components().count())?;
    let is_bind = inner.kind.as_deref() == Some("bind");
    (outer.read_only && task_volumes.contains(&outer.target.as_str())).then(|| NestedMount {
        root: outer.source.clone().into(),
        path: path.to_owned(),
        source: is_bind.then(|| inner.source.clone().into()),
    })
}

impl NestedMount {
    /// Blocks. Another container may write to the volume, so no link is followed out of it.
    fn create(&self) -> Result<(), AnyError> {
        let open =
            |path: &Path| swarmr_volume::open_sub_path(&self.root, &path.to_string_lossy(), true);
        let is_file = |source: &PathBuf| fs::metadata(source).is_ok_and(|it| !it.is_dir());
        let name = self.path.file_name();
        let Some(name) = name.filter(|_| self.source.as_ref().is_some_and(is_file)) else {
            return Ok(open(&self.path).map(drop)?);
        };
        let parent = open(self.path.parent().unwrap_or(Path::new("")))?;
        let path = Path::new(&format!("/proc/self/fd/{}", parent.as_raw_fd())).join(name);
        match File::create_new(path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error.into()),
            _ => Ok(()),
        }
    }
}
