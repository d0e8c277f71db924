//! Builds a task's container configuration, with templates expanded and labels set. It is
//! independent of the engine: `swarmr_runtime_docker` converts it to Docker's API.

mod claims;
pub(super) mod oom;

use swarmr_runtime::container::{DesiredContainer, Networking, Swap};
use swarmr_runtime::{LABEL_CLUSTER, LABEL_NAMESPACE, LABEL_REVISION, LABEL_TASK};
use swarmr_spec::ContainerSpec;
use swarmr_spec::container::Mount;
use swarmr_spec::extension::HostConfig;
use swarmr_spec::generic::environment;
use swarmr_spec::mount_options::{MountOption, OptionGroup};
use swarmr_spec::service::{Labels, LogDriver, ResourceRequirements, Resources};
use swarmr_spec::template::{TemplateError, TemplateFields, expand};
use swarmr_state::objects::node::NodeDescription;

use super::attachments::{host_ports, local_endpoints, name_servers, networking};
use crate::task::config::TaskConfig;
use crate::task::devices;
use crate::task::workload::environment::EXPANDED_BYTES_MAX;

/// Why a task's container configuration cannot be built.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ContainerError {
    #[error(transparent)]
    Template(#[from] TemplateError),
    #[error("the service uses {what}, which this version of swarmr does not support")]
    Unsupported { what: &'static str },
}

/// Returns the configuration of the container that runs after `stage` init containers.
pub(crate) fn desired_container(
    config: &TaskConfig,
    node_description: &NodeDescription,
    stage: u32,
) -> Result<DesiredContainer, ContainerError> {
    let template = &config.spec.task_template;
    let mut spec = config.container_at(stage);
    let host_config = config.spec.extension().host_config.unwrap_or_default();
    // The engine refuses a host name in the host's UTS namespace, so do not add a default one.
    if host_config.uts_mode != "host" {
        spec.hostname = config.spec.hostname_template().into_owned();
    }
    let own = (template.resources.clone().unwrap_or_default(), host_config);
    let mut desired = base_container(
        config,
        node_description,
        &spec,
        config.container_name(stage),
        own,
    )?;
    desired.spec.env.extend(environment(&config.resources));
    (desired.devices, desired.device_requests) = devices::given(config);
    desired.networking = networking(config);
    desired.local_networks = local_endpoints(config);
    desired.name_servers = name_servers(config, &desired.spec);
    // Init containers receive no traffic.
    if config.init_at(stage).is_none() {
        desired.host_ports = host_ports(config);
    }
    if let Some((pod, workload)) = config.pod.as_ref().zip(config.spec.workload()) {
        pod.configure_network(workload, &mut desired);
    }
    Ok(desired)
}

/// Returns the configuration of any container of a task, without the task's networks and devices.
pub(super) fn base_container(
    config: &TaskConfig,
    node_description: &NodeDescription,
    spec: &ContainerSpec,
    name: String,
    (resources, host_config): (ResourceRequirements, HostConfig),
) -> Result<DesiredContainer, ContainerError> {
    let template = &config.spec.task_template;
    let mut spec = match config.spec.workload() {
        Some(_) => with_volume_names(spec, &fields(config, node_description))?,
        None => expand_templates(spec, &fields(config, node_description))?,
    };
    if let Some(pod) = &config.pod {
        claims::replace_volumes(&mut spec.mounts, &pod.assigned.volumes);
    }
    check_runtime_supported(template.runtime.as_deref())?;
    let mut limits = resources.limits.unwrap_or_default();
    if config.spec.semantics().clamps_limits {
        clamp_limits(&mut limits, node_description);
    }
    spec.mounts.iter_mut().for_each(drop_misplaced_options);
    if !config.namespace.is_empty() {
        drop_raw_sockets(&mut spec);
    }
    if spec.oom_score_adj == 0 {
        let reserved_bytes = resources
            .reservations
            .as_ref()
            .map_or(0, |it| it.memory_bytes);
        spec.oom_score_adj = oom::permitted(oom::score(
            &config.spec,
            reserved_bytes,
            node_description.memory_bytes,
        ));
    }
    let own_log_driver = template
        .log_driver
        .as_ref()
        .filter(|it| **it != LogDriver::default());
    Ok(DesiredContainer {
        labels: labels(config, &spec, &name),
        name,
        swap: Swap {
            bytes: resources.swap_bytes,
            readiness: resources.memory_swappiness.filter(|it| *it >= 0),
        },
        reservations: soft_limits(resources.reservations.unwrap_or_default(), &limits),
        limits,
        host_config,
        log_driver: own_log_driver
            .or(config.default_log_driver.as_ref())
            .cloned(),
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
        spec,
    })
}

/// Drops `NET_RAW`, with which a container could forge its source address, unless the spec already
/// decides about it.
fn drop_raw_sockets(spec: &mut ContainerSpec) {
    let mut named = spec.capability_add.iter().chain(&spec.capability_drop);
    let names = ["ALL", "NET_RAW", "CAP_NET_RAW"];
    if !named.any(|it| names.iter().any(|name| it.eq_ignore_ascii_case(name))) {
        spec.capability_drop.push("CAP_NET_RAW".to_owned());
    }
}

/// Removes options that do not apply to this mount. Docker Swarm runs a container despite them, but
/// the engine's API would reject them.
fn drop_misplaced_options(mount: &mut Mount) {
    if mount.kind.as_deref() != Some("tmpfs") {
        mount.remove_options(OptionGroup::Tmpfs);
    }
    if !mount.read_only {
        mount.remove_option(MountOption::ReadOnlyNonRecursive);
        mount.remove_option(MountOption::ReadOnlyForceRecursive);
    }
}

/// The smallest memory limit or reservation that the engine accepts.
const MIN_SOFT_LIMIT_BYTES: i64 = 6 << 20;
/// The smallest CPU limit that the kernel can enforce.
const MIN_NANO_CPUS: i64 = 10_000_000;

/// Adjusts the limits to values that the engine accepts, because Kubernetes accepts any.
fn clamp_limits(limits: &mut Resources, node_description: &NodeDescription) {
    if limits.nano_cpus > 0 {
        let host_cpus = Some(node_description.nano_cpus).filter(|cpus| *cpus > 0);
        limits.nano_cpus = limits
            .nano_cpus
            .min(host_cpus.unwrap_or(i64::MAX))
            .max(MIN_NANO_CPUS);
    }
    if limits.memory_bytes > 0 {
        limits.memory_bytes = limits.memory_bytes.max(MIN_SOFT_LIMIT_BYTES);
    }
}

/// Adjusts the reservations to values that the engine accepts. Docker Swarm uses reservations only
/// for scheduling, so it runs a task with any value.
fn soft_limits(mut reservations: Resources, limits: &Resources) -> Resources {
    if limits.memory_bytes > 0 {
        reservations.memory_bytes = reservations.memory_bytes.min(limits.memory_bytes);
    }
    if reservations.memory_bytes < MIN_SOFT_LIMIT_BYTES {
        reservations.memory_bytes = 0;
    }
    reservations
}

fn check_runtime_supported(runtime: Option<&str>) -> Result<(), ContainerError> {
    match runtime {
        None | Some("" | "container") => Ok(()),
        Some(_) => Err(ContainerError::Unsupported {
            what: "a runtime other than containers",
        }),
    }
}

/// Returns the values of a task's template placeholders.
pub(crate) fn fields(config: &TaskConfig, node_description: &NodeDescription) -> TemplateFields {
    TemplateFields {
        service_id: config.service.to_string(),
        service_name: config.spec.name.clone(),
        service_labels: config.spec.labels.clone(),
        node_id: config.node.to_string(),
        node_hostname: config.hostname.clone(),
        node_os: node_description.os.clone(),
        node_architecture: node_description.architecture.clone(),
        task_id: config.task.to_string(),
        task_name: config.task_name(),
        task_slot: config.slot.to_string(),
    }
}

/// In a Kubernetes pod, only the names of volumes have placeholders.
fn with_volume_names(
    spec: &ContainerSpec,
    fields: &TemplateFields,
) -> Result<ContainerSpec, TemplateError> {
    let mut spec = spec.clone();
    for mount in spec.mounts.iter_mut().filter(|it| it.is_named_volume()) {
        mount.source = expand(&mount.source, fields)?;
    }
    Ok(spec)
}

fn expand_templates(
    spec: &ContainerSpec,
    fields: &TemplateFields,
) -> Result<ContainerSpec, TemplateError> {
    let mut spec = spec.clone();
    let mut bytes = 0;
    let mut expand_in_place = |text: &mut String| {
        *text = expand(text, fields)?;
        bytes += text.len();
        if bytes > EXPANDED_BYTES_MAX {
            Err(TemplateError::TooLong)
        } else {
            Ok(())
        }
    };
    expand_in_place(&mut spec.hostname)?;
    for entry in &mut spec.env {
        if let Some(equals) = entry.find('=') {
            let mut value = entry.split_off(equals + 1);
            expand_in_place(&mut value)?;
            entry.push_str(&value);
        }
    }
    for mount in &mut spec.mounts {
        expand_in_place(&mut mount.source)?;
        expand_in_place(&mut mount.target)?;
        mount
            .volume_templates()
            .into_iter()
            .try_for_each(&mut expand_in_place)?;
    }
    Ok(spec)
}

pub(super) fn labels(config: &TaskConfig, spec: &ContainerSpec, name: &str) -> Labels {
    let mut labels = spec.labels.clone();
    // Users must not forge swarmr's labels, which identify the containers that the agent manages.
    labels.retain(|name, _| {
        !name.starts_with("com.docker.swarm.") && !name.starts_with("io.swarmr.")
    });
    labels.extend(
        [
            ("com.docker.swarm.node.id", config.node.to_string()),
            ("com.docker.swarm.service.id", config.service.to_string()),
            ("com.docker.swarm.service.name", config.spec.name.clone()),
            ("com.docker.swarm.task", String::new()),
            (LABEL_TASK, config.task.to_string()),
            ("com.docker.swarm.task.name", name.to_owned()),
            (LABEL_CLUSTER, config.cluster.to_string()),
        ]
        .map(|(name, value)| (name.to_owned(), value)),
    );
    // The container's log outlives the assignment, which has this information.
    if config.revision > 0 {
        labels.insert(LABEL_REVISION.to_owned(), config.revision.to_string());
    }
    if !config.namespace.is_empty() {
        labels.insert(LABEL_NAMESPACE.to_owned(), config.namespace.clone());
    }
    labels
}

#[cfg(test)]
mod tests;
