//! Callers whose roles are limited to namespaces.

use swarmr_spec::NetworkId;
use swarmr_spec::namespace::{NamespaceRoles, NamespaceSpec};
use swarmr_state::Rejected;
use swarmr_state::objects::rejected::Kind;
use swarmr_state::objects::volume::VolumeAction;

use super::*;
use crate::{conceal, conceal_rejection, delegate, dry_run, namespaced_proposal};

fn roles(roles: &Value) -> NamespaceRoles {
    serde_json::from_value(roles.clone()).unwrap()
}

fn team() -> NamespaceRoles {
    roles(&json!({"team": "operator", "lab": "viewer"}))
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.configure(&json!({"OperatorMounts": ["/mnt/all"]}));
    for name in ["team", "lab", "other"] {
        let spec = NamespaceSpec {
            name: name.to_owned(),
            shared_networks: Vec::from_iter((name == "team").then(|| "edge".to_owned())),
            max_priority: Some(5),
            ..NamespaceSpec::default()
        };
        cluster.apply(Op::WriteNamespace {
            version: None,
            spec: Box::new(spec),
        });
    }
    cluster
}

fn named(name: &str, container: Value) -> ServiceSpec {
    ServiceSpec {
        name: name.to_owned(),
        ..web(container, false)
    }
}

fn mounting(name: &str, source: &str) -> ServiceSpec {
    named(
        name,
        json!({"Mounts": [{"Source": source, "Target": "/d"}]}),
    )
}

fn attached(name: &str, target: &str) -> ServiceSpec {
    let mut spec = named(name, json!({}));
    spec.task_template.networks = serde_json::from_value(json!([{"Target": target}])).unwrap();
    spec
}

fn extended(name: &str, extension: Value) -> ServiceSpec {
    ServiceSpec {
        swarmr: serde_json::from_value(extension).unwrap(),
        ..named(name, json!({}))
    }
}

fn network(id: u128, name: &str) -> Op {
    Op::CreateNetwork {
        id: NetworkId::from_bits(id),
        spec: serde_json::from_value(json!({"Name": name})).unwrap(),
    }
}

fn authorize(cluster: &Cluster, op: &Op) -> Result<(), Denied> {
    namespaced_proposal(&team(), op, &cluster.0)
}

#[test]
fn a_role_holds_only_in_its_namespace() {
    let cluster = cluster();
    let writes = |name: &str| {
        let object = json!({"Name": name});
        [
            create(WEB, named(name, json!({}))),
            network(50, name),
            create_secret(name),
            Op::CreateConfig {
                id: ConfigId::from_bits(1),
                spec: serde_json::from_value(object.clone()).unwrap(),
            },
            Op::WriteNetworkPolicy {
                version: None,
                spec: serde_json::from_value(object).unwrap(),
            },
            Op::RemoveNetworkPolicy { name: name.into() },
            Op::RemoveSelectorService { name: name.into() },
            Op::ChangeVolume {
                name: name.into(),
                action: VolumeAction::Backup { node: MANAGER },
            },
        ]
    };
    for op in ["team_a", "TEAM_a"].into_iter().flat_map(writes) {
        assert_eq!(authorize(&cluster, &op), Ok(()), "{op:?}");
    }
    let others = ["lab_a", "other_a", "a", "team", "team-a", "default_team_a"];
    for op in others.into_iter().flat_map(writes) {
        let needs = authorize(&cluster, &op).map_err(|it| it.needs);
        assert_eq!(needs, Err(ClientRole::Operator), "{op:?}");
    }
}

#[test]
fn namespace_roles_cannot_access_cluster_resources() {
    let cluster = cluster();
    let node = cluster.0.node(MANAGER).unwrap();
    let ingress = json!({"Name": "team_in", "Ingress": true});
    let everywhere = roles(&json!({"team": "operator", "default": "operator"}));
    for op in [
        Op::UpdateNode {
            id: MANAGER,
            version: node.meta.version,
            spec: node.spec.clone(),
            drain_limit: None,
        },
        Op::CreateNetwork {
            id: NetworkId::from_bits(50),
            spec: serde_json::from_value(ingress).unwrap(),
        },
        Op::RemoveNamespace {
            name: "team".to_owned(),
        },
        Op::ChangeVolume {
            name: "ab".repeat(32),
            action: VolumeAction::Release,
        },
    ] {
        let result = namespaced_proposal(&everywhere, &op, &cluster.0);
        assert!(result.is_err(), "{op:?}");
    }
}

#[test]
fn no_expansion_of_a_volume_name_leaves_the_namespace() {
    let cluster = cluster();
    let both = roles(&json!({"team": "operator", "default": "operator"}));
    for (service, source, is_allowed) in [
        ("team_web", "team_data", true),
        ("team_web", "team_{{.Node.Hostname}}", true),
        ("team_web", "{{.Service.Name}}-{{.Task.Slot}}", true),
        ("team_web", "data", false),
        ("team_web", "other_data", false),
        ("team_web", "team{{.Task.Slot}}_data", false),
        ("team_web", "{{print `other_data`}}", false),
        ("web", "data-{{.Task.Slot}}", true),
        ("web", "{{.Service.Name}}-{{.Task.Slot}}", true),
        ("web", "my_{{.Node.Hostname}}", true),
        ("web", "Other_data", false),
        ("web", "{{.Node.Hostname}}", false),
        ("web", "oth{{print `er_data`}}", false),
        ("web", "other{{if false}}-{{end}}_data", false),
        ("web", "team{{.Task.Slot}}_data", false),
        ("other", "{{.Service.Name}}_data", false),
        ("web", &"ab".repeat(32), false),
        ("web", &("a".repeat(63) + "{{.Task.Slot}}"), false),
        ("web", "db{{.Task.Slot}}", true),
        ("team_web", "{{.Task.Name}}-data", true),
        ("web", "{{ .Task.Name }}_data", true),
        ("er_web", "oth{{.Task.Name}}", false),
    ] {
        let op = create(WEB, mounting(service, source));
        let result = namespaced_proposal(&both, &op, &cluster.0);
        assert_eq!(result.is_ok(), is_allowed, "{service} {source}: {result:?}");
    }
}

#[test]
fn references_stay_in_the_namespace() {
    let mut cluster = cluster();
    for (id, name) in [(50, "team_net"), (51, "edge"), (52, "lab_net")] {
        cluster.apply(network(id, name));
    }
    cluster.apply(create_secret("other_key"));
    let on = |id| attached("team_web", &NetworkId::from_bits(id).to_string());
    let own = |extension| extended("team_web", extension);
    let variable = |name| json!({"EnvFrom": [{"Name": "A", "From": {"Name": name}}]});
    let sidecar = |key: &str, value: Value| json!({"Containers": [{"Name": "s", key: value}]});
    for spec in [
        on(50),
        on(51),
        attached("team_web", "none"),
        own(json!({"Container": variable("team_later"), "Priority": 5})),
        own(json!({"Tolerations": [{}], "DependsOn": [{"Service": "team_db"}]})),
    ] {
        let op = create(WEB, spec);
        assert_eq!(authorize(&cluster, &op), Ok(()), "{op:?}");
    }
    let id = SecretId::from_bits(1).to_string();
    let disguised = json!([{"SecretID": id, "SecretName": "team_key", "File": {"Name": "f"}}]);
    let stack = json!({"Labels": {"com.docker.stack.namespace": "other"}});
    let route = json!([{"Host": "a.test", "Port": 80, "BasicAuth": "users"}]);
    for (spec, reason) in [
        (on(52), "neither an overlay of namespace team"),
        (attached("team_web", "bridge"), "network bridge"),
        (
            named("team_web", json!({"Secrets": disguised})),
            "secret team_key is not",
        ),
        (named("team_web", stack), "stack other is not"),
        (
            own(json!({"Container": variable("key")})),
            "secret key is not",
        ),
        (
            own(sidecar("Options", variable("lab_key"))),
            "secret lab_key is not",
        ),
        (
            own(sidecar(
                "ContainerSpec",
                json!({"CapabilityAdd": ["net_raw"]}),
            )),
            "NET_RAW",
        ),
        (
            own(json!({"DependsOn": [{"Service": "db"}]})),
            "service db is not",
        ),
        (own(json!({"Routes": route})), "secret users is not"),
        (own(json!({"Priority": 6})), "6 is above 5"),
    ] {
        let op = create(WEB, spec);
        assert_denied(authorize(&cluster, &op), reason);
        assert_denied(dry_run(&team(), &op, &cluster.0), reason);
        assert_eq!(cluster.authorize(&op), Ok(()));
    }
    let path = json!({"Mounts": [{"Type": "bind", "Source": "/mnt/all", "Target": "/h"}]});
    let op = create(WEB, named("team_web", path));
    assert_denied(authorize(&cluster, &op), "/mnt/all is a host path");
    assert_eq!(cluster.authorize(&op), Ok(()));
}

#[test]
fn viewers_simulate_changes_only_in_their_namespaces() {
    let cluster = cluster();
    let simulate = |name| dry_run(&team(), &create(WEB, named(name, json!({}))), &cluster.0);
    assert_eq!(simulate("lab_web"), Ok(()));
    assert_eq!(simulate("web").unwrap_err().needs, ClientRole::Viewer);
}

#[test]
fn cross_namespace_references_require_admin() {
    let mut cluster = cluster();
    cluster.apply(create(WEB, mounting("team_web", "other_data")));
    let remove = Op::RemoveService { id: WEB };
    assert_denied(authorize(&cluster, &remove), "service team_web is reserved");
    cluster.apply(cluster.update(mounting("team_web", "team_data")));
    cluster.complete_rollout();
    assert_eq!(authorize(&cluster, &remove), Ok(()));
    let back = cluster.change(ServiceChange::RollBack);
    assert_denied(authorize(&cluster, &back), "volume other_data is not");

    let mut user = mounting("canary", "team_logs");
    let variable = json!({"Container": {"EnvFrom": [{"Name": "A", "From": {"Name": "team_key"}}]}});
    user.swarmr = serde_json::from_value(variable).unwrap();
    cluster.apply(create(OTHER, user));
    let release = Op::ChangeVolume {
        name: "team_logs".to_owned(),
        action: VolumeAction::Release,
    };
    for op in [release, create_secret("team_key")] {
        let denied = authorize(&cluster, &op).unwrap_err();
        let why = &denied.why;
        assert!(
            why.contains("another namespace") && !why.contains("canary"),
            "{why}"
        );
    }
}

#[test]
fn links_grant_no_more_than_their_issuer_has() {
    use ClientRole::{Admin, Operator, Viewer};
    let own = team();
    let none = json!({});
    let link = |role, requested: &Value| delegate((Operator, Some(&own)), (role, roles(requested)));
    assert_eq!(link(None, &none), Ok((Operator, team())));
    let viewers = roles(&json!({"team": "viewer", "lab": "viewer"}));
    assert_eq!(link(Some(Viewer), &none), Ok((Viewer, viewers)));
    let lab = json!({"lab": "viewer"});
    assert_eq!(link(None, &lab), Ok((Viewer, roles(&lab))));
    assert!(link(Some(Admin), &none).is_err());
    assert!(link(None, &json!({"lab": "operator"})).is_err());
    assert!(link(None, &json!({"default": "viewer"})).is_err());
    assert!(delegate((Viewer, None), (None, team())).is_err());
    assert_eq!(
        delegate((Admin, None), (None, team())),
        Ok((Operator, team()))
    );
}

#[test]
fn messages_redact_names_from_other_namespaces() {
    let mut cluster = cluster();
    cluster.apply(create(WEB, named("port", json!({}))));
    cluster.apply(network(51, "edge"));
    for (text, expected) in [
        ("service other_db uses port 80.", "service # uses port 80."),
        ("the port of service port.", "the port of service #."),
        (
            "services team_a, port and 'other_b'",
            "services team_a, # and '#'",
        ),
        ("waits for port.1 and lab_a.2", "waits for # and lab_a.2"),
        (
            "namespace other, namespace lab",
            "namespace #, namespace lab",
        ),
        (&format!("by {WEB}"), "by #"),
        (
            "network edge: é port.example.com",
            "network edge: é port.example.com",
        ),
    ] {
        let expected = expected.replace('#', "(another namespace)");
        assert_eq!(conceal(text, &team(), &cluster.0), expected);
    }
    let in_use = |by: &str| {
        let kind = Kind::Network;
        let name = "team_net".to_owned();
        let by = by.to_owned();
        let rejected = conceal_rejection(Rejected::InUse { kind, name, by }, &team(), &cluster.0);
        rejected.to_string()
    };
    assert!(in_use("service team_web").contains("service team_web"));
    assert!(in_use("service removed").contains("by an object of another namespace;"));
}
