//! Mounts task volumes and subpaths into a pod's containers, and applies `fs_group`.

use std::error::Error;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use swarmr_runtime::container::DesiredContainer;
use swarmr_spec::container::Mount;
use swarmr_spec::extension::TaskVolume;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::PodWorker;
use super::desired::{desired_member, held_path};
use super::launch::LaunchError;
use crate::task::pod::fs_group;
use crate::task::workload::environment::{Environment, Text};
use crate::worker::image::wait_until_cancelled;
use crate::worker::memory::bind_mount;
use crate::worker::storage::Scratch;

/// Deadline for work on a volume's files. It may be large, or on a file server that hangs.
const DEADLINE: Duration = Duration::from_secs(3600);

pub(super) type AnyError = Box<dyn Error + Send + Sync>;

/// A named volume that the sandbox holds.
struct HeldVolume {
    mountpoint: PathBuf,
    /// Its path through the sandbox's root, if the engine mounts a file system for it.
    in_sandbox: Option<PathBuf>,
}

impl HeldVolume {
    /// Returns the directory with the volume's files. Blocks.
    fn root(&self) -> Result<&Path, AnyError> {
        let identity = |path: &Path| fs::metadata(path).map(|it| (it.dev(), it.ino()));
        match &self.in_sandbox {
            Some(path) if identity(path)? != identity(&self.mountpoint)? => {
                Err("the engine has mounted the volume where swarmr cannot see it".into())
            }
            _ => Ok(&self.mountpoint),
        }
    }
}

impl PodWorker {
    /// Replaces the subpaths of named volumes with bind mounts, and adds the task volumes. The
    /// subpaths of a Kubernetes container can refer to its `environment`.
    pub(super) async fn mount_volumes(
        &mut self,
        position: usize,
        desired: &mut DesiredContainer,
        mut environment: Option<Environment>,
    ) -> Result<(), LaunchError> {
        self.check_claims()?;
        // The directories of subpaths get the mode of their volume.
        if desired.spec.mounts.iter().any(|it| it.sub_path().is_some()) {
            self.open_new_claims(position).await?;
        }
        let is_kubernetes = environment.is_some();
        let mut expand = |path: &str| match &mut environment {
            Some(environment) => environment.expand_path(path),
            None => Ok(Text::plain(path)),
        };
        let mounts = &mut desired.spec.mounts;
        for (index, mount) in mounts.iter_mut().enumerate() {
            // A pod's bind mount has a subpath if it is that of a PersistentVolume.
            let is_volume = mount.is_named_volume() || is_kubernetes;
            let Some(path) = mount.sub_path().filter(|_| is_volume) else {
                continue;
            };
            let path = expand(path)?;
            let volume = self.held(mount).await?;
            let part = (mount.source.as_str(), &path);
            if let Some(source) = self.bind((position, index), volume, part, true).await? {
                *mount = bind_mount(&source, &mount.target, mount.read_only);
            }
        }
        let config = self.config.clone();
        let requested = self.members[position].options.volume_mounts.clone();
        for mount in &requested {
            let mut volumes = config.spec.task_volumes().iter();
            let unknown = || LaunchError::Fatal(format!("the task has no volume {}", mount.name));
            let volume = volumes
                .find(|it| it.name == mount.name)
                .ok_or_else(unknown)?;
            let is_scratch = volume.is_scratch();
            let mut source = if is_scratch {
                self.scratch(volume).await?
            } else {
                self.publish_directory(volume).await?
            };
            let path = if mount.expand_sub_path {
                expand(&mount.sub_path)?
            } else {
                Text::plain(&mount.sub_path)
            };
            if let Some(mountpoint) = source.take_if(|_| !path.value.is_empty()) {
                let whole = HeldVolume {
                    mountpoint,
                    in_sandbox: None,
                };
                let key = (position, mounts.len());
                let part = (&*mount.name, &path);
                // The kubelet mounts an empty directory in place of a key that does not exist.
                let creates = is_scratch || is_kubernetes;
                source = self.bind(key, whole, part, creates).await?;
            }
            let read_only = mount.read_only || !is_scratch;
            mounts.extend(source.map(|it| bind_mount(&it, &mount.target, read_only)));
        }
        let targets: Vec<&str> = requested.iter().map(|it| it.target.as_str()).collect();
        self.create_mount_points(mounts, &targets).await
    }

    /// Opens a container's new claims, and gives the volumes that it can write to the task's group.
    pub(super) async fn set_groups(&mut self, position: usize) -> Result<(), LaunchError> {
        self.open_new_claims(position).await?;
        let group = fs_group(&self.config.spec);
        let Some(group) = group.filter(|_| self.base.shared.storage.is_some()) else {
            return Ok(());
        };
        let used = self.used_sources()?;
        for mount in self.mounts_of(position)? {
            if mount.read_only || !self.takes_group(&mount) {
                continue;
            }
            let owner = self.shared_confinement().await?.owner(0, group);
            let volume = self.held(&mount).await?;
            let action = format!("set the group of volume {}", mount.source);
            let was_used = used.contains(&mount.source);
            self.blocking(&action, move || {
                let (_, group) = owner.ok_or("it is outside the engine's range of ids")?;
                let root = volume.root()?;
                // Keep the modes that the task's own containers have set, because a database may
                // insist on them. A copy of an image's files shows as a change of the group.
                if was_used && fs::metadata(root)?.gid() == group {
                    return Ok(());
                }
                Ok(swarmr_volume::set_group(root, group)?)
            })
            .await?;
        }
        Ok(())
    }

    pub(super) fn mounts_of(&self, position: usize) -> Result<Vec<Mount>, LaunchError> {
        let member = &self.members[position];
        let desired = desired_member(&self.config, &self.node_description(), member, None)?;
        Ok(desired.spec.mounts)
    }

    /// Returns the sources of the writable mounts of the containers that have run.
    pub(super) fn used_sources(&self) -> Result<Vec<String>, LaunchError> {
        let mut used = Vec::new();
        for (position, record) in self.pod.members.iter().enumerate() {
            if record.has_run() {
                let mounts = self.mounts_of(position)?.into_iter();
                used.extend(mounts.filter(|it| !it.read_only).map(|it| it.source));
            }
        }
        Ok(used)
    }

    async fn scratch(&mut self, volume: &TaskVolume) -> Result<Option<PathBuf>, LaunchError> {
        let Some(storage) = self.base.shared.storage.clone() else {
            return Ok(None);
        };
        let limit = u64::try_from(self.config.spec.task_limits().memory_bytes).ok();
        let scratch = Scratch {
            name: &volume.name,
            memory: volume.memory,
            size_bytes: volume.size_bytes.or(limit).filter(|bytes| *bytes > 0),
            group: fs_group(&self.config.spec),
            confinement: self.shared_confinement().await?,
        };
        let failed = |error| format!("cannot create scratch volume {}: {error}", volume.name);
        let created = storage.scratch(self.base.task, scratch).map_err(failed);
        created.map(Some).map_err(LaunchError::Fatal)
    }

    async fn held(&self, mount: &Mount) -> Result<HeldVolume, LaunchError> {
        let name = &mount.source;
        if !mount.is_named_volume() {
            return Ok(HeldVolume {
                mountpoint: name.into(),
                in_sandbox: None,
            });
        }
        let volume = self.base.shared.runtime.inspect_volume(name).await?;
        let volume =
            volume.ok_or_else(|| LaunchError::Fatal(format!("volume {name} was removed")))?;
        let pid = self.pod.sandbox.as_ref().map_or(0, |sandbox| sandbox.pid);
        let in_sandbox = format!("/proc/{pid}/root{}", held_path(name));
        Ok(HeldVolume {
            in_sandbox: (!volume.is_plain()).then(|| in_sandbox.into()),
            mountpoint: volume.mountpoint,
        })
    }

    /// Mounts a part of a volume on the host, for one mount of one container.
    async fn bind(
        &mut self,
        (position, index): (usize, usize),
        volume: HeldVolume,
        (name, sub_path): (&str, &Text),
        creates: bool,
    ) -> Result<Option<PathBuf>, LaunchError> {
        let Some(storage) = self.base.shared.storage.clone() else {
            return Ok(None);
        };
        let task = self.base.task;
        let path = sub_path.value.clone();
        let action = format!("mount subpath {path} of volume {name}");
        let bound = self.blocking(&action, move || {
            let source = swarmr_volume::open_sub_path(volume.root()?, &path, creates)?;
            Ok(storage.bind(task, &format!("{position}-{index}"), &source)?)
        });
        match bound.await {
            Err(LaunchError::Fatal(error)) => {
                Err(LaunchError::Fatal(sub_path.mount_error(name, error)))
            }
            bound => bound.map(Some),
        }
    }

    /// Runs `work` on another thread, and abandons it if the task should no longer run.
    pub(super) async fn blocking<T: Send + 'static>(
        &mut self,
        action: &str,
        work: impl FnOnce() -> Result<T, AnyError> + Send + 'static,
    ) -> Result<T, LaunchError> {
        let result = tokio::select! {
            result = timeout(DEADLINE, spawn_blocking(work)) => result,
            () = wait_until_cancelled(&mut self.base.desired, self.base.record.was_started()) => {
                return Err(LaunchError::Cancelled);
            }
        };
        let error = match result {
            Ok(Ok(Ok(done))) => return Ok(done),
            Ok(Ok(Err(error))) => error.to_string(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("it took more than {DEADLINE:?}"),
        };
        Err(LaunchError::Fatal(format!("cannot {action}: {error}")))
    }
}
