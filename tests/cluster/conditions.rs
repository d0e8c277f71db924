//! Tests that nodes report a failed engine, and that the scheduler avoids nodes that cannot run tasks.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testhosts::{LocalNode, eventually};

use super::helpers::{
    WAIT_LIMIT, cluster, converged, id, inspect_node, run, running, spread, tasks, text,
};

/// Creates the files that make the fake engine fail.
pub(super) fn fail_engine(node: &LocalNode, markers: &[&str]) -> Result<()> {
    for marker in markers {
        fs::write(node.state_dir().join(format!("fake-engine.{marker}")), "")?;
    }
    Ok(())
}

pub(super) fn repair_engine(node: &LocalNode, marker: &str) -> Result<()> {
    Ok(fs::remove_file(
        node.state_dir().join(format!("fake-engine.{marker}")),
    )?)
}

pub(super) fn wait_for_conditions(
    manager: &LocalNode,
    node: &str,
    expected: &Value,
) -> Result<Value> {
    eventually("the node reports its conditions", WAIT_LIMIT, || {
        let node = inspect_node(manager, node)?;
        ensure!(node["Swarmr"]["Conditions"] == *expected, "{node}");
        Ok(node)
    })
}

fn status(manager: &LocalNode) -> Result<String> {
    Ok(manager.swarmr(&["status"])?.stdout)
}

#[test]
fn the_tasks_of_a_crashed_engine_stop_counting_and_are_replaced() -> Result<()> {
    let local = cluster(1, 2)?;
    let manager = &local[0];
    let worker = id(&local[1])?;
    run(manager, "service create -d --name web --replicas 2 web:1");
    assert_eq!(spread(&converged(manager, "web", 2)?).len(), 2);

    fail_engine(&local[1], &["crashed", "down"])?;
    let node = wait_for_conditions(manager, &worker, &json!(["engine-down"]))?;
    assert_eq!(node["Status"]["State"], "down");
    assert!(run(manager, "node ls").contains("Down (engine down)"));
    assert_eq!(run(manager, "service ls --format {{.Replicas}}"), "1/2");
    let report = status(manager)?;
    assert!(
        report.contains("its container engine is not responding"),
        "{report}"
    );
    assert!(!report.contains("healthy"), "{report}");
    eventually("the alert fires", WAIT_LIMIT, || {
        let metrics = manager.api().send("GET", "/metrics", "", b"")?.text();
        ensure!(metrics.contains("condition=\"engine-down\"} 1"));
        ensure!(metrics.contains("swarmr_alert{id=\"engine-down\""));
        Ok(())
    })?;
    eventually("both tasks run on the manager", WAIT_LIMIT, || {
        let nodes = spread(&running(&manager.api(), "web")?);
        ensure!(nodes.get(&id(manager)?) == Some(&2), "{nodes:?}");
        Ok(())
    })?;

    repair_engine(&local[1], "down")?;
    let node = wait_for_conditions(manager, &worker, &Value::Null)?;
    assert_eq!(node["Status"]["State"], "ready");
    Ok(())
}

#[test]
fn a_hung_engine_gets_no_new_tasks_and_keeps_its_own_after_a_short_outage() -> Result<()> {
    let local = cluster(1, 2)?;
    let manager = &local[0];
    let worker = id(&local[1])?;
    run(manager, "service create -d --name old --replicas 2 web:1");
    let before = converged(manager, "old", 2)?;

    fail_engine(&local[1], &["hung"])?;
    wait_for_conditions(manager, &worker, &json!(["engine-down"]))?;
    run(manager, "service create -d --name new --replicas 4 web:1");
    assert!(!spread(&converged(manager, "new", 4)?).contains_key(&worker));

    repair_engine(&local[1], "hung")?;
    wait_for_conditions(manager, &worker, &Value::Null)?;
    assert_eq!(spread(&converged(manager, "old", 2)?), spread(&before));
    assert_eq!(tasks(&manager.api(), "old")?.len(), 2, "none was replaced");
    Ok(())
}

#[test]
fn a_rejected_task_is_tried_on_another_node() -> Result<()> {
    let local = cluster(1, 2)?;
    let manager = &local[0];
    let worker = &local[1];
    worker.restart_with_own_hostname()?;
    let hostname = eventually("the worker is back under its own name", WAIT_LIMIT, || {
        let node = inspect_node(manager, &id(worker)?)?;
        ensure!(node["Status"]["State"] == "ready");
        let hostname = text(&node, "/Description/Hostname");
        ensure!(hostname == worker.name(), "{hostname}");
        Ok(hostname)
    })?;
    let create =
        "service create -d --no-resolve-image --name web --replicas 4 --restart-delay 100ms";
    run(manager, &format!("{create} only-on-{hostname}"));
    // Spreading alone would send two of them back to the empty manager forever.
    let nodes = spread(&converged(manager, "web", 4)?);
    assert_eq!(nodes.get(&id(worker)?), Some(&4));
    Ok(())
}
