//! Tests of the node commands, `init` and `join`.

use serde_json::{Value, json};

use super::canned::{Canned, NODE, node};

const INFO: &str = r#"{"Swarm":{"NodeID":"d84zq49y3q1bkq6fne00uydd8","NodeAddr":"10.0.0.1",
    "LocalNodeState":"active","ControlAvailable":true}}"#;

#[test]
fn nodes_are_listed_with_this_one_marked() {
    let nodes = json!([node()]).to_string();
    let daemon = Canned::start(&[
        ("GET /nodes", &[(200, &nodes)]),
        ("GET /info", &[(200, INFO)]),
    ]);
    let result = daemon.run(&["node", "ls"]);
    assert_eq!(result.code, 0, "{}", result.stderr);
    assert!(
        result.stdout.contains(&format!("{NODE} *   h1")),
        "{}",
        result.stdout
    );
    assert_eq!(result.stderr, "");
    let quiet = daemon.run(&["node", "ls", "-q", "--filter", "role=manager"]);
    assert_eq!(quiet.stdout, format!("{NODE}\n"));
    let received = daemon.received();
    assert_eq!(
        received.last().unwrap().line,
        "GET /nodes?filters=%7B%22role%22%3A%7B%22manager%22%3Atrue%7D%7D"
    );
    assert_eq!(received[0].request_id.len(), 16);
    assert_eq!(received[0].request_id, received[1].request_id);
    assert_ne!(received[0].request_id, received[2].request_id);
}

#[test]
fn drain_reports_remaining_tasks_and_why() {
    let mut draining = node();
    draining["Spec"]["Availability"] = "drain".into();
    let mut done = draining.clone();
    draining["Swarmr"] = json!({"Drain": {"Tasks": [
        {"ID": "x", "Name": "db.1", "Reason": "cannot leave its node: no room", "Blocked": true},
        {"ID": "y", "Name": "web.3", "Reason": "waits for its turn to leave its node"}
    ]}});
    done["Swarmr"] = json!({"Drain": {"Tasks": []}});
    let active = node().to_string();
    let draining = draining.to_string();
    let done = done.to_string();
    let daemon = Canned::start(&[
        ("POST /nodes/", &[(200, "")]),
        ("GET /swarmr/v1/volumes", &[(200, r#"{"Volumes": []}"#)]),
        (
            "GET /nodes/",
            &[(200, &active), (200, &draining), (200, &done)],
        ),
    ]);
    let result = daemon.run(&["node", "drain", "--wait", "--timeout", "5m", NODE]);
    assert_eq!(result.code, 0, "{}", result.stderr);
    assert_eq!(result.stdout, format!("{NODE}\n"));
    for output in [
        "2 left, 1 blocked",
        "db.1: cannot leave its node: no room",
        "web.3: waits for its turn",
        ": drained",
    ] {
        assert!(
            result.stderr.contains(output),
            "{output}: {}",
            result.stderr
        );
    }
    let received = daemon.received();
    let update = received
        .iter()
        .find(|it| it.line.starts_with("POST"))
        .unwrap();
    assert!(
        update.line.ends_with("&drainTimeout=300000000000ns"),
        "{}",
        update.line
    );
    assert!(update.body.contains("\"drain\""), "{}", update.body);
    // `--force` is rejected without `drain`, so that it cannot stop tasks by mistake.
    let result = daemon.run(&["node", "update", "--force", "--availability", "pause", NODE]);
    assert_eq!(result.code, 2, "{}", result.stderr);
}

#[test]
fn join_tokens_are_shown_and_rotated_with_both_command_forms() {
    let swarm = json!({
        "ID": "0r61qt5yov4jm06jyqxgzw3bz", "Version": {"Index": 10},
        "CreatedAt": "2026-11-23T02:29:23Z", "UpdatedAt": "2026-11-23T02:29:23Z",
        "Spec": {"Name": "default", "Labels": {}},
        "TLSInfo": {"TrustRoot": "PEM"}, "RootRotationInProgress": false,
        "DefaultAddrPool": null, "SubnetSize": 24, "DataPathPort": 4789,
        "JoinTokens": {"Worker": "SWMTKN-1-w", "Manager": "SWMTKN-1-m"}
    })
    .to_string();
    let shown = node().to_string();
    let daemon = Canned::start(&[
        ("GET /swarm", &[(200, &swarm)]),
        ("POST /swarm/update", &[(200, "")]),
        ("GET /info", &[(200, INFO)]),
        ("GET /nodes/", &[(200, &shown)]),
    ]);
    let quiet = daemon.run(&["join-token", "-q", "worker"]);
    assert_eq!(quiet.stdout, "SWMTKN-1-w\n");
    let output = daemon.run(&["swarm", "join-token", "--rotate", "manager"]);
    assert!(
        output
            .stdout
            .contains("    swarmr join --token SWMTKN-1-m 10.0.0.1:2377\n"),
        "{}",
        output.stdout
    );
    assert!(
        daemon.received().iter().any(
            |received| received.line == "POST /swarm/update?version=10&rotateManagerToken=true"
        )
    );
    assert_eq!(daemon.run(&["swarm", "ca"]).stdout, "PEM\n");
    assert_eq!(daemon.run(&["swarm", "update"]).code, 2);
}

#[test]
fn init_and_join_use_the_daemon_that_runs() {
    let node_id = format!("\"{NODE}\"");
    let daemon = Canned::start(&[
        ("GET /_ping", &[(200, "OK")]),
        ("POST /swarm/init", &[(200, &node_id)]),
        ("POST /swarm/join", &[(200, "")]),
        ("GET /info", &[(200, INFO)]),
    ]);
    let result = daemon.run(&["init", "-q", "--advertise-addr", "10.0.0.1"]);
    assert_eq!(result.stdout, format!("{NODE}\n"), "{}", result.stderr);
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(token.path(), "SWMTKN-1-abc\n").unwrap();
    let file = token.path().to_str().unwrap();
    let result = daemon.run(&["join", "--token-file", file, "10.0.0.1"]);
    assert_eq!(
        result.stdout, "This node joined a swarm as a manager.\n",
        "{}",
        result.stderr
    );
    let join = daemon
        .received()
        .into_iter()
        .find(|received| received.line == "POST /swarm/join")
        .unwrap();
    let sent: Value = serde_json::from_str(&join.body).unwrap();
    assert_eq!(sent["JoinToken"], "SWMTKN-1-abc");
    assert_eq!(sent["RemoteAddrs"], json!(["10.0.0.1:2377"]));
}
