//! The containers of a service's tasks, taken together.

use std::borrow::Cow;

use super::{Protocol, ResourceRequirements, Resources, ServiceSpec};
use crate::container::{ContainerSpec, Mount};
use crate::extension::init::InitContainer;
use crate::extension::{
    ContainerOptions, ContainerRef, ContainerRole, PodField, PortRef, TaskContainer, TaskVolume,
    ValueRef, VariableValue,
};
use crate::file::FileReference;
use crate::mount_options::MountOption;

/// The paths of a container's parts in a service spec, for messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerFields {
    pub spec: String,
    pub resources: String,
    pub host_config: String,
    pub options: String,
}

/// What every container of a task specifies for itself, whichever field of the spec lists it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContainerSummary<'a> {
    pub name: &'a str,
    pub role: ContainerRole,
    pub image: &'a str,
}

impl ServiceSpec {
    pub fn main_container(&self) -> ContainerRef<'_> {
        let extension = self.swarmr.as_ref();
        let options = extension.map_or(ContainerOptions::none(), |it| it.container_options());
        ContainerRef {
            name: match options.name.as_str() {
                "" => ContainerOptions::MAIN,
                name => name,
            },
            role: ContainerRole::Main,
            spec: &self.task_template.container_spec,
            resources: self.task_template.resources.as_ref(),
            host_config: extension.and_then(|it| it.host_config.as_ref()),
            options,
        }
    }

    /// Returns `Swarmr.Containers`.
    pub fn other_containers(&self) -> &[TaskContainer] {
        self.swarmr.as_ref().map_or(&[], |it| &it.containers)
    }

    /// Returns `Swarmr.InitContainers`. They inherit most settings from the main container, unlike
    /// the entries of `Swarmr.Containers` with the role `init`.
    pub fn inheriting_init_containers(&self) -> &[InitContainer] {
        self.swarmr
            .as_ref()
            .map_or(&[], |extension| &extension.init_containers)
    }

    /// Returns every container in start order: `Swarmr.InitContainers`, then [`Self::containers`].
    pub fn all_containers(&self) -> impl Iterator<Item = ContainerSummary<'_>> + Clone {
        let inheriting = self
            .inheriting_init_containers()
            .iter()
            .map(|init| ContainerSummary {
                name: &init.name,
                role: ContainerRole::Init,
                image: &init.image,
            });
        inheriting.chain(self.containers().map(|container| ContainerSummary {
            name: container.name,
            role: container.role,
            image: &container.spec.image,
        }))
    }

    /// Returns the containers with settings of their own, in start order: init containers and
    /// sidecars as listed, the main container, then its peers. That omits `Swarmr.InitContainers`, so
    /// use [`Self::all_containers`] for names and images.
    pub fn containers(&self) -> impl Iterator<Item = ContainerRef<'_>> + Clone {
        let others = self.other_containers().iter().map(ContainerRef::from);
        let earlier = others.clone().filter(|it| it.role != ContainerRole::Peer);
        let peers = others.filter(|it| it.role == ContainerRole::Peer);
        earlier.chain([self.main_container()]).chain(peers)
    }

    /// Returns the main container and then the others as listed, each with its field paths.
    pub fn containers_with_fields(
        &self,
    ) -> impl Iterator<Item = (ContainerRef<'_>, ContainerFields)> {
        let main = ContainerFields {
            spec: "TaskTemplate.ContainerSpec".to_owned(),
            resources: "TaskTemplate.Resources".to_owned(),
            host_config: "Swarmr.HostConfig".to_owned(),
            options: "Swarmr.Container".to_owned(),
        };
        let others = self.other_containers().iter().enumerate();
        let others = others.map(|(index, container)| {
            let field = |name| format!("Swarmr.Containers[{index}].{name}");
            let fields = ContainerFields {
                spec: field("ContainerSpec"),
                resources: field("Resources"),
                host_config: field("HostConfig"),
                options: field("Options"),
            };
            (container.into(), fields)
        });
        [(self.main_container(), main)].into_iter().chain(others)
    }

    /// Returns the specs of the main container and then of the others.
    pub fn container_specs_mut(&mut self) -> impl Iterator<Item = &mut ContainerSpec> {
        let others = self.swarmr.iter_mut().flat_map(|it| &mut it.containers);
        let main = [&mut self.task_template.container_spec].into_iter();
        main.chain(others.map(|it| &mut it.container_spec))
    }

    /// Returns the specs of the main container and then of the others.
    pub fn container_specs(&self) -> impl Iterator<Item = &ContainerSpec> + Clone {
        let others = self.other_containers().iter().map(|it| &it.container_spec);
        [&self.task_template.container_spec]
            .into_iter()
            .chain(others)
    }

    pub(crate) fn resources_mut(
        &mut self,
    ) -> impl Iterator<Item = &mut Option<ResourceRequirements>> {
        let others = self.swarmr.iter_mut().flat_map(|it| &mut it.containers);
        let main = [&mut self.task_template.resources].into_iter();
        main.chain(others.map(|it| &mut it.resources))
    }

    /// Returns the mounts of all containers.
    pub fn mounts(&self) -> impl Iterator<Item = &Mount> + Clone {
        self.container_specs().flat_map(|it| &it.mounts)
    }

    /// Returns the bind mounts whose source must exist, because the engine does not create it.
    /// Templated sources are left out, because they differ for each task.
    pub fn required_binds(&self) -> impl Iterator<Item = &Mount> {
        self.mounts().filter(|mount| {
            mount.is_bind()
                && !mount.is_enabled(MountOption::CreateMountpoint)
                && !mount.source.contains("{{")
        })
    }

    /// Returns the secrets and configs that any container mounts by ID.
    pub fn files(&self) -> impl Iterator<Item = FileReference> {
        self.container_specs().flat_map(ContainerSpec::files)
    }

    /// Returns the images of all containers, including `Swarmr.InitContainers`, with repetitions.
    pub fn images(&self) -> impl Iterator<Item = &str> + Clone {
        let inits = self.inheriting_init_containers().iter();
        let images = self.container_specs().map(|spec| spec.image.as_str());
        images.chain(inits.map(|init| init.image.as_str()))
    }

    /// Returns [`Self::images`], to change them.
    pub fn images_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let others = self.swarmr.iter_mut().flat_map(|extension| {
            let inits = extension.init_containers.iter_mut();
            extension
                .containers
                .iter_mut()
                .map(|container| &mut container.container_spec.image)
                .chain(inits.map(|init| &mut init.image))
        });
        std::iter::once(&mut self.task_template.container_spec.image).chain(others)
    }

    pub fn task_volumes(&self) -> &[TaskVolume] {
        self.swarmr.as_ref().map_or(&[], |it| &it.task_volumes)
    }

    /// Returns the references to secrets and configs by name, of variables and of task volumes.
    pub fn value_refs(&self) -> impl Iterator<Item = &ValueRef> + Clone {
        let variables = self.containers().flat_map(|it| &it.options.env_from);
        let files = self.task_volumes().iter().flat_map(|it| &it.files);
        let ordered = self.containers().flat_map(|it| &it.options.variables);
        variables
            .map(|it| &it.from)
            .chain(ordered.filter_map(|it| it.value.reference()))
            .chain(files.map(|it| &it.from))
    }

    /// Returns the fields of the pod that its variables and task volumes hold.
    pub fn pod_fields(&self) -> impl Iterator<Item = &PodField> {
        let variables = self.containers().flat_map(|it| &it.options.variables);
        let variables = variables.filter_map(|it| match &it.value {
            VariableValue::Field(field) => Some(field),
            _ => None,
        });
        let files = self.task_volumes().iter().flat_map(|it| &it.fields);
        variables.chain(files.map(|it| &it.field))
    }

    /// Returns the audiences of the pod's tokens for other servers. A node below format level 4 cannot
    /// decode a spec that has any.
    pub fn token_audiences(&self) -> impl Iterator<Item = &String> {
        self.pod_fields().filter_map(|field| match field {
            PodField::TokenFor(audience) => Some(audience),
            _ => None,
        })
    }

    pub fn value_refs_mut(&mut self) -> impl Iterator<Item = &mut ValueRef> {
        self.swarmr.iter_mut().flat_map(|extension| {
            let others = extension.containers.iter_mut().map(|it| &mut it.options);
            let options = extension.container.as_deref_mut().into_iter().chain(others);
            let variables = options.flat_map(|it| {
                let ordered = it
                    .variables
                    .iter_mut()
                    .filter_map(|it| it.value.reference_mut());
                it.env_from.iter_mut().map(|it| &mut it.from).chain(ordered)
            });
            let files = extension
                .task_volumes
                .iter_mut()
                .flat_map(|it| &mut it.files);
            variables.chain(files.map(|it| &mut it.from))
        })
    }

    /// Returns whether a separate container must own the task's network and IPC namespaces, because
    /// they have to outlive the containers that use them.
    pub fn needs_sandbox(&self) -> bool {
        !self.other_containers().is_empty() || self.restarts_in_place() || self.is_workload()
    }

    pub fn restarts_in_place(&self) -> bool {
        self.swarmr
            .as_ref()
            .is_some_and(|it| it.restarts_in_place())
    }

    /// Returns whether the spec has settings that an agent below format level 3 would ignore.
    pub fn uses_pod_features(&self) -> bool {
        self.swarmr.as_ref().is_some_and(|it| {
            self.needs_sandbox()
                || it
                    .container
                    .as_deref()
                    .is_some_and(|it| it != ContainerOptions::none())
                || !it.task_volumes.is_empty()
                || it.fs_group.is_some()
                || self.autoscale().is_some_and(|it| it.of_reservation)
                || (it.ordered.is_some() && self.task_template.container_spec.hostname.is_empty())
        })
    }

    /// Returns the resources that a task reserves on its node.
    pub fn task_reservations(&self) -> Resources {
        self.peak(|container| container.reservations())
    }

    /// Returns the limits of a task. A container without a limit adds nothing to them.
    pub fn task_limits(&self) -> Resources {
        self.peak(|container| container.limits())
    }

    /// Returns the most that the containers need at one time: either all long-running containers, or
    /// one init container with the sidecars that start before it.
    fn peak<'a>(&'a self, of: impl Fn(ContainerRef<'a>) -> Option<&'a Resources>) -> Resources {
        // Only the main container has generic resources.
        let mut total = of(self.main_container()).cloned().unwrap_or_default();
        if self.other_containers().is_empty() {
            return total;
        }
        let peak = |amount: fn(&Resources) -> i64| {
            let mut running = 0_i64;
            let mut peak = 0;
            for container in self.containers() {
                let with_it = running.saturating_add(of(container).map_or(0, amount).max(0));
                peak = with_it.max(peak);
                if container.role != ContainerRole::Init {
                    running = with_it;
                }
            }
            peak
        };
        total.nano_cpus = peak(|it| it.nano_cpus);
        total.memory_bytes = peak(|it| it.memory_bytes);
        total.pids = peak(|it| it.pids);
        total
    }

    /// Returns the number of a port. A name is looked up in the named ports of all containers, and
    /// then in the published ports.
    pub fn resolve_port(&self, port: &PortRef, protocol: Protocol) -> Option<u16> {
        let name = match port {
            PortRef::Number(number) => return Some(*number),
            PortRef::Name(name) => name,
        };
        let named = self.containers().flat_map(|it| &it.options.ports);
        let named = named.map(|it| (&it.name, it.protocol, it.port));
        let published = self.ports().iter();
        let mut all = named.chain(published.map(|it| (&it.name, it.protocol, it.target_port)));
        let found = all.find(|it| it.0 == name && it.1 == protocol);
        found.map(|(_, _, number)| number)
    }

    /// Returns the template of the tasks' host name, which is empty for the engine's default.
    pub fn hostname_template(&self) -> Cow<'_, str> {
        let hostname = &self.task_template.container_spec.hostname;
        if hostname.is_empty() && self.ordered().is_some() && !self.is_workload() {
            format!("{}-{{{{.Task.Slot}}}}", self.name.replace('_', "-")).into()
        } else {
            hostname.into()
        }
    }
}
