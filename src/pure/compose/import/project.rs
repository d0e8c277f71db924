//! Plans how a stack takes the place of a Docker Compose project on a node.
//!
//! Each writable mount of a container is compared with what the stack has there. Its data stays where it
//! is, becomes the content of a volume, or is a reason to refuse. Only caches, configuration and source
//! code are left behind, and the plan names them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use swarmr_spec::container::Mount;
use swarmr_spec::host_directory::{is_system_path, shared_label};
use swarmr_spec::import::{
    ComposeContainer, ComposeMount, ComposeMountKind, ComposeProject, ImportOrder, ImportTransfer,
};
use swarmr_spec::mount_options::MountOption;
use swarmr_spec::network::Subnet;
use swarmr_spec::shell::quote;
use swarmr_spec::slot::ContainerPath;
use swarmr_spec::{NodeId, ServiceSpec, image};

use super::drift;
use crate::{Stack, StackPullPolicy};

/// A project, and what the cluster has that concerns it.
#[derive(Debug)]
pub struct ProjectSite<'a> {
    pub project: &'a ComposeProject,
    pub node: NodeId,
    /// The node's path of each relative data directory, by the volume that replaces it.
    pub directories: BTreeMap<String, String>,
    /// The cluster's volumes, each with the node that it is bound to.
    pub volumes: BTreeMap<String, Option<NodeId>>,
    /// The names of the stack's jobs.
    pub jobs: BTreeSet<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProjectPlan {
    pub order: ImportOrder,
    /// The volumes to bind to the project's node.
    pub bound: BTreeSet<String>,
    /// The plan in words.
    pub lines: Vec<String>,
}

/// Plans the import, and gives the stack what it keeps of the containers. Fails with all reasons against
/// it, each with its remedy.
pub fn plan_project(stack: &mut Stack, site: &ProjectSite<'_>) -> Result<ProjectPlan, Vec<String>> {
    let mut planner = Planner {
        site,
        transfers: BTreeMap::new(),
        live: BTreeSet::new(),
        bound: BTreeSet::new(),
        notes: BTreeSet::new(),
        refusals: BTreeSet::new(),
    };
    planner.check_subnets(stack);
    let builds = stack.builds.iter();
    let built: BTreeSet<String> = builds.map(|it| image::familiar(&it.image)).collect();
    let mut matched = BTreeSet::new();
    for spec in &mut stack.services {
        let own = spec.name.strip_prefix(&format!("{}_", stack.name));
        let mut services = vec![(String::new(), own.unwrap_or_default().to_owned())];
        let others = spec.other_containers().iter();
        services.extend(others.map(|it| (it.name.clone(), it.name.clone())));
        for (key, service) in services {
            let mut containers = Vec::from_iter(&site.project.containers);
            containers.retain(|it| it.service == service && !it.is_one_off);
            containers.sort_by_key(|it| it.number);
            matched.extend(containers.iter().map(|it| it.id.clone()));
            planner.check_replicas(spec, &containers);
            planner.check_drift(spec, &key, &built, &containers);
            planner.adopt(spec, &key, &containers);
        }
        // The same path on another node is not the project's directory.
        if !spec.is_global() && spec.local_directories().next().is_some() {
            spec.bind_to_node(site.node);
        }
    }
    for container in &site.project.containers {
        if container.is_running && !matched.contains(&container.id) {
            planner.refusals.insert(format!(
                "container {0} runs, but is no service of these files; select its file with -c or its \
                 profile with --profile, or run \"docker stop {0}\" on its node",
                container.name
            ));
        }
    }
    for spec in &stack.services {
        planner.add_remaining_volumes(spec);
    }
    planner.check_volumes();
    keep_images(stack, &built);
    planner.finish(stack)
}

struct Planner<'a> {
    site: &'a ProjectSite<'a>,
    /// By the volume that each fills.
    transfers: BTreeMap<String, ImportTransfer>,
    /// The volumes among those whose source a running container uses.
    live: BTreeSet<String>,
    bound: BTreeSet<String>,
    notes: BTreeSet<String>,
    refusals: BTreeSet<String>,
}

impl Planner<'_> {
    /// The containers need their network to start again, and an engine gives a subnet to only one.
    fn check_subnets(&mut self, stack: &Stack) {
        for network in stack.networks.iter().filter(|it| !it.external) {
            let configs = network.spec.ipam.config.iter();
            for subnet in configs.filter_map(|it| it.subnet.parse::<Subnet>().ok()) {
                let mut taken = self.site.project.subnets.iter();
                let overlaps =
                    |text: &str| text.parse::<Subnet>().is_ok_and(|it| subnet.overlaps(&it));
                if let Some((text, other)) = taken.find(|it| overlaps(it.0)) {
                    self.refusals.insert(format!(
                        "network {} needs addresses in {text}, which Compose's network {other} keeps; \
                         remove its \"ipam\", or give it another subnet",
                        network.spec.name
                    ));
                }
            }
        }
    }

    /// `docker compose up --scale` leaves no trace in the files.
    fn check_replicas(&mut self, spec: &ServiceSpec, containers: &[&ComposeContainer]) {
        let running = containers.iter().filter(|it| it.is_running).count() as u64;
        if let Some(first) = containers.first()
            && !spec.is_global()
            && running > spec.replicas().unwrap_or(1)
        {
            self.refusals.insert(format!(
                "service {} runs {running} containers, which is more than these files ask for; set its \
                 deploy.replicas to {running}, or stop the others",
                first.service
            ));
        }
    }

    fn check_drift(
        &mut self,
        spec: &ServiceSpec,
        key: &str,
        built: &BTreeSet<String>,
        containers: &[&ComposeContainer],
    ) {
        let Some((_, new)) = spec.lasting_containers().find(|it| it.0 == key) else {
            return;
        };
        for old in containers {
            let variables = drift::check_variables(&new.spec.env, old);
            let tag = drift::check_image(&new.spec.image, built, old);
            self.refusals.extend(variables.into_iter().chain(tag));
        }
    }

    /// `containers` become the container `key` of the slots from 1 on.
    fn adopt(&mut self, spec: &mut ServiceSpec, key: &str, containers: &[&ComposeContainer]) {
        let is_job = self.site.jobs.contains(&spec.name);
        let mut hostnames = BTreeMap::new();
        for (container, slot) in containers.iter().zip(1_u64..) {
            let ComposeContainer { name, service, .. } = container;
            if is_job && container.is_running {
                self.refusals.insert(format!(
                    "job {service} is running in container {name}; wait until it has finished, or give it \
                     \"restart: unless-stopped\" if it is a server"
                ));
            } else if is_job {
                self.notes.insert(format!(
                    "run job {service} again, as \"docker compose up\" would"
                ));
            }
            let mut has_data = false;
            for mount in container.mounts.iter().filter(|it| it.is_writable) {
                if let Some(at) = ContainerPath::new(key, &mount.target) {
                    has_data |= self.adopt_mount(spec, &at, slot, container, mount);
                }
            }
            // The engine has named it after its ID, and a broker finds its files by that name.
            let is_generated =
                !container.hostname.is_empty() && container.id.starts_with(&container.hostname);
            if has_data && is_generated {
                hostnames.insert(slot.to_string(), container.hostname.clone());
            }
        }
        if key.is_empty()
            && !is_job
            && !hostnames.is_empty()
            && spec.takes_slot_hostname()
            && let Some(template) = spec.kept_hostnames(&hostnames)
        {
            spec.task_template.container_spec.hostname = template;
            let names = Vec::from_iter(hostnames.into_values()).join(", ");
            self.notes
                .insert(format!("keep the host name {names} for {}", spec.name));
        }
    }

    /// Returns whether the service gets the mount's data.
    fn adopt_mount(
        &mut self,
        spec: &mut ServiceSpec,
        at: &ContainerPath,
        slot: u64,
        container: &ComposeContainer,
        mount: &ComposeMount,
    ) -> bool {
        let ComposeMount { source, target, .. } = mount;
        let name = &container.name;
        let present = spec.mount_at(at).cloned();
        let same = spec.mounts().find(|it| {
            (it.is_named_volume() || it.is_bind()) && Path::new(&it.source) == Path::new(source)
        });
        if let Some(same) = same.cloned() {
            if same.is_bind() && is_system_path(source) {
                return false;
            }
            if same.is_named_volume() && binds(spec, &same) {
                self.bound.insert(source.clone());
            }
            if let Some(other) = &mount.other_writer
                && !same.read_only
                && !spec.shares_with_outside(&same)
            {
                self.refusals.insert(format!(
                    "container {other} writes to {source} too; stop it, or add {}=true to the \
                     deploy.labels of {}",
                    shared_label(&same.target),
                    container.service
                ));
            }
            return true;
        }
        let volume = match (mount.kind, present) {
            (ComposeMountKind::Named, _) => {
                self.refusals.insert(format!(
                    "container {name} has volume {source} at {target}, but these files do not mount it; \
                     mount a volume with \"name: {source}\" there"
                ));
                return false;
            }
            (_, Some(present)) if present.is_bind() => {
                self.refusals.insert(format!(
                    "container {name} has its data for {target} in {source}, but these files mount {} \
                     there; change that, or run \"docker compose up\" first",
                    present.source
                ));
                return false;
            }
            // Also the implicit volume that an earlier slot has got.
            (_, Some(present)) if present.is_named_volume() => present,
            (kind @ (ComposeMountKind::Anonymous | ComposeMountKind::Image), present)
                if (kind == ComposeMountKind::Image || present.is_some())
                    && !self.site.jobs.contains(&spec.name)
                    && spec.needs_volume(at) =>
            {
                let volume = spec.implicit_volume(at);
                spec.put_volume(&at.container, volume.clone());
                volume
            }
            (kind, _) => {
                if kind != ComposeMountKind::Bind || !is_system_path(source) {
                    self.notes.insert(format!(
                        "leave {source} behind, because {} keeps no data in {target}",
                        spec.name
                    ));
                }
                return false;
            }
        };
        if let Some(other) = &mount.other_writer {
            self.refusals.insert(format!(
                "container {other} writes to {source}, which becomes a volume; stop it, or mount the \
                 directory by its absolute path"
            ));
        }
        let name = volume.source.replace("{{.Task.Slot}}", &slot.to_string());
        if container.is_running {
            self.live.insert(name.clone());
        }
        // A directory within a data directory is copied with it.
        let root = volume
            .sub_path()
            .and_then(|path| source.strip_suffix(path)?.strip_suffix('/'));
        self.transfer(spec, &volume, name, root.unwrap_or(source), false);
        true
    }

    fn transfer(
        &mut self,
        spec: &ServiceSpec,
        mount: &Mount,
        volume: String,
        source: &str,
        is_optional: bool,
    ) {
        let is_plain = matches!(mount.volume_driver(), "" | "local")
            && mount.option_map(MountOption::DriverOptions).is_empty();
        let mut others = self.transfers.values();
        let other = others.find(|it| (it.volume == volume) != (it.source == source));
        if let Some(other) = other {
            self.refusals.insert(format!(
                "{source} would become volume {volume}, and {} volume {}; give each its own volume",
                other.source, other.volume
            ));
        } else if !is_plain
            || volume.contains("{{")
            || (mount.sub_path().is_some() && !self.site.directories.contains_key(&volume))
        {
            self.refusals.insert(format!(
                "{source} cannot be copied to {volume}, which is no plain local volume; copy it yourself, \
                 and run \"docker compose up\" first"
            ));
        }
        if binds(spec, mount) {
            self.bound.insert(volume.clone());
        }
        let transfer = ImportTransfer {
            source: source.to_owned(),
            is_optional,
            volume: volume.clone(),
            labels: mount.option_map(MountOption::VolumeLabels),
        };
        self.transfers.entry(volume).or_insert(transfer);
    }

    /// Adds the data that no container writes to, as after `docker compose down`.
    fn add_remaining_volumes(&mut self, spec: &ServiceSpec) {
        let site = self.site;
        for mount in spec.named_volumes() {
            let volume = &mount.source;
            if self.transfers.contains_key(volume) {
                continue;
            }
            if let Some(directory) = site.directories.get(volume) {
                self.transfer(spec, mount, volume.clone(), directory, true);
            } else if site.project.volumes.contains(volume) && binds(spec, mount) {
                self.bound.insert(volume.clone());
            }
        }
    }

    /// Refuses to replace data that may be newer than the project's.
    fn check_volumes(&mut self) {
        let site = self.site;
        for (volume, node) in &site.volumes {
            let transfer = self.transfers.get(volume);
            let is_elsewhere = node.is_some_and(|it| it != site.node);
            if is_elsewhere && (transfer.is_some() || self.bound.contains(volume)) {
                self.refusals.insert(format!(
                    "volume {volume} is bound to another node; if the project's data is the current one, \
                     remove that copy with \"swarmr volume rm --node NODE {}\"",
                    quote(volume)
                ));
            } else if let Some(transfer) = transfer.filter(|_| !self.live.contains(volume)) {
                self.refusals.insert(format!(
                    "volume {volume} exists already, and may be newer than {}; \"swarmr deploy\" uses it \
                     once the containers are removed, and after \"swarmr volume rm {}\" it is filled again",
                    transfer.source,
                    quote(volume)
                ));
            }
        }
    }

    fn finish(self, stack: &Stack) -> Result<ProjectPlan, Vec<String>> {
        if !self.refusals.is_empty() {
            return Err(Vec::from_iter(self.refusals));
        }
        let stages = stages(stack, &self.site.project.containers);
        let mut lines = Vec::new();
        for stage in &stages {
            let running = stage.iter().filter(|it| it.is_running);
            let names = Vec::from_iter(running.map(|it| it.name.as_str()));
            if !names.is_empty() {
                lines.push(format!("stop {}", names.join(", ")));
            }
        }
        for volume in &self.bound {
            if !self.transfers.contains_key(volume) {
                lines.push(format!("take over volume {volume}"));
            }
        }
        for ImportTransfer { source, volume, .. } in self.transfers.values() {
            lines.push(if source.starts_with('/') {
                format!("copy {source} to volume {volume}")
            } else {
                format!("take over the anonymous volume {source:.12} as {volume}")
            });
        }
        lines.extend(self.notes);
        let ids = |stage: &Vec<&ComposeContainer>| -> Vec<String> {
            stage.iter().map(|it| it.id.clone()).collect()
        };
        Ok(ProjectPlan {
            order: ImportOrder {
                stages: stages.iter().map(ids).collect(),
                transfers: self.transfers.into_values().collect(),
            },
            bound: self.bound,
            lines,
        })
    }
}

/// Returns whether a volume ties its service to one node.
fn binds(spec: &ServiceSpec, mount: &Mount) -> bool {
    !spec.is_global() && mount.pin() != Some(false) && !mount.keeps_no_local_data()
}

/// A tag such as `postgres:latest` may have moved to a version that cannot read the data.
fn keep_images(stack: &mut Stack, built: &BTreeSet<String>) {
    let images = stack.services.iter().flat_map(ServiceSpec::images);
    let names: BTreeSet<String> = images.map(image::familiar).collect();
    for name in names {
        if !built.contains(&name) {
            let policy = stack.pull_policies.entry(name);
            policy.or_insert(StackPullPolicy::Missing);
        }
    }
}

/// Orders the containers so that each stops before those that it depends on. Old versions of Compose do
/// not record the dependencies, so those of the files count too.
fn stages<'a>(stack: &Stack, containers: &'a [ComposeContainer]) -> Vec<Vec<&'a ComposeContainer>> {
    let full_name = |container: &ComposeContainer| format!("{}_{}", stack.name, container.service);
    let needs = |dependent: &ComposeContainer, other: &ComposeContainer| {
        let mut specs = stack.services.iter();
        let spec = specs.find(|spec| spec.name == full_name(dependent));
        let mut declared = spec.into_iter().flat_map(|spec| spec.depends_on());
        dependent.depends_on.contains_key(&other.service)
            || declared.any(|it| it.service == full_name(other))
    };
    let mut left = Vec::from_iter(containers);
    left.sort_by(|left, right| left.name.cmp(&right.name));
    let mut stages = Vec::new();
    while !left.is_empty() {
        let is_needed = |it: &&ComposeContainer| left.iter().any(|other| needs(other, it));
        let (needed, free): (Vec<_>, Vec<_>) = left.iter().copied().partition(is_needed);
        if free.is_empty() {
            // A cycle.
            stages.push(needed);
            break;
        }
        stages.push(free);
        left = needed;
    }
    stages
}
