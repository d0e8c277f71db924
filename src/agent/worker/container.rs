//! From an order to the container it wants, with placeholders replaced and labels set. Pure, and
//! in no engine's terms: `docker/create_body.rs` renders it for an engine.

use swarmr_runtime::container::{
    ContainerNetwork, DesiredContainer, HostPort, LocalEndpoint, Networking, Swap,
};
use swarmr_runtime::{LABEL_CLUSTER, LABEL_TASK};
use swarmr_spec::ContainerSpec;
use swarmr_spec::container::Mount;
use swarmr_spec::generic::environment;
use swarmr_spec::network::DEFAULT_BRIDGE;
use swarmr_spec::service::{Labels, Resources};
use swarmr_spec::template::{TemplateError, TemplateFields, expand};
use swarmr_state::objects::node::NodeDescription;

use crate::network::resolver::split_name_servers;
use crate::task::config::Order;
use crate::task::devices;

/// Why no container can be made of an order.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ContainerError {
    #[error(transparent)]
    Template(#[from] TemplateError),
    #[error("the service uses {what}, which this version of swarmr does not support")]
    Unsupported { what: &'static str },
}

/// The container of an order on a machine of that description, after so many init containers.
pub(crate) fn container_want(
    order: &Order,
    machine: &NodeDescription,
    stage: u32,
) -> Result<DesiredContainer, ContainerError> {
    let template = &order.spec.task_template;
    let name = order.container_name(stage);
    let mut spec = expanded(&order.container_at(stage), &fields(order, machine))?;
    spec.env.extend(environment(&order.resources));
    let (devices, device_requests) = devices::given(order);
    refuse_unsupported(template.runtime.as_deref())?;
    let resources = template.resources.clone().unwrap_or_default();
    let limits = resources.limits.unwrap_or_default();
    spec.mounts.iter_mut().for_each(drop_misplaced_options);
    let host_config = order.spec.extension().host_config;
    Ok(DesiredContainer {
        labels: labels(order, &spec, &name),
        name,
        swap: Swap {
            bytes: resources.swap_bytes,
            readiness: resources.memory_swappiness.filter(|it| *it >= 0),
        },
        reservations: soft_limits(resources.reservations.unwrap_or_default(), &limits),
        limits,
        host_config: host_config.unwrap_or_default(),
        log_driver: template.log_driver.clone(),
        networking: networking(order),
        local_networks: local_endpoints(order),
        name_servers: name_servers(order, &spec),
        // Nobody is to be sent to what only prepares.
        host_ports: match order.init_at(stage) {
            Some(_) => Vec::new(),
            None => host_ports(order),
        },
        devices,
        device_requests,
        spec,
    })
}

/// Swarm runs a container with these options, but the engine would refuse them from us.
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

/// The engine refuses a smaller reservation of memory.
const MIN_SOFT_LIMIT_BYTES: i64 = 6 << 20;

/// The reservations as the engine accepts them. Swarm only schedules by them, so it runs any amount.
fn soft_limits(mut reservations: Resources, limits: &Resources) -> Resources {
    if limits.memory_bytes > 0 {
        reservations.memory_bytes = reservations.memory_bytes.min(limits.memory_bytes);
    }
    if reservations.memory_bytes < MIN_SOFT_LIMIT_BYTES {
        reservations.memory_bytes = 0;
    }
    reservations
}

fn host_ports(order: &Order) -> Vec<HostPort> {
    let ports = order.host_ports.iter().map(|port| HostPort {
        port: port.clone(),
        host_ips: order.spec.host_ips(port).to_vec(),
    });
    ports.collect()
}

fn refuse_unsupported(runtime: Option<&str>) -> Result<(), ContainerError> {
    match runtime {
        None | Some("" | "container") => Ok(()),
        Some(_) => Err(ContainerError::Unsupported {
            what: "a runtime other than containers",
        }),
    }
}

/// What placeholders of a task stand for.
pub(crate) fn fields(order: &Order, machine: &NodeDescription) -> TemplateFields {
    TemplateFields {
        service_id: order.service.to_string(),
        service_name: order.spec.name.clone(),
        service_labels: order.spec.labels.clone(),
        node_id: order.node.to_string(),
        node_hostname: order.hostname.clone(),
        node_os: machine.os.clone(),
        node_architecture: machine.architecture.clone(),
        task_id: order.task.to_string(),
        task_name: order.task_name(),
        task_slot: order.slot.to_string(),
    }
}

/// What a kernel gives a process at most as arguments and environment.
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

fn labels(order: &Order, spec: &ContainerSpec, name: &str) -> Labels {
    let mut labels = spec.labels.clone();
    // A user cannot forge ours: a container is found again, stopped and removed by them.
    labels.retain(|name, _| {
        !name.starts_with("com.docker.swarm.") && !name.starts_with("io.swarmr.")
    });
    labels.extend(
        [
            ("com.docker.swarm.node.id", order.node.to_string()),
            ("com.docker.swarm.service.id", order.service.to_string()),
            ("com.docker.swarm.service.name", order.spec.name.clone()),
            ("com.docker.swarm.task", String::new()),
            (LABEL_TASK, order.task.to_string()),
            ("com.docker.swarm.task.name", name.to_owned()),
            (LABEL_CLUSTER, order.cluster.to_string()),
        ]
        .map(|(name, value)| (name.to_owned(), value)),
    );
    labels
}

fn networking(order: &Order) -> Networking {
    if !order.networks.is_empty() {
        return Networking::Overlays(
            order
                .networks
                .iter()
                .map(|network| ContainerNetwork {
                    engine_name: network.engine_name.clone(),
                    address: network.address,
                    address6: network.address6,
                    internal: network.internal,
                })
                .collect(),
        );
    }
    match order.spec.networks().first().map(|n| n.target.as_str()) {
        Some("host") => Networking::Host,
        Some("none") => Networking::None,
        _ => Networking::EngineDefault,
    }
}

fn local_endpoints(order: &Order) -> Vec<LocalEndpoint> {
    let has_other = order.network_ids().next().is_some();
    let endpoints = order.spec.networks().iter().filter_map(|named| {
        let mut networks = order.local_networks.iter();
        let (engine_name, aliases) = match networks.find(|it| it.id.to_string() == named.target) {
            Some(network) => (network.engine_name(), named.aliases.clone()),
            // The engine refuses aliases on its default bridge.
            None if named.target == DEFAULT_BRIDGE && has_other => {
                (named.target.clone(), Vec::new())
            }
            None => return None,
        };
        Some(LocalEndpoint {
            engine_name,
            aliases,
            driver_opts: named.driver_opts.clone(),
        })
    });
    endpoints.collect()
}

/// The node's resolver, if the task is on an overlay, followed by the user's servers.
fn name_servers(order: &Order, spec: &ContainerSpec) -> Vec<String> {
    let requested = spec.dns_config.as_ref();
    let requested = requested.map_or(&[][..], |dns| &dns.nameservers);
    match order.networks.first() {
        Some(network) => {
            let rest = split_name_servers(requested).1.iter().cloned();
            std::iter::once(network.gateway.to_string())
                .chain(rest)
                .collect()
        }
        None => requested.to_vec(),
    }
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
    use crate::task::config::OrderNetwork;

    fn order(spec: ContainerSpec) -> Order {
        let mut service = ServiceSpec {
            name: "web".to_owned(),
            ..ServiceSpec::default()
        };
        service.task_template.container_spec = spec;
        Order {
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

    fn network(third: u8) -> OrderNetwork {
        OrderNetwork {
            id: NetworkId::from_bits(u128::from(third)),
            engine_name: format!("swarmr-{third}"),
            address: Ipv4Addr::new(10, 0, third, 9),
            address6: None,
            gateway: Ipv4Addr::new(10, 0, third, 3),
            internal: false,
        }
    }

    fn made(order: &Order) -> DesiredContainer {
        container_want(order, &NodeDescription::default(), u32::MAX).unwrap()
    }

    #[test]
    fn many_placeholders_that_stand_for_much_are_refused() {
        let much = "x".repeat(500 << 10);
        let variable = "A={{.Service.Labels.much}}".to_owned();
        for (count, is_made) in [(2, true), (20, false)] {
            let mut order = order(ContainerSpec {
                env: vec![variable.clone(); count],
                ..ContainerSpec::default()
            });
            let service = Arc::make_mut(&mut order.spec);
            service.labels.insert("much".to_owned(), much.clone());
            let want = container_want(&order, &NodeDescription::default(), u32::MAX);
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
        let want = made(&order(spec));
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
        let order = Order {
            spec: Arc::new(serde_json::from_value(spec).unwrap()),
            ..order(ContainerSpec::default())
        };
        assert_eq!(serde_json::json!(made(&order).device_requests), requests);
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
        let order = order(spec);
        let labels = made(&order).labels;
        assert_eq!(labels["tier"], "front");
        assert_eq!(labels[LABEL_CLUSTER], order.cluster.to_string());
        assert_eq!(labels[LABEL_TASK], order.task.to_string());
        assert_eq!(
            labels["com.docker.swarm.task.name"],
            format!("web.5.{}", order.task)
        );
        assert!(!labels.contains_key("io.swarmr.extra"));
    }

    #[test]
    fn the_nodes_resolver_comes_before_the_users_name_servers() {
        let mut order = order(
            serde_json::from_value(serde_json::json!({
                "DNSConfig": {"Nameservers": ["192.0.2.53", "192.0.2.54"]},
            }))
            .unwrap(),
        );
        assert_eq!(made(&order).name_servers, ["192.0.2.53", "192.0.2.54"]);
        order.networks = vec![network(1), network(2)];
        assert_eq!(
            made(&order).name_servers,
            ["10.0.1.3", "192.0.2.53", "192.0.2.54"]
        );
    }

    #[test]
    fn a_task_without_an_overlay_is_on_the_engines_bridge_or_where_it_asks_to_be() {
        let mut order = order(ContainerSpec::default());
        assert_eq!(made(&order).networking, Networking::EngineDefault);
        for (target, networking) in [("host", Networking::Host), ("none", Networking::None)] {
            Arc::make_mut(&mut order.spec).task_template.networks = vec![NetworkAttachmentConfig {
                target: target.to_owned(),
                ..NetworkAttachmentConfig::default()
            }];
            assert_eq!(made(&order).networking, networking);
        }
    }

    #[test]
    fn what_cannot_be_given_is_refused_and_named() {
        let mut order = order(ContainerSpec::default());
        Arc::make_mut(&mut order.spec).task_template.runtime = Some("plugin".to_owned());
        let refused = container_want(&order, &NodeDescription::default(), u32::MAX).unwrap_err();
        assert!(refused.to_string().contains("runtime"), "{refused}");
    }
}
