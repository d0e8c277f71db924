//! Tests of `swarmr ps` and `swarmr logs`.

use serde_json::{Value, json};

use super::canned::{Canned, node};
use super::routes::route;
use super::services::{SERVICE, service, task};

/// A running task (`eee…`), the failed one that it replaced (`ccc…`), and one without a node (`ddd…`).
fn tasks() -> Value {
    let [mut running, mut failed, mut pending] = [
        ("running", ""),
        ("failed", "exit 3"),
        ("pending", "no suitable node"),
    ]
    .map(|(state, error)| task(state, error)[0].clone());
    running["Status"]["ContainerStatus"] = json!({"ContainerID": "1234abcd"});
    failed["ID"] = "c".repeat(25).into();
    failed["CreatedAt"] = "2026-11-23T02:00:00Z".into();
    failed["DesiredState"] = "shutdown".into();
    failed["Status"]["ContainerStatus"] = json!({"ContainerID": "12ffabcd", "ExitCode": 3});
    pending["ID"] = "d".repeat(25).into();
    pending["Slot"] = 2.into();
    pending["NodeID"] = "".into();
    json!([pending, failed, running])
}

#[test]
fn ps_lists_current_tasks_with_ports_and_urls() {
    let mut web = service(&Value::Null);
    web["Spec"]["Swarmr"] = json!({"Routes": [{"Host": "a.test", "Port": 80}]});
    web["Endpoint"]["Ports"] = json!([{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress"}]);
    let daemon = Canned::with_json(&[
        ("GET /services", json!([web])),
        ("GET /nodes", json!([node()])),
        ("GET /tasks", tasks()),
        (
            "GET /swarmr/v1/routes",
            json!([route("a.test", "/", "http://a.test")]),
        ),
    ]);
    let table = daemon.run_line("ps").stdout;
    let headings: Vec<&str> = table.split_whitespace().take(7).collect();
    assert_eq!(
        headings,
        ["ID", "NAME", "IMAGE", "NODE", "STATUS", "PORTS", "URLS"]
    );
    assert!(
        table.contains("Up ") && table.contains("Pending: no suitable node"),
        "{table}"
    );
    assert_eq!(
        daemon
            .run_line("ps -a --format {{.Name}}|{{.Node}}|{{.State}}|{{.Ports}}|{{.URLs}}")
            .stdout,
        "web.1|h1|running|*:8080->80/tcp|http://a.test\nweb.1|h1|failed||\n\
         web.2||pending|*:8080->80/tcp|http://a.test\n"
    );
    assert_eq!(
        daemon.run_line("ps -q").stdout,
        "eeeeeeeeeeee\ndddddddddddd\n"
    );
    let exited = daemon
        .run_line("ps -f status=exited --format {{.Status}}")
        .stdout;
    assert!(
        exited.starts_with("Exited (3) ") && exited.lines().count() == 1,
        "{exited}"
    );
    for line in ["ps -f status=asleep", "ps -f ancestor=web"] {
        assert_eq!(daemon.run_line(line).code, 2, "{line}");
    }
}

#[test]
fn logs_finds_services_tasks_and_containers_and_prefixes_only_replicas() {
    let line = format!("com.docker.swarm.task.id={} hello\n", "e".repeat(25));
    let length = char::from(u8::try_from(line.len()).unwrap());
    let frame = format!("\u{1}\0\0\0\0\0\0{length}{line}");
    let single = service(&Value::Null);
    let mut several = single.clone();
    several["Spec"]["Mode"]["Replicated"]["Replicas"] = 2.into();
    let services = json!([single]).to_string();
    let nodes = json!([node()]).to_string();
    let single = single.to_string();
    let several = several.to_string();
    let tasks = tasks().to_string();
    let logs = |kind: &str, id: &str| format!("GET /{kind}/{id}/logs");
    let of_service = logs("services", SERVICE);
    let of_running = logs("tasks", &"e".repeat(25));
    let of_failed = logs("tasks", &"c".repeat(25));
    let missing = r#"{"message":"not found"}"#;
    let daemon = Canned::start(&[
        ("GET /services", &[(200, &services)]),
        ("GET /services/", &[(404, missing)]),
        ("GET /services/single", &[(200, &single)]),
        ("GET /services/several", &[(200, &several)]),
        ("GET /nodes", &[(200, &nodes)]),
        ("GET /tasks", &[(200, &tasks)]),
        ("GET /tasks/", &[(404, missing)]),
        (&of_service, &[(200, &frame)]),
        (&of_running, &[(200, &frame)]),
        (&of_failed, &[(200, &frame)]),
    ]);
    for (name, request) in [
        ("single", &of_service),
        ("web.1", &of_running),
        ("web.1.ccc", &of_failed),
        ("1234", &of_running),
    ] {
        let result = daemon.run(&["logs", "-f", "--tail", "5", name]);
        assert_eq!(result.stdout, "hello\n", "{name}: {}", result.stderr);
        let last = daemon.received().pop().unwrap().line;
        assert!(last.starts_with(request.as_str()), "{name}: {last}");
        assert!(
            last.contains("tail=5") && last.contains("follow=1"),
            "{last}"
        );
    }
    for line in ["logs several", "service logs single"] {
        assert_eq!(
            daemon.run_line(line).stdout,
            "web.1.eeeeeeeeeeee@    | hello\n"
        );
    }
    assert_eq!(daemon.run_line("logs 12").code, 2);
    assert_eq!(daemon.run_line("logs web.9").code, 3);
}
