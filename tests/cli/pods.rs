//! Tests of the commands on tasks with several containers or probes, and of taints.

use serde_json::{Value, json};

use super::canned::{Canned, node};
use super::services::{SERVICE, service, task};

fn pod() -> Value {
    let mut service = service(&Value::Null);
    service["Spec"]["Swarmr"] = json!({
        "Container": {"ReadinessProbe": "tcp=80".parse::<swarmr_spec::extension::Probe>().unwrap()},
        "Containers": [
            {"Name": "log", "ContainerSpec": {"Image": "log:1"}},
            {"Name": "late", "ContainerSpec": {"Image": "late:1"}}
        ],
        "Priority": 5
    });
    service
}

fn daemon() -> Canned {
    let mut tasks = task("running", "");
    tasks[0]["Status"]["ContainerStatus"] =
        json!({"ContainerID": "c-main", "PID": 1, "ExitCode": 0});
    tasks[0]["Swarmr"] = json!({
        "Ready": false, "NotReadyReason": "probe failed",
        "Containers": [
            {"Name": "log", "ContainerID": "c-log", "State": "running", "Ready": true, "Restarts": 2},
            {"Name": "late", "State": "waiting", "Reason": "pulling"},
            {"Name": "main", "ContainerID": "c-main", "State": "running", "Restarts": 1}
        ]
    });
    let usage = json!({"Tasks": [{
        "ID": "e".repeat(25), "Name": "web.1", "Service": "web", "Node": "h1",
        "Containers": [{"Name": "log", "MemoryBytes": 1024}, {"Name": "main", "MemoryBytes": 2048}]
    }]});
    let mut tainted = node();
    tainted["Spec"]["Labels"] =
        json!({"swarmr.taint.NoSchedule.gpu": "a", "swarmr.taint.NoExecute.gpu": "", "zone": "1"});
    Canned::with_json(&[
        (&format!("GET /services/{SERVICE}/logs"), json!("")),
        ("GET /services/", pod()),
        ("GET /services", json!([pod()])),
        ("GET /tasks", tasks),
        ("GET /nodes/", tainted),
        ("GET /nodes", json!([node()])),
        ("GET /networks", json!([])),
        ("GET /swarmr/v1/load", usage),
        ("POST /containers/", json!({"Id": "x"})),
        ("POST /", json!({})),
    ])
}

#[test]
fn lists_show_readiness_restarts_and_containers() {
    let daemon = daemon();
    let table = daemon.output("service ps web");
    assert!(table.contains("READY     RESTARTS   CONTAINERS"), "{table}");
    assert_eq!(
        daemon
            .output("service ps web --format {{.Ready}}|{{.Restarts}}|{{.Containers}}|{{.Error}}"),
        "1/3|3|log, late [waiting], main [running, not ready]|\"probe failed\"\n"
    );
    let status = daemon.output("ps --no-trunc --format {{.Status}}");
    assert!(status.ends_with(" (not ready): probe failed\n"), "{status}");
    let pretty = daemon.output("service inspect --pretty web");
    for shown in [
        " Priority:\t5\n",
        "Readiness Probe: tcp=80\n",
        "Container log (sidecar):\n  ContainerSpec:\n   Image:\t\tlog:1\n",
    ] {
        assert!(pretty.contains(shown), "{pretty}");
    }
}

#[test]
fn exec_and_cp_reach_the_named_container() {
    let daemon = daemon();
    for (flags, container) in [
        ("-d", "c-main"),
        ("-d -c main", "c-main"),
        ("-d --container log", "c-log"),
    ] {
        daemon.output(&format!("service exec {flags} web true"));
        let received = daemon.received();
        assert_eq!(
            received[received.len() - 2].line,
            format!("POST /containers/{container}/exec")
        );
    }
    daemon.run_line("service cp --container log web:/a -");
    assert!(
        daemon
            .last_line()
            .starts_with("GET /containers/c-log/archive")
    );
    daemon.assert_fails(
        "service exec -c lgo web true",
        3,
        "Its containers are: log, late, main.",
    );
    daemon.assert_fails(
        "service exec -c late web true",
        4,
        "has not been created (pulling)",
    );
}

#[test]
fn exec_reaches_an_init_container_while_it_runs() {
    let mut service = service(&Value::Null);
    let inits = ["one", "two"].map(|name| json!({"Name": name, "Image": "a:1"}));
    service["Spec"]["Swarmr"] = json!({"InitContainers": inits});
    let reason = "waiting for init container two to complete (2 of 2)";
    let mut tasks = task("preparing", reason);
    tasks[0]["Status"]["ContainerStatus"] = json!({"ContainerID": "c-two"});
    let daemon = Canned::with_json(&[
        ("GET /services/", service),
        ("GET /tasks", tasks),
        ("GET /networks", json!([])),
        ("POST /containers/", json!({"Id": "x"})),
        ("POST /", json!({})),
    ]);
    daemon.output("service exec -d -c two web true");
    assert_eq!(daemon.sent("POST /containers/c-two/exec")["Cmd"][0], "true");
    daemon.assert_fails("service exec -c one web true", 4, "is not running");
    daemon.assert_fails("service exec -c six web true", 3, "are: one, two, main.");
    let pretty = daemon.output("service inspect --pretty web");
    assert!(pretty.contains("Init Container: one=a:1\n"), "{pretty}");
}

#[test]
fn logs_and_stats_select_containers() {
    let daemon = daemon();
    daemon.run_line("service logs --raw -n 5 --container log --previous web");
    assert!(
        daemon
            .last_line()
            .ends_with("&tail=5&details=1&container=log&previous=true")
    );
    daemon.run_line("logs --raw --all-containers web");
    assert!(daemon.last_line().ends_with("&all-containers=true"));
    daemon.assert_fails(
        "logs --container log --all-containers web",
        2,
        "cannot be used with",
    );

    let rows = |line| {
        daemon
            .output(line)
            .lines()
            .skip(1)
            .map(|row| row.split_whitespace().take(2).collect::<Vec<_>>().join("/"))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        rows("service stats --all-containers web"),
        ["web.1/log", "web.1/main"]
    );
    assert_eq!(rows("service stats --container log web"), ["web.1/log"]);
    daemon.assert_fails(
        "service stats --container lgo web",
        3,
        "has no container lgo",
    );
}

#[test]
fn a_wait_shows_why_a_task_is_not_ready() {
    let daemon = daemon();
    daemon.assert_fails(
        "service scale --wait-timeout 1ms web=1",
        124,
        "1/1: probe failed",
    );
    let sent = daemon.sent("POST /services/");
    assert_eq!(sent["Swarmr"]["Containers"][0]["Name"], "log");
}

#[test]
fn a_wait_counts_the_old_tasks_below_a_partition() {
    let mut ordered = service(&Value::Null);
    ordered["Spec"]["Swarmr"] = json!({"Ordered": {"Partition": 1}});
    let old = task("running", "").to_string();
    let daemon = Canned::start(&[
        ("GET /services/", &[(200, &ordered.to_string())]),
        ("GET /tasks?filters=%7B%22_up-to-date", &[(200, "[]")]),
        ("GET /tasks", &[(200, &old)]),
        ("GET /nodes", &[(200, &json!([node()]).to_string())]),
        ("POST /", &[(200, "{}")]),
    ]);
    daemon.output("service update --wait-timeout 30s --env-add A=1 web");
    assert!(
        daemon
            .received()
            .iter()
            .any(|it| it.line.starts_with("GET /tasks?filters=%7B%22_up-to-date"))
    );
}

#[test]
fn taints_are_added_shown_and_removed() {
    let daemon = daemon();
    let labels = |flags: &str| {
        daemon.output(&format!("node update {flags} h1"));
        daemon.sent("POST /nodes/")["Labels"].clone()
    };
    assert_eq!(labels("--taint-rm gpu"), json!({"zone": "1"}));
    assert_eq!(
        labels("--taint-rm gpu:NoExecute --taint-add gpu=b:NoSchedule"),
        json!({"swarmr.taint.NoSchedule.gpu": "b", "zone": "1"})
    );
    let pretty = daemon.output("node inspect --pretty h1");
    assert!(
        pretty.contains("Taints:\n - gpu:NoExecute\n - gpu=a:NoSchedule\n"),
        "{pretty}"
    );
    daemon.assert_fails("node update --taint-rm ssd h1", 3, "has no taint ssd");
    daemon.assert_fails("node update --taint-rm * h1", 2, "expected KEY");
    daemon.assert_fails("node update --taint-add gpu h1", 2, "--taint-add");
}
