//! Tests of the service commands: their requests, and how they wait.

use std::io::BufRead as _;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::canned::{Canned, NODE, node};

pub(super) const SERVICE: &str = "c9p59oes2f3wjhdmms15ynh99";

pub(super) fn service(update: &Value) -> Value {
    let mut service = json!({
        "ID": SERVICE, "Version": {"Index": 33},
        "CreatedAt": "2026-11-23T02:29:50Z", "UpdatedAt": "2026-11-23T02:29:50Z",
        "Spec": {
            "Name": "web", "Labels": {},
            "TaskTemplate": {"ContainerSpec": {"Image": "web:1", "Future": [1]}, "ForceUpdate": 0},
            "Mode": {"Replicated": {"Replicas": 1}},
            "UpdateConfig": {"Parallelism": 1, "Monitor": 1}
        },
        "Endpoint": {"Spec": {}}
    });
    if !update.is_null() {
        service["UpdateStatus"] = update.clone();
    }
    service
}

pub(super) fn task(state: &str, err: &str) -> Value {
    json!([{
        "ID": "e".repeat(25), "Version": {"Index": 40},
        "CreatedAt": "2026-11-23T02:29:50Z", "UpdatedAt": "2026-11-23T02:29:50Z",
        "Spec": {"ContainerSpec": {"Image": "web:1"}}, "ServiceID": SERVICE, "Slot": 1,
        "NodeID": NODE, "DesiredState": "running",
        "Status": {"Timestamp": "2026-11-23T02:29:50Z", "State": state, "Err": err}
    }])
}

#[test]
fn a_service_is_created_and_waited_for() {
    let created = json!({"ID": SERVICE}).to_string();
    let service_json = service(&Value::Null).to_string();
    let preparing = task("preparing", "").to_string();
    let running = task("running", "").to_string();
    let nodes = json!([node()]).to_string();
    let daemon = Canned::start(&[
        ("POST /services/create", &[(201, &created)]),
        ("GET /services/", &[(200, &service_json)]),
        ("GET /tasks", &[(200, &preparing), (200, &running)]),
        ("GET /nodes", &[(200, &nodes)]),
    ]);
    let result = daemon.run(&[
        "service",
        "create",
        "--name",
        "web",
        "-p",
        "8080:80",
        "--depends-on",
        "db:healthy,update",
        "--depends-on",
        "migrate:completed",
        "--rebalance",
        "auto",
        "--sticky",
        "--prefer-local",
        "--weight-label",
        "size",
        "--init-container",
        "wait=tools:1,until,db",
        "web:1",
        "serve",
        "--port",
        "80",
    ]);
    assert_eq!(result.code, 0, "{}", result.stderr);
    assert_eq!(result.stdout, format!("{SERVICE}\n"));
    assert!(
        result
            .stderr
            .contains("overall progress: 0 out of 1 tasks\n")
            && result
                .stderr
                .contains("overall progress: 1 out of 1 tasks\n")
            && result.stderr.contains("verify: Service web converged\n"),
        "{}",
        result.stderr
    );
    let received = daemon.received();
    let create = received.iter().find(|it| it.line.starts_with("POST"));
    let sent: Value = serde_json::from_str(&create.unwrap().body).unwrap();
    assert_eq!(sent["Name"], "web");
    assert_eq!(
        sent["TaskTemplate"]["ContainerSpec"]["Args"],
        json!(["serve", "--port", "80"])
    );
    assert_eq!(sent["EndpointSpec"]["Ports"][0]["PublishedPort"], 8080);
    assert_eq!(
        sent["Swarmr"]["DependsOn"],
        json!([
            {"Service": "db", "Condition": "healthy", "OnUpdate": true},
            {"Service": "migrate", "Condition": "completed"}
        ])
    );
    assert_eq!(sent["Swarmr"]["Rebalance"], "auto");
    assert_eq!(
        sent["Swarmr"]["Connections"],
        json!({"Sticky": true, "PreferLocal": true, "WeightLabel": "size"})
    );
    assert_eq!(
        sent["Swarmr"]["InitContainers"],
        json!([{"Name": "wait", "Image": "tools:1", "Args": ["until", "db"]}])
    );
}

#[test]
fn update_preserves_unknown_spec_fields() {
    let service_json = service(&Value::Null).to_string();
    let daemon = Canned::start(&[
        ("GET /services/web", &[(200, &service_json)]),
        ("POST /services/", &[(200, "{}")]),
    ]);
    let result = daemon.run(&["service", "update", "-d", "--image", "web:2", "web"]);
    assert_eq!(result.code, 0, "{}", result.stderr);
    assert_eq!(result.stdout, "web\n");
    let received = daemon.received();
    let write = received.last().unwrap();
    assert_eq!(
        write.line,
        format!("POST /services/{SERVICE}/update?version=33")
    );
    let sent: Value = serde_json::from_str(&write.body).unwrap();
    let container = &sent["TaskTemplate"]["ContainerSpec"];
    assert_eq!(container["Image"], "web:2");
    assert_eq!(container["Future"], json!([1]));
}

#[test]
fn conflicting_update_is_retried() {
    let service_json = service(&Value::Null).to_string();
    let stale = r#"{"message":"update out of sequence","code":"stale"}"#;
    let daemon = Canned::start(&[
        ("GET /services/web", &[(200, &service_json)]),
        ("POST /services/", &[(409, stale), (200, "{}")]),
    ]);
    let result = daemon.run(&["service", "scale", "-d", "web=4"]);
    assert_eq!(result.code, 0, "{}", result.stderr);
    assert_eq!(result.stdout, "web scaled to 4\n");
    assert_eq!(daemon.received().len(), 4);
}

#[test]
fn rolled_back_update_has_its_own_exit_code() {
    let before = service(&json!({"State": "rollback_completed",
        "StartedAt": "2026-11-23T02:00:00Z", "Message": "an older one"}));
    let rolled_back = service(&json!({"State": "rollback_completed",
        "StartedAt": "2026-11-23T02:31:00Z", "Message": "rollback completed"}));
    let updating = service(&json!({"State": "updating",
        "StartedAt": "2026-11-23T02:30:00Z", "Message": "update in progress"}));
    let running = task("running", "").to_string();
    let nodes = json!([node()]).to_string();
    let daemon = Canned::start(&[
        (
            "GET /services/",
            &[
                (200, &before.to_string()),
                (200, &updating.to_string()),
                (200, &rolled_back.to_string()),
            ],
        ),
        ("POST /services/", &[(200, "{}")]),
        ("GET /tasks", &[(200, &running)]),
        ("GET /nodes", &[(200, &nodes)]),
    ]);
    let result = daemon.run(&["service", "update", "--image", "bad", "web"]);
    assert_eq!(result.code, 8, "{}", result.stderr);
    assert!(
        result
            .stderr
            .contains("service rolled back: rollback completed"),
        "{}",
        result.stderr
    );
}

#[test]
fn paused_update_has_its_own_exit_code() {
    let paused = service(
        &json!({"State": "paused", "StartedAt": "2026-11-23T02:31:00Z",
        "Message": "update paused due to failure"}),
    );
    let failed = task("failed", "task: non-zero exit (1)").to_string();
    let daemon = Canned::start(&[
        (
            "GET /services/",
            &[
                (200, &service(&Value::Null).to_string()),
                (200, &paused.to_string()),
            ],
        ),
        ("POST /services/", &[(200, "{}")]),
        ("GET /tasks", &[(200, &failed)]),
        ("GET /nodes", &[(200, "[]")]),
    ]);
    let result = daemon.run(&["service", "update", "--image", "bad", "web"]);
    assert_eq!(result.code, 8, "{}", result.stderr);
    assert!(
        result.stderr.contains("update paused due to failure"),
        "{}",
        result.stderr
    );
    assert!(
        result.stderr.contains("swarmr service rollback"),
        "{}",
        result.stderr
    );
}

fn daemon_with_pending_task() -> Canned {
    let service_json = service(&Value::Null).to_string();
    let pending = task(
        "pending",
        "no suitable node (insufficient resources on 3 nodes)",
    )
    .to_string();
    let nodes = json!([node()]).to_string();
    Canned::start(&[
        ("GET /services/", &[(200, &service_json)]),
        ("POST /services/", &[(200, "{}")]),
        ("GET /tasks", &[(200, &pending)]),
        ("GET /nodes", &[(200, &nodes)]),
    ])
}

#[test]
fn wait_for_unschedulable_tasks_ends_at_the_timeout() {
    let result =
        daemon_with_pending_task().run(&["service", "scale", "--wait-timeout", "300ms", "web=4"]);
    assert_eq!(result.code, 9, "{}", result.stderr);
    assert!(
        result.stderr.contains("insufficient resources on 3 nodes"),
        "{}",
        result.stderr
    );
}

#[test]
fn interrupted_wait_does_not_cancel_the_operation() {
    let daemon = daemon_with_pending_task();
    let mut child = Command::new(env!("CARGO_BIN_EXE_swarmr"))
        .env("SWARMR_SOCKET", daemon.socket())
        .args(["service", "scale", "web=4"])
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = std::io::BufReader::new(child.stderr.take().unwrap()).lines();
    // The first progress line shows that the command is waiting.
    let first = lines.next().unwrap().unwrap();
    assert!(first.starts_with("overall progress"), "{first}");
    let pid = nix::unistd::Pid::from_raw(i32::try_from(child.id()).unwrap());
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGINT).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(130));
    let rest: Vec<String> = lines.map(Result::unwrap).collect();
    assert!(
        rest.join("\n").contains("continues in the background"),
        "{rest:?}"
    );
}

#[test]
fn replicated_services_are_rebalanced() {
    let mut global = service(&Value::Null);
    global["Spec"]["Name"] = "every".into();
    global["Spec"]["Mode"] = json!({"Global": {}});
    let all = json!([service(&Value::Null), global]).to_string();
    let daemon = Canned::start(&[
        ("GET /services", &[(200, &all)]),
        ("POST /services/", &[(200, "")]),
    ]);
    let result = daemon.run(&["service", "rebalance", "--all"]);
    assert_eq!(
        (result.code, result.stdout.as_str()),
        (0, "web\n"),
        "{}",
        result.stderr
    );
    let received = daemon.received();
    assert_eq!(
        received.last().unwrap().line,
        "POST /services/web/rebalance"
    );
    assert_eq!(daemon.run(&["service", "rebalance"]).code, 2);
}

#[test]
fn a_rollback_refuses_options_that_remove_something() {
    let daemon = Canned::start(&[]);
    for command in ["update", "update --dry-run", "plan"] {
        let words = format!("service {command} --rollback --env-rm A web");
        let result = daemon.run(&words.split(' ').collect::<Vec<_>>());
        assert_eq!(result.code, 2, "{words}: {}", result.stderr);
        assert!(
            result.stderr.contains("--rollback cannot be used with"),
            "{words}: {}",
            result.stderr
        );
    }
}
