//! Tests failures of `init` and `join`, other than bad tokens. After each, the daemon is still
//! outside any cluster and can retry.

use std::net::UdpSocket;
use std::thread;
use std::time::Duration;

use anyhow::Result;
use serde_json::json;
use testhosts::{LocalNode, Output};

use super::helpers::{
    RESPONSE_TIMEOUT, create_config_with_retry, daemons, id, local_state, nodes, replicated_state,
    settled, text,
};
use super::random::Random;
use super::refusal::{refused, request, verify_all};

/// Runs `join` with all addresses given.
fn join(
    node: &LocalNode,
    token: &str,
    advertise: &str,
    listen: &str,
    remote: &str,
) -> Result<Output> {
    node.swarmr(&[
        "join",
        "--token",
        token,
        "--advertise-addr",
        advertise,
        "--listen-addr",
        listen,
        remote,
    ])
}

#[test]
fn a_member_can_neither_join_nor_init_again() {
    let local = super::helpers::cluster(1, 2).unwrap();
    let manager = &local[0];
    let worker = &local[1];
    let token = manager
        .swarmr(&["join-token", "-q", "manager"])
        .unwrap()
        .ok()
        .unwrap();
    let before = replicated_state(manager).unwrap();
    let worker_id = id(worker).unwrap();
    let phrases = ["already part of a swarm", "leave"];
    for node in [manager, worker] {
        let own = node.address();
        refused(
            &join(node, &token, &own, &own, &manager.address()).unwrap(),
            4,
            &phrases,
        )
        .unwrap();
        let init = node
            .swarmr(&["init", "--advertise-addr", &own, "--listen-addr", &own])
            .unwrap();
        refused(&init, 4, &phrases).unwrap();
        let body = json!({"ListenAddr": own, "AdvertiseAddr": own, "RemoteAddrs": [manager.address()],
            "JoinToken": token});
        request("POST", "/swarm/join", body, 503, &phrases)
            .verify(node)
            .unwrap();
        let body = json!({"ListenAddr": own, "AdvertiseAddr": own, "Spec": {}});
        request("POST", "/swarm/init", body, 503, &phrases)
            .verify(node)
            .unwrap();
    }
    assert_eq!(replicated_state(manager).unwrap(), before);
    assert_eq!(id(worker).unwrap(), worker_id);
}

#[test]
fn an_address_that_leads_to_no_manager_is_named() {
    let local = daemons(3).unwrap();
    let manager = &local[0];
    let joiner = &local[1];
    let other = &local[2];
    manager.init().unwrap();
    let token = manager
        .swarmr(&["join-token", "-q", "worker"])
        .unwrap()
        .ok()
        .unwrap();
    let own = joiner.address();
    let try_remote = |remote: &str, code, phrases: &[&str]| {
        refused(
            &join(joiner, &token, &own, &own, remote).unwrap(),
            code,
            phrases,
        )
        .unwrap();
        assert_eq!(local_state(joiner).unwrap(), "inactive");
    };
    // Nothing listens on the address of a daemon that is not in a cluster.
    let unused_address = other.address();
    try_remote(&unused_address, 6, &[&unused_address, "UDP", "manager"]);
    // The node's own address, in any notation.
    try_remote(&own, 1, &[&own, "own"]);
    let port = own.rsplit_once(':').unwrap().1;
    try_remote(&format!("localhost:{port}"), 1, &["own"]);
    // Invalid addresses.
    try_remote("127.0.0.1:port", 1, &["port"]);
    try_remote("127.0.0.1:0", 1, &["port"]);
    try_remote("no-such-host.invalid:2377", 6, &["no-such-host.invalid"]);
    // Parsed as an IPv6 address without a port.
    try_remote("::1:2400", 6, &["[::1:2400]:2377", "brackets"]);

    let request_to = |remote: &str, status, phrases: &[&str]| {
        let body = json!({"ListenAddr": own, "AdvertiseAddr": own, "RemoteAddrs": [remote], "JoinToken": token});
        request("POST", "/swarm/join", body, status, phrases)
            .verify(joiner)
            .unwrap();
        assert_eq!(local_state(joiner).unwrap(), "inactive");
    };
    request_to(&unused_address, 503, &[&unused_address, "UDP"]);
    request_to(&own, 400, &[&own, "own"]);
    request_to("", 400, &["RemoteAddr"]);
    joiner.join(manager, &token).unwrap();
    assert_eq!(nodes(manager).unwrap().len(), 2);
}

#[test]
fn join_through_a_worker_is_rejected() {
    let local = daemons(3).unwrap();
    let manager = &local[0];
    manager.init().unwrap();
    let token = manager
        .swarmr(&["join-token", "-q", "worker"])
        .unwrap()
        .ok()
        .unwrap();
    local[1].join(manager, &token).unwrap();
    let own = local[2].address();
    let output = join(&local[2], &token, &own, &own, &local[1].address()).unwrap();
    refused(&output, 6, &[&local[1].address(), "manager"]).unwrap();
    assert_eq!(local_state(&local[2]).unwrap(), "inactive");
}

#[test]
fn port_in_use_is_named() {
    let local = daemons(2).unwrap();
    let manager = &local[0];
    let joiner = &local[1];
    manager.init().unwrap();
    let token = manager
        .swarmr(&["join-token", "-q", "worker"])
        .unwrap()
        .ok()
        .unwrap();
    let own = joiner.address();
    let holder = UdpSocket::bind(&own).unwrap();
    let phrases: [&str; 4] = [&own, "UDP", "in use", "--listen-addr"];
    refused(
        &join(joiner, &token, &own, &own, &manager.address()).unwrap(),
        1,
        &phrases,
    )
    .unwrap();
    let init = joiner
        .swarmr(&["init", "--advertise-addr", &own, "--listen-addr", &own])
        .unwrap();
    refused(&init, 1, &phrases).unwrap();
    assert_eq!(local_state(joiner).unwrap(), "inactive");
    drop(holder);
    joiner.join(manager, &token).unwrap();
}

#[test]
fn unreachable_advertise_address_is_rejected() {
    let local = daemons(2).unwrap();
    let manager = &local[0];
    let joiner = &local[1];
    manager.init().unwrap();
    let token = manager
        .swarmr(&["join-token", "-q", "worker"])
        .unwrap()
        .ok()
        .unwrap();
    let own = joiner.address();
    // A port that is bound but never responds.
    let unresponsive = UdpSocket::bind("127.0.0.1:0").unwrap();
    let wrong = unresponsive.local_addr().unwrap().to_string();
    let output = join(joiner, &token, &wrong, &own, &manager.address()).unwrap();
    refused(&output, 6, &[&wrong, "UDP", "--advertise-addr"]).unwrap();
    assert_eq!(local_state(joiner).unwrap(), "inactive");
    assert_eq!(nodes(manager).unwrap().len(), 1);
    joiner.join(manager, &token).unwrap();
}

#[test]
fn invalid_addresses_are_rejected_with_the_local_alternatives() {
    let local = daemons(1).unwrap();
    let joiner = &local[0];
    let own = joiner.address();
    // Errors that the CLI detects are usage errors, and those from the daemon are general errors.
    let usage = 2;
    let error = 1;
    let table: &[(&str, &str, i32, &[&str])] = &[
        (
            "--advertise-addr",
            "wlan77",
            error,
            &["--advertise-addr", "wlan77", "127.0.0.1"],
        ),
        (
            "--advertise-addr",
            "0.0.0.0",
            error,
            &["--advertise-addr", "0.0.0.0"],
        ),
        ("--data-path-addr", "0.0.0.0:2000", error, &["non-zero"]),
        (
            "--advertise-addr",
            "127.0.0.1:port",
            error,
            &["--advertise-addr", "port"],
        ),
        (
            "--listen-addr",
            "wlan77:2377",
            error,
            &["--listen-addr", "wlan77"],
        ),
        (
            "--data-path-addr",
            "wlan77",
            error,
            &["--data-path-addr", "wlan77"],
        ),
        ("--data-path-port", "80", usage, &["80", "1024", "49151"]),
        (
            "--default-addr-pool",
            "10.0.0.0/40",
            usage,
            &["--default-addr-pool", "10.0.0.0/40"],
        ),
        (
            "--default-addr-pool-mask-length",
            "31",
            error,
            &["31", "29"],
        ),
        (
            "--availability",
            "sleepy",
            usage,
            &["sleepy", "active", "pause", "drain"],
        ),
    ];
    verify_all(table.iter().map(|(flag, value, code, phrases)| {
        let mut words = vec!["init", flag, value];
        for other in ["--advertise-addr", "--listen-addr"] {
            if other != *flag {
                words.extend([other, &own]);
            }
        }
        refused(&joiner.swarmr(&words)?, *code, phrases)?;
        anyhow::ensure!(
            local_state(joiner)? == "inactive",
            "a cluster was created with {flag} {value}"
        );
        Ok(())
    }))
    .unwrap();
    joiner.init().unwrap();
}

#[test]
fn extended_init_and_join_are_atomic_when_the_daemon_is_killed() {
    let (mut random, seed) = Random::seeded().unwrap();
    println!("SWARMR_TEST_SEED={seed}");
    let local = daemons(4).unwrap();
    let manager = &local[0];
    let initializer = &local[3];
    manager.init().unwrap();
    local[2]
        .join(manager, &token_of(manager, "manager"))
        .unwrap();
    settled(&[manager, &local[2]], 2).unwrap();
    let token = token_of(manager, "manager");
    let addresses = |node: &LocalNode| {
        let own = node.address();
        json!({"ListenAddr": own, "AdvertiseAddr": own, "RemoteAddrs": [manager.address()],
            "JoinToken": token, "Spec": {}})
    };
    // Use the API, because the commands start their own daemon if they find none.
    let post = |node: &LocalNode, path: &str| {
        let response = node
            .api()
            .within(RESPONSE_TIMEOUT)
            .post(path, &addresses(node));
        response.is_ok()
    };
    let mut active_count = 0;
    let mut inactive_count = 0;
    for _ in 0..8 {
        thread::scope(|scope| {
            scope.spawn(|| post(&local[1], "/swarm/join"));
            scope.spawn(|| post(initializer, "/swarm/init"));
            thread::sleep(Duration::from_millis(random.next() % 600));
            for node in [&local[1], initializer] {
                node.kill().unwrap();
            }
        });
        for node in [&local[1], initializer] {
            node.start().unwrap();
            match local_state(node).unwrap().as_str() {
                "active" => active_count += 1,
                "inactive" => inactive_count += 1,
                other => panic!("{} is {other}", node.name()),
            }
        }
        // The managers keep working, whatever the outcome.
        create_config_with_retry(manager, &format!("after-{active_count}-{inactive_count}"))
            .unwrap();
        for node in [&local[1], initializer] {
            if local_state(node).unwrap() == "active" {
                node.swarmr(&["leave", "--force"]).unwrap().ok().unwrap();
            }
        }
    }
    println!("{active_count} were inside, {inactive_count} outside");
    initializer.init().unwrap();
    local[1].join(manager, &token).unwrap();
    let joined = id(&local[1]).unwrap();
    // Nodes that never returned can be removed.
    for node in nodes(manager).unwrap() {
        let node_id = text(&node, "/ID");
        let known = [manager, &local[2], &local[1]].map(|node| id(node).unwrap());
        if !known.contains(&node_id) {
            let remove = ["node", "rm", "--force", &node_id];
            manager.swarmr(&remove).unwrap().ok().unwrap();
        }
    }
    settled(&[manager, &local[2], &local[1]], 3).unwrap();
    assert_eq!(id(&local[1]).unwrap(), joined);
}

fn token_of(node: &LocalNode, role: &str) -> String {
    let words = ["join-token", "-q", role];
    node.swarmr(&words).unwrap().ok().unwrap()
}

#[test]
fn concurrent_joins_create_one_member() {
    let local = daemons(2).unwrap();
    let manager = &local[0];
    let joiner = &local[1];
    manager.init().unwrap();
    let token = manager
        .swarmr(&["join-token", "-q", "worker"])
        .unwrap()
        .ok()
        .unwrap();
    let own = joiner.address();
    let outputs: Vec<Output> = thread::scope(|scope| {
        let attempt = || join(joiner, &token, &own, &own, &manager.address()).unwrap();
        let running = [scope.spawn(attempt), scope.spawn(attempt)];
        running.map(|thread| thread.join().unwrap()).into()
    });
    let codes: Vec<Option<i32>> = outputs.iter().map(|output| output.code).collect();
    assert!(
        codes.contains(&Some(0)) && codes.contains(&Some(4)),
        "{outputs:?}"
    );
    assert_eq!(nodes(manager).unwrap().len(), 2);
}
