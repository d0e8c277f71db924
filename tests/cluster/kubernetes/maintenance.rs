//! Tests of the leader's maintenance: claims, expiry and load balancers.

use std::fs;
use std::net::TcpListener;

use anyhow::ensure;
use serde_json::{Value, json};
use testhosts::eventually;

use super::{CONFIG_MAPS, Cluster, NAMESPACES, PODS, deployment, named, names, port_of};
use crate::cluster::helpers::{ClusterBackup, WAIT_LIMIT, run};

pub(super) const CLAIMS: &str = "/api/v1/namespaces/default/persistentvolumeclaims";
const EVENTS: &str = "/api/v1/namespaces/default/events";
const SERVICES: &str = "/api/v1/namespaces/default/services";
pub(super) const SETS: &str = "/apis/apps/v1/namespaces/default/statefulsets";

pub(super) fn claim(name: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Gi"}},
    }})
}

/// Creates the StatefulSet `db`, and returns its path once its pods are ready.
fn create_database(cluster: &Cluster, replicas: u32) -> String {
    let mut set = deployment("db", replicas);
    set["spec"]["volumeClaimTemplates"] = json!([claim("data")]);
    set["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] =
        json!([{"name": "data", "mountPath": "/data"}]);
    cluster.create(SETS, &set);
    let path = format!("{SETS}/db");
    cluster.wait_for(&path, "/status/readyReplicas", &json!(replicas));
    path
}

/// Returns once the leader has made a pass over the current state.
pub(super) fn wait_for_pass(cluster: &Cluster) {
    let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "1"});
    let dependent = json!({"metadata": {"name": "dependent", "ownerReferences": [owner]}});
    cluster.create(CONFIG_MAPS, &dependent);
    cluster.wait_until_gone(&format!("{CONFIG_MAPS}/dependent"));
}

#[test]
fn scaling_down_deletes_only_the_claims_that_pods_had_under_that_policy() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    cluster.create(CLAIMS, &claim("data-db-2024"));
    let set = create_database(&cluster, 2);
    let policy =
        json!({"spec": {"persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}}});
    let uid = admin.patch(&set, &policy).expect_status(200)["metadata"]["uid"].take();
    let claims = [0, 1].map(|it| format!("{CLAIMS}/data-db-{it}"));
    for path in &claims {
        cluster.wait_for(path, "/metadata/annotations/swarmr.io~1scaled-with", &uid);
    }
    admin
        .patch(&set, &json!({"spec": {"replicas": 0}}))
        .expect_status(200);
    for path in &claims {
        cluster.wait_until_gone(path);
    }
    assert_eq!(
        names(&admin.get(CLAIMS).expect_status(200)),
        ["data-db-2024"]
    );
}

#[test]
fn a_deleted_claim_outlasts_its_pod_and_is_then_replaced() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let path = format!("{CLAIMS}/data-db-0");
    let set = create_database(&cluster, 1);
    let previous = admin.delete(&path).expect_status(200)["metadata"]["uid"].take();
    wait_for_pass(&cluster);
    assert_eq!(
        admin.get(&path).expect_status(200)["metadata"]["uid"],
        previous
    );
    admin.delete(&format!("{PODS}/db-0")).expect_status(200);
    let replaced = eventually("the claim is replaced", WAIT_LIMIT, || {
        let claim = admin.try_get(&path)?;
        ensure!(claim["metadata"]["uid"] != previous, "{claim}");
        Ok(())
    });
    cluster.local.explain(replaced).unwrap();
    cluster.wait_for(&path, "/status/phase", &json!("Bound"));
    cluster.wait_for(&set, "/status/readyReplicas", &json!(1));
}

#[test]
fn a_retained_volume_outlives_its_claim_and_its_class() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let path = format!("{CLAIMS}/data-db-0");
    let mut retained = claim("data-db-0");
    retained["spec"]["storageClassName"] = json!("keep");
    cluster.create(CLAIMS, &retained);
    let classes = "/apis/storage.k8s.io/v1/storageclasses";
    let class = json!({"metadata": {"name": "keep"}, "provisioner": "rancher.io/local-path", "reclaimPolicy": "Retain"});
    cluster.create(classes, &class);
    let set = create_database(&cluster, 1);
    let policy = "/metadata/annotations/swarmr.io~1reclaim-policy";
    cluster.wait_for(&path, policy, &json!("Retain"));

    for object in [&format!("{classes}/keep"), &set, &path] {
        admin.delete(object).expect_status(200);
    }
    cluster.wait_until_gone(&path);
    let volume = cluster
        .node()
        .state_dir()
        .join("fake-volumes/pvc-data-db-0");
    assert!(volume.exists());
}

#[test]
fn a_claim_is_backed_up_and_restored_while_its_pod_is_stopped() {
    let cluster = Cluster::start(1);
    let node = cluster.node();
    let pod = format!("{PODS}/db-0");
    create_database(&cluster, 1);
    let row = node
        .state_dir()
        .join("fake-volumes/pvc-data-db-0/_data/row");
    fs::write(&row, "saved").unwrap();
    let files = tempfile::tempdir().unwrap();
    let archive = files.path().join("rows.tar").display().to_string();
    for command in [
        format!("volume backup pvc-data-db-0 --stop -o {archive}"),
        format!("volume restore pvc-data-db-0 --stop --force -i {archive}"),
    ] {
        let before = cluster.admin.get(&pod).expect_status(200)["metadata"]["uid"].take();
        let output = node.swarmr(&Vec::from_iter(command.split(' '))).unwrap();
        assert!(output.succeeded(), "{output}");
        let running = cluster.admin.get(&pod).expect_status(200);
        assert_eq!(running["status"]["phase"], "Running", "{command}");
        assert_ne!(running["metadata"]["uid"], before, "{command}");
        assert_eq!(fs::read(&row).unwrap(), b"saved");
        fs::write(&row, "later").unwrap();
    }
}

#[test]
fn a_claim_protects_its_volume_and_its_deletion_can_be_undone() {
    let cluster = Cluster::start(1);
    let node = cluster.node();
    let path = format!("{CLAIMS}/data-db-0");
    let set = create_database(&cluster, 1);
    let row = node
        .state_dir()
        .join("fake-volumes/pvc-data-db-0/_data/row");
    fs::write(&row, "precious").unwrap();
    cluster.admin.delete(&set).expect_status(200);
    cluster.wait_until_gone(&format!("{PODS}/db-0"));
    let refusal = node.swarmr(&["volume", "rm", "pvc-data-db-0"]).unwrap();
    assert!(
        refusal
            .stderr
            .contains("delete persistentvolumeclaims/data-db-0"),
        "{refusal}"
    );

    cluster.admin.delete(&path).expect_status(200);
    cluster.wait_until_gone(&path);
    assert!(!row.exists());
    run(node, "volume undelete pvc-data-db-0");
    create_database(&cluster, 1);
    assert_eq!(fs::read(&row).unwrap(), b"precious");
}

#[test]
fn a_restored_cluster_does_not_repeat_the_deletion_of_a_claim() {
    let cluster = Cluster::start(1);
    let node = cluster.node();
    let path = format!("{CLAIMS}/data-db-0");
    let set = create_database(&cluster, 1);
    let row = node
        .state_dir()
        .join("fake-volumes/pvc-data-db-0/_data/row");
    // The deletion is pending as long as the pod runs.
    cluster.admin.delete(&path).expect_status(200);
    let backup = ClusterBackup::create(node);
    fs::write(&row, "written after the backup").unwrap();

    backup.restore(node);
    cluster.wait_until_ready(1);
    cluster.admin.delete(&set).expect_status(200);
    cluster.wait_until_gone(&path);
    assert!(row.exists());
}

#[test]
fn a_volume_that_its_node_never_listed_does_not_hold_its_namespace() {
    let cluster = Cluster::start(1);
    let team = format!("{NAMESPACES}/team");
    cluster.create(NAMESPACES, &named("team"));
    cluster.create(&format!("{team}/persistentvolumeclaims"), &claim("data"));
    run(cluster.node(), "volume bind --force team_pvc-data self");
    run(cluster.node(), "volume release team_pvc-data");
    cluster.admin.delete(&team).expect_status(200);
    cluster.wait_until_gone(&team);
}

#[test]
fn an_event_expires_after_an_hour() {
    let cluster = Cluster::start(1);
    let node = cluster.node();
    node.kill().unwrap();
    node.set_clock_error(0).unwrap();
    node.start().unwrap();
    cluster.wait_until_ready(1);
    let about = json!({"kind": "ConfigMap", "namespace": "default", "name": "any"});
    let event = json!({"metadata": {"name": "old"}, "involvedObject": about, "reason": "Tested"});
    cluster.create(EVENTS, &event);
    wait_for_pass(&cluster);
    // After the jump, the server's certificate is not valid yet for a new connection.
    let mut watch = cluster
        .admin
        .watch(EVENTS, "fieldSelector=metadata.name%3Dold");
    assert_eq!(watch.summaries(1), ["ADDED old"]);
    node.set_clock_error(3_700).unwrap();
    assert_eq!(watch.summaries(1), ["DELETED old"]);
}

#[test]
fn a_pending_load_balancer_is_published_once_its_port_is_free() {
    let cluster = Cluster::start(1);
    let [first, second] = ["first", "second"].map(|name| {
        let spec =
            json!({"type": "LoadBalancer", "selector": {"app": name}, "ports": [{"port": 8080}]});
        cluster.create(SERVICES, &json!({"metadata": {"name": name}, "spec": spec}));
        format!("{SERVICES}/{name}")
    });
    let pointer = "/status/loadBalancer/ingress/0/ip";
    let address = json!("127.0.0.1");
    cluster.wait_for(&first, pointer, &address);
    wait_for_pass(&cluster);
    assert_eq!(
        cluster
            .admin
            .get(&second)
            .expect_status(200)
            .pointer(pointer),
        None
    );
    cluster.admin.delete(&first).expect_status(200);
    cluster.wait_for(&second, pointer, &address);
}

#[test]
fn a_leader_that_cannot_bind_the_port_still_does_the_maintenance() {
    let mut cluster = Cluster::start(2);
    let port = port_of(cluster.node());
    run(cluster.node(), "swarm update --kubernetes-port 0");
    let _taken = eventually("the leader's port is free", WAIT_LIMIT, || {
        Ok(TcpListener::bind(("127.0.0.1", port))?)
    })
    .unwrap();
    cluster.admin = cluster.admin.at(2);
    eventually("the other port is closed", WAIT_LIMIT, || {
        ensure!(cluster.admin.try_get("/livez").is_err(), "it still answers");
        Ok(())
    })
    .unwrap();
    let enable = format!("swarm update --kubernetes-port {port}");
    run(cluster.node(), &enable);
    cluster.wait_until_ready(2);
    wait_for_pass(&cluster);
}
