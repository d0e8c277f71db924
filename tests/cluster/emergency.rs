//! Tests the emergency rotation of a possibly stolen root key while some nodes are offline.

use std::collections::BTreeSet;

use anyhow::ensure;
use serde_json::Value;
use swarmr_net::quic::DialError;
use testhosts::eventually;

use super::helpers::{
    WAIT_LIMIT, cluster, converged, id, run, settled, text, wait_for_engine_containers,
};
use super::leaving::wait_until_down;
use super::peer_client::PeerClient;
use super::refusal::command;

#[test]
fn extended_emergency_rotation_drops_the_old_root_and_offline_nodes_rejoin() {
    let local = cluster(3, 5).unwrap();
    let node = &local[0];
    // A manager and a worker.
    let offline = [&local[2], &local[4]].map(|node| (node, id(node).unwrap()));
    for (node, _) in &offline {
        node.kill().unwrap();
    }
    for (_, id) in &offline {
        wait_until_down(node, id);
    }
    run(node, "service create -d --name web --replicas 6 web:1");
    let tasks = converged(node, "web", 6).unwrap();
    let stolen = PeerClient::with_identity_of(&local[3]).unwrap();
    let connection = stolen.connect(node).unwrap();
    let root = run(node, "ca");
    let token = run(node, "join-token -q worker");

    let phrases = ["must rejoin manually", "join tokens", "unlock key", "--yes"];
    let unconfirmed = command("ca --rotate --emergency", 4, &phrases);
    unconfirmed.verify(node).unwrap();
    assert_eq!(run(node, "ca"), root);

    let output = run(node, "ca --rotate --emergency --yes");
    assert_ne!(run(node, "ca"), root);
    let secret = |token: &str| token.rsplit('-').next().map(str::to_owned);
    let now = run(node, "join-token -q worker");
    assert_ne!(secret(&now), secret(&token), "it may be compromised");
    stolen.wait_for_close(&connection).unwrap();
    let error = stolen.connect(node).unwrap_err();
    // Neither side trusts the other's root, and either may notice first.
    let error: DialError = error.downcast().unwrap();
    assert!(
        matches!(
            error,
            DialError::NotTrusted { .. } | DialError::NotTrustedThere { .. }
        ),
        "{error:?}"
    );
    let status = node.swarmr(&["status"]).unwrap().stdout;
    let cut_off = status.matches("trusts no manager").count();
    assert!(cut_off >= 2, "{status}");

    let rejoin_command = output
        .lines()
        .find_map(|line| line.trim().strip_prefix("swarmr "));
    let rejoin_command = rejoin_command.unwrap_or_else(|| panic!("no command in {output}"));
    for (node, previous_id) in &offline {
        node.start().unwrap();
        run(node, rejoin_command);
        assert_eq!(id(node).unwrap(), *previous_id);
    }
    settled(&[&local[0], &local[1], &local[2]], 5).unwrap();
    eventually("no node is locked out", WAIT_LIMIT, || {
        let status = node.swarmr(&["status"])?.stdout;
        ensure!(!status.contains("trusts no manager"), "{status}");
        Ok(())
    })
    .unwrap();

    let ids = |tasks: &[Value]| -> BTreeSet<String> {
        tasks.iter().map(|task| text(task, "/ID")).collect()
    };
    let after = converged(node, "web", 6).unwrap();
    assert_eq!(ids(&after), ids(&tasks));
    wait_for_engine_containers(&local, &tasks).unwrap();
}
