//! Tests recovery from a permanent loss of quorum, from one manager's disk or from a backup.

use std::collections::BTreeMap;
use std::fs;

use anyhow::ensure;
use serde_json::{Value, json};
use testhosts::{Local, LocalNode, Output, eventually};

use super::helpers::{
    WAIT_LIMIT, cluster, config_names, converged, create_config, create_config_with_retry, id,
    leader, run, settled, text,
};
use super::refusal::command;
use super::twins::change_settings;

/// Maps each running task on a node to its container.
fn containers_on(node: &str, tasks: &[Value]) -> BTreeMap<String, String> {
    let here = tasks.iter().filter(|task| text(task, "/NodeID") == node);
    here.map(|task| {
        let container = text(task, "/Status/ContainerStatus/ContainerID");
        (text(task, "/ID"), container)
    })
    .collect()
}

#[test]
fn one_manager_recovers_alone_and_the_others_rejoin() {
    let local = cluster(3, 4).unwrap();
    let survivor = &local[0];
    let worker = &local[3];
    run(survivor, "service create -d --name web --replicas 8 web:1");
    let before = converged(survivor, "web", 8).unwrap();
    create_config(&survivor.api(), "before", "x").unwrap();
    let with_quorum = command("recover --yes", 5, &["have a quorum", "node demote"]);
    with_quorum.verify(survivor).unwrap();
    for index in [1, 2] {
        local[index].kill().unwrap();
    }
    let no_quorum_phrases = ["would continue without", "127.0.0.1", "recover --yes"];
    eventually("the lost quorum is reported", WAIT_LIMIT, || {
        command("recover", 6, &no_quorum_phrases).verify(survivor)
    })
    .unwrap();
    let on_worker = command("recover --yes", 1, &["this node is a worker"]);
    on_worker.verify(worker).unwrap();

    let output = run(survivor, "recover --yes");
    assert!(output.contains("only manager"), "{output}");
    create_config(&survivor.api(), "alone", "x").unwrap();
    let names = config_names(survivor).unwrap();
    assert!(names.contains("before"), "{names:?}");
    let after = converged(survivor, "web", 8).unwrap();
    for node in [survivor, worker] {
        let node = id(node).unwrap();
        let previous = containers_on(&node, &before);
        let current = containers_on(&node, &after);
        assert!(!previous.is_empty());
        let stayed = previous
            .iter()
            .all(|(task, at)| current.get(task) == Some(at));
        assert!(
            stayed,
            "the containers on {node} keep running: {previous:?}, now {current:?}"
        );
    }

    // The recovered cluster survives a restart.
    survivor.kill().unwrap();
    survivor.start().unwrap();
    create_config_with_retry(survivor, "restarted").unwrap();

    // The other two managers form a majority of the old group.
    for index in [1, 2] {
        local[index].start().unwrap();
    }
    let managers: Vec<&LocalNode> = local.iter().take(3).collect();
    settled(&managers, 4).unwrap();
    for manager in &managers {
        let names = config_names(manager).unwrap();
        assert!(names.contains("alone") && names.contains("restarted"));
    }
    converged(&local[1], "web", 8).unwrap();
    survivor.kill().unwrap();
    create_config_with_retry(&local[1], "without-it").unwrap();
}

#[test]
fn nodes_that_all_have_new_addresses_reconnect_after_a_recovery() {
    let local = cluster(2, 3).unwrap();
    let first = &local[0];
    let ids = || Vec::from_iter(local.iter().map(|node| id(node).unwrap()));
    let before = ids();
    // These never start, and only reserve ports.
    let reserved = Local::new(env!("CARGO_BIN_EXE_swarmr"), 3).unwrap();
    for node in local.iter() {
        node.kill().unwrap();
    }
    for (node, new) in local.iter().zip(reserved.iter()) {
        change_settings(node, |settings| {
            settings["listen"] = json!(new.address());
            settings["advertise"] = json!(new.address());
        });
        node.start().unwrap();
    }
    run(first, "recover --yes");
    let token = run(first, "join-token -q worker");
    let join = format!("join --token {token} {}", reserved[0].address());
    let with_other_address = format!("{join} --advertise-addr 127.0.0.9");
    let refusal = command(&with_other_address, 1, &["cannot change"]);
    refusal.verify(&local[2]).unwrap();
    for index in [1, 2] {
        run(&local[index], &join);
    }
    settled(&[first, &local[1]], 3).unwrap();
    assert_eq!(ids(), before);
    let repeated = command(&join, 4, &["already part of a swarm"]);
    repeated.verify(&local[2]).unwrap();
}

#[test]
fn a_forced_new_cluster_applies_its_options_or_refuses_them() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    run(node, "update --cert-expiry 48h");
    for (option, value) in [
        ("--advertise-addr", "127.0.0.9"),
        ("--listen-addr", "127.0.0.1:9"),
        ("--data-path-addr", "127.0.0.9"),
        ("--data-path-port", "4999"),
        ("--default-addr-pool", "172.29.0.0/16"),
    ] {
        let words = format!("init --force-new-cluster {option} {value}");
        command(&words, 1, &["cannot change", option, value])
            .verify(node)
            .unwrap();
    }
    let options = "--autolock --task-history-limit 0 --availability pause";
    let output = run(
        node,
        &format!(
            "init --force-new-cluster --advertise-addr {} {options}",
            node.address()
        ),
    );
    assert!(output.contains("SWMKEY-"), "{output}");
    let spec = &node.api().get("/swarm").unwrap()["Spec"];
    assert_eq!(spec["EncryptionConfig"]["AutoLockManagers"], true);
    assert_eq!(spec["Orchestration"]["TaskHistoryRetentionLimit"], 0);
    assert_eq!(
        spec["CAConfig"]["NodeCertExpiry"],
        48 * 3_600_000_000_000_i64
    );
    assert_eq!(
        node.api().get("/nodes").unwrap()[0]["Spec"]["Availability"],
        "pause"
    );
}

#[test]
fn backup_restores_a_cluster_whose_only_manager_lost_its_disk() {
    let local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let worker = &local[1];
    let previous = id(manager).unwrap();
    run(manager, "service create -d --name web --replicas 4 web:1");
    let before = converged(manager, "web", 4).unwrap();
    create_config(&manager.api(), "kept", "canary-in-a-config").unwrap();

    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let file = path("backup");
    let key = path("key");
    let other = path("other");
    fs::write(&key, run(manager, "backup key")).unwrap();
    fs::write(&other, run(manager, "backup key")).unwrap();
    let created = run(manager, &format!("backup create --key-file {key} {file}"));
    assert!(created.contains("1 services with 4 tasks"), "{created}");
    let bytes = fs::read(&file).unwrap();
    let canary = b"canary-in-a-config";
    assert!(!bytes.windows(canary.len()).any(|part| part == canary));
    let again = format!("backup create --key-file {key} {file}");
    command(&again, 1, &["exists"]).verify(manager).unwrap();
    let wrong = format!("backup verify --key-file {other} {file}");
    let phrases = ["wrong backup key"];
    command(&wrong, 1, &phrases).verify(manager).unwrap();
    let restore = format!("restore --key-file {key} {file}");
    let phrases = ["part of a cluster", "leave --force"];
    command(&restore, 4, &phrases).verify(manager).unwrap();
    create_config(&manager.api(), "later", "x").unwrap();

    manager.kill().unwrap();
    for part in ["node", "tls", "raft", "agent"] {
        fs::remove_dir_all(manager.state_dir().join(part)).unwrap();
    }
    manager.start().unwrap();
    let dry = run(
        manager,
        &format!("restore --dry-run --key-file {key} {file}"),
    );
    assert!(dry.contains("2 nodes"), "{dry}");
    let address = manager.address();
    let words = ["--advertise-addr", &address, "--listen-addr", &address];
    let words = [&["restore", "--key-file", &key, &file][..], &words].concat();
    let output = manager.swarmr(&words).and_then(Output::ok).unwrap();
    assert!(
        output.contains(&previous),
        "the node replaces its previous entry: {output}"
    );

    settled(&[manager], 2).unwrap();
    let names = config_names(manager).unwrap();
    assert!(names.contains("kept") && !names.contains("later"));
    let after = converged(manager, "web", 4).unwrap();
    for node in [manager, worker] {
        let node = id(node).unwrap();
        let previous = containers_on(&node, &before);
        let current = containers_on(&node, &after);
        assert_eq!(previous, current, "the containers on {node} keep running");
    }
}

#[test]
fn a_running_daemon_that_lost_its_state_directory_restores_a_backup() {
    let local = cluster(1, 1).unwrap();
    let manager = &local[0];
    run(manager, "service create -d --name web --replicas 2 web:1");
    let before = converged(manager, "web", 2).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let file = path("backup");
    let key = path("key");
    fs::write(&key, run(manager, "backup key")).unwrap();
    run(manager, &format!("backup create --key-file {key} {file}"));
    create_config(&manager.api(), "later", "x").unwrap();

    fs::rename(
        manager.state_dir(),
        manager.state_dir().with_extension("lost"),
    )
    .unwrap();
    let address = manager.address();
    let addresses = format!("--advertise-addr {address} --listen-addr {address}");
    run(
        manager,
        &format!("restore --key-file {key} {file} {addresses}"),
    );
    settled(&[manager], 1).unwrap();
    assert!(config_names(manager).unwrap().is_empty());
    let node = id(manager).unwrap();
    let after = converged(manager, "web", 2).unwrap();
    assert_eq!(containers_on(&node, &before), containers_on(&node, &after));

    manager.kill().unwrap();
    manager.start().unwrap();
    converged(manager, "web", 2).unwrap();
}

#[test]
fn leadership_is_transferred_to_the_requested_manager() {
    let local = cluster(3, 4).unwrap();
    let leader_index = leader(&local).unwrap();
    for index in [(leader_index + 1) % 3, (leader_index + 2) % 3, leader_index] {
        let via = &local[(leader_index + 1) % 3];
        let expected = id(&local[index]).unwrap();
        run(via, &format!("node lead {expected}"));
        eventually("it leads", WAIT_LIMIT, || {
            let now = leader(&local)?;
            ensure!(now == index, "{now} leads");
            Ok(())
        })
        .unwrap();
    }
    let worker = id(&local[3]).unwrap();
    let refused = format!("node lead {worker}");
    let phrases = ["is not a manager", "promote"];
    command(&refused, 1, &phrases).verify(&local[0]).unwrap();
    let status = local[0].api().get("/swarmr/v1/status").unwrap();
    assert_eq!(status.get("has_quorum"), Some(&json!(true)), "{status}");
}
