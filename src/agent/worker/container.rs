//! Builds a task's container configuration, with templates expanded and labels set. It is
//! independent of the engine: `swarmr_runtime_docker` converts it to Docker's API.

use swarmr_runtime::container::{DesiredContainer, Networking, Swap};
use swarmr_runtime::{LABEL_CLUSTER, LABEL_TASK};
use swarmr_spec::ContainerSpec;
use swarmr_spec::container::Mount;
use swarmr_spec::extension::HostConfig;
use swarmr_spec::generic::environment;
use swarmr_spec::service::{Labels, ResourceRequirements, Resources};
use swarmr_spec::template::{TemplateError, TemplateFields, expand};
use swarmr_state::objects::node::NodeDescription;

use super::attachments::{host_ports, local_endpoints, name_servers, networking};
use crate::task::config::TaskConfig;
use crate::task::devices;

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
    machine: &NodeDescription,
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
    let mut want = unconnected(config, machine, &spec, config.container_name(stage), own)?;
    want.spec.env.extend(environment(&config.resources));
    (want.devices, want.device_requests) = devices::given(config);
    want.networking = networking(config);
    want.local_networks = local_endpoints(config);
    want.name_servers = name_servers(config, &want.spec);
    // Init containers receive no traffic.
    if config.init_at(stage).is_none() {
        want.host_ports = host_ports(config);
    }
    Ok(want)
}

/// Returns the configuration of any container of a task, without the task's networks and devices.
pub(super) fn unconnected(
    config: &TaskConfig,
    machine: &NodeDescription,
    spec: &ContainerSpec,
    name: String,
    (resources, host_config): (ResourceRequirements, HostConfig),
) -> Result<DesiredContainer, ContainerError> {
    let template = &config.spec.task_template;
    let mut spec = expanded(spec, &fields(config, machine))?;
    refuse_unsupported(template.runtime.as_deref())?;
    let limits = resources.limits.unwrap_or_default();
    spec.mounts.iter_mut().for_each(drop_misplaced_options);
    if !config.namespace.is_empty() {
        drop_raw_sockets(&mut spec);
    }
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
        log_driver: template.log_driver.clone(),
        networking: Networking::None,
        local_networks: Vec::new(),
        name_servers: Vec::new(),
        host_ports: Vec::new(),
        devices: Vec::new(),
        device_requests: Vec::new(),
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
        mount.options.remove("TmpfsOptions");
    }
    let bind = mount.options.get_mut("BindOptions");
    if let Some(bind) = bind.and_then(serde_json::Value::as_object_mut)
        && !mount.read_only
    {
        bind.remove("ReadOnlyNonRecursive");
        bind.remove("ReadOnlyForceRecursive");
    }
}

/// The smallest memory reservation that the engine accepts.
const MIN_SOFT_LIMIT_BYTES: i64 = 6 << 20;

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

fn refuse_unsupported(runtime: Option<&str>) -> Result<(), ContainerError> {
    match runtime {
        None | Some("" | "container") => Ok(()),
        Some(_) => Err(ContainerError::Unsupported {
            what: "a runtime other than containers",
        }),
    }
}

/// Returns the values of a task's template placeholders.
pub(crate) fn fields(config: &TaskConfig, machine: &NodeDescription) -> TemplateFields {
    TemplateFields {
        service_id: config.service.to_string(),
        service_name: config.spec.name.clone(),
        service_labels: config.spec.labels.clone(),
        node_id: config.node.to_string(),
        node_hostname: config.hostname.clone(),
        node_os: machine.os.clone(),
        node_architecture: machine.architecture.clone(),
        task_id: config.task.to_string(),
        task_name: config.task_name(),
        task_slot: config.slot.to_string(),
    }
}

/// The kernel's limit on the total size of a process's arguments and environment.
const EXPANDED_BYTES_MAX: usize = 6 << 20;

fn expanded(spec: &ContainerSpec, fields: &TemplateFields) -> Result<ContainerSpec, TemplateError> {
    let mut spec = spec.clone();
    let mut bytes = 0;
    let mut fill_in = |text: &mut String| {
        *text = expand(text, fields)?;
        bytes += text.len();
        match bytes > EXPANDED_BYTES_MAX {
            true => Err(TemplateError::TooLong),
            false => Ok(()),
        }
    };
    fill_in(&mut spec.hostname)?;
    for entry in &mut spec.env {
        if let Some(equals) = entry.find('=') {
            let mut value = entry.split_off(equals + 1);
            fill_in(&mut value)?;
            entry.push_str(&value);
        }
    }
    for mount in &mut spec.mounts {
        fill_in(&mut mount.source)?;
        fill_in(&mut mount.target)?;
        mount
            .volume_templates()
            .into_iter()
            .try_for_each(&mut fill_in)?;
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
    labels
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::sync::Arc;

    use swarmr_spec::service::{NetworkAttachmentConfig, ServiceSpec};
    use swarmr_spec::{ClusterId, NetworkId, NodeId, ServiceId, TaskId};
    use swarmr_state::assignment::{DesiredPhase, Stamp};
    use swarmr_state::objects::task::Slot;

    use super::*;
    use crate::task::config::TaskNetwork;

    fn config(spec: ContainerSpec) -> TaskConfig {
        let mut service = ServiceSpec {
            name: "web".to_owned(),
            ..ServiceSpec::default()
        };
        service.task_template.container_spec = spec;
        TaskConfig {
            delay: None,
            cluster: ClusterId::from_bits(1),
            node: NodeId::from_bits(2),
            hostname: "h1".to_owned(),
            task: TaskId::from_bits(3),
            service: ServiceId::from_bits(4),
            slot: Slot::Replica(5),
            want: DesiredPhase::Running,
            spec: Arc::new(service),
            host_ports: Vec::new(),
            networks: Vec::new(),
            resources: Vec::new(),
            devices: Vec::new(),
            files: Vec::new(),
            named_files: Vec::new(),
            namespace: String::new(),
            logins: Vec::new(),
            since: Stamp::default(),
            level: swarmr_state::ClusterVersion::NEWEST,
            local_networks: Vec::new(),
        }
    }

    #[test]
    fn a_reservation_that_the_engine_would_refuse_is_adjusted() {
        let memory = |mebibytes: i64| Resources {
            memory_bytes: mebibytes << 20,
            ..Resources::default()
        };
        for (reserved, limit, soft) in [(64, 0, 64), (64, 128, 64), (64, 32, 32), (4, 0, 0)] {
            assert_eq!(soft_limits(memory(reserved), &memory(limit)), memory(soft));
        }
    }

    #[test]
    fn options_that_do_not_apply_to_a_mount_are_dropped() {
        let mount = |options: &str| -> Mount {
            serde_json::from_str(&format!(r#"{{"Type": "bind", {options}}}"#)).unwrap()
        };
        let mut writable =
            mount(r#""TmpfsOptions": {"Mode": 1}, "BindOptions": {"ReadOnlyNonRecursive": true}"#);
        drop_misplaced_options(&mut writable);
        assert_eq!(writable, mount(r#""BindOptions": {}"#));
    }

    fn network(third: u8) -> TaskNetwork {
        TaskNetwork {
            id: NetworkId::from_bits(u128::from(third)),
            engine_name: format!("swarmr-{third}"),
            address: Ipv4Addr::new(10, 0, third, 9),
            address6: None,
            gateway: Ipv4Addr::new(10, 0, third, 3),
            internal: false,
        }
    }

    fn made(config: &TaskConfig) -> DesiredContainer {
        desired_container(config, &NodeDescription::default(), u32::MAX).unwrap()
    }

    #[test]
    fn excessive_placeholder_expansion_is_rejected() {
        let much = "x".repeat(500 << 10);
        let variable = "A={{.Service.Labels.much}}".to_owned();
        for (count, is_made) in [(2, true), (20, false)] {
            let mut config = config(ContainerSpec {
                env: vec![variable.clone(); count],
                ..ContainerSpec::default()
            });
            let service = Arc::make_mut(&mut config.spec);
            service.labels.insert("much".to_owned(), much.clone());
            let want = desired_container(&config, &NodeDescription::default(), u32::MAX);
            assert_eq!(want.is_ok(), is_made, "{count}");
        }
    }

    #[test]
    fn placeholders_are_replaced_in_hostname_environment_and_mounts() {
        let spec: ContainerSpec = serde_json::from_value(serde_json::json!({
            "Hostname": "{{.Service.Name}}-{{.Task.Slot}}",
            "Env": ["NODE={{.Node.Hostname}}"],
            "Mounts": [{"Source": "data-{{.Task.Slot}}", "Target": "/{{.Service.Name}}"}],
        }))
        .unwrap();
        let want = made(&config(spec));
        assert_eq!(want.spec.hostname, "web-5");
        assert_eq!(want.spec.env, ["NODE=h1"]);
        assert_eq!(want.spec.mounts[0].source, "data-5");
        assert_eq!(want.spec.mounts[0].target, "/web");
    }

    #[test]
    fn cdi_names_reach_the_engine_without_being_scheduled() {
        let requests =
            serde_json::json!([{"Driver": "cdi", "DeviceIDs": ["vendor.example/gpu=0"]}]);
        let spec = serde_json::json!({"Swarmr": {"HostConfig": {"DeviceRequests": requests}}});
        let config = TaskConfig {
            spec: Arc::new(serde_json::from_value(spec).unwrap()),
            ..config(ContainerSpec::default())
        };
        assert_eq!(serde_json::json!(made(&config).device_requests), requests);
    }

    #[test]
    fn raw_sockets_are_dropped_outside_the_default_namespace_unless_added() {
        for (namespace, added, dropped) in [
            ("", "", false),
            ("team", "CAP_CHOWN", true),
            ("team", "net_raw", false),
        ] {
            let mut config = config(ContainerSpec {
                capability_add: vec![added.to_owned()],
                ..ContainerSpec::default()
            });
            config.namespace = namespace.to_owned();
            let drops = made(&config).spec.capability_drop == ["CAP_NET_RAW"];
            assert_eq!(drops, dropped, "{namespace} {added}");
        }
    }

    #[test]
    fn a_task_of_an_ordered_service_is_named_after_its_slot() {
        let mut config = config(ContainerSpec::default());
        let spec = serde_json::json!({"Name": "team_db", "Swarmr": {"Ordered": {}}});
        config.spec = Arc::new(serde_json::from_value(spec).unwrap());
        assert_eq!(made(&config).spec.hostname, "team-db-5");
    }

    #[test]
    fn our_labels_cannot_be_forged() {
        let mut spec = ContainerSpec::default();
        for (name, value) in [
            ("tier", "front"),
            ("io.swarmr.cluster", "another"),
            ("io.swarmr.extra", "x"),
            ("com.docker.swarm.task.id", "another"),
        ] {
            spec.labels.insert(name.to_owned(), value.to_owned());
        }
        let config = config(spec);
        let labels = made(&config).labels;
        assert_eq!(labels["tier"], "front");
        assert_eq!(labels[LABEL_CLUSTER], config.cluster.to_string());
        assert_eq!(labels[LABEL_TASK], config.task.to_string());
        assert_eq!(
            labels["com.docker.swarm.task.name"],
            format!("web.5.{}", config.task)
        );
        assert!(!labels.contains_key("io.swarmr.extra"));
    }

    #[test]
    fn the_nodes_resolver_comes_before_the_users_name_servers() {
        let mut config = config(
            serde_json::from_value(serde_json::json!({
                "DNSConfig": {"Nameservers": ["192.0.2.53", "192.0.2.54"]},
            }))
            .unwrap(),
        );
        assert_eq!(made(&config).name_servers, ["192.0.2.53", "192.0.2.54"]);
        config.networks = vec![network(1), network(2)];
        assert_eq!(
            made(&config).name_servers,
            ["10.0.1.3", "192.0.2.53", "192.0.2.54"]
        );
    }

    #[test]
    fn task_without_an_overlay_uses_the_bridge_or_its_requested_network() {
        let mut config = config(ContainerSpec::default());
        assert_eq!(made(&config).networking, Networking::EngineDefault);
        for (target, networking) in [("host", Networking::Host), ("none", Networking::None)] {
            Arc::make_mut(&mut config.spec).task_template.networks =
                vec![NetworkAttachmentConfig {
                    target: target.to_owned(),
                    ..NetworkAttachmentConfig::default()
                }];
            assert_eq!(made(&config).networking, networking);
        }
    }

    #[test]
    fn unsupported_settings_are_rejected_by_name() {
        let mut config = config(ContainerSpec::default());
        Arc::make_mut(&mut config.spec).task_template.runtime = Some("plugin".to_owned());
        let refused =
            desired_container(&config, &NodeDescription::default(), u32::MAX).unwrap_err();
        assert!(refused.to_string().contains("runtime"), "{refused}");
    }
}
