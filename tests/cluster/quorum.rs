//! Tests the loss of quorum: every request gets an accurate response, and the cluster recovers when
//! managers return.

use std::thread;

use anyhow::Result;
use serde_json::json;
use testhosts::LocalNode;

use super::helpers::{
    RESPONSE_TIMEOUT, cluster, config, config_names, create_config, create_config_with_retry,
    leader, settled, swarm_info, text,
};
use super::refusal::{command, request, verify_all};

/// Runs `work` on all items concurrently.
fn run_concurrently<T: Sync>(all: &[T], work: impl Fn(&T) -> Result<()> + Sync) -> Vec<Result<()>> {
    thread::scope(|scope| {
        let running: Vec<_> = all.iter().map(|one| scope.spawn(|| work(one))).collect();
        let results = running.into_iter().map(|thread| thread.join().unwrap());
        results.collect()
    })
}

/// Asserts that a write fails without a quorum.
fn assert_write_fails(node: &LocalNode, name: &str) {
    let body = config(name, "x").to_string();
    let api = node.api().within(RESPONSE_TIMEOUT);
    let reply = api.send(
        "POST",
        "/configs/create",
        "application/json",
        body.as_bytes(),
    );
    let reply = reply.unwrap();
    // The first writes may have been in flight when the other managers died, so their outcome is
    // unknown.
    assert!(
        [500, 503].contains(&reply.status),
        "{} {}",
        reply.status,
        reply.text()
    );
}

#[test]
fn without_a_quorum_reads_and_writes_fail_in_bounded_time() {
    let local = cluster(3, 4).unwrap();
    create_config(&local[0].api(), "before", "x").unwrap();
    let leader_index = leader(&local).unwrap();
    let survivor = (leader_index + 1) % 3;
    let gone = [leader_index, (leader_index + 2) % 3];
    for index in gone {
        local[index].kill().unwrap();
    }
    let node = &local[survivor];
    let phrases = [
        "does not have a leader",
        "too few managers are online",
        "2 of 3",
    ];
    let requests = [
        request("GET", "/nodes", json!(null), 503, &phrases),
        request("GET", "/services", json!(null), 503, &phrases),
        request("GET", "/configs", json!(null), 503, &phrases),
        request("GET", "/tasks", json!(null), 503, &phrases),
        request("GET", "/swarm", json!(null), 503, &phrases),
        request("DELETE", "/configs/before", json!(null), 503, &phrases),
    ];
    // Send all requests concurrently, right after the loss.
    thread::scope(|scope| {
        scope.spawn(|| assert_write_fails(node, "lost"));
        verify_all(run_concurrently(&requests, |request| request.verify(node))).unwrap();
    });
    // At this point the manager knows who is missing, and that requests have no effect.
    let late = [
        request(
            "GET",
            "/services",
            json!(null),
            503,
            &["missing: ", "since 20"],
        ),
        request(
            "POST",
            "/configs/create",
            config("late", "x"),
            503,
            &["recover"],
        ),
    ];
    verify_all(late.iter().map(|request| request.verify(node))).unwrap();
    let report = node.api().get("/swarmr/v1/status").unwrap().to_string();
    assert!(report.contains("is unreachable since 20"), "{report}");
    let stale = node.swarmr(&["--stale", "config", "ls"]).unwrap();
    assert!(stale.stdout.contains("before"), "{stale}");
    assert!(
        stale
            .stderr
            .contains("Last contact with the other managers"),
        "{stale}"
    );

    let commands = [
        "node ls",
        "service ls",
        "config ls",
        "service create -d web:1",
    ]
    .map(|words| command(words, 6, &phrases));
    verify_all(run_concurrently(&commands, |command| command.verify(node))).unwrap();

    // Requests that need no quorum still work.
    let api = node.api().within(RESPONSE_TIMEOUT);
    assert_eq!(api.send("GET", "/_ping", "", b"").unwrap().text(), "OK");
    let swarm = swarm_info(node).unwrap();
    assert_eq!(text(&swarm, "/LocalNodeState"), "active");
    assert_eq!(
        text(&swarm_info(&local[3]).unwrap(), "/LocalNodeState"),
        "active"
    );
    let report = api.get("/swarmr/v1/status").unwrap();
    assert_eq!(report.get("has_quorum"), Some(&json!(false)), "{report}");
    let problems = report
        .get("problems")
        .and_then(|all| all.as_array())
        .unwrap();
    assert!(!problems.is_empty(), "{report}");
    let screen = node.swarmr(&["status"]).unwrap();
    assert!(screen.stdout.contains("quorum"), "{screen}");

    local[gone[0]].start().unwrap();
    create_config_with_retry(node, "after").unwrap();
    let names = config_names(node).unwrap();
    assert!(
        names.contains("before") && names.contains("after"),
        "{names:?}"
    );
    local[gone[1]].start().unwrap();
    settled(&[&local[0], &local[1], &local[2]], 4).unwrap();
}

#[test]
fn concurrent_writes_without_a_quorum_all_fail_without_hanging() {
    let local = cluster(3, 3).unwrap();
    let leader_index = leader(&local).unwrap();
    for index in (0..3).filter(|index| *index != leader_index) {
        local[index].kill().unwrap();
    }
    let node = &local[leader_index];
    thread::scope(|scope| {
        for writer in 0..16 {
            scope.spawn(move || assert_write_fails(node, &format!("w{writer}")));
        }
    });
    for index in (0..3).filter(|index| *index != leader_index) {
        local[index].start().unwrap();
    }
    create_config_with_retry(node, "again").unwrap();
}
