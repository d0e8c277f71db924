//! Implicit volumes, and the paths that need one.

use std::fmt;
use std::path::Path;

use super::{SLOT, short_hash};
use crate::container::Mount;
use crate::extension::{ContainerRef, ContainerRole};
use crate::file::target_in;
use crate::mount_options::MountOption;
use crate::protection::{PATH_BACKUP_LABEL, Setting};
use crate::service::STACK_LABEL;
use crate::{ServiceSpec, UpdateOrder};

/// The volume label of an implicit volume. Its value is the [`Origin`].
pub const IMPLICIT_LABEL: &str = "io.swarmr.implicit";
/// The volume label of a mount that has taken the place of a running container's anonymous volume.
pub const ADOPTED_LABEL: &str = "io.swarmr.adopted";

const MAX_PATH: usize = 1024;
/// How much of a directory's name goes into that of its volume.
const MAX_DIRECTORY: usize = 16;

/// What asks for an implicit volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// An anonymous volume in the spec.
    File,
    /// A `VOLUME` of the image.
    Image,
}

impl Origin {
    const fn label(self) -> &'static str {
        match self {
            Self::File => "file",
            Self::Image => "image",
        }
    }
}

/// A directory in one of a task's containers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContainerPath {
    /// The container's name. It is empty for the main one, so that naming that moves no data.
    pub container: String,
    /// A result of [`clean_path`].
    pub path: String,
}

impl ContainerPath {
    /// Returns `None` for a path that cannot get an implicit volume.
    pub fn new(container: &str, path: &str) -> Option<Self> {
        Some(Self {
            container: container.to_owned(),
            path: clean_path(path)?,
        })
    }

    /// Returns whether this is a directory within `other`.
    pub fn is_below(&self, other: &Self) -> bool {
        self != other
            && self.container == other.container
            && Path::new(&self.path).starts_with(&other.path)
    }

    /// Returns the name of its implicit volume, such as `shop_db-data-9e41b7-1`. `slot` may be empty.
    pub fn volume_name(&self, service: &str, slot: &str) -> String {
        let directory = self.path.rsplit('/').next().unwrap_or_default().chars();
        let directory: String = directory
            .filter(char::is_ascii_alphanumeric)
            .take(MAX_DIRECTORY)
            .collect();
        let hash = short_hash(&[service, &self.container, &self.path]);
        let words = [service, &directory, &hash, slot].into_iter();
        Vec::from_iter(words.filter(|word| !word.is_empty())).join("-")
    }

    fn is(&self, target: &str) -> bool {
        Path::new(target) == Path::new(&self.path)
    }
}

impl fmt::Display for ContainerPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.container.as_str() {
            "" => f.write_str(&self.path),
            container => write!(f, "{} (container {container})", self.path),
        }
    }
}

/// Returns a mount's target or an image's `VOLUME` without redundant slashes. An image can declare any
/// text, so this refuses what is no plain directory, and what a node would expand.
pub fn clean_path(path: &str) -> Option<String> {
    let names = Vec::from_iter(path.split('/').filter(|name| !matches!(*name, "" | ".")));
    let is_plain = path.starts_with('/')
        && path.len() <= MAX_PATH
        && !path.contains("{{")
        && !path.contains(char::is_control)
        && !names.is_empty()
        && !names.contains(&"..");
    is_plain.then(|| format!("/{}", names.join("/")))
}

impl Mount {
    /// Returns whether the engine creates a volume for each container, which can write to it.
    pub fn is_anonymous_volume(&self) -> bool {
        matches!(self.kind.as_deref(), None | Some("" | "volume"))
            && self.source.is_empty()
            && !self.read_only
    }

    /// Returns what has asked for this volume, if it is an implicit one.
    pub fn origin(&self) -> Option<Origin> {
        let label = self.volume_label(IMPLICIT_LABEL)?;
        [Origin::File, Origin::Image]
            .into_iter()
            .find(|origin| origin.label() == label)
    }

    pub fn is_adopted(&self) -> bool {
        self.volume_label(ADOPTED_LABEL).is_some()
    }

    pub fn mark_adopted(&mut self) {
        self.insert_option(MountOption::VolumeLabels, ADOPTED_LABEL, "true");
    }
}

impl ServiceSpec {
    /// Returns the containers that are not init containers, by their names in a [`ContainerPath`].
    pub fn lasting_containers(&self) -> impl Iterator<Item = (&str, ContainerRef<'_>)> {
        self.containers()
            .filter_map(|container| match container.role {
                ContainerRole::Init => None,
                ContainerRole::Main => Some(("", container)),
                ContainerRole::Sidecar | ContainerRole::Peer => Some((container.name, container)),
            })
    }

    fn lasting_container(&self, name: &str) -> Option<ContainerRef<'_>> {
        let mut containers = self.lasting_containers();
        containers.find_map(|(key, container)| (key == name).then_some(container))
    }

    /// Returns the image of a container, which is named as in a [`ContainerPath`].
    pub fn image_of(&self, container: &str) -> Option<&str> {
        Some(&self.lasting_container(container)?.spec.image)
    }

    /// Returns the mounts of the containers that last, with their targets.
    pub fn placed_mounts(&self) -> impl Iterator<Item = (ContainerPath, &Mount)> {
        self.lasting_containers().flat_map(|(name, container)| {
            let mounts = container.spec.mounts.iter();
            mounts.filter_map(move |mount| Some((ContainerPath::new(name, &mount.target)?, mount)))
        })
    }

    pub fn implicit_volumes(&self) -> impl Iterator<Item = (ContainerPath, &Mount)> {
        self.placed_mounts()
            .filter(|(_, mount)| mount.origin().is_some())
    }

    pub fn mount_at(&self, at: &ContainerPath) -> Option<&Mount> {
        let container = self.lasting_container(&at.container)?;
        let mut mounts = container.spec.mounts.iter();
        mounts.find(|mount| at.is(&mount.target))
    }

    /// Returns whether the spec puts something at this very path, so that the engine creates no volume.
    pub fn covers(&self, at: &ContainerPath) -> bool {
        let is_covered_in = |container: ContainerRef<'_>| {
            let mut tmpfs = container.host_config.iter().flat_map(|it| it.tmpfs.keys());
            let mut task_volumes = container.options.volume_mounts.iter();
            let mut files = container.spec.written_files();
            tmpfs.any(|target| at.is(target))
                || task_volumes.any(|it| at.is(&it.target))
                || files.any(|(_, reference)| at.is(target_in(reference)))
        };
        self.mount_at(at)
            .is_some_and(|it| !it.is_anonymous_volume())
            || self
                .lasting_container(&at.container)
                .is_some_and(is_covered_in)
    }

    /// Returns whether the backup policy of a path is `off`, which says that its data is not worth keeping.
    pub fn is_cache(&self, at: &ContainerPath) -> bool {
        let is_off = |(label, value): (&String, &String)| {
            let target = label.strip_prefix(PATH_BACKUP_LABEL);
            value == "off" && target.is_some_and(|it| at.is(it))
        };
        let anonymous = self.mount_at(at).filter(|it| it.is_anonymous_volume());
        self.labels.iter().any(is_off)
            || anonymous.is_some_and(|it| it.protection().backup == Some(Setting::Off))
    }

    /// Returns whether data at this path would end with the task, and is no cache.
    pub fn needs_volume(&self, at: &ContainerPath) -> bool {
        self.lasting_container(&at.container).is_some() && !self.covers(at) && !self.is_cache(at)
    }

    /// Returns the implicit volume for a path, with the options of the anonymous volume that it replaces.
    pub fn implicit_volume(&self, at: &ContainerPath) -> Mount {
        let anonymous = self.mount_at(at);
        let origin = anonymous.map_or(Origin::Image, |_| Origin::File);
        // Each node has its own volume of a name.
        let slot = if self.is_global() { "" } else { SLOT };
        let mut mount = Mount {
            kind: Some("volume".to_owned()),
            source: at.volume_name(&self.name, slot),
            target: at.path.clone(),
            ..anonymous.cloned().unwrap_or_default()
        };
        mount.insert_option(MountOption::VolumeLabels, IMPLICIT_LABEL, origin.label());
        if let Some(stack) = self.stack() {
            mount.insert_option(MountOption::VolumeLabels, STACK_LABEL, stack);
        }
        mount
    }

    /// Mounts a volume in place of whatever has its target. Implicit volumes come last, by target.
    ///
    /// Two tasks of a slot would now write to the same files, so the old one stops first.
    pub fn put_volume(&mut self, container: &str, mount: Mount) {
        let Some(mounts) = self.mounts_mut(container) else {
            return;
        };
        let target = Path::new(&mount.target);
        mounts.retain(|it| Path::new(&it.target) != target);
        mounts.push(mount);
        mounts.sort_by_key(|it| it.origin().map(|_| it.target.clone()));
        let configs = self.update_config.iter_mut();
        for config in configs.chain(&mut self.rollback_config) {
            if config.order == Some(UpdateOrder::StartFirst) {
                config.order = Some(UpdateOrder::StopFirst);
            }
        }
    }

    /// Labels the mount at a path with [`ADOPTED_LABEL`].
    pub fn mark_adopted(&mut self, at: &ContainerPath) {
        let mounts = self.mounts_mut(&at.container).into_iter().flatten();
        mounts
            .filter(|mount| at.is(&mount.target))
            .for_each(Mount::mark_adopted);
    }

    /// Removes the implicit volumes, and the marks of adoption on the others.
    pub fn remove_implicit_volumes(&mut self) {
        for container in self.container_specs_mut() {
            container.mounts.retain(|mount| mount.origin().is_none());
            for mount in container.mounts.iter_mut().filter(|it| it.is_adopted()) {
                mount.remove_volume_label(ADOPTED_LABEL);
            }
        }
    }

    fn mounts_mut(&mut self, container: &str) -> Option<&mut Vec<Mount>> {
        if container.is_empty() {
            return Some(&mut self.task_template.container_spec.mounts);
        }
        let mut others = self.swarmr.as_mut()?.containers.iter_mut();
        let other = others.find(|it| it.name == container)?;
        Some(&mut other.container_spec.mounts)
    }
}
