//! Tests host shutdowns, and daemons that stop while their host keeps running. A script stands in
//! for `systemctl`.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;
use testhosts::{Local, LocalNode, eventually};

use super::failover::signal;
use super::helpers::{
    WAIT_LIMIT, cluster, containers, converged, id, inspect_node, leader, list, run, runs, settled,
    spread, text, wait_for_engine_containers,
};

const MANAGERS: usize = 3;
const NODES: usize = 4;
/// The ID of the shutdown job.
const JOB: &str = "1234";

/// Makes `systemctl` on the node report this job for `shutdown.target`.
fn fake_systemd_job(node: &LocalNode, job: &str) -> Result<()> {
    let program = node.programs().join("systemctl");
    fs::write(&program, format!("#!/bin/sh\necho {job}\n"))?;
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
    Ok(())
}

/// Stops the daemon as systemd does.
fn stop(node: &LocalNode) -> Result<()> {
    signal(node, Signal::SIGTERM)?;
    eventually("the daemon exits", WAIT_LIMIT, || {
        ensure!(!node.is_running(), "it runs");
        Ok(())
    })?;
    // Reap the process, so that the node can be started again.
    node.kill()
}

fn ids(tasks: &[Value]) -> BTreeSet<String> {
    tasks.iter().map(|task| text(task, "/ID")).collect()
}

/// Reboots a host. Checks that its tasks move before it stops, and that none runs twice after it
/// returns.
fn restart(local: &Local, index: usize) -> Result<()> {
    let node = &local[index];
    let by = &local[(index + 1) % MANAGERS];
    fake_systemd_job(node, JOB)?;
    let id = id(node)?;
    let pinned = format!("pinned{index}");
    run(
        by,
        &format!("service create -d --name {pinned} --constraint node.id=={id} web:1"),
    );
    converged(by, &pinned, 1)?;
    let before = spread(&converged(by, "web", 8)?);
    ensure!(
        before.contains_key(&id),
        "it has nothing to lose: {before:?}"
    );

    stop(node)?;
    let left = containers(node)?;
    ensure!(left.values().all(|it| !it.runs), "{left:?}");
    let seen = inspect_node(by, &id)?;
    let message = text(&seen, "/Status/Message");
    ensure!(
        ["its host is shutting down", "its host was shut down"]
            .iter()
            .any(|it| message.contains(it)),
        "{seen}"
    );
    let moved = converged(by, "web", 8)?;
    ensure!(!spread(&moved).contains_key(&id), "{:?}", spread(&moved));

    node.start()?;
    settled(&local.iter().take(MANAGERS).collect::<Vec<_>>(), NODES)?;
    // The pinned task can run only on this node.
    converged(by, &pinned, 1)?;
    ensure!(ids(&converged(by, "web", 8)?) == ids(&moved), "moved again");
    let mut all = list(&by.api(), "/tasks")?;
    all.retain(runs);
    wait_for_engine_containers(local, &all)
}

#[test]
fn extended_rebooting_host_drains_its_tasks_first() {
    let local = cluster(MANAGERS, NODES).unwrap();
    run(&local[0], "service create -d --name web --replicas 8 web:1");
    let leader_index = leader(&local).unwrap();
    restart(&local, leader_index).unwrap();
    // A worker has to request the drain from the managers.
    restart(&local, NODES - 1).unwrap();
}

#[test]
fn containers_keep_running_when_only_the_daemon_exits() {
    let local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let worker = &local[1];
    fake_systemd_job(worker, "").unwrap();
    run(manager, "service create -d --name web --replicas 4 web:1");
    converged(manager, "web", 4).unwrap();
    let before = containers(worker).unwrap();
    assert!(before.values().any(|it| it.runs));
    stop(worker).unwrap();
    assert_eq!(containers(worker).unwrap(), before);
}

#[test]
fn host_shuts_down_when_no_node_can_take_its_tasks() {
    let local = cluster(MANAGERS, MANAGERS).unwrap();
    let last = &local[0];
    fake_systemd_job(last, JOB).unwrap();
    run(last, "service create -d --name web --replicas 3 web:1");
    converged(last, "web", 3).unwrap();
    let before = containers(last).unwrap();
    for node in local.iter().skip(1) {
        node.kill().unwrap();
    }
    stop(last).unwrap();
    assert_eq!(containers(last).unwrap(), before);
}
