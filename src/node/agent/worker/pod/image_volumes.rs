//! Keeps an image's `VOLUME` in the mount around it. The engine would cover that directory with an
//! anonymous volume, whose data is not backed up and is deleted with the container.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Component, Path, PathBuf};

use swarmr_runtime::EngineVolume;
use swarmr_spec::ContainerSpec;
use swarmr_spec::container::Mount;
use swarmr_spec::mount_options::{MountOption, OptionGroup};
use swarmr_state::objects::volume::VolumeSource;

use super::PodWorker;
use super::launch::LaunchError;
use crate::task::pod::is_held;

impl PodWorker {
    /// Returns a mount for each of the `declared` paths that is below a writable mount. Those with a
    /// subpath may have to be created.
    pub(super) async fn image_volume_mounts(
        &mut self,
        position: usize,
        mounts: &[Mount],
        declared: &[String],
    ) -> Result<Vec<Mount>, LaunchError> {
        if self.base.shared.storage.is_none() {
            return Ok(Vec::new());
        }
        let requested = self.members[position].options.volume_mounts.clone();
        let task_volumes: Vec<&str> = requested.iter().map(|it| it.target.as_str()).collect();
        let mut added: Vec<Mount> = Vec::new();
        for path in declared {
            let Some(mut mount) = inner_mount(path, mounts, &task_volumes) else {
                continue;
            };
            if added.iter().any(|it| it.target == mount.target) {
                continue;
            }
            if mount.is_named_volume() {
                // A subpath needs its volume before the engine would create it.
                let runtime = &self.base.shared.runtime;
                let volume = runtime
                    .create_volume(&EngineVolume::of_mount(&mount))
                    .await?;
                if !volume.is_plain() && !is_held(&self.config.spec, &without_sub_path(&mount)) {
                    continue;
                }
            } else if mount.keeps_no_local_data() {
                mount = inner_export(&mount);
            } else if !mount.is_bind() {
                continue;
            } else if !self.is_persistent_volume(&mount.source) {
                let action = format!("inspect the host path {}", mount.source);
                let inspect = move || Ok(inner_host_path(mount));
                mount = self.blocking(&action, inspect).await?;
            }
            added.push(mount);
        }
        Ok(added)
    }

    fn is_persistent_volume(&self, directory: &str) -> bool {
        self.claim_sources().any(|(_, source)| match source {
            Some(VolumeSource::HostPath { path, .. } | VolumeSource::Local { path }) => {
                path == directory
            }
            _ => false,
        })
    }

    /// Lets the container write to the `added` mounts, which have become bind mounts of `spec`.
    pub(super) async fn open_image_volumes(
        &mut self,
        spec: &ContainerSpec,
        added: &[Mount],
    ) -> Result<(), LaunchError> {
        let user: Option<u32> = spec.user.split(':').next().and_then(|it| it.parse().ok());
        for mount in &spec.mounts {
            let mut with_sub_path = added.iter().filter(|it| it.sub_path().is_some());
            if with_sub_path.all(|it| it.target != mount.target) {
                continue;
            }
            let (root, _) = self.shared_confinement().await?.root;
            let owner = user.and_then(|user| root.checked_add(user));
            let directory = PathBuf::from(&mount.source);
            let action = format!("prepare the image's volume {}", mount.target);
            let open = move || Ok(open_if_unused(&directory, root, owner)?);
            self.blocking(&action, open).await?;
        }
        Ok(())
    }
}

/// Returns the part of the nearest mount around `path`, unless that is read-only or a task volume.
fn inner_mount(path: &str, mounts: &[Mount], task_volumes: &[&str]) -> Option<Mount> {
    let path: PathBuf = Path::new(path).components().collect();
    let around = mounts.iter().filter(|it| path.starts_with(&it.target));
    let outer = around.max_by_key(|it| Path::new(&it.target).components().count())?;
    let rest = path.strip_prefix(&outer.target).ok()?;
    let is_below =
        rest.file_name().is_some() && rest.components().all(|it| it != Component::ParentDir);
    let is_in_task_volume = task_volumes
        .iter()
        .any(|it| path.starts_with(it) && Path::new(it).starts_with(&outer.target));
    if outer.read_only || !is_below || is_in_task_volume {
        return None;
    }
    // Variables are expanded in every subpath.
    let rest = rest.to_str()?.replace('$', "$$");
    let sub_path = match outer.sub_path() {
        Some(parent) => format!("{parent}/{rest}"),
        None => rest,
    };
    let mut mount = Mount {
        target: path.to_str()?.to_owned(),
        ..outer.clone()
    };
    mount.set_option(MountOption::VolumeSubpath, sub_path);
    Some(mount)
}

fn without_sub_path(mount: &Mount) -> Mount {
    let mut whole = mount.clone();
    whole.remove_option(MountOption::VolumeSubpath);
    whole
}

/// Returns `root` with the subpath of an [`inner_mount`] whose outer one has none.
fn join_sub_path(root: &str, mount: &Mount) -> String {
    let rest = mount.sub_path().unwrap_or_default().replace("$$", "$");
    format!("{}/{rest}", root.trim_end_matches('/'))
}

/// Mounts the directory from the file server, as for a `subPath` of a pod's own `nfs` volume.
fn inner_export(mount: &Mount) -> Mount {
    let options = mount.option_map(MountOption::DriverOptions);
    let export = options.get("device").map_or("", String::as_str);
    let device = join_sub_path(export, mount);
    let mut inner = without_sub_path(mount);
    inner.insert_option(MountOption::DriverOptions, "device", &device);
    inner
}

/// Blocks. A directory that the host already has keeps its mode, and may be a mount point.
fn inner_host_path(mut mount: Mount) -> Mount {
    let source = join_sub_path(&mount.source, &mount);
    if fs::symlink_metadata(&source).is_ok_and(|found| found.is_dir()) {
        mount.source = source;
        mount.remove_options(OptionGroup::Volume);
    }
    mount
}

/// Blocks. The mode alone is not enough, because a database may insist on owning its directory.
fn open_if_unused(directory: &Path, root: u32, owner: Option<u32>) -> io::Result<()> {
    let found = fs::metadata(directory)?;
    if !found.is_dir() || found.uid() != root || fs::read_dir(directory)?.next().is_some() {
        return Ok(());
    }
    chown(directory, owner, None)?;
    fs::set_permissions(directory, Permissions::from_mode(found.mode() | 0o777))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_declared_path_becomes_a_subpath_of_the_nearest_writable_mount() {
        let mut mounts = ["/srv", "/srv/part", "/srv/fixed"].map(|target| Mount {
            source: "pvc-data".to_owned(),
            target: target.to_owned(),
            read_only: target == "/srv/fixed",
            ..Mount::default()
        });
        mounts[1].set_option(MountOption::VolumeSubpath, "a");
        for (path, expected) in [
            ("/srv/db/rows/", Some("db/rows")),
            ("/srv/part/$(X)", Some("a/$$(X)")),
            ("/srv/part/", None),
            ("/srv/part/../b", None),
            ("/srv/fixed/rows", None),
            ("/srv/cache", None),
            ("/srv/cache/rows", None),
            ("/srv2/rows", None),
        ] {
            let mount = inner_mount(path, &mounts, &["/srv/cache"]);
            assert_eq!(mount.as_ref().and_then(Mount::sub_path), expected, "{path}");
        }
    }

    #[test]
    fn a_declared_path_below_an_export_is_mounted_from_its_server() {
        let mut export = Mount {
            target: "/srv".to_owned(),
            ..Mount::default()
        };
        export.insert_option(MountOption::DriverOptions, "device", ":/export/");
        let inner = inner_export(&inner_mount("/srv/a$b", &[export], &[]).unwrap());
        let options = inner.option_map(MountOption::DriverOptions);
        assert_eq!(options["device"], ":/export/a$b");
        assert_eq!(
            (inner.target.as_str(), inner.sub_path()),
            ("/srv/a$b", None)
        );
    }

    #[test]
    fn only_a_missing_directory_of_a_host_path_becomes_a_subpath() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("old")).unwrap();
        let outer = [Mount {
            source: root.path().to_str().unwrap().to_owned(),
            target: "/srv".to_owned(),
            ..Mount::default()
        }];
        let inner = |path| inner_host_path(inner_mount(path, &outer, &[]).unwrap());
        assert_eq!(inner("/srv/new").sub_path(), Some("new"));
        let old = inner("/srv/old");
        assert_eq!(old.sub_path(), None);
        assert_eq!(Path::new(&old.source), root.path().join("old"));
    }
}
