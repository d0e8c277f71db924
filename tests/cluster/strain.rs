//! Tests the alert for a task at its limit, and the way from a route to its history. The fake engine
//! runs no proxy, and each of its containers uses 16 MiB.

use anyhow::{Result, ensure};
use testhosts::eventually;

use super::helpers::{WAIT_LIMIT, cluster, converged, run, text};

#[test]
fn extended_tasks_near_their_memory_limit_raise_one_alert_at_their_own_threshold() -> Result<()> {
    let local = cluster(1, 2)?;
    let node = &local[0];
    let folder = tempfile::tempdir()?;
    let deploy = |extension: &str| {
        let file = folder.path().join("compose.yml");
        let service = format!("image: 'web:1', mem_limit: 32m, deploy: {{replicas: 2}}{extension}");
        std::fs::write(&file, format!("services:\n  web: {{{service}}}\n"))?;
        run(node, &format!("stack deploy -c {} s", file.display()));
        let tasks = converged(node, "s_web", 2)?;
        anyhow::Ok(Vec::from_iter(tasks.iter().map(|it| text(it, "/ID"))))
    };
    let mut before = deploy("")?;
    let mut after = deploy(", x-swarmr: {alerts: {memory_percent: 40}}")?;
    before.sort();
    after.sort();
    assert_eq!(before, after, "a threshold replaces no task");
    eventually("one alert fires for both tasks", WAIT_LIMIT, || {
        let status = node.api().get("/swarmr/v1/status")?;
        ensure!(
            status["alerts"].as_array().map(Vec::len) == Some(1),
            "{status}"
        );
        let alert = &status["alerts"][0];
        ensure!(
            alert["id"] == "memory-limit" && alert["about"] == "s_web",
            "{alert}"
        );
        let what = text(alert, "/what");
        ensure!(what.contains("(and 1 more) uses 40% or more"), "{what}");
        Ok(())
    })
}

#[test]
fn route_stats_asks_every_node_and_shows_releases_and_logs() -> Result<()> {
    let local = cluster(1, 2)?;
    let node = &local[0];
    run(
        node,
        "service create -d --name web --route shop.test=80 web:1",
    );
    converged(node, "web", 1)?;
    run(node, "service update -d --image web:2 web");
    let stats = node.api().get("/swarmr/v1/routes/stats?host=shop.test")?;
    assert_eq!(stats["Errors"], serde_json::json!([]), "{stats}");
    let output = run(node, "route stats shop.test/");
    for expected in ["shop.test/ had no requests", "web:2", "Logs of web"] {
        assert!(output.contains(expected), "{output}");
    }
    let missing = node.swarmr(&["route", "stats", "shop.test/other"])?;
    assert!(
        missing.stderr.contains("no such route"),
        "{}",
        missing.stderr
    );
    Ok(())
}
