//! Tests that every manager reports the resource usage of tasks on all nodes.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{LocalNode, eventually};

use super::helpers::{RESPONSE_TIMEOUT, WAIT_LIMIT, cluster, run};

fn load(node: &LocalNode) -> Result<Value> {
    node.api().within(RESPONSE_TIMEOUT).get("/swarmr/v1/load")
}

fn count(report: &Value, kind: &str) -> usize {
    report[kind].as_array().map_or(0, Vec::len)
}

#[test]
fn extended_every_manager_reports_all_task_usage_and_unresponsive_nodes() -> Result<()> {
    let local = cluster(3, 3)?;
    run(
        &local[0],
        "service create -d --name web --mode global busy-40:1",
    );
    for node in local.iter() {
        eventually("three busy tasks", WAIT_LIMIT, || {
            let report = load(node)?;
            ensure!(count(&report, "Tasks") == 3, "{report}");
            ensure!(count(&report, "Nodes") == 3, "{report}");
            for task in report["Tasks"].as_array().into_iter().flatten() {
                let cores = task["Cores"].as_f64().unwrap_or_default();
                ensure!((0.3..0.5).contains(&cores), "{report}");
            }
            Ok(())
        })?;
    }
    local[2].kill()?;
    eventually(
        "two nodes report usage and one does not",
        WAIT_LIMIT,
        || {
            let report = load(&local[0])?;
            let counts = ["Nodes", "Tasks", "Errors"].map(|kind| count(&report, kind));
            ensure!(counts == [2, 2, 1], "{report}");
            Ok(())
        },
    )
}

#[test]
fn tasks_are_scraped_for_their_autoscaling_metrics() -> Result<()> {
    let local = cluster(1, 1)?;
    let autoscale = json!({
        "Max": 1, "Metrics": [{"Name": "queue", "Target": 5.0}], "MetricsFrom": {"Port": 9090},
    });
    let spec = json!({
        "Name": "work", "TaskTemplate": {"ContainerSpec": {"Image": "queue-30:1"}},
        "Swarmr": {"Autoscale": autoscale},
    });
    let api = local[0].api().within(RESPONSE_TIMEOUT);
    api.post("/services/create", &spec)?;
    eventually("its queue is known", WAIT_LIMIT, || {
        let report = load(&local[0])?;
        let custom = &report["Tasks"][0]["Custom"];
        ensure!(*custom == json!({"queue": 30.0}), "{report}");
        Ok(())
    })
}
