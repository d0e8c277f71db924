//! Tests that nothing is lost or duplicated when all daemons are killed and restarted.

use std::collections::BTreeMap;

use anyhow::ensure;
use serde_json::{Value, json};
use testhosts::{Local, LocalNode, eventually};

use super::helpers::{
    WAIT_LIMIT, cluster, config_names, containers, containers_created_total, converged,
    create_config, id, inspect_node, run, settled, swarm_info, text,
};

/// Returns the state that must survive a restart: IDs, specs, and tasks with their containers.
fn persistent_state(node: &LocalNode, services: &[(&str, usize)]) -> Value {
    let mut tasks: BTreeMap<String, String> = BTreeMap::new();
    for (service, count) in services {
        for task in converged(node, service, *count).unwrap() {
            tasks.insert(
                text(&task, "/ID"),
                text(&task, "/Status/ContainerStatus/ContainerID"),
            );
        }
    }
    let api = node.api();
    let services: Vec<Value> = super::helpers::list(&api, "/services")
        .unwrap()
        .iter()
        .map(|service| {
            json!([
                service["ID"],
                service["Spec"],
                service["CreatedAt"],
                service["Endpoint"]
            ])
        })
        .collect();
    let swarm = api.get("/swarm").unwrap();
    json!({
        "cluster": swarm["ID"],
        "tokens": swarm["JoinTokens"],
        "root": swarm["TLSInfo"],
        "services": services,
        "networks": api.get("/networks").unwrap(),
        "tasks": tasks,
    })
}

fn kill_and_start_all(local: &Local) {
    for node in local.iter() {
        node.kill().unwrap();
    }
    std::thread::scope(|scope| {
        for node in local.iter() {
            scope.spawn(|| node.start().unwrap());
        }
    });
}

#[test]
fn full_cluster_restart_preserves_state() {
    let local = cluster(3, 4).unwrap();
    let managers = [&local[0], &local[1], &local[2]];
    run(
        &local[0],
        "network create -d overlay --opt encrypted=false app",
    );
    run(
        &local[0],
        "service create -d --name web --replicas 6 --network app --publish 18080:80 web:1",
    );
    run(
        &local[0],
        "service create -d --name every --mode global every:1",
    );
    create_config(&local[1].api(), "kept", "data").unwrap();
    let services = [("web", 6), ("every", 4)];
    let before = persistent_state(&local[0], &services);
    let ids: Vec<String> = local.iter().map(|node| id(node).unwrap()).collect();
    let engine_state = || -> Vec<_> {
        local
            .iter()
            .map(|node| {
                (
                    containers(node).unwrap(),
                    containers_created_total(node).unwrap(),
                )
            })
            .collect()
    };
    let engines = engine_state();
    for _ in 0..2 {
        kill_and_start_all(&local);
        settled(&managers, 4).unwrap();
        assert_eq!(
            local
                .iter()
                .map(|node| id(node).unwrap())
                .collect::<Vec<_>>(),
            ids
        );
        for manager in managers {
            assert_eq!(persistent_state(manager, &services), before);
            assert!(config_names(manager).unwrap().contains("kept"));
        }
        assert_eq!(engine_state(), engines, "containers were created or lost");
    }
    // A complete change shows that the cluster still schedules and runs tasks, and keeps the
    // existing ones.
    run(&local[2], "service scale -d web=8");
    let eight = converged(&local[0], "web", 8).unwrap();
    let previous = before["tasks"].as_object().unwrap();
    let kept = eight
        .iter()
        .filter(|task| previous.contains_key(&text(task, "/ID")))
        .count();
    assert_eq!(kept, 6);
    let created: u64 = local
        .iter()
        .map(|node| containers_created_total(node).unwrap())
        .sum();
    assert_eq!(created, 12, "6 and 4 before, 2 now");
}

#[test]
fn single_manager_recovers_after_restart() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    run(node, "service create -d --name web --replicas 2 web:1");
    let before = persistent_state(node, &[("web", 2)]);
    for _ in 0..3 {
        kill_and_start_all(&local);
        settled(&[node], 1).unwrap();
        assert_eq!(persistent_state(node, &[("web", 2)]), before);
    }
    assert_eq!(containers_created_total(node).unwrap(), 2);
}

#[test]
fn worker_restarted_without_managers_keeps_its_containers() {
    let local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let worker = &local[1];
    run(
        manager,
        "service create -d --name web --replicas 4 --constraint node.role==worker web:1",
    );
    let before = persistent_state(manager, &[("web", 4)]);
    let engine = containers(worker).unwrap();
    manager.kill().unwrap();
    worker.kill().unwrap();
    worker.start().unwrap();
    assert_eq!(
        text(&swarm_info(worker).unwrap(), "/LocalNodeState"),
        "active"
    );
    assert_eq!(containers(worker).unwrap(), engine);
    manager.start().unwrap();
    settled(&[manager], 2).unwrap();
    assert_eq!(persistent_state(manager, &[("web", 4)]), before);
    assert_eq!(containers(worker).unwrap(), engine);
}

#[test]
fn node_timeout_follows_the_dispatcher_heartbeat() {
    let kill = |node: &LocalNode| {
        let id = id(node).unwrap();
        node.kill().unwrap();
        id
    };
    let check_node_state = |manager: &LocalNode, node: &str, state: &str| {
        let seen = text(&inspect_node(manager, node)?, "/Status/State");
        ensure!(seen == state, "it is {seen}");
        Ok(())
    };
    let long_heartbeat = cluster(1, 2).unwrap();
    let default_heartbeat = cluster(1, 3).unwrap();
    run(&long_heartbeat[0], "update --dispatcher-heartbeat 1h");
    let unresponsive = kill(&long_heartbeat[1]);
    // Use the other cluster as a clock: it declares two nodes down in sequence meanwhile.
    for worker in default_heartbeat.iter().skip(1) {
        let lost = kill(worker);
        eventually("it is down", WAIT_LIMIT, || {
            check_node_state(&default_heartbeat[0], &lost, "down")
        })
        .unwrap();
    }
    check_node_state(&long_heartbeat[0], &unresponsive, "ready").unwrap();
    run(&long_heartbeat[0], "update --dispatcher-heartbeat 5s");
    eventually("it is down", WAIT_LIMIT, || {
        check_node_state(&long_heartbeat[0], &unresponsive, "down")
    })
    .unwrap();
}

#[test]
fn a_daemon_refuses_a_state_directory_of_another_version_or_in_use() {
    let local = super::helpers::daemons(2).unwrap();
    let folder = local[0].state_dir();
    let start_other = || {
        let words = [
            "daemon",
            "--engine",
            "fake",
            "--state-dir",
            folder.to_str().unwrap(),
        ];
        local[1]
            .swarmr(&[&words[..], &["--socket", "/nonexistent-folder/x/y.sock"]].concat())
            .unwrap()
    };
    let output = start_other();
    assert_eq!(output.code, Some(1), "{output}");
    assert!(
        output.stderr.contains("in use") && output.stderr.contains("--state-dir"),
        "{output}"
    );
    local[0].kill().unwrap();
    let version = folder.join("VERSION");
    let written = std::fs::read(&version).unwrap();
    std::fs::write(&version, "99\n").unwrap();
    let error = format!("{:#}", local[0].start().unwrap_err());
    assert!(error.contains("99") && error.contains("VERSION"), "{error}");
    assert_eq!(std::fs::read(&version).unwrap(), b"99\n");
    std::fs::write(&version, written).unwrap();
    local[0].start().unwrap();
}

#[test]
fn uncreatable_state_directory_fails_with_advice() {
    let local = super::helpers::daemons(1).unwrap();
    // Not even root can create directories there.
    let words = "daemon --engine fake --state-dir /sys/swarmr --socket /nonexistent-folder/x.sock";
    let phrases = ["/sys/swarmr", "run swarmr as root", "--state-dir"];
    let refused = super::refusal::command(words, 1, &phrases);
    refused.verify(&local[0]).unwrap();
}
