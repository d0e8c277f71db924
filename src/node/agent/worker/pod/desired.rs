//! Builds the configurations of a pod's containers and of its sandbox.
//!
//! The engine refuses a host name, resolver settings, extra hosts, ports and network sysctls on a
//! container that joins another's network namespace. The sandbox therefore gets those of the main
//! container.

use swarmr_runtime::container::{DesiredContainer, Networking, Swap};
use swarmr_runtime::{SANDBOX_IMAGE, SANDBOX_PROGRAM};
use swarmr_spec::container::{LABEL_CONTAINER, LABEL_SANDBOX, Mount};
use swarmr_spec::extension::{ContainerRole, HostConfig};
use swarmr_spec::mount_options::MountOption;
use swarmr_spec::policy::RestartCondition;
use swarmr_spec::service::{LogDriver, Resources};
use swarmr_spec::{ContainerSpec, Nanos, ServiceSpec};
use swarmr_state::objects::node::NodeDescription;

use crate::task::config::{SANDBOX, TaskConfig};
use crate::task::pod::{Member, Sandbox, fs_group, is_held};
use crate::task::workload::processes::shares_processes;
use crate::worker::container::{ContainerError, base_container, desired_container, labels, oom};

/// An unprivileged user that is within the smallest range of remapped IDs.
const SANDBOX_USER: &str = "65535:65535";
/// A harmless capability that containers lack by default.
const SANDBOX_CAPABILITY: &str = "CAP_WAKE_ALARM";

/// Returns a container's configuration, without its name, files and task volumes. With `sandbox`, it
/// joins the namespaces of that container.
pub(super) fn desired_member(
    config: &TaskConfig,
    node_description: &NodeDescription,
    member: &Member,
    sandbox: Option<&str>,
) -> Result<DesiredContainer, ContainerError> {
    let mut desired = match member.stage {
        Some(stage) => desired_container(config, node_description, stage)?,
        None => {
            let own = (member.resources.clone(), member.host_config.clone());
            base_container(
                config,
                node_description,
                &member.spec,
                config.task_name(),
                own,
            )?
        }
    };
    let group = fs_group(&config.spec).map(|group| group.to_string());
    let group = group.filter(|group| !desired.spec.groups.contains(group));
    desired.spec.groups.extend(group);
    let is_kubernetes = config.spec.is_workload();
    desired.stdin_once = member.options.stdin_once;
    desired.completes =
        is_kubernetes && member.ephemeral.is_none() && completes(&config.spec, member.role);
    if member.role == ContainerRole::Init || is_kubernetes {
        // Only its exit and its probes count, also if its image has a health check.
        let check = desired.spec.healthcheck.get_or_insert_default();
        check.test = vec!["NONE".to_owned()];
    }
    if let Some(sandbox) = sandbox {
        let name = member.name.clone();
        desired.labels.insert(LABEL_CONTAINER.to_owned(), name);
        join(&mut desired, sandbox, uses_host_ipc(config));
        if shares_processes(&config.spec) {
            desired.host_config.pid_mode = format!("container:{sandbox}");
        }
    }
    Ok(desired)
}

/// Returns whether a container is expected to exit by itself.
fn completes(spec: &ServiceSpec, role: ContainerRole) -> bool {
    let policy = spec.task_template.restart_policy.as_ref();
    let is_final = policy.is_some_and(|it| it.condition() != RestartCondition::Any);
    match role {
        ContainerRole::Init => true,
        ContainerRole::Sidecar => false,
        ContainerRole::Main | ContainerRole::Peer => spec.mode.is_job() || is_final,
    }
}

fn join(desired: &mut DesiredContainer, sandbox: &str, uses_host_ipc: bool) {
    desired.networking = Networking::Container(sandbox.to_owned());
    desired.local_networks.clear();
    desired.name_servers.clear();
    desired.host_ports.clear();
    desired.spec.hostname.clear();
    desired.domain_name.clear();
    desired.spec.hosts.clear();
    desired.spec.dns_config = None;
    desired.spec.sysctls.retain(|name, _| !is_shared(name));
    desired.host_config.ipc_mode = if uses_host_ipc {
        "host".to_owned()
    } else {
        format!("container:{sandbox}")
    };
}

fn uses_host_ipc(config: &TaskConfig) -> bool {
    let extension = config.spec.swarmr.as_ref();
    let main = extension.and_then(|it| it.host_config.as_ref());
    main.is_some_and(|it| it.ipc_mode == "host")
}

/// Returns whether a sysctl belongs to the network or IPC namespace. The only other one that the
/// engine allows is in the UTS namespace, of which each container has its own.
fn is_shared(sysctl: &str) -> bool {
    sysctl != "kernel.domainname"
}

pub(super) fn desired_sandbox(
    config: &TaskConfig,
    node_description: &NodeDescription,
    members: &[Member],
    kind: Sandbox,
) -> Result<DesiredContainer, ContainerError> {
    let main = desired_container(config, node_description, u32::MAX)?;
    let mut spec = ContainerSpec {
        image: SANDBOX_IMAGE.to_owned(),
        command: vec![SANDBOX_PROGRAM.to_owned()],
        user: SANDBOX_USER.to_owned(),
        read_only: true,
        // The containers' orphans become children of PID 1, which must reap them.
        init: Some(shares_processes(&config.spec)),
        capability_drop: vec!["ALL".to_owned()],
        // As PID 1 without handlers, it ignores all other signals.
        stop_signal: "SIGKILL".to_owned(),
        stop_grace_period: Some(Nanos::from_secs(1)),
        oom_score_adj: oom::permitted(oom::SANDBOX),
        mounts: held_volumes(config, node_description, members)?,
        ..ContainerSpec::default()
    };
    if shares_processes(&config.spec) && !spec.mounts.is_empty() {
        // `/proc/1/root` leads to whole volumes, of which containers may have only subpaths. The kernel
        // closes it to processes that lack one of the sandbox's capabilities, which only root keeps.
        spec.user = "0:0".to_owned();
        spec.capability_add = vec![SANDBOX_CAPABILITY.to_owned()];
    }
    let mut labels = labels(config, &spec, &config.task_name());
    labels.insert(LABEL_SANDBOX.to_owned(), kind.label().to_owned());
    let mut desired = DesiredContainer {
        name: config.task_name() + SANDBOX,
        labels,
        spec,
        limits: Resources::default(),
        reservations: Resources::default(),
        swap: Swap::default(),
        host_config: HostConfig {
            userns_mode: main.host_config.userns_mode,
            cgroup_parent: main.host_config.cgroup_parent,
            ..HostConfig::default()
        },
        log_driver: Some(LogDriver {
            name: "none".to_owned(),
            ..LogDriver::default()
        }),
        networking: Networking::None,
        local_networks: Vec::new(),
        name_servers: Vec::new(),
        host_ports: Vec::new(),
        devices: Vec::new(),
        device_requests: Vec::new(),
        domain_name: String::new(),
        stdin_once: false,
        completes: false,
        image_tag: None,
    };
    if kind == Sandbox::Namespaces {
        desired.networking = main.networking;
        desired.local_networks = main.local_networks;
        desired.name_servers = main.name_servers;
        desired.host_ports = main.host_ports;
        desired.spec.hostname = main.spec.hostname;
        desired.domain_name = main.domain_name;
        desired.spec.hosts = main.spec.hosts;
        desired.spec.dns_config = main.spec.dns_config;
        desired.spec.sysctls = main.spec.sysctls;
        desired.spec.sysctls.retain(|name, _| is_shared(name));
        desired.host_config.shm_size = main.host_config.shm_size;
        desired.host_config.uts_mode = main.host_config.uts_mode;
        let ipc_mode = if uses_host_ipc(config) {
            "host"
        } else {
            "shareable"
        };
        desired.host_config.ipc_mode = ipc_mode.to_owned();
    }
    Ok(desired)
}

/// Returns the path at which the sandbox mounts a volume that it holds.
pub(super) fn held_path(volume: &str) -> String {
    format!("/volumes/{volume}")
}

/// Returns the sandbox's mounts. They create missing volumes as the containers' own mounts would.
fn held_volumes(
    config: &TaskConfig,
    node_description: &NodeDescription,
    members: &[Member],
) -> Result<Vec<Mount>, ContainerError> {
    let mut held: Vec<Mount> = Vec::new();
    for member in members {
        let desired = desired_member(config, node_description, member, None)?;
        for mut mount in desired.spec.mounts {
            if is_held(&config.spec, &mount) && !held.iter().any(|it| it.source == mount.source) {
                mount.remove_option(MountOption::VolumeSubpath);
                mount.target = held_path(&mount.source);
                mount.read_only = true;
                held.push(mount);
            }
        }
    }
    Ok(held)
}
