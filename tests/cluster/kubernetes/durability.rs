//! Tests that objects and tokens survive a restart, a backup, and turning the API off.

use std::fs;

use anyhow::ensure;
use serde_json::json;
use testhosts::eventually;

use super::{CONFIG_MAPS, Cluster, PODS, config_map, names, port_of};
use crate::cluster::helpers::{WAIT_LIMIT, converged, run, text};

#[test]
fn objects_pods_and_tokens_survive_a_restart_and_a_restore() {
    let cluster = Cluster::start(1);
    let node = cluster.node();
    let admin = &cluster.admin;
    let stored = cluster.create(CONFIG_MAPS, &config_map("kept", "1"));
    let pods = cluster.deploy("web", 2);
    let request = "/api/v1/namespaces/default/serviceaccounts/default/token";
    let account = admin.with_token(&text(&cluster.create(request, &json!({})), "/status/token"));
    let check = || {
        cluster.wait_until_ready(1);
        assert_eq!(
            admin.get(&format!("{CONFIG_MAPS}/kept")).expect_status(200),
            stored
        );
        assert_eq!(names(&admin.get(PODS).expect_status(200)), pods);
        account.get("/api").expect_status(200);
    };
    node.kill().unwrap();
    node.start().unwrap();
    check();

    let folder = tempfile::tempdir().unwrap();
    let [file, key] = ["backup", "key"].map(|it| folder.path().join(it).display().to_string());
    fs::write(&key, run(node, "backup key")).unwrap();
    run(node, &format!("backup create --key-file {key} {file}"));
    cluster.create(CONFIG_MAPS, &config_map("later", "1"));
    node.kill().unwrap();
    for part in ["node", "tls", "raft", "agent"] {
        fs::remove_dir_all(node.state_dir().join(part)).unwrap();
    }
    node.start().unwrap();
    let addresses = format!("--advertise-addr {0} --listen-addr {0}", node.address());
    run(
        node,
        &format!("restore --key-file {key} {file} {addresses}"),
    );
    check();
    admin
        .get(&format!("{CONFIG_MAPS}/later"))
        .expect_status(404);
}

#[test]
fn turning_the_api_off_ends_watches_and_leaves_workloads_running() {
    let cluster = Cluster::start(1);
    let node = cluster.node();
    let admin = &cluster.admin;
    let pods = cluster.deploy("web", 1);
    let mut watch = admin.watch(CONFIG_MAPS, "labelSelector=none");
    run(node, "swarm update --kubernetes-port 0");
    watch.assert_closed();
    eventually("the port is closed", WAIT_LIMIT, || {
        ensure!(admin.try_get("/livez").is_err(), "it still answers");
        Ok(())
    })
    .unwrap();
    converged(node, "web", 1).unwrap();
    run(
        node,
        &format!("swarm update --kubernetes-port {}", port_of(node)),
    );
    cluster.wait_until_ready(1);
    assert_eq!(names(&admin.get(PODS).expect_status(200)), pods);
}
