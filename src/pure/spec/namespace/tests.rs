//! Tests of namespace names, quotas and defaults.

use serde_json::{Value, json};

use super::*;
use crate::remote::ClientRole;

fn service(value: Value) -> ServiceSpec {
    serde_json::from_value(value).unwrap()
}

#[test]
fn qualifying_is_idempotent() {
    for (namespace, name, full) in [
        ("team", "web", "team_web"),
        ("team", "Team_web", "Team_web"),
        ("team", "teams_web", "team_teams_web"),
        ("team", "team", "team_team"),
        ("default", "web", "web"),
    ] {
        assert_eq!(qualify(namespace, name), full);
        assert_eq!(qualify(namespace, full), full);
    }
    assert_eq!(short_name("team", "TEAM_a_b"), "a_b");
    assert_eq!(short_name("default", "default_web"), "default_web");
    assert_eq!(
        [qualify_stack("team", "team"), qualify_stack("team", "shop")],
        ["team", "team_shop"]
    );
}

#[test]
fn all_references_of_a_service_are_qualified() {
    let spec = |prefix: &str| {
        let name = |name: &str| format!("{prefix}{name}");
        let container = json!({"Secrets": [{"SecretID": "", "SecretName": name("key")}], "Mounts": [
            {"Source": name("data")}, {"Source": "{{.Service.Name}}-a"}, {"Type": "bind", "Source": "/a"}]});
        let networks =
            [name("app"), "edge".to_owned(), "host".to_owned()].map(|it| json!({"Target": it}));
        service(
            json!({"TaskTemplate": {"ContainerSpec": container, "Networks": networks}, "Swarmr": {
            "Containers": [{"ContainerSpec": container, "Options": {"EnvFrom": [{"From": {"Name": name("a")}}]}}],
            "TaskVolumes": [{"Files": [{"Path": "b", "From": {"Name": name("b")}}]}],
            "DependsOn": [{"Service": name("db")}], "Routes": [{"BasicAuth": name("users")}]}}),
        )
    };
    let mut qualified = spec("");
    qualified.qualify_references("team", &["edge".to_owned()]);
    assert_eq!(qualified, spec("team_"));
}

#[test]
fn a_quota_is_changed_term_by_term() {
    let mut quota: Quota = "cpu=1.5,memory=4g,tasks=10,ports=0".parse().unwrap();
    assert_eq!(quota.limit(QuotaResource::Cpu), Some(1_500_000_000));
    quota.set("tasks=none,limit-cpu=10").unwrap();
    for invalid in ["cpu=2,gpu=1", "cpu", "tasks=-1"] {
        assert!(quota.set(invalid).is_err(), "{invalid}");
    }
    assert_eq!(quota.to_string(), "cpu=1.5,memory=4g,limit-cpu=10,ports=0");
}

#[test]
fn defaults_are_filled_in_as_by_a_limit_range() {
    let memory = |bytes: i64| json!({"MemoryBytes": bytes});
    let both = |limit, reserved| json!({"Limits": memory(limit), "Reservations": memory(reserved)});
    for (default_reservation, written, expected) in [
        (256, Value::Null, both(512, 256)),
        (256, json!({"Limits": memory(1024)}), both(1024, 1024)),
        (256, json!({"Reservations": memory(128)}), both(512, 128)),
        (0, Value::Null, both(512, 512)),
    ] {
        let namespace = json!({"DefaultLimits": memory(512), "DefaultReservations": memory(default_reservation)});
        let namespace: NamespaceSpec = serde_json::from_value(namespace).unwrap();
        let mut spec = service(
            json!({"TaskTemplate": {"Resources": written}, "Swarmr": {"Containers": [{"Resources": written}]}}),
        );
        for _ in 0..2 {
            namespace.apply_defaults(&mut spec);
            assert!(
                spec.containers().all(|it| json!(it.resources) == expected),
                "{spec:?}"
            );
        }
    }
}

#[test]
fn a_quota_requires_every_container_to_state_its_resource() {
    let namespace = NamespaceSpec {
        quota: "cpu=1,tasks=3".parse().unwrap(),
        ..NamespaceSpec::default()
    };
    let spec = service(
        json!({"TaskTemplate": {"Resources": {"Reservations": {"NanoCPUs": 1}}}, "Swarmr": {"Containers": [{}]}}),
    );
    let fields = Vec::from_iter(
        namespace
            .missing_resources(&spec)
            .into_iter()
            .map(|it| it.field),
    );
    assert_eq!(
        fields,
        ["Swarmr.Containers[0].Resources.Reservations.NanoCPUs"]
    );
}

#[test]
fn a_namespace_has_no_admins() {
    let mut roles = NamespaceRoles::default();
    roles.grant("a", ClientRole::Operator).unwrap();
    roles.grant("b=viewer", ClientRole::Admin).unwrap();
    assert!(
        roles.grant("c", ClientRole::Admin).is_err()
            && roles.grant("c=admin", ClientRole::Viewer).is_err()
    );
    assert_eq!(roles.to_string(), "a=operator,b=viewer");
}
