//! Tests cloned nodes: two hosts with the same disk, as when a VM's image was copied after it had
//! joined.

use std::fs;

use anyhow::ensure;
use serde_json::{Value, json};
use testhosts::{Local, LocalNode, eventually};

use super::disks::copy;
use super::helpers::{
    WAIT_LIMIT, cluster, containers, converged, create_config_with_retry, id, inspect_node, leader,
    local_state, others, run, settled, text, wait_for_engine_containers,
};
use super::refusal::command;

/// Creates a stopped daemon outside the cluster.
fn spare() -> Local {
    Local::new(env!("CARGO_BIN_EXE_swarmr"), 1).unwrap()
}

/// Copies one daemon's state directory to another. As on a cloned host, only the actual address
/// differs from the recorded one.
fn copy_disk(of: &LocalNode, to: &LocalNode) {
    copy(&of.state_dir(), &to.state_dir());
    change_settings(to, |settings| settings["listen"] = json!(to.address()));
}

/// Edits the settings of a stopped daemon.
pub(super) fn change_settings(of: &LocalNode, change: impl FnOnce(&mut Value)) {
    let path = of.state_dir().join("node/settings.json");
    let mut settings: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    change(&mut settings);
    fs::write(&path, settings.to_string()).unwrap();
}

/// Returns a node's status message.
fn status_message(by: &LocalNode, node: &str) -> String {
    text(&inspect_node(by, node).unwrap(), "/Status/Message")
}

fn wait_until_clone_is_inactive(cloned_node: &LocalNode) {
    eventually("the clone does not participate", WAIT_LIMIT, || {
        let state = local_state(cloned_node)?;
        ensure!(state == "error", "it is {state}");
        let containers = containers(cloned_node)?;
        ensure!(containers.is_empty(), "it has {containers:?}");
        Ok(())
    })
    .unwrap();
}

#[test]
fn extended_cloned_worker_is_rejected_with_advice() {
    let local = cluster(1, 3).unwrap();
    let spare = spare();
    let manager = &local[0];
    let original = &local[2];
    let cloned_node = &spare[0];
    run(manager, "service create -d --name web --replicas 6 web:1");
    converged(manager, "web", 6).unwrap();
    let node = id(original).unwrap();
    original.kill().unwrap();
    copy_disk(original, cloned_node);
    original.start().unwrap();
    settled(&[manager], 3).unwrap();
    assert_eq!(
        status_message(manager, &node),
        "",
        "it was only started again"
    );
    let tasks = converged(manager, "web", 6).unwrap();

    cloned_node.start().unwrap();
    wait_until_clone_is_inactive(cloned_node);
    let address = original.address();
    let phrases: [&str; 3] = [
        "two hosts share this node's identity",
        &address,
        "swarmr leave",
    ];
    let mentions_clone = |output: &str| phrases.iter().all(|word| output.contains(*word));
    eventually("both are named", WAIT_LIMIT, || {
        let output = status_message(manager, &node);
        ensure!(mentions_clone(&output), "{output:?}");
        Ok(())
    })
    .unwrap();
    let status = manager.swarmr(&["status"]).unwrap().stdout;
    assert!(mentions_clone(&status), "{status}");
    let listed = manager.swarmr(&["node", "ls"]).unwrap().stderr;
    assert!(mentions_clone(&listed), "{listed}");
    for daemon in [manager, original, cloned_node] {
        eventually("the clone is logged", WAIT_LIMIT, || {
            let log = daemon.log(200);
            ensure!(
                log.contains("runs with a copy of"),
                "{}: {log}",
                daemon.name()
            );
            Ok(())
        })
        .unwrap();
    }
    let status = cloned_node.swarmr(&["status"]).unwrap().stdout;
    assert!(status.contains(&address), "{status}");
    wait_for_engine_containers(&local, &tasks).unwrap();

    // The clone remembers that it is one across a restart.
    cloned_node.kill().unwrap();
    cloned_node.start().unwrap();
    assert_eq!(local_state(cloned_node).unwrap(), "error");
    let join = format!("join --token x {}", manager.address());
    let rejected_join = command(&join, 4, &["leave"]);
    rejected_join.verify(cloned_node).unwrap();
    run(cloned_node, "leave");
    cloned_node
        .join(manager, &run(manager, "join-token -q worker"))
        .unwrap();
    assert_ne!(id(cloned_node).unwrap(), node);
    settled(&[manager], 4).unwrap();
    eventually("the clone warnings are cleared", WAIT_LIMIT, || {
        let output = status_message(manager, &node);
        ensure!(output.is_empty(), "{output:?}");
        Ok(())
    })
    .unwrap();
    wait_for_engine_containers(&local, &tasks).unwrap();
}

#[test]
fn cloned_manager_votes_once_whichever_copy_starts_first() {
    let local = cluster(3, 3).unwrap();
    let spare = spare();
    let managers = [&local[0], &local[1], &local[2]];
    let cloned_node = &spare[0];
    run(
        &local[0],
        "service create -d --name web --mode global web:1",
    );
    converged(&local[0], "web", 3).unwrap();
    let copied = leader(&local).unwrap();
    let original = &local[copied];
    let other = &local[(copied + 1) % 3];
    let third = &local[(copied + 2) % 3];
    original.kill().unwrap();
    copy_disk(original, cloned_node);
    // Either host would form a majority with the remaining manager.
    third.kill().unwrap();
    cloned_node.start().unwrap();
    original.start().unwrap();
    create_config_with_retry(other, "with-the-original").unwrap();
    wait_until_clone_is_inactive(cloned_node);
    third.start().unwrap();
    settled(&managers, 3).unwrap();
    let tasks = converged(other, "web", 3).unwrap();
    wait_for_engine_containers(&local, &tasks).unwrap();
}

/// The managers that it knows may all have been replaced while it was offline.
#[test]
fn cloned_manager_that_reaches_no_peer_is_detected_by_callers() {
    let local = cluster(3, 3).unwrap();
    let index = (leader(&local).unwrap() + 1) % 3;
    let returning = &local[index];
    let rest = others(&local, index);
    returning.kill().unwrap();
    change_settings(returning, |settings| {
        let own = json!(returning.address());
        let managers = settings["managers"].as_array_mut().unwrap();
        for manager in managers.iter_mut().filter(|it| it["addr"] != own) {
            manager["addr"] = json!("127.0.0.1:1");
        }
    });
    returning.start().unwrap();
    settled(&[returning, rest[0], rest[1]], 3).unwrap();
    rest[0].kill().unwrap();
    create_config_with_retry(rest[1], "with-its-vote").unwrap();
}
