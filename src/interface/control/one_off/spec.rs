//! The spec of a one-off job: its service's task, without what brings it traffic or restarts it.

use swarmr_api_types::one_off::OneOffCommand;
use swarmr_spec::container::Healthcheck;
use swarmr_spec::extension::{ContainerOptions, ContainerRole, Extension, OneOff};
use swarmr_spec::policy::RestartCondition;
use swarmr_spec::service::{EndpointMode, EndpointSpec, LogDriver, ReplicatedJob};
use swarmr_spec::volume::NameScope;
use swarmr_spec::{Mode, NodeId, RestartPolicy, ServiceId, ServiceSpec, TaskSpec};
use swarmr_state::objects::task::Slot;
use swarmr_state::objects::volume::{Affinity, VolumeUse};
use swarmr_state::{Service, State};

/// What a name of 63 characters leaves beside the suffix.
const NAME_PREFIX_MAX: usize = 51;

/// Returns the spec of the job `id`, whose client is connected to `manager`.
pub fn job_spec(
    state: &State,
    service: &Service,
    command: &OneOffCommand,
    id: ServiceId,
    manager: NodeId,
) -> ServiceSpec {
    let original = &*service.spec;
    let mut labels = original.labels.clone();
    labels.extend(original.task_template.container_spec.labels.clone());
    let one_off = OneOff {
        service: original.name.clone(),
        labels,
        manager,
    };
    let namespace = state.namespace_of(&original.name);
    // Without its whole prefix, the job would be in another namespace.
    let length = NAME_PREFIX_MAX.max(namespace.len() + 1);
    let mut spec = ServiceSpec {
        name: format!(
            "{:.length$}-exec-{:.6}",
            original.name.replace('.', "-"),
            id.to_string()
        ),
        mode: Mode::ReplicatedJob(ReplicatedJob {
            max_concurrent: Some(1),
            total_completions: Some(1),
        }),
        task_template: task(original, command),
        endpoint_spec: Some(EndpointSpec {
            mode: Some(EndpointMode::Dnsrr),
            ..EndpointSpec::default()
        }),
        swarmr: Some(extension(original.extension(), one_off, command)),
        ..ServiceSpec::default()
    };
    // A console is needed most on a node that is full. Quotas require reservations, though.
    let has_quota = state
        .namespace(namespace)
        .is_some_and(|namespace| namespace.spec.quota != Default::default());
    if !has_quota
        && let Some(resources) = &mut spec.task_template.resources
        && let Some(reserved) = &mut resources.reservations
    {
        reserved.nano_cpus = 0;
        reserved.memory_bytes = 0;
    }
    for container in spec.container_specs_mut() {
        // Proxies such as Traefik find their backends by these.
        container.labels.clear();
        container.clear_volume_settings();
    }
    share_data(&mut spec, service, state);
    spec
}

fn task(original: &ServiceSpec, command: &OneOffCommand) -> TaskSpec {
    let mut task = TaskSpec {
        networks: original.networks().to_vec(),
        restart_policy: Some(RestartPolicy {
            condition: Some(RestartCondition::None),
            ..RestartPolicy::default()
        }),
        // A dump would fill the node's disk, and viewers could read what is typed into a console.
        log_driver: Some(LogDriver {
            name: "none".to_owned(),
            ..LogDriver::default()
        }),
        ..original.task_template.clone()
    };
    for network in &mut task.networks {
        network.aliases.clear();
    }
    let container = &mut task.container_spec;
    // Host names resolve on the task's networks.
    container.hostname.clear();
    container.healthcheck = Some(Healthcheck {
        test: vec!["NONE".to_owned()],
        ..Healthcheck::default()
    });
    container.open_stdin = true;
    container.tty = command.tty;
    container.args.clone_from(&command.args);
    if !command.command.is_empty() {
        container.command.clone_from(&command.command);
    }
    container.env.retain(|entry| !sets_variable(command, entry));
    container.env.extend_from_slice(&command.env);
    if let Some(user) = &command.user {
        container.user.clone_from(user);
    }
    if let Some(dir) = &command.dir {
        container.dir.clone_from(dir);
    }
    task
}

/// `entry` is `NAME` or `NAME=VALUE`.
fn sets_variable(command: &OneOffCommand, entry: &str) -> bool {
    let name = entry.split('=').next();
    command.env.iter().any(|own| own.split('=').next() == name)
}

fn extension(mut own: Extension, one_off: OneOff, command: &OneOffCommand) -> Extension {
    let mut options = own.container_options().clone();
    options
        .env_from
        .retain(|source| !sets_variable(command, &source.name));
    // The task would not end before its peers.
    own.containers
        .retain(|container| container.role != ContainerRole::Peer);
    let mut extension = Extension {
        one_off: Some(Box::new(one_off)),
        container: Some(Box::new(ContainerOptions {
            name: options.name,
            env_from: options.env_from,
            volume_mounts: options.volume_mounts,
            ephemeral_storage_bytes: options.ephemeral_storage_bytes,
            stdin_once: true,
            ..ContainerOptions::default()
        })),
        containers: own.containers,
        init_containers: own.init_containers,
        task_volumes: own.task_volumes,
        fs_group: own.fs_group,
        devices: own.devices,
        device_requests: own.device_requests,
        host_config: own.host_config,
        tolerations: own.tolerations,
        priority: own.priority,
        preempt: Some(false),
        ..Extension::default()
    };
    extension.remove_unused_task_volumes();
    extension
}

/// Gives the job the data of the service's first slot, without binding a volume that the service would not bind.
fn share_data(spec: &mut ServiceSpec, service: &Service, state: &State) {
    let original = &*service.spec;
    let slot = Slot::Replica(u64::from(!original.mode.is_job()));
    let uses = state.volume_uses(service.id, original, original, slot);
    for mount in spec
        .container_specs_mut()
        .flat_map(|container| &mut container.mounts)
    {
        if !mount.is_named_volume() {
            continue;
        }
        let name = service.volume_name(mount, slot);
        let Some(used) = uses.iter().find(|used| Some(&used.name) == name.as_ref()) else {
            continue;
        };
        mount.source.clone_from(&used.name);
        if mount.name_scope() == NameScope::Node {
            mount.source = mount.source.replace("{{.Service.Name}}", &original.name);
        }
        match used.affinity {
            Affinity::None => mount.set_pin(false),
            Affinity::Binds => mount.set_pin(true),
            Affinity::Preferred | Affinity::Bound(_) => {}
        }
    }
    let has_binds = original
        .mounts()
        .any(|mount| mount.kind.as_deref() == Some("bind"));
    let is_bound = uses.iter().find_map(VolumeUse::bound_node).is_some();
    if is_bound || (uses.is_empty() && !has_binds) {
        return;
    }
    let placed = state
        .tasks_of(service.id)
        .filter(|task| state.is_on_live_node(task));
    let nearest =
        placed.max_by_key(|task| (task.is_serving(), task.slot == slot, task.meta.created_at));
    if let Some(node) = nearest.and_then(|task| task.node) {
        let placement = spec.task_template.placement.get_or_insert_default();
        placement.constraints.push(format!("node.id=={node}"));
    }
}
