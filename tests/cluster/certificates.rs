//! Tests certificate renewal, expiry, revocation and root rotation while connections are open.

use std::process::Command;
use std::time::SystemTime;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use swarmr_net::quic::{ConnectionLost, RefusalCode};
use testhosts::{Local, LocalNode, eventually};

use super::helpers::{
    WAIT_LIMIT, cluster, converged, daemons, id, inspect_node, leader, nodes, run, settled, text,
};
use super::peer_client::{PeerClient, identity, is_connection_refused};
use super::peer_permissions::protocols;

/// A lifetime of a few seconds. A busy host may renew too late.
const SHORT_LIFETIME_FLAGS: [&str; 2] = ["--certificate-life", "6s"];

fn wait_for_expiry(node: &LocalNode) {
    eventually("its certificate expires", WAIT_LIMIT, || {
        let end = identity(node)?.not_after();
        ensure!(end < SystemTime::now(), "valid until {end:?}");
        Ok(())
    })
    .unwrap();
}

#[test]
fn certificates_are_renewed_before_and_after_expiry() {
    let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), 3).unwrap();
    let local = local.with_flags(&SHORT_LIFETIME_FLAGS);
    local.form(2).unwrap();
    let managers = [&local[0], &local[1]];
    settled(&managers, 3).unwrap();

    // Connections outlive the certificates that they were opened with, on either side.
    let peer = PeerClient::with_identity_of(&local[2]).unwrap();
    let connections: Vec<_> = local.iter().map(|to| peer.connect(to).unwrap()).collect();
    let first = local.iter().map(|node| identity(node).unwrap().not_after());
    let first = first.max().unwrap();
    eventually("all certificates are replaced", WAIT_LIMIT, || {
        for node in local.iter() {
            let identity = identity(node)?;
            ensure!(
                identity.renew_at() > first,
                "{} has an old one",
                node.name()
            );
        }
        Ok(())
    })
    .unwrap();
    for connection in &connections {
        peer.ping(connection).unwrap();
    }
    let inspected = inspect_node(&local[0], &id(&local[2]).unwrap()).unwrap();
    assert_ne!(
        text(&inspected, "/Swarmr/Certificate/ExpiresAt"),
        "",
        "{inspected}"
    );

    // One node is offline until its certificate expires.
    local[2].kill().unwrap();
    wait_for_expiry(&local[2]);
    local[2].start().unwrap();
    settled(&managers, 3).unwrap();

    // All nodes are offline until their certificates expire.
    for node in local.iter() {
        node.kill().unwrap();
    }
    for node in local.iter() {
        wait_for_expiry(node);
    }
    for node in local.iter() {
        node.start().unwrap();
    }
    settled(&managers, 3).unwrap();
}

/// Counts how often a daemon has logged that its node was removed.
fn removal_notices(node: &LocalNode) -> usize {
    let log = node.log(usize::MAX);
    log.matches("this node was removed from the cluster")
        .count()
}

#[test]
fn a_removed_node_is_cut_off_everywhere() {
    let local = cluster(3, 5).unwrap();
    let member = PeerClient::with_identity_of(&local[3]).unwrap();
    let member_connection = member.connect(&local[0]).unwrap();
    // Remove a worker, then a manager, whose vote may be needed until it has left the Raft group.
    for removed in [4, 2] {
        let peer = PeerClient::with_identity_of(&local[removed]).unwrap();
        let others: Vec<&LocalNode> = [0, 1, 3].map(|index| &local[index]).into();
        let connections: Vec<_> = others.iter().map(|to| peer.connect(to).unwrap()).collect();
        let node_id = id(&local[removed]).unwrap();
        run(&local[0], &format!("node rm --force {node_id}"));
        for (connection, to) in connections.iter().zip(&others) {
            let reason = peer.wait_for_close(connection).unwrap();
            // If the close is read so late that the peer has dropped the connection, it appears as
            // a reset without a reason.
            let is_refused = match &reason {
                ConnectionLost::ByPeer(refusal) => refusal.code == RefusalCode::NotAdmitted,
                reason => *reason == ConnectionLost::Reset,
            };
            assert!(is_refused, "{}: {reason:?}", to.name());
            let again = peer.connect(to).unwrap_err().to_string();
            assert!(again.contains("was removed"), "{again}");
            for protocol in protocols() {
                let again = peer.open(to, protocol).unwrap_err();
                assert!(is_connection_refused(&again), "{protocol}: {again:#}");
            }
        }
        // The removed node's own daemon is notified too, even after a restart.
        local[removed].kill().unwrap();
        let before_restart = removal_notices(&local[removed]);
        local[removed].start().unwrap();
        eventually("the node learns that it was removed", WAIT_LIMIT, || {
            let node = &local[removed];
            ensure!(removal_notices(node) > before_restart, "{}", node.log(50));
            Ok(())
        })
        .unwrap();
    }
    member.ping(&member_connection).unwrap();
    assert_eq!(nodes(&local[0]).unwrap().len(), 3);
}

fn swarm(node: &LocalNode) -> Value {
    node.api().get("/swarm").unwrap()
}

/// Rotates the root with Docker's client if it is installed, and with swarmr's otherwise.
fn rotate(node: &LocalNode) -> String {
    let docker = ["/usr/bin/docker", "/usr/local/bin/docker"];
    let docker = docker
        .iter()
        .find(|path| std::path::Path::new(path).is_file());
    let Some(docker) = docker else {
        return run(node, "ca --rotate");
    };
    let output = Command::new("timeout")
        .args(["60", docker, "-H"])
        .arg(format!("unix://{}", node.socket().display()))
        .args(["swarm", "ca", "--rotate"])
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text}{output:?}");
    text
}

#[test]
fn root_rotates_without_interruption() {
    let local = cluster(3, 4).unwrap();
    let node = &local[0];
    run(
        node,
        "service create --detach --name web --replicas 4 app:1",
    );
    let before = converged(node, "web", 4).unwrap();
    let peer = PeerClient::with_identity_of(&local[3]).unwrap();
    let connections: Vec<_> = local.iter().map(|to| peer.connect(to).unwrap()).collect();
    let old_root = run(node, "ca");
    let old_token = run(node, "join-token -q worker");

    let output = rotate(node);
    let root = run(node, "ca");
    assert_ne!(root, old_root);
    assert!(output.contains(root.trim()), "{output}");
    let inspected = swarm(node);
    assert_eq!(inspected["RootRotationInProgress"], json!(false));
    for other in nodes(node).unwrap() {
        assert_eq!(
            other["Description"]["TLSInfo"], inspected["TLSInfo"],
            "{other}"
        );
    }
    for connection in &connections {
        peer.ping(connection).unwrap();
    }
    let ids = |tasks: &[Value]| -> Vec<String> {
        let mut ids: Vec<_> = tasks.iter().map(|task| text(task, "/ID")).collect();
        ids.sort();
        ids
    };
    assert_eq!(ids(&converged(node, "web", 4).unwrap()), ids(&before));
    let token = run(node, "join-token -q worker");
    let parts = |token: &str| -> Vec<String> { token.split('-').map(str::to_owned).collect() };
    let old = parts(&old_token);
    let new = parts(&token);
    assert_ne!(old[2], new[2], "the digest is another root's");
    assert_eq!(old[3], new[3], "the secret stays");

    abort_and_repeat_rotation(&local, &root);
}

/// Aborts and repeats a rotation, with a node down and a leader change.
fn abort_and_repeat_rotation(local: &Local, root: &str) {
    let offline_id = id(&local[3]).unwrap();
    local[3].kill().unwrap();
    let node = &local[0];
    eventually("the node is down", WAIT_LIMIT, || {
        let seen = inspect_node(node, &offline_id)?;
        ensure!(text(&seen, "/Status/State") == "down", "{seen}");
        Ok(())
    })
    .unwrap();
    run(node, "ca --rotate --detach");
    eventually(
        "the status names the node that blocks it",
        WAIT_LIMIT,
        || {
            let status = node.swarmr(&["status"])?.stdout;
            ensure!(
                status.contains("3 of 4 nodes have a new certificate"),
                "{status}"
            );
            ensure!(status.contains("ca --abort"), "{status}");
            Ok(())
        },
    )
    .unwrap();
    run(node, "ca --abort");
    assert_eq!(run(node, "ca"), root);
    assert_eq!(swarm(node)["RootRotationInProgress"], json!(false));

    run(node, "ca --rotate --detach");
    let leader_index = leader(local).unwrap();
    local[leader_index].kill().unwrap();
    local[leader_index].start().unwrap();
    local[3].start().unwrap();
    eventually("another leader ends it", WAIT_LIMIT, || {
        let inspected: Value = node.api().get("/swarm")?;
        ensure!(
            inspected["RootRotationInProgress"] == json!(false),
            "{inspected}"
        );
        ensure!(
            text(&inspected, "/TLSInfo/TrustRoot").trim() != root.trim(),
            "it went back"
        );
        Ok(())
    })
    .unwrap();
    settled(&[&local[0], &local[1], &local[2]], 4).unwrap();
}

#[test]
fn a_token_for_one_node_lets_one_of_many_in() {
    let local = daemons(5).unwrap();
    let manager = &local[0];
    manager.init().unwrap();
    let create = |words: &str| run(manager, &format!("token create -q --role worker{words}"));
    let token = create(" --uses 1 --label rack-7").trim().to_owned();
    let joined: Vec<Result<String>> = std::thread::scope(|scope| {
        let joining: Vec<_> = (1..5)
            .map(|index| {
                let node = &local[index];
                let token = &token;
                scope.spawn(move || node.join(manager, token))
            })
            .collect();
        joining.into_iter().map(|it| it.join().unwrap()).collect()
    });
    let refused: Vec<String> = joined
        .iter()
        .filter_map(|joined| joined.as_ref().err().map(|error| format!("{error:#}")))
        .collect();
    assert_eq!(refused.len(), 3, "{joined:?}");
    for output in &refused {
        assert!(output.contains("which has joined"), "{output}");
    }
    assert_eq!(nodes(manager).unwrap().len(), 2);
    let listed = run(manager, "token ls");
    assert!(
        listed.contains("rack-7") && listed.contains("1 of 1"),
        "{listed}"
    );

    let non_member = (1..5).find(|index| id(&local[*index]).is_err()).unwrap();
    let assert_join_fails = |token: &str, word: &str| {
        let refused = local[non_member].join(manager, token.trim()).unwrap_err();
        assert!(format!("{refused:#}").contains(word), "{refused:#}");
    };
    assert_join_fails(&create(" --expires 1ms"), "expired");
    let revoked = create(" --label gone");
    run(manager, "token rm gone");
    assert_join_fails(&revoked, "not valid");
    local[non_member].join(manager, create("").trim()).unwrap();
    assert_eq!(nodes(manager).unwrap().len(), 3);
}
