//! End-to-end tests of `service explain`, `service plan` and `--dry-run`.

use super::against_api::swarmr;
use crate::api::harness::{Server, run};
use crate::api::planning::plan;

/// Runs a command, asserts that it succeeds, and returns its output.
async fn run_swarmr(server: &Server, arguments: &str) -> String {
    let arguments: Vec<&str> = arguments.split_whitespace().collect();
    let (succeeded, out, err) = run(swarmr(), server, &arguments).await;
    assert!(succeeded, "{arguments:?}: {err}");
    out
}

#[tokio::test]
async fn pending_tasks_and_dry_runs_are_printed() {
    let server = Server::manager();
    let node = &server.control.state();
    let node = &node.nodes().next().unwrap().description.hostname;
    let out = run_swarmr(
        &server,
        "service create --dry-run --name web --replicas 2 nginx",
    )
    .await;
    assert_eq!(
        out,
        format!(
            "+0     web.1    create nginx\n\
             +0     web.1    place  nginx on {node}\n\
             +0     web.2    create nginx\n\
             +0     web.2    place  nginx on {node}\n\
             +1     web.1    run    nginx on {node}\n\
             +1     web.2    run    nginx on {node}\n"
        )
    );
    assert_eq!(run_swarmr(&server, "service ls -q").await, "");
    run_swarmr(
        &server,
        "service create -d --name web --reserve-cpu 64 --anti-affinity app=db nginx",
    )
    .await;
    plan(&server);
    let out = run_swarmr(&server, "service explain web").await;
    let first = format!("  {node}  needs 64 CPUs, ");
    assert!(out.contains(&first), "{out}");
    assert!(out.contains("suggestion: reserve "), "{out}");
    let json = run_swarmr(&server, "service explain --json web").await;
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["Waiting"][0]["Tasks"][0], "web.1");
    for same in [
        "service plan web --reserve-cpu 0",
        "service update --dry-run web --reserve-cpu 0",
    ] {
        let out = run_swarmr(&server, same).await;
        let placed = format!("web.1    place  nginx on {node}");
        assert!(out.contains(&placed), "{out}");
    }
    let out = run_swarmr(&server, "service plan web --label-add a=b").await;
    let waits =
        "no tasks would be started or stopped\nweb.1 would remain pending: no suitable node";
    assert!(out.starts_with(waits), "{out}");
}
