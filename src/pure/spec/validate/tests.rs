//! Tests of the validation of pods, rollouts, namespaces, selector services and network policies.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;
use crate::ServiceSpec;

fn read<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn service(extension: Value) -> ServiceSpec {
    read(
        json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "web:1", "Env": ["A=1"]}},
        "Swarmr": extension}),
    )
}

fn fields(problems: Vec<Problem>) -> String {
    Vec::from_iter(problems.into_iter().map(|it| it.field)).join(" ")
}

/// Returns `base` with the members of `changes`.
fn with(mut base: Value, changes: Value) -> Value {
    base.as_object_mut()
        .unwrap()
        .extend(read::<serde_json::Map<_, _>>(changes));
    base
}

fn sidecar(changes: Value) -> Value {
    with(
        json!({"Name": "side", "ContainerSpec": {"Image": "side:1"}}),
        changes,
    )
}

#[test]
fn a_complete_pod_is_valid() {
    let spec = service(json!({
        "Container": {"ReadinessProbe": {"Http": {"Port": "admin", "Path": "/ready"}, "SuccessThreshold": 2},
            "PreStop": [{"Sleep": 1_000_000_000}], "EnvFrom": [{"Name": "B", "From": {"Name": "db", "Key": "url"}}],
            "VolumeMounts": [{"Name": "conf", "Target": "/etc/app", "SubPath": "a"}]},
        "Containers": [sidecar(json!({"Options": {"Ports": [{"Name": "admin", "Port": 9000}]}}))],
        "TaskVolumes": [{"Name": "conf", "Files": [{"Path": "a/b", "From": {"Kind": "config", "Name": "c"}}]}],
        "Ordered": {}, "DisruptionBudget": {"MinAvailable": "50%"}, "Tolerations": [{}], "Priority": -3,
        "Restart": {"InPlace": true}, "FsGroup": 100,
    }));
    assert_eq!((validate(&spec), warnings(&spec)), (vec![], vec![]));
}

#[test]
fn a_peer_waits_only_for_what_starts_before_it() {
    let check = |role: &str, first: &[&str], second: &[&str]| {
        let container =
            |name, wait_for| sidecar(json!({"Name": name, "Role": role, "WaitFor": wait_for}));
        let containers = [container("a", first), container("b", second)];
        fields(validate(&service(json!({"Containers": containers}))))
    };
    assert_eq!(check("peer", &["main"], &["main", "a"]), "");
    for (role, first) in [
        ("peer", "b"),
        ("peer", "a"),
        ("peer", "c"),
        ("sidecar", "main"),
    ] {
        assert_eq!(check(role, &[first], &[]), "Swarmr.Containers[0].WaitFor");
    }
}

#[test]
fn log_options_cannot_show_a_secret_variable() {
    let check = |kind: &str, key: &str, value: &str| {
        let variable = json!({"Name": "B", "From": {"Kind": kind, "Name": "db"}});
        let mut spec =
            service(json!({"Containers": [sidecar(json!({"Options": {"EnvFrom": [variable]}}))]}));
        let driver = json!({"Name": "json-file", "Options": {key: value}});
        spec.task_template.log_driver = serde_json::from_value(driver).unwrap();
        fields(validate(&spec))
    };
    assert_eq!(check("secret", "env", "A,C"), "");
    assert_eq!(check("config", "env-regex", ".*"), "");
    for (key, value) in [("env", "A,B"), ("env-regex", ".*")] {
        assert_eq!(
            check("secret", key, value),
            format!("TaskTemplate.LogDriver.Options.{key}")
        );
    }
}

#[test]
fn every_container_gets_the_checks_of_the_main_one() {
    let spec = |changes| json!({"ContainerSpec": with(json!({"Image": "side:1"}), changes)});
    let subpath = json!({"Source": "v", "Target": "/v", "VolumeOptions": {"Subpath": "a/../../b"}});
    for (changes, field) in [
        (spec(json!({"Image": "Side"})), "ContainerSpec.Image"),
        (
            spec(json!({"Env": ["A={{.Nothing}}"]})),
            "ContainerSpec.Env[0]",
        ),
        (
            spec(json!({"Healthcheck": {"Retries": -1}})),
            "ContainerSpec.Healthcheck.Retries",
        ),
        (spec(json!({"Secrets": [{}]})), "ContainerSpec.Secrets[0]"),
        (
            spec(json!({"Mounts": [{"Target": "/a"}, {"Target": "/a"}]})),
            "ContainerSpec.Mounts[1].Target",
        ),
        (
            spec(json!({"Mounts": [subpath]})),
            "ContainerSpec.Mounts[0].VolumeOptions.Subpath",
        ),
        (
            spec(json!({"Labels": {"io.swarmr.secret-env": ""}})),
            "ContainerSpec.Labels",
        ),
        (spec(json!({"Hostname": "h"})), "ContainerSpec.Hostname"),
        (
            spec(json!({"Sysctls": {"net.core.somaxconn": "1"}})),
            "ContainerSpec.Sysctls",
        ),
        (
            json!({"Resources": {"Limits": {"MemoryBytes": 1}}}),
            "Resources.Limits.MemoryBytes",
        ),
        (
            json!({"HostConfig": {"PidMode": "container:a"}}),
            "HostConfig.PidMode",
        ),
        (json!({"HostConfig": {"ShmSize": 1}}), "HostConfig.ShmSize"),
        (json!({"Name": "main"}), "Name"),
        (json!({"Name": "../a"}), "Name"),
        (json!({"Role": "main"}), "Role"),
        (json!({"Imag": "a"}), "Imag"),
        (
            json!({"Role": "init", "Options": {"LivenessProbe": {"Tcp": 1}}}),
            "Options.LivenessProbe",
        ),
        (
            json!({"Role": "init", "Options": {"PreStop": [{"Sleep": 1}]}}),
            "Options.PreStop",
        ),
    ] {
        let first = sidecar(json!({"Name": "first", "Role": "peer"}));
        let spec = service(json!({"Containers": [first, sidecar(changes)]}));
        assert_eq!(
            fields(validate(&spec)),
            format!("Swarmr.Containers[1].{field}")
        );
    }
}

#[test]
fn invalid_container_options_are_refused() {
    let http = |action| json!({"ReadinessProbe": {"Http": with(json!({"Port": 80}), action)}});
    let variable = |name, secret| json!({"EnvFrom": [{"Name": name, "From": {"Name": secret}}]});
    for (options, field) in [
        (json!({"StartupProbe": {}}), "StartupProbe"),
        (
            json!({"StartupProbe": {"Tcp": 1, "Command": ["a"]}}),
            "StartupProbe",
        ),
        (json!({"StartupProbe": {"Tcp": 0}}), "StartupProbe.Tcp"),
        (
            json!({"StartupProbe": {"Tcp": 1, "Period": 10}}),
            "StartupProbe.Period",
        ),
        (
            json!({"LivenessProbe": {"Tcp": 1, "SuccessThreshold": 2}}),
            "LivenessProbe.SuccessThreshold",
        ),
        (http(json!({"Port": "web"})), "ReadinessProbe.Http.Port"),
        (
            http(json!({"Path": "/ HTTP/1.1\r\n"})),
            "ReadinessProbe.Http.Path",
        ),
        (
            http(json!({"Headers": {"A": "b\r\nC: d"}})),
            "ReadinessProbe.Http.Headers",
        ),
        (
            json!({"PostStart": [{"Sleep": 1, "User": "root"}]}),
            "PostStart[0]",
        ),
        (variable("A", "s"), "EnvFrom[0].Name"),
        (variable("B,C", "s"), "EnvFrom[0].Name"),
        (variable("B", ""), "EnvFrom[0].From.Name"),
        (
            json!({"Ports": [{"Name": "a", "Port": 1}, {"Name": "a", "Port": 2}]}),
            "Ports[1].Name",
        ),
        (
            json!({"VolumeMounts": [{"Name": "nothing", "Target": "/a"}]}),
            "VolumeMounts[0].Name",
        ),
    ] {
        let spec = service(json!({"Container": options}));
        assert_eq!(fields(validate(&spec)), format!("Swarmr.Container.{field}"));
    }
}

#[test]
fn paths_cannot_leave_a_task_volume() {
    let check = |paths: &[&str], target: &str, sub_path: &str| {
        let files = Vec::from_iter(
            paths
                .iter()
                .map(|it| json!({"Path": it, "From": {"Name": "s"}})),
        );
        fields(validate(&service(
            json!({"TaskVolumes": [{"Name": "v", "Files": files}],
            "Container": {"VolumeMounts": [{"Name": "v", "Target": target, "SubPath": sub_path}]}}),
        )))
    };
    for path in [
        "",
        "/a",
        "../a",
        "a/../../b",
        "..data",
        "a//b",
        "a/",
        "./a",
        "ok",
        "ok/a",
    ] {
        assert_eq!(
            check(&["ok", path], "/v", ""),
            "Swarmr.TaskVolumes[0].Files[1].Path",
            "{path}"
        );
    }
    let mount = "Swarmr.Container.VolumeMounts[0]";
    for path in ["/a", "..", "a/../.."] {
        assert_eq!(check(&[], "/v", path), format!("{mount}.SubPath"), "{path}");
    }
    assert_eq!(check(&["ab"], "/v", "a"), format!("{mount}.SubPath"));
    for target in ["", "/", "v", "/v/../.."] {
        assert_eq!(
            check(&[], target, ""),
            format!("{mount}.Target"),
            "{target}"
        );
    }
    assert_eq!(check(&["a..b/c"], "/v", "a..b"), "");
}

#[test]
fn contradictory_rollout_settings_are_refused() {
    for (extension, field) in [
        (
            json!({"Update": {"MaxSurge": "25%", "MaxUnavailable": 0}}),
            "",
        ),
        (json!({"Update": {"MaxUnavailable": 0}}), ""),
        (
            json!({"Update": {"MaxSurge": 0, "MaxUnavailable": "0%"}}),
            "Swarmr.Update",
        ),
        (json!({"Rollback": {"MaxSurge": 0}}), "Swarmr.Rollback"),
        (
            json!({"Update": {"MaxUnavailable": "101%"}}),
            "Swarmr.Update.MaxUnavailable",
        ),
        (
            json!({"Update": {"Recreate": true, "MaxSurge": 1}}),
            "Swarmr.Update",
        ),
        (
            json!({"Update": {"Recreate": true, "Steps": ["50%"]}}),
            "Swarmr.Update",
        ),
        (
            json!({"Update": {"MaxSurge": 1}, "Ordered": {}}),
            "Swarmr.Update",
        ),
        (
            json!({"Update": {"MaxUnavailable": 0}, "StrictSingle": true}),
            "Swarmr.Update",
        ),
        (json!({"DisruptionBudget": {}}), "Swarmr.DisruptionBudget"),
        (
            json!({"Tolerations": [{"Value": "a"}]}),
            "Swarmr.Tolerations[0]",
        ),
    ] {
        assert_eq!(
            fields(validate(&service(extension.clone()))),
            field,
            "{extension}"
        );
    }
    let mut ordered = service(json!({"Ordered": {}}));
    ordered.update_config = read(json!({"Parallelism": 2, "Order": "start-first"}));
    ordered.mode = read(json!({"Global": {}}));
    assert_eq!(
        fields(validate(&ordered)),
        "UpdateConfig.Order UpdateConfig.Parallelism Swarmr.Ordered"
    );
}

#[test]
fn only_dockers_constraints_may_have_an_unknown_key() {
    let mut spec = service(json!({}));
    spec.task_template.placement = read(json!({"Constraints": ["zone==a", "zone in (a)"]}));
    assert_eq!(
        fields(validate(&spec)),
        "TaskTemplate.Placement.Constraints[1]"
    );
}

#[test]
fn a_label_with_the_taint_prefix_must_be_a_taint() {
    let check = |name: &str| fields(validate_node(&read(json!({"Labels": {name: "a"}}))));
    assert_eq!(check("swarmr.taint.NoExecute.example.com/gpu"), "");
    for name in [
        "swarmr.taint.gpu",
        "swarmr.taint.noschedule.gpu",
        "swarmr.taint.NoSchedule.",
    ] {
        assert_eq!(check(name), "Labels", "{name}");
    }
}

#[test]
fn invalid_namespaces_are_refused() {
    for (changes, field) in [
        (
            json!({"Quota": {"Tasks": 0}, "SharedNetworks": ["edge"]}),
            "",
        ),
        (json!({"Name": "a_b"}), "Name"),
        (json!({"Name": "Team"}), "Name"),
        (json!({"Name": "a".repeat(64)}), "Name"),
        (json!({"Labels": {"swarmr.namespace": "other"}}), "Labels"),
        (json!({"Quota": {"NanoCPUs": -1}}), "Quota"),
        (json!({"Quota": {"Cpu": 1}}), "Quota.Cpu"),
        (json!({"Weight": 0}), "Weight"),
        (json!({"SharedNetworks": ["host"]}), "SharedNetworks[0]"),
        (
            json!({"DefaultLimits": {"MemoryBytes": 1 << 24}, "DefaultReservations": {"MemoryBytes": 1 << 25}}),
            "DefaultReservations.MemoryBytes",
        ),
    ] {
        assert_eq!(
            fields(validate_namespace(&read(with(
                json!({"Name": "team"}),
                changes
            )))),
            field
        );
    }
}

#[test]
fn invalid_selector_services_are_refused() {
    let valid =
        json!({"Name": "web", "Selector": {"MatchLabels": {"app": "web"}}, "Network": "app"});
    for (changes, field) in [
        (
            json!({"Ports": [{"Port": 53}, {"Port": 53, "Protocol": "udp", "Target": "dns"}]}),
            "",
        ),
        (json!({"Selector": {}}), "Selector"),
        (
            json!({"Selector": {"MatchExpressions": [{"Key": "a"}]}}),
            "Selector.MatchExpressions[0].Values",
        ),
        (json!({"Network": "host"}), "Network"),
        (json!({"Aliases": ["a b"]}), "Aliases[0]"),
        (
            json!({"Ports": [{"Port": 80}, {"Port": 80}]}),
            "Ports[1].Port",
        ),
        (
            json!({"Ports": [{"Port": 80, "Target": "80"}]}),
            "Ports[0].Target",
        ),
        (
            json!({"Headless": true, "Ports": [{"Port": 80, "Published": 0}]}),
            "Ports[0].Published",
        ),
    ] {
        assert_eq!(
            fields(validate_selector_service(&read(with(
                valid.clone(),
                changes
            )))),
            field
        );
    }
}

#[test]
fn invalid_network_policies_are_refused() {
    let check = |changes| {
        fields(validate_network_policy(&read(with(
            json!({"Name": "p"}),
            changes,
        ))))
    };
    assert_eq!(check(json!({})), "Ingress");
    assert_eq!(check(json!({"Egress": []})), "");
    // A misspelt key must not select every task.
    assert_eq!(
        check(json!({"Egress": [], "Selector": {"MatchLabel": {}}})),
        "Selector.MatchLabel"
    );
    for (rule, field) in [
        (json!({"Peer": []}), "Peer"),
        (json!({"Peers": [{}]}), "Peers[0]"),
        (
            json!({"Peers": [{"Nodes": true, "Selector": {}}]}),
            "Peers[0]",
        ),
        (
            json!({"Peers": [{"CIDR": "10.0.0.0/8 accept"}]}),
            "Peers[0].CIDR",
        ),
        (
            json!({"Peers": [{"CIDR": "10.0.0.0/8", "Except": ["11.0.0.0/16"]}]}),
            "Peers[0].Except[0]",
        ),
        (
            json!({"Peers": [{"CIDR": "::/0", "Except": ["10.0.0.0/8"]}]}),
            "Peers[0].Except[0]",
        ),
        (
            json!({"Ports": [{"Port": 81, "EndPort": 80}]}),
            "Ports[0].EndPort",
        ),
        (
            json!({"Ports": [{"Port": "http", "EndPort": 80}]}),
            "Ports[0].EndPort",
        ),
    ] {
        assert_eq!(
            check(json!({"Ingress": [rule]})),
            format!("Ingress[0].{field}")
        );
    }
}
