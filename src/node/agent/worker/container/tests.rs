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
        revision: 0,
        default_log_driver: None,
        delay: None,
        cluster: ClusterId::from_bits(1),
        node: NodeId::from_bits(2),
        hostname: "h1".to_owned(),
        task: TaskId::from_bits(3),
        service: ServiceId::from_bits(4),
        slot: Slot::Replica(5),
        want: DesiredPhase::Running,
        spec: Arc::new(service),
        pause_policy: None,
        is_awaited: false,
        may_recover: false,
        auth_ports: Vec::new(),
        host_ports: Vec::new(),
        networks: Vec::new(),
        resources: Vec::new(),
        devices: Vec::new(),
        files: Vec::new(),
        named_files: Vec::new(),
        namespace: String::new(),
        logins: Vec::new(),
        since: Stamp::default(),
        pod: None,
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
fn kubernetes_limits_are_clamped_to_what_the_engine_accepts() {
    let node_description = NodeDescription {
        nano_cpus: 2_000_000_000,
        ..NodeDescription::default()
    };
    for ((nano_cpus, memory_bytes), expected) in [
        ((0, 0), (0, 0)),
        ((1_000_000, 1), (10_000_000, 6 << 20)),
        ((4_000_000_000, 1 << 40), (2_000_000_000, 1 << 40)),
    ] {
        let mut limits = Resources {
            nano_cpus,
            memory_bytes,
            ..Resources::default()
        };
        clamp_limits(&mut limits, &node_description);
        assert_eq!((limits.nano_cpus, limits.memory_bytes), expected);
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

fn build_container(config: &TaskConfig) -> DesiredContainer {
    desired_container(config, &NodeDescription::default(), u32::MAX).unwrap()
}

#[test]
fn excessive_placeholder_expansion_is_rejected() {
    let large_value = "x".repeat(500 << 10);
    let variable = "A={{.Service.Labels.much}}".to_owned();
    for (count, is_accepted) in [(2, true), (20, false)] {
        let mut config = config(ContainerSpec {
            env: vec![variable.clone(); count],
            ..ContainerSpec::default()
        });
        let service = Arc::make_mut(&mut config.spec);
        service
            .labels
            .insert("much".to_owned(), large_value.clone());
        let desired = desired_container(&config, &NodeDescription::default(), u32::MAX);
        assert_eq!(desired.is_ok(), is_accepted, "{count}");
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
    let desired = build_container(&config(spec));
    assert_eq!(desired.spec.hostname, "web-5");
    assert_eq!(desired.spec.env, ["NODE=h1"]);
    assert_eq!(desired.spec.mounts[0].source, "data-5");
    assert_eq!(desired.spec.mounts[0].target, "/web");
}

#[test]
fn cdi_names_reach_the_engine_without_being_scheduled() {
    let requests = serde_json::json!([{"Driver": "cdi", "DeviceIDs": ["vendor.example/gpu=0"]}]);
    let spec = serde_json::json!({"Swarmr": {"HostConfig": {"DeviceRequests": requests}}});
    let config = TaskConfig {
        spec: Arc::new(serde_json::from_value(spec).unwrap()),
        ..config(ContainerSpec::default())
    };
    assert_eq!(
        serde_json::json!(build_container(&config).device_requests),
        requests
    );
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
        let drops = build_container(&config).spec.capability_drop == ["CAP_NET_RAW"];
        assert_eq!(drops, dropped, "{namespace} {added}");
    }
}

#[test]
fn a_task_of_an_ordered_service_is_named_after_its_slot() {
    let mut config = config(ContainerSpec::default());
    let spec = serde_json::json!({"Name": "team_db", "Swarmr": {"Ordered": {}}});
    config.spec = Arc::new(serde_json::from_value(spec).unwrap());
    assert_eq!(build_container(&config).spec.hostname, "team-db-5");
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
    let labels = build_container(&config).labels;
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
    assert_eq!(
        build_container(&config).name_servers,
        ["192.0.2.53", "192.0.2.54"]
    );
    config.networks = vec![network(1), network(2)];
    assert_eq!(
        build_container(&config).name_servers,
        ["10.0.1.3", "192.0.2.53", "192.0.2.54"]
    );
}

#[test]
fn task_without_an_overlay_uses_the_bridge_or_its_requested_network() {
    let mut config = config(ContainerSpec::default());
    assert_eq!(
        build_container(&config).networking,
        Networking::EngineDefault
    );
    for (target, networking) in [("host", Networking::Host), ("none", Networking::None)] {
        Arc::make_mut(&mut config.spec).task_template.networks = vec![NetworkAttachmentConfig {
            target: target.to_owned(),
            ..NetworkAttachmentConfig::default()
        }];
        assert_eq!(build_container(&config).networking, networking);
    }
}

#[test]
fn unsupported_settings_are_rejected_by_name() {
    let mut config = config(ContainerSpec::default());
    Arc::make_mut(&mut config.spec).task_template.runtime = Some("plugin".to_owned());
    let error = desired_container(&config, &NodeDescription::default(), u32::MAX).unwrap_err();
    assert!(error.to_string().contains("runtime"), "{error}");
}

#[test]
fn a_migration_has_only_the_health_check_of_its_spec() {
    let mut checked = ContainerSpec::default();
    checked.healthcheck.get_or_insert_default().test = vec!["CMD".to_owned(), "ok".to_owned()];
    for (spec, is_awaited, expected) in [
        (ContainerSpec::default(), false, None),
        (ContainerSpec::default(), true, Some("NONE")),
        (checked, true, Some("CMD ok")),
    ] {
        let config = TaskConfig {
            is_awaited,
            ..config(spec)
        };
        let check = config.container_at(0).healthcheck;
        assert_eq!(check.map(|check| check.test.join(" ")).as_deref(), expected);
    }
}
