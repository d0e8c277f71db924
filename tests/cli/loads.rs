//! Tests of the output of `top` and `stats` for canned manager responses.

use serde_json::{Value, json};

use super::canned::{Canned, NODE};

fn report() -> Value {
    let task = |name: &str, node: &str, cores: f64| {
        json!({
            "ID": "e".repeat(25), "Name": name, "Service": "web", "Node": node, "CoresLimit": 1.5,
            "Cores": cores, "MemoryBytes": 50 << 20, "ReceivedBytesPerS": 2048, "SentBytesPerS": 0,
        })
    };
    json!({
        "Nodes": [{
            "ID": NODE, "Hostname": "h1", "At": "2026-11-23T02:29:50Z",
            "Cores": 1.5, "CoresTotal": 2, "MemoryBytes": 1 << 30, "MemoryTotalBytes": 4_i64 << 30,
            "StateDisk": {"UsedBytes": 1 << 30, "TotalBytes": 8_i64 << 30},
        }],
        "Services": [{"ID": "c".repeat(25), "Name": "web", "Tasks": 2, "Cores": 1.0}],
        "Tasks": [task("web.1", "h1", 0.25), task("web.2", "h2", 0.75)],
        "Errors": [{"Hostname": "h3", "Error": "no answer within 2s"}],
        "History": {"Since": "2026-11-23T01:29:50Z", "StepS": 30, "Steps": [{"Cores": 0.5}, {}, {"Cores": 1.0}]},
        "Future": 1,
    })
}

#[test]
fn top_sorts_by_usage_and_prints_once_without_a_terminal() {
    let report = report().to_string();
    let daemon = Canned::start(&[("GET /swarmr/v1/load", &[(200, &report)])]);
    let result = daemon.run(&["top"]);
    assert_eq!(result.code, 0, "{}", result.stderr);
    assert_eq!(
        result.stdout,
        "\
TASK      NODE      CORES        MEMORY    NET IN/S   NET OUT/S   CONN/S    CONNS
web.2     h2        0.75 / 1.5   50MiB     2KiB       0B          -         -
web.1     h1        0.25 / 1.5   50MiB     2KiB       0B          -         -
"
    );
    assert_eq!(
        result.stderr,
        "warning: cannot get the resource usage of node h3 and its tasks: no answer within 2s\n"
    );
    let nodes = daemon.run(&["top", "--nodes", "--sort", "memory"]);
    assert_eq!(
        nodes.stdout,
        "\
NODE      DISK          CORES     MEMORY        NET IN/S   NET OUT/S   CONN/S    CONNS
h1        1GiB / 8GiB   1.5 / 2   1GiB / 4GiB   -          -           -         -
"
    );
    // The JSON output includes fields that this client does not know.
    let json: Value = serde_json::from_str(&daemon.run(&["top", "--json"]).stdout).unwrap();
    assert_eq!(json["Future"], 1);
    assert_eq!(daemon.run(&["top", "--nodes", "--tasks"]).code, 2);
}

#[test]
fn single_service_or_node_is_shown_with_usage_history() {
    let report = report().to_string();
    let daemon = Canned::start(&[("GET /swarmr/v1/load", &[(200, &report)])]);
    let result = daemon.run(&["node", "stats", "h1", "--since", "10m"]);
    assert_eq!(result.code, 0, "{}", result.stderr);
    let shown: Vec<&str> = result.stdout.lines().map(str::trim_end).collect();
    assert_eq!(
        shown[..3],
        [
            "            NOW       AVERAGE   PEAK",
            "Cores       1.5       0.75      1",
            "Memory      1GiB      -         -",
        ]
    );
    assert!(shown[8].starts_with("web.2 "), "{shown:?}");
    daemon.run(&["service", "stats", "web"]);
    let received: Vec<String> = daemon.received().into_iter().map(|it| it.line).collect();
    assert_eq!(
        received,
        [
            "GET /swarmr/v1/load?node=h1&since=10m",
            "GET /swarmr/v1/load?service=web&since=1h"
        ]
    );
}
