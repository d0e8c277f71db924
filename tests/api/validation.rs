//! Valid specs are accepted, and limits apply exactly as documented.

use serde_json::json;
use swarmr_spec::config::Payload;
use swarmr_spec::validate::{
    MAX_CONFIG_BYTES, validate, validate_config, validate_network, validate_node,
};
use swarmr_spec::{ConfigSpec, NetworkSpec, NodeSpec, ServiceId, ServiceSpec};
use swarmr_state::Op;

use super::harness::{Server, version_of};

fn fields(spec: serde_json::Value) -> Vec<String> {
    let spec: ServiceSpec = serde_json::from_value(spec).unwrap();
    let problems = validate(&spec);
    problems.into_iter().map(|problem| problem.field).collect()
}

fn named(name: &str) -> serde_json::Value {
    json!({"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}})
}

#[test]
fn names_are_dns_labels() {
    let longest = "a".repeat(63);
    for name in ["a", "web", "Web-1", "a_b", "0", longest.as_str()] {
        assert_eq!(fields(named(name)), Vec::<String>::new(), "{name}");
    }
    let too_long = "a".repeat(64);
    for name in ["", "-a", "a-", "a.b", "a b", "ü", "_a", too_long.as_str()] {
        assert_eq!(fields(named(name)), ["Name"], "{name}");
    }
}

#[test]
fn fully_specified_service_is_valid() {
    let spec = json!({
        "Name": "web",
        "TaskTemplate": {
            "ContainerSpec": {"Image": "host:5000/a/b:1", "Env": ["A=1", "B"],
                "Mounts": [{"Type": "bind", "Source": "/a", "Target": "/a"}, {"Type": "tmpfs", "Target": "/b"}],
                "Healthcheck": {"Test": ["CMD", "true"], "Interval": 1_000_000, "Retries": 3}, "StopGracePeriod": 0},
            "Resources": {"Limits": {"NanoCPUs": 1_000_000, "MemoryBytes": 4_194_304, "Pids": 1},
                "Reservations": {"NanoCPUs": 1_000_000}},
            "RestartPolicy": {"Condition": "on-failure", "Delay": 0, "Window": 0},
            "Placement": {"Constraints": ["node.role==worker", "node.labels.zone != a b"],
                "Preferences": [{"Spread": {"SpreadDescriptor": "node.labels.zone"}}]},
            "Networks": [{"Target": "a"}, {"Target": "b"}]
        },
        "UpdateConfig": {"MaxFailureRatio": 1, "Monitor": 0},
        "RollbackConfig": {"MaxFailureRatio": 0.5},
        "EndpointSpec": {"Mode": "dnsrr", "Ports": [
            {"TargetPort": 80, "PublishedPort": 80, "PublishMode": "host"},
            {"TargetPort": 80, "PublishedPort": 80, "Protocol": "udp", "PublishMode": "host"}]}
    });
    assert_eq!(fields(spec), Vec::<String>::new());
}

#[test]
fn limits_are_enforced_at_their_stated_values() {
    let resources = |limits: serde_json::Value| json!({"Name": "a", "TaskTemplate": {"ContainerSpec": {"Image": "a"}, "Resources": limits}});
    assert_eq!(
        fields(resources(
            json!({"Limits": {"NanoCPUs": 999_999, "MemoryBytes": 4_194_303, "Pids": -1}})
        )),
        [
            "TaskTemplate.Resources.Limits.NanoCPUs",
            "TaskTemplate.Resources.Limits.MemoryBytes"
        ]
    );
}

#[test]
fn strict_service_rejects_settings_that_overlap_tasks() {
    let strict = |key: &str, value: serde_json::Value| {
        let mut spec = named("db");
        spec["Swarmr"] = json!({"StrictSingle": true});
        spec[key] = value;
        fields(spec)
    };
    let order = |order: &str| json!({"Order": order});
    assert_eq!(strict("UpdateConfig", order("stop-first")), [""; 0]);
    for (key, value) in [
        ("UpdateConfig", order("start-first")),
        ("RollbackConfig", order("start-first")),
        ("Mode", json!({"ReplicatedJob": {}})),
    ] {
        assert_eq!(strict(key, value), ["Swarmr.StrictSingle"], "{key}");
    }
}

#[test]
fn networks_configs_and_nodes_are_checked() {
    let network = |value: serde_json::Value| -> usize {
        validate_network(&serde_json::from_value::<NetworkSpec>(value).unwrap()).len()
    };
    assert_eq!(network(json!({"Name": "a.b_c-d"})), 0);
    assert_eq!(
        network(
            json!({"Name": "a", "IPAM": {"Config": [{"Subnet": "10.1.0.0/16", "Gateway": "10.1.0.1", "IPRange": "10.1.1.0/24"}]}})
        ),
        0
    );
    assert_eq!(
        network(json!({"Name": "/", "IPAM": {"Driver": "x", "Config": [{"Subnet": "x"}, {}]}})),
        4
    );

    let ipv6 = |enabled: bool, subnet: &str| {
        network(
            json!({"Name": "a", "EnableIPv6": enabled, "IPAM": {"Config": [
            {"Subnet": "10.1.0.0/16"}, {"Subnet": subnet, "Gateway": "fd00:1::1"}]}}),
        )
    };
    assert_eq!(ipv6(true, "fd00:1::/64"), 0);
    assert_eq!(ipv6(false, "fd00:1::/64"), 1);
    assert_eq!(ipv6(true, "fd00:2::/64"), 1);
    assert_eq!(ipv6(true, "fd00:1::/126"), 1);
    let mtu = |mtu: &str| {
        network(json!({"Name": "a", "EnableIPv6": true,
            "Options": {"com.docker.network.driver.mtu": mtu}}))
    };
    assert_eq!([mtu("1279"), mtu("1280"), mtu("0")], [1, 0, 0]);

    let config = |name: &str, length: usize| {
        validate_config(&ConfigSpec {
            name: name.to_owned(),
            data: Payload(vec![0; length].into()),
            ..ConfigSpec::default()
        })
        .len()
    };
    assert_eq!(config("a.b-c_1", 1), 0);
    assert_eq!(config("a", MAX_CONFIG_BYTES), 0);
    assert_eq!(config("a-", MAX_CONFIG_BYTES + 1), 2);
    assert_eq!(config(&"a".repeat(65), 0), 2);

    let node = NodeSpec {
        labels: [(String::new(), "x".to_owned())].into(),
        ..NodeSpec::default()
    };
    assert_eq!(validate_node(&node).len(), 1);
}

#[tokio::test]
async fn a_stored_service_with_an_unknown_placeholder_can_be_scaled_and_removed() {
    let server = Server::manager();
    let spec = |replicas: u64, env: &[&str]| {
        json!({"Name": "old", "Mode": {"Replicated": {"Replicas": replicas}},
            "TaskTemplate": {"ContainerSpec": {"Image": "app:1", "Env": env}}})
    };
    let stored = spec(1, &["A={{.Task.Number}}"]);
    let refused = server.post("/services/create", &stored).await.expect(400);
    assert!(refused.message().contains("{{.Task.Number}}"));
    server.control.apply(Op::CreateService {
        id: ServiceId::from_bits(1 << 64),
        spec: serde_json::from_value(stored).unwrap(),
        login: None,
    });
    for (changed, status) in [
        (spec(0, &["B=1", "A={{.Task.Number}}"]), 200),
        (spec(0, &["B={{.Node.Name}}", "A={{.Task.Number}}"]), 400),
    ] {
        let version = version_of(&server, "/services/old").await;
        let path = format!("/services/old/update?version={version}");
        server.post(&path, &changed).await.expect(status);
    }
    server
        .http_request("DELETE", "/services/old", "")
        .await
        .expect(200);
}
