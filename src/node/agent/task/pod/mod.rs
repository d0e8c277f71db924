//! The containers of a task, which together are its pod. `restart` applies the restart policy to
//! them, and `record` is their state that survives the agent.

pub(crate) mod record;
pub(crate) mod restart;

use swarmr_spec::container::{LABEL_CONTAINER, LABEL_SANDBOX, Mount};
use swarmr_spec::extension::{
    ContainerOptions, ContainerRef, ContainerRole, EphemeralContainer, HostConfig,
};
use swarmr_spec::file::FileKind;
use swarmr_spec::service::{Labels, ResourceRequirements};
use swarmr_spec::{ContainerSpec, ServiceSpec};
use swarmr_state::Feature;

use super::config::TaskConfig;

/// Label that holds a container's index in [`members`].
pub(crate) const LABEL_POSITION: &str = "io.swarmr.position";
/// Label that holds the number of containers that had the same position before.
pub(crate) const LABEL_RESTARTS: &str = "io.swarmr.restarts";

/// What a task's sandbox container is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sandbox {
    /// It owns the network and IPC namespaces, and also holds volumes.
    Namespaces,
    /// It only holds volumes: it keeps them mounted on the host, and in use for the engine.
    Volumes,
}

impl Sandbox {
    pub(crate) fn of(spec: &ServiceSpec) -> Option<Self> {
        let holds_volumes = || spec.mounts().any(|mount| is_held(spec, mount));
        if spec.needs_sandbox() {
            Some(Self::Namespaces)
        } else {
            holds_volumes().then_some(Self::Volumes)
        }
    }

    /// Returns the value of the sandbox's label.
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Namespaces => "namespaces",
            Self::Volumes => "volumes",
        }
    }
}

/// Returns whether a task's container with these labels is the one that has the task's addresses.
pub(crate) fn owns_network(labels: &Labels) -> bool {
    match labels.get(LABEL_SANDBOX) {
        Some(kind) => kind == Sandbox::Namespaces.label(),
        None => !labels.contains_key(LABEL_CONTAINER),
    }
}

/// Returns whether the agent must access the files of a mount's volume, so that the sandbox holds it.
pub(crate) fn is_held(spec: &ServiceSpec, mount: &Mount) -> bool {
    let gets_group = fs_group(spec).is_some() && !mount.read_only;
    // An image's `VOLUME` may become a subpath, and an export has a directory only while it is mounted.
    let is_export = spec.is_workload() && !mount.read_only && mount.keeps_no_local_data();
    mount.is_named_volume() && (gets_group || is_export || mount.sub_path().is_some())
}

pub(crate) fn fs_group(spec: &ServiceSpec) -> Option<u32> {
    spec.swarmr.as_ref()?.fs_group
}

/// Returns whether a task is plain: it runs one container at a time, without probes, hooks or storage
/// that the agent prepares. Such a task is labelled, saved and reported in the format of level 1.
pub(crate) fn is_plain(config: &TaskConfig) -> bool {
    let spec = &config.spec;
    let has_options = |options: &ContainerOptions| {
        let probes = [
            &options.startup_probe,
            &options.readiness_probe,
            &options.liveness_probe,
        ];
        let has_hooks = !options.post_start.is_empty() || !options.pre_stop.is_empty();
        has_hooks
            || probes.iter().any(|it| it.is_some())
            || !options.env_from.is_empty()
            || options.ephemeral_storage_bytes.is_some()
    };
    let is_extended = spec.swarmr.as_ref().is_some_and(|extension| {
        extension.container.as_deref().is_some_and(has_options)
            || !extension.task_volumes.is_empty()
            || extension.fs_group.is_some()
            || spec.needs_sandbox()
    });
    // A stored assignment below level 3 describes containers that run without a sandbox, because their
    // subpaths were left to the engine.
    !is_extended && (!config.level.supports(Feature::Pods) || Sandbox::of(spec).is_none())
}

/// Returns whether any container of the task can read a secret.
pub(crate) fn has_secrets(spec: &ServiceSpec) -> bool {
    let kinds = spec.files().map(|file| file.kind);
    let mut kinds = kinds.chain(spec.value_refs().map(|value| value.kind));
    kinds.any(|kind| kind == FileKind::Secret)
}

/// One container of a pod, as its spec describes it.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) role: ContainerRole,
    /// The names of the containers that must be ready before it starts.
    pub(crate) wait_for: Vec<String>,
    pub(crate) spec: ContainerSpec,
    pub(crate) resources: ResourceRequirements,
    pub(crate) host_config: HostConfig,
    pub(crate) options: ContainerOptions,
    /// Set for the main container and for the init containers that inherit its settings: its stage,
    /// as in [`TaskConfig::container_at`].
    pub(crate) stage: Option<u32>,
    /// Set if it was added to the running pod.
    pub(crate) ephemeral: Option<Box<EphemeralContainer>>,
}

/// Returns a task's containers in start order, followed by its ephemeral containers.
pub(crate) fn members(config: &TaskConfig) -> Vec<Member> {
    let wait_for = |name: &str| {
        let mut others = config.spec.swarmr.iter().flat_map(|it| &it.containers);
        let found = others.find(|it| it.name == name);
        found.map(|it| it.wait_for.clone()).unwrap_or_default()
    };
    let member = |container: ContainerRef<'_>| Member {
        name: container.name.to_owned(),
        wait_for: wait_for(container.name),
        role: container.role,
        spec: container.spec.clone(),
        resources: container.resources.cloned().unwrap_or_default(),
        host_config: container.host_config.cloned().unwrap_or_default(),
        options: container.options.clone(),
        stage: (container.role == ContainerRole::Main).then_some(u32::MAX),
        ephemeral: None,
    };
    let listed: Vec<Member> = config.spec.containers().map(member).collect();
    let main = listed.iter().find(|it| it.role == ContainerRole::Main);
    let inits = config.spec.inheriting_init_containers();
    let inheriting = inits.iter().zip(0..).filter_map(|(init, stage)| {
        let main = main?;
        Some(Member {
            name: init.name.clone(),
            role: ContainerRole::Init,
            spec: config.container_at(stage),
            options: ContainerOptions {
                env_from: main.options.env_from.clone(),
                volume_mounts: main.options.volume_mounts.clone(),
                ..ContainerOptions::default()
            },
            stage: Some(stage),
            ..main.clone()
        })
    });
    let mut members: Vec<Member> = inheriting.collect();
    members.extend(listed);
    let pod = config.pod.iter();
    let added = pod.flat_map(|it| &it.assigned.ephemeral_containers);
    members.extend(added.map(|ephemeral| Member {
        ephemeral: Some(Box::new(ephemeral.clone())),
        ..member((&ephemeral.container).into())
    }));
    members
}

/// Returns the number of containers that are not ephemeral.
pub(crate) fn regular_count(members: &[Member]) -> usize {
    members.partition_point(|it| it.ephemeral.is_none())
}

impl Member {
    /// Returns the engine's name for the container that follows `restarts` others.
    pub(crate) fn container_name(&self, config: &TaskConfig, restarts: u32) -> String {
        match self.stage {
            Some(stage) if restarts == 0 => config.container_name(stage),
            _ => format!("{}.{}.{restarts}", config.task_name(), self.name),
        }
    }
}
