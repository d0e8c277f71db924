//! Tests of the types and syntaxes of pods.

use std::fmt::{Debug, Display};
use std::str::FromStr;

use serde_json::{Value, json};

use super::*;
use crate::difference::differences;
use crate::extension::{Amount, DisruptionBudget, Measure, SlotVolume};
use crate::service::Protocol;
use crate::taint::{Taint, Toleration};
use crate::{Nanos, NodeSpec, ServiceSpec};

fn check_syntax<T: FromStr<Err: Debug> + Display>(valid: &[&str], invalid: &[&str]) {
    for text in valid {
        assert_eq!(text.parse::<T>().unwrap().to_string(), *text);
    }
    for text in invalid {
        assert!(text.parse::<T>().is_err(), "{text}");
    }
}

fn service(extension: Value) -> ServiceSpec {
    let resources = json!({"Reservations": {"MemoryBytes": 100, "NanoCPUs": 1}});
    let template = json!({"ContainerSpec": {"Image": "web:1"}, "Resources": resources});
    serde_json::from_value(json!({"Name": "a_web", "TaskTemplate": template, "Swarmr": extension}))
        .unwrap()
}

fn container(name: &str, role: &str, memory: i64) -> Value {
    json!({"Name": name, "Role": role, "ContainerSpec": {"Image": name},
        "Resources": {"Reservations": {"MemoryBytes": memory, "NanoCPUs": 1}}})
}

#[test]
fn every_syntax_reads_back_and_refuses_bad_input() {
    check_syntax::<Probe>(
        &[
            "https=admin/ready?a=b,header=Host:a.test,period=2s,timeout=3s,delay=1m,failures=5,successes=2",
            "\"http=80/a,cmd=b\"",
            "grpc=50051,service=db",
            "period=1s,cmd=test -f /a,period=b",
            "exec=a 'b c' ''",
        ],
        &[
            "",
            "period=1s",
            "tcp=0",
            "tcp=1,cmd=a",
            "tcp=1,tcp=2",
            "tcp=1,service=a",
            "tcp=1,header=a:b",
            "cmd= ",
            "tcp=1,failures=0",
        ],
    );
    check_syntax::<Hook>(
        &["sleep=5s", "http=80/quit", "user=a,env=B=1,env=C=2,cmd=d"],
        &["tcp=1", "sleep=1s,user=a", "sleep=1s,cmd=a"],
    );
    check_syntax::<EnvSource>(
        &["A=db", "A=db,key=url,optional"],
        &["A", "=db", "A=db,key=", "A=db,other"],
    );
    check_syntax::<NamedPort>(
        &["http=80", "dns=53/udp"],
        &["80=80", "a=0", "A=1", "a=1/icmp"],
    );
    check_syntax::<ScratchMount>(
        &["a:/a", "a:/a,size=1m", "a:/a,ro,memory,size=64m,subpath=b"],
        &["a", "a:b", "a:/a:ro", "a:/a,size"],
    );
    check_syntax::<ConfigDirectory>(
        &["/etc/a,config=a:a.conf,secret=b:tls/key,key=k,mode=0400,optional"],
        &[
            "/etc/a",
            "a,config=a",
            "/a,key=k,config=a",
            "/a,config=",
            "/a,config=a,mode=4755",
        ],
    );
    check_syntax::<TaskContainer>(&["proxy=envoy:1,-c,\"a,b\""], &["proxy", "=a", "a="]);
    check_syntax::<SlotVolume>(&["data:/data"], &["data", "a/b:/c", "data:c"]);
    check_syntax::<Amount>(&["2", "25%"], &["", "-1", "2.5%"]);
    check_syntax::<Taint>(
        &["gpu:NoSchedule", "a.b/c=d:NoExecute"],
        &["gpu", ":NoSchedule", "a=b c:NoExecute", "a:Never"],
    );
    check_syntax::<Toleration>(
        &["*", "*:NoExecute", "a", "a=", "a=b:NoSchedule"],
        &["", "*=a", ":NoSchedule"],
    );
}

#[test]
fn a_probe_has_the_defaults_of_kubernetes() {
    let probe: Probe = "cmd=test -f /a".parse().unwrap();
    assert_eq!(probe.command, ["/bin/sh", "-c", "test -f /a"]);
    assert_eq!(
        [probe.initial_delay(), probe.period(), probe.timeout()],
        [0, 10, 1].map(Nanos::from_secs)
    );
    assert_eq!(
        (probe.failure_threshold(), probe.success_threshold()),
        (3, 1)
    );
}

#[test]
fn a_key_selects_from_json_or_lines() {
    let extract = |key: &str, payload: &str| {
        let source: EnvSource = "A=db".parse().unwrap();
        let from = ValueRef {
            key: key.to_owned(),
            ..source.from
        };
        from.extract(payload.as_bytes())
            .map(|it| String::from_utf8(it).unwrap())
    };
    assert_eq!(extract("", "a=1\n").unwrap(), "a=1\n");
    assert_eq!(extract("a", r#"{"a": "x\ny"}"#).unwrap(), "x\ny");
    assert_eq!(extract("a", r#"{"a": 5432}"#).unwrap(), "5432");
    assert_eq!(extract("a", "a=0\r\na=b=c\r\nab=1\n#a=2").unwrap(), "b=c");
    for payload in ["b=hunter2", r#"{"b": "hunter2"}"#, "hunter2"] {
        let error = extract("a", payload).unwrap_err();
        assert!(error.starts_with("secret db has no key \"a\"") && !error.contains("hunter2"));
    }
}

#[test]
fn all_containers_and_images_include_both_kinds_of_init_container() {
    let mut spec = service(json!({
        "InitContainers": [{"Name": "inheriting", "Image": "setup:1"}],
        "Containers": [container("peer", "peer", 0), container("init", "init", 0)],
    }));
    let roles = spec
        .all_containers()
        .map(|container| (container.name, container.role));
    assert_eq!(
        Vec::from_iter(roles),
        [
            ("inheriting", ContainerRole::Init),
            ("init", ContainerRole::Init),
            ("main", ContainerRole::Main),
            ("peer", ContainerRole::Peer)
        ]
    );
    for (index, image) in spec.images_mut().enumerate() {
        *image = index.to_string();
    }
    assert_eq!(Vec::from_iter(spec.images()), ["0", "1", "2", "3"]);
    let images = spec.all_containers().map(|container| container.image);
    assert_eq!(Vec::from_iter(images), ["3", "2", "0", "1"]);
}

#[test]
fn a_task_reserves_the_peak_of_its_containers() {
    let pod = |init| {
        service(
            json!({"Containers": [container("peer", "peer", 5), container("a", "sidecar", 10),
            container("init", "init", init), container("b", "sidecar", 20)]}),
        )
    };
    assert_eq!(
        Vec::from_iter(pod(0).containers().map(|it| it.name)),
        ["a", "init", "b", "main", "peer"]
    );
    assert_eq!(pod(50).task_reservations().memory_bytes, 135);
    assert_eq!(pod(500).share_of(Measure::Memory), Some(135));
    // Only the sidecar before it runs beside the init container, and each resource has its own peak.
    let peak = pod(500).task_reservations();
    assert_eq!((peak.memory_bytes, peak.nano_cpus), (510, 4));
    assert_eq!(pod(i64::MAX).task_reservations().memory_bytes, i64::MAX);
}

#[test]
fn mounts_share_their_volumes() {
    let mut volumes = Vec::new();
    let mut first = ContainerOptions::default();
    let mut second = ContainerOptions::default();
    "a:/a"
        .parse::<ScratchMount>()
        .unwrap()
        .add_to(&mut volumes, &mut first);
    "a:/b,memory"
        .parse::<ScratchMount>()
        .unwrap()
        .add_to(&mut volumes, &mut second);
    "/etc,config=c"
        .parse::<ConfigDirectory>()
        .unwrap()
        .add_to(&mut volumes, &mut first);
    "/etc,config=d"
        .parse::<ConfigDirectory>()
        .unwrap()
        .add_to(&mut volumes, &mut second);
    "/opt,config=c"
        .parse::<ConfigDirectory>()
        .unwrap()
        .add_to(&mut volumes, &mut second);
    assert!(volumes.len() == 3 && volumes[0].memory);
    assert_eq!(
        Vec::from_iter(second.volume_mounts.iter().map(|it| &it.name)),
        ["a", "files-2", "files-1"]
    );
    assert_eq!(volumes[1].files[0].path, "c");
}

#[test]
fn only_settings_of_the_containers_replace_tasks() {
    let plain = service(Value::Null);
    assert!(!plain.uses_pod_features() && !plain.uses_scheduling_features());
    assert!(plain.extends_same_tasks(&service(json!({"Container": {}}))));
    for (extension, replaces) in [
        (
            json!({"Container": {"LivenessProbe": {"Tcp": "http"}}}),
            true,
        ),
        (json!({"Containers": [container("a", "sidecar", 1)]}), true),
        (json!({"TaskVolumes": [{"Name": "a"}]}), true),
        (json!({"FsGroup": 0}), true),
        (json!({"Restart": {"InPlace": true}}), true),
        (json!({"Ordered": {}}), true),
        (json!({"Priority": 1}), false),
        (json!({"Preempt": false}), false),
        (json!({"Tolerations": [{}]}), false),
        (json!({"DisruptionBudget": {"MinAvailable": 1}}), false),
        (json!({"Rollback": {"MaxSurge": "10%"}}), false),
    ] {
        let spec = service(extension.clone());
        assert_eq!(!spec.extends_same_tasks(&plain), replaces, "{extension}");
        assert_eq!(spec.uses_pod_features(), replaces, "{extension}");
        assert!(replaces || spec.uses_scheduling_features(), "{extension}");
        assert_eq!(differences(&plain, &spec).len(), 1, "{extension}");
        let stored = rmp_serde::to_vec_named(&spec).unwrap();
        assert_eq!(rmp_serde::from_slice::<ServiceSpec>(&stored).unwrap(), spec);
    }
}

#[test]
fn differences_name_the_container() {
    let before =
        service(json!({"Containers": [container("a", "sidecar", 1), container("b", "peer", 1)]}));
    let after =
        service(json!({"Containers": [container("a", "sidecar", 2), container("c", "peer", 1)]}));
    assert_eq!(
        differences(&before, &after),
        [
            "resources in container a",
            "container c added",
            "container b removed"
        ]
    );
}

#[test]
fn names_of_ports_and_slots_resolve() {
    let mut spec = service(
        json!({"Ordered": {}, "Container": {"Ports": [{"Name": "dns", "Port": 5353, "Protocol": "udp"}]}}),
    );
    spec.endpoint_spec =
        serde_json::from_value(json!({"Ports": [{"Name": "dns", "TargetPort": 53}]})).unwrap();
    let dns = PortRef::Name("dns".to_owned());
    let ports =
        [Protocol::Udp, Protocol::Tcp, Protocol::Sctp].map(|it| spec.resolve_port(&dns, it));
    assert_eq!(ports, [Some(5353), Some(53), None]);
    assert_eq!(spec.hostname_template(), "a-web-{{.Task.Slot}}");
    let volume: SlotVolume = "data:/data".parse().unwrap();
    assert_eq!(volume.mount("db").source, "db-data-{{.Task.Slot}}");
}

#[test]
fn budgets_round_up() {
    let required = |budget| {
        serde_json::from_value::<DisruptionBudget>(budget)
            .unwrap()
            .required(7)
    };
    assert_eq!(required(json!({"MinAvailable": "50%"})), 4);
    assert_eq!(required(json!({"MaxUnavailable": "50%"})), 3);
    assert_eq!(required(json!({"MaxUnavailable": 9})), 0);
    assert_eq!(Amount::Percent(25).round_down(7), 1);
}

#[test]
fn tolerations_match_a_nodes_taints() {
    let taint: Taint = "gpu=a:NoSchedule".parse().unwrap();
    let others = ["a", "zone"].map(|name| (name.to_owned(), String::new()));
    let node = NodeSpec {
        labels: others.into_iter().chain([taint.label()]).collect(),
        ..NodeSpec::default()
    };
    assert_eq!(Vec::from_iter(node.taints()), std::slice::from_ref(&taint));
    let tolerates = |text: &str| text.parse::<Toleration>().unwrap().tolerates(&taint);
    assert!(
        ["*", "*:NoSchedule", "gpu", "gpu=a", "gpu=a:NoSchedule"]
            .into_iter()
            .all(tolerates)
    );
    assert!(
        !["*:NoExecute", "cpu", "gpu=", "gpu=b"]
            .into_iter()
            .any(tolerates)
    );
}
