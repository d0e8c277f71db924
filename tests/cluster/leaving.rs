//! Tests leaving a cluster and removing nodes.

use std::fs;

use anyhow::ensure;
use serde_json::json;
use testhosts::{Local, LocalNode, eventually};

use super::helpers::{
    WAIT_LIMIT, cluster, config_names, create_config, daemons, id, inspect_node, leader,
    local_state, nodes, others, settled, text,
};
use super::refusal::{command, refused, request};

pub(super) fn wait_until_down(by: &LocalNode, node: &str) {
    eventually("the node is down", WAIT_LIMIT, || {
        let node = inspect_node(by, node)?;
        ensure!(text(&node, "/Status/State") == "down", "{node}");
        Ok(())
    })
    .unwrap();
}

#[test]
fn a_worker_that_leaves_is_down_at_once_and_may_be_removed_and_join_again() {
    let local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let worker = &local[1];
    let node_id = id(worker).unwrap();
    let output = worker.swarmr(&["leave"]).unwrap().ok().unwrap();
    assert!(output.contains("left"), "{output}");
    assert_eq!(local_state(worker).unwrap(), "inactive");
    // The node is down when the command returns, and does not briefly become ready again.
    let seen = inspect_node(manager, &node_id).unwrap();
    assert_eq!(text(&seen, "/Status/State"), "down", "{seen}");
    manager
        .swarmr(&["node", "rm", &node_id])
        .unwrap()
        .ok()
        .unwrap();
    assert_eq!(nodes(manager).unwrap().len(), 1);
    let kept = fs::read_dir(worker.state_dir().join("tls"))
        .unwrap()
        .count();
    assert_eq!(kept, 0, "keys of a cluster it has left");

    let token = manager
        .swarmr(&["join-token", "-q", "worker"])
        .unwrap()
        .ok()
        .unwrap();
    worker.join(manager, &token).unwrap();
    assert_ne!(id(worker).unwrap(), node_id);
    settled(&[manager], 2).unwrap();
}

#[test]
fn leave_fails_outside_a_cluster() {
    let local = daemons(1).unwrap();
    command("leave", 4, &["not part of a swarm"])
        .verify(&local[0])
        .unwrap();
    request(
        "POST",
        "/swarm/leave",
        json!(null),
        503,
        &["not part of a swarm"],
    )
    .verify(&local[0])
    .unwrap();
}

#[test]
fn manager_leaves_only_by_force_and_the_others_continue() {
    let local = cluster(3, 3).unwrap();
    let leaving = leader(&local).unwrap();
    let rest: Vec<usize> = (0..3).filter(|index| *index != leaving).collect();
    let node = &local[leaving];
    let node_id = id(node).unwrap();
    let phrases = ["manager", "--force", "demote"];
    refused(&node.swarmr(&["leave"]).unwrap(), 5, &phrases).unwrap();
    request("POST", "/swarm/leave", json!(null), 503, &phrases)
        .verify(node)
        .unwrap();
    settled(&local.iter().collect::<Vec<_>>(), 3).unwrap();

    node.swarmr(&["leave", "--force"]).unwrap().ok().unwrap();
    assert_eq!(local_state(node).unwrap(), "inactive");
    let first = &local[rest[0]];
    let second = &local[rest[1]];
    create_config(&second.api(), "after", "x").unwrap();
    wait_until_down(first, &node_id);
    let seen = inspect_node(first, &node_id).unwrap();
    assert_eq!(text(&seen, "/Spec/Role"), "worker", "{seen}");
    first
        .swarmr(&["node", "rm", &node_id])
        .unwrap()
        .ok()
        .unwrap();
    settled(&[first, second], 2).unwrap();
}

#[test]
fn last_manager_leaving_destroys_the_cluster() {
    let local = daemons(1).unwrap();
    let node = &local[0];
    node.init().unwrap();
    create_config(&node.api(), "gone", "x").unwrap();
    refused(
        &node.swarmr(&["leave"]).unwrap(),
        5,
        &["last manager", "--force"],
    )
    .unwrap();
    node.swarmr(&["leave", "-f"]).unwrap().ok().unwrap();
    assert_eq!(local_state(node).unwrap(), "inactive");
    node.kill().unwrap();
    node.start().unwrap();
    assert_eq!(local_state(node).unwrap(), "inactive");
    node.init().unwrap();
    assert!(config_names(node).unwrap().is_empty());
}

#[test]
fn a_node_is_removed_when_it_is_down_or_by_force() {
    let local = cluster(1, 3).unwrap();
    let manager = &local[0];
    let [own, alive, dead] = [0, 1, 2].map(|index| id(&local[index]).unwrap());
    let assert_removal_refused = |node: &str, words: &[&str]| {
        refused(&manager.swarmr(&["node", "rm", node]).unwrap(), 4, words).unwrap();
        request("DELETE", format!("/nodes/{node}"), json!(null), 400, words)
            .verify(manager)
            .unwrap();
    };
    assert_removal_refused(&alive, &["not down", "--force"]);
    assert_removal_refused(&own, &["last manager"]);
    local[2].kill().unwrap();
    wait_until_down(manager, &dead);
    manager
        .swarmr(&["node", "rm", &dead])
        .unwrap()
        .ok()
        .unwrap();
    manager
        .swarmr(&["node", "rm", "--force", &alive])
        .unwrap()
        .ok()
        .unwrap();
    assert_eq!(nodes(manager).unwrap().len(), 1);
    command("node rm nobody", 3, &["nobody", "not found"])
        .verify(manager)
        .unwrap();

    // Neither is readmitted with its old certificate, but both can join again.
    local[2].start().unwrap();
    let token = manager
        .swarmr(&["join-token", "-q", "worker"])
        .unwrap()
        .ok()
        .unwrap();
    for node in [&local[1], &local[2]] {
        node.swarmr(&["leave", "--force"]).unwrap().ok().unwrap();
        assert_eq!(nodes(manager).unwrap().len(), 1);
    }
    for node in [&local[1], &local[2]] {
        node.join(manager, &token).unwrap();
    }
    settled(&[manager], 3).unwrap();
}

#[test]
fn removed_manager_loses_its_role() {
    let local: Local = cluster(3, 3).unwrap();
    let removed = (leader(&local).unwrap() + 1) % 3;
    let rest = others(&local, removed);
    let node_id = id(&local[removed]).unwrap();
    local[removed].kill().unwrap();
    wait_until_down(rest[0], &node_id);
    refused(
        &rest[0].swarmr(&["node", "rm", &node_id]).unwrap(),
        4,
        &["manager", "demote"],
    )
    .unwrap();
    rest[0]
        .swarmr(&["node", "rm", "--force", &node_id])
        .unwrap()
        .ok()
        .unwrap();
    settled(&rest, 2).unwrap();

    // It returns with its old log and certificate, and can neither write nor disrupt the cluster.
    local[removed].start().unwrap();
    create_config(&rest[0].api(), "before", "x").unwrap();
    let body = super::helpers::config("intruder", "x").to_string();
    let api = local[removed]
        .api()
        .within(super::helpers::RESPONSE_TIMEOUT);
    let reply = api
        .send(
            "POST",
            "/configs/create",
            "application/json",
            body.as_bytes(),
        )
        .unwrap();
    assert_eq!(reply.status, 503, "{}", reply.text());
    create_config(&rest[1].api(), "after", "x").unwrap();
    let names: Vec<String> = config_names(rest[0]).unwrap().into_iter().collect();
    assert_eq!(names, ["after", "before"]);
}
