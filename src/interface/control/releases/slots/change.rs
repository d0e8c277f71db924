//! Derives the implicit volumes and the host name of one service.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_compose::compare::is_pinned_form;
use swarmr_spec::ServiceSpec;
use swarmr_spec::container::Mount;
use swarmr_spec::host_directory::is_system_path;
use swarmr_spec::protection::Setting;
use swarmr_spec::slot::{ContainerPath, Origin};
use swarmr_spec::volume::NameScope;

use super::{Predecessor, SlotFacts};

/// A service as a release has it, and as it is.
#[derive(Debug, Clone, Copy)]
pub struct SlotChange<'a> {
    pub spec: &'a ServiceSpec,
    pub deployed: Option<&'a ServiceSpec>,
    pub facts: &'a SlotFacts,
}

impl<'a> SlotChange<'a> {
    /// Returns the name of each container, and the image that it will run.
    pub fn images(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let containers = self.spec.lasting_containers();
        containers.map(move |(name, container)| {
            let image = container.spec.image.as_str();
            let pinned = self.old_image(name).filter(|it| is_pinned_form(it, image));
            (name, pinned.unwrap_or(image))
        })
    }

    pub fn old_image(self, container: &str) -> Option<&'a str> {
        self.deployed?.image_of(container)
    }

    /// Returns whether the running containers may have something to hand over. It needs the images' facts.
    pub fn needs_predecessors(self) -> bool {
        let Some(deployed) = self.deployed else {
            return false;
        };
        let mut old_images = self.images().filter_map(|(name, _)| self.old_image(name));
        let anonymous = self.old_anonymous_volumes();
        old_images.any(|image| !self.facts.images.contains_key(image))
            || anonymous.iter().any(|at| !self.spec.is_cache(at))
            || (deployed.takes_slot_hostname() && has_data(deployed))
    }

    /// Returns where the deployed tasks have anonymous volumes.
    pub fn old_anonymous_volumes(self) -> BTreeSet<ContainerPath> {
        let Some(deployed) = self.deployed else {
            return BTreeSet::new();
        };
        let mut paths = self.old_declared();
        paths.extend(deployed.placed_mounts().map(|(at, _)| at));
        paths.retain(|at| !deployed.covers(at));
        paths
    }

    pub(super) fn predecessors(self) -> &'a [Predecessor] {
        let predecessors = self.facts.predecessors.get(&self.spec.name);
        predecessors.map_or(&[], Vec::as_slice)
    }

    /// Returns the `VOLUME`s of the new images.
    pub(super) fn declared(self) -> BTreeSet<ContainerPath> {
        let images = self.images();
        images
            .flat_map(|(name, image)| self.declared_by(name, image))
            .collect()
    }

    /// Returns the `VOLUME`s of the images that the service has run.
    pub(super) fn old_declared(self) -> BTreeSet<ContainerPath> {
        let mut paths = BTreeSet::new();
        if let Some(deployed) = self.deployed {
            for (name, container) in deployed.lasting_containers() {
                // A tag may name another image by now, so a running container knows better.
                let mut running = self.predecessors().iter();
                if !running.any(|it| it.container == name && it.error.is_none()) {
                    paths.extend(self.declared_by(name, &container.spec.image));
                }
            }
            let volumes = deployed.implicit_volumes();
            let volumes = volumes.filter(|(_, mount)| mount.origin() == Some(Origin::Image));
            paths.extend(volumes.map(|(at, _)| at));
        }
        for predecessor in self.predecessors() {
            let declared = predecessor.data.image_volumes.iter();
            paths.extend(declared.filter_map(|it| ContainerPath::new(&predecessor.container, it)));
        }
        paths
    }

    fn declared_by(self, container: &str, image: &str) -> Vec<ContainerPath> {
        let paths = self.facts.images.get(image).into_iter().flatten();
        paths
            .filter_map(|path| ContainerPath::new(container, path))
            .collect()
    }

    /// Returns where running containers have data in anonymous volumes.
    pub(super) fn anonymous_data(self) -> BTreeSet<ContainerPath> {
        let paths = self.predecessors().iter().flat_map(|predecessor| {
            let volumes = predecessor.data.anonymous_volumes.iter();
            let volumes = volumes.filter(|it| !it.is_empty);
            volumes.filter_map(move |it| ContainerPath::new(&predecessor.container, &it.path))
        });
        paths.collect()
    }

    /// Returns the paths that need a volume. That of an earlier image does as long as it has data.
    fn wanted(self) -> BTreeSet<ContainerPath> {
        let mut paths = self.declared();
        paths.extend(self.spec.placed_mounts().map(|(at, _)| at));
        paths.extend(&self.anonymous_data() & &self.old_declared());
        paths.retain(|at| self.spec.needs_volume(at));
        paths
    }

    /// Returns the spec of a deployment with what the service has already.
    pub(super) fn kept(self, is_job: bool) -> ServiceSpec {
        let mut spec = self.spec.clone();
        let wanted = self.wanted();
        for (at, mount) in self
            .deployed
            .into_iter()
            .flat_map(ServiceSpec::implicit_volumes)
        {
            // Only the file takes a volume away, and never another image.
            let stays = mount.origin() == Some(Origin::Image) && spec.needs_volume(&at);
            if stays || wanted.contains(&at) {
                spec.put_volume(&at.container, self.volume(&at, is_job));
            }
        }
        self.keep_identity(&mut spec);
        spec
    }

    /// Returns the spec of a rollback's target with the data that the service has now.
    pub(super) fn restored(self) -> ServiceSpec {
        let Some(deployed) = self.deployed else {
            return self.spec.clone();
        };
        let restored = self.spec.with_slots_of(deployed);
        let mut spec = restored.unwrap_or_else(|| self.spec.clone());
        for at in self.wanted() {
            let mount = deployed.mount_at(&at);
            if let Some(mount) = mount.filter(|it| it.origin().is_some() || is_data(it)) {
                spec.put_volume(&at.container, mount.clone());
            }
        }
        self.keep_identity(&mut spec);
        spec
    }

    /// Keeps the marks of adoption, and the host name.
    fn keep_identity(self, spec: &mut ServiceSpec) {
        let Some(deployed) = self.deployed else {
            return;
        };
        for (at, mount) in deployed.placed_mounts() {
            let is_same = |it: &Mount| it.source == mount.source;
            if mount.is_adopted() && spec.mount_at(&at).is_some_and(is_same) {
                spec.mark_adopted(&at);
            }
        }
        let matters = deployed.has_slot_hostname() || (has_data(deployed) && has_data(spec));
        if matters && spec.takes_slot_hostname() {
            spec.task_template.container_spec.hostname = deployed.hostname_template().into_owned();
        }
    }

    /// Adds the implicit volumes that `spec` lacks, and returns their paths.
    pub(super) fn add_volumes(self, spec: &mut ServiceSpec, is_job: bool) -> Vec<ContainerPath> {
        let mut paths = Vec::from_iter(self.wanted());
        paths.retain(|at| spec.needs_volume(at));
        for at in &paths {
            spec.put_volume(&at.container, self.volume(at, is_job));
        }
        paths
    }

    /// A job's volume binds nothing, so that a migration can run although its last node is down.
    fn volume(self, at: &ContainerPath, is_job: bool) -> Mount {
        let mut mount = self.spec.implicit_volume(at);
        if is_job && mount.pin().is_none() && !mount.has_protection_labels() {
            mount.set_pin(false);
            mount.set_backup(Some(&Setting::Off));
        }
        mount
    }

    /// Gives `spec` a host name unless it has one. Returns `false` if it cannot keep those that matter.
    pub(super) fn add_hostname(self, spec: &mut ServiceSpec, predecessors: &[Predecessor]) -> bool {
        if !spec.takes_slot_hostname() {
            return true;
        }
        let mut containers = predecessors.iter();
        let has_anonymous = containers.any(|it| !it.data.anonymous_volumes.is_empty());
        let had_data =
            |old: &ServiceSpec| old.takes_slot_hostname() && (has_anonymous || has_data(old));
        let matters = has_data(spec) && self.deployed.is_none_or(had_data);
        let by_slot: BTreeMap<String, String> = predecessors
            .iter()
            .filter(|it| matters && it.container.is_empty())
            .map(|it| (it.slot.to_string(), it.data.hostname.clone()))
            .collect();
        let Some(hostname) = spec.kept_hostnames(&by_slot) else {
            return false;
        };
        spec.task_template.container_spec.hostname = hostname;
        true
    }
}

/// Returns whether the next task is sure to find what this one writes to a mount.
pub(super) fn is_data(mount: &Mount) -> bool {
    let is_of_job = mount.origin().is_some() && mount.pin() == Some(false);
    let is_volume = mount.is_named_volume() && mount.name_scope() != NameScope::Task && !is_of_job;
    !mount.read_only && (is_volume || (mount.is_bind() && !is_system_path(&mount.source)))
}

pub(super) fn has_data(spec: &ServiceSpec) -> bool {
    spec.mounts().any(is_data)
}
