//! Tests promotion and demotion.

use anyhow::ensure;
use serde_json::{Value, json};
use testhosts::{Local, LocalNode, eventually};

use super::helpers::{
    WAIT_LIMIT, cluster, config_names, create_config, create_config_with_retry, id, inspect_node,
    leader, others, settled, swarm_info, text,
};
use super::refusal::{command, refused, request};

/// Waits until a daemon reports that it is, or is not, a manager.
fn wait_for_role(node: &LocalNode, manager: bool) {
    eventually("the node has its role", WAIT_LIMIT, || {
        let swarm = swarm_info(node)?;
        ensure!(
            swarm.get("ControlAvailable") == Some(&json!(manager)),
            "{swarm}"
        );
        Ok(())
    })
    .unwrap();
}

fn has_config(node: &LocalNode, name: &str) -> bool {
    config_names(node).unwrap().contains(name)
}

#[test]
fn a_promoted_worker_has_the_state_and_serves_it() {
    let local = cluster(1, 3).unwrap();
    create_config(&local[0].api(), "early", "x").unwrap();
    let ids = [1, 2].map(|index| id(&local[index]).unwrap());
    local[0]
        .swarmr(&["node", "promote", &ids[0], &ids[1]])
        .unwrap()
        .ok()
        .unwrap();
    wait_for_role(&local[1], true);
    wait_for_role(&local[2], true);
    settled(&local.iter().collect::<Vec<_>>(), 3).unwrap();
    assert!(has_config(&local[1], "early"));
    create_config(&local[2].api(), "late", "x").unwrap();
    // Three managers tolerate the loss of any one.
    local[0].kill().unwrap();
    create_config_with_retry(&local[1], "without").unwrap();
    assert!(has_config(&local[2], "without"));
    let output = local[1]
        .swarmr(&["node", "promote", &ids[1]])
        .unwrap()
        .ok()
        .unwrap();
    assert!(output.contains("already a manager"), "{output}");
}

#[test]
fn a_demoted_manager_is_a_worker_and_may_be_promoted_again() {
    let local = cluster(3, 3).unwrap();
    let demoted = (leader(&local).unwrap() + 1) % 3;
    let rest = others(&local, demoted);
    let node = &local[demoted];
    let node_id = id(node).unwrap();
    rest[0]
        .swarmr(&["node", "demote", &node_id])
        .unwrap()
        .ok()
        .unwrap();
    wait_for_role(node, false);
    settled(&rest, 3).unwrap();
    command("node ls", 4, &["not a swarm manager"])
        .verify(node)
        .unwrap();
    create_config(&rest[1].api(), "meanwhile", "x").unwrap();

    rest[1]
        .swarmr(&["node", "promote", &node_id])
        .unwrap()
        .ok()
        .unwrap();
    wait_for_role(node, true);
    settled(&local.iter().collect::<Vec<_>>(), 3).unwrap();
    assert!(has_config(node, "meanwhile"));
}

#[test]
fn manager_demoted_while_down_restarts_as_a_worker() {
    let local = cluster(3, 3).unwrap();
    let offline = (leader(&local).unwrap() + 1) % 3;
    let rest = others(&local, offline);
    let node_id = id(&local[offline]).unwrap();
    local[offline].kill().unwrap();
    rest[0]
        .swarmr(&["node", "demote", &node_id])
        .unwrap()
        .ok()
        .unwrap();
    eventually(
        "the other nodes no longer list it as a manager",
        WAIT_LIMIT,
        || {
            let seen = inspect_node(rest[0], &node_id)?;
            ensure!(seen.get("ManagerStatus").is_none(), "{seen}");
            Ok(())
        },
    )
    .unwrap();
    local[offline].start().unwrap();
    wait_for_role(&local[offline], false);
    settled(&rest, 3).unwrap();
    create_config(&rest[1].api(), "undisturbed", "x").unwrap();
    eventually("a worker keeps no log", WAIT_LIMIT, || {
        let left = std::fs::read_dir(local[offline].state_dir().join("raft"))?.count();
        ensure!(left == 0, "{left} of its files remain");
        Ok(())
    })
    .unwrap();
}

#[test]
fn a_demoted_leader_hands_over_first() {
    let local = cluster(3, 3).unwrap();
    let leader_index = leader(&local).unwrap();
    let rest = others(&local, leader_index);
    let node_id = id(&local[leader_index]).unwrap();
    local[leader_index]
        .swarmr(&["node", "demote", "self"])
        .unwrap()
        .ok()
        .unwrap();
    wait_for_role(&local[leader_index], false);
    settled(&rest, 3).unwrap();
    assert_eq!(
        text(&inspect_node(rest[0], &node_id).unwrap(), "/Spec/Role"),
        "worker"
    );
    create_config(&rest[0].api(), "after", "x").unwrap();
    assert!(has_config(rest[1], "after"));
}

#[test]
fn demotion_shrinks_two_managers_to_one() {
    let local = cluster(2, 2).unwrap();
    let leader_index = leader(&local).unwrap();
    let other = &local[1 - leader_index];
    other
        .swarmr(&["node", "demote", &id(&local[leader_index]).unwrap()])
        .unwrap()
        .ok()
        .unwrap();
    wait_for_role(&local[leader_index], false);
    settled(&[other], 2).unwrap();
    // The remaining manager is a quorum by itself.
    local[leader_index].kill().unwrap();
    create_config(&other.api(), "alone", "x").unwrap();
}

#[test]
fn a_role_that_changes_back_at_once_settles() {
    let local = cluster(3, 3).unwrap();
    let flipped = (leader(&local).unwrap() + 1) % 3;
    let by = &local[(flipped + 1) % 3];
    let node_id = id(&local[flipped]).unwrap();
    for _ in 0..3 {
        by.swarmr(&["node", "demote", &node_id])
            .unwrap()
            .ok()
            .unwrap();
        by.swarmr(&["node", "promote", &node_id])
            .unwrap()
            .ok()
            .unwrap();
    }
    wait_for_role(&local[flipped], true);
    settled(&local.iter().collect::<Vec<_>>(), 3).unwrap();
    // It really is a voter, because writes succeed with one of the others down.
    let gone = 3 - flipped - (flipped + 1) % 3;
    local[gone].kill().unwrap();
    create_config_with_retry(&local[flipped], "counted").unwrap();
}

#[test]
fn the_last_manager_cannot_be_demoted() {
    let local: Local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let node_id = id(manager).unwrap();
    let phrases = ["last manager", "promote"];
    refused(
        &manager.swarmr(&["node", "demote", &node_id]).unwrap(),
        4,
        &phrases,
    )
    .unwrap();
    refused(
        &manager
            .swarmr(&["node", "update", "--role", "worker", &node_id])
            .unwrap(),
        4,
        &phrases,
    )
    .unwrap();
    let seen = inspect_node(manager, &node_id).unwrap();
    let version = seen
        .pointer("/Version/Index")
        .and_then(Value::as_u64)
        .unwrap();
    let body = json!({"Role": "worker", "Availability": "active"});
    let path = format!("/nodes/{node_id}/update?version={version}");
    request("POST", path, body, 400, &phrases)
        .verify(manager)
        .unwrap();
    assert_eq!(
        text(&inspect_node(manager, &node_id).unwrap(), "/Spec/Role"),
        "manager"
    );
    create_config(&manager.api(), "still", "x").unwrap();
}

#[test]
fn an_update_of_a_node_that_read_an_old_version_is_refused() {
    let local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let node_id = id(&local[1]).unwrap();
    let seen = inspect_node(manager, &node_id).unwrap();
    let version = seen
        .pointer("/Version/Index")
        .and_then(Value::as_u64)
        .unwrap();
    manager
        .swarmr(&["node", "update", "--label-add", "zone=a", &node_id])
        .unwrap()
        .ok()
        .unwrap();
    let body = json!({"Role": "worker", "Availability": "drain"});
    let path = format!("/nodes/{node_id}/update?version={version}");
    let phrases = ["out of sequence", &version.to_string(), "retry"];
    request("POST", path, body, 409, &phrases)
        .verify(manager)
        .unwrap();
    let seen = inspect_node(manager, &node_id).unwrap();
    assert_eq!(text(&seen, "/Spec/Availability"), "active");
    assert_eq!(text(&seen, "/Spec/Labels/zone"), "a");
    let phrases = ["no-such", "label"];
    let words = ["node", "update", "--label-rm", "no-such", &node_id];
    refused(&manager.swarmr(&words).unwrap(), 3, &phrases).unwrap();
}
