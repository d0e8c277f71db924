//! Tests of the backups that a claim asks for, with the real restic.

use std::fs;

use serde_json::json;

use super::maintenance::{CLAIMS, claim};
use super::{Cluster, DEPLOYMENTS, deployment};
use crate::cluster::backups::{ON_REQUEST, Offsite, read_row, row, wait_for_first_backup};
use crate::cluster::helpers::run;

#[test]
fn extended_a_claim_is_backed_up_by_its_annotation_and_restored() {
    let cluster = Cluster::start(1);
    let node = cluster.node();
    let _offsite = Offsite::create(node);
    cluster.create(CLAIMS, &claim("data"));
    let mut workload = deployment("db", 1);
    let pod = &mut workload["spec"]["template"]["spec"];
    pod["volumes"] = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    pod["containers"][0]["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
    cluster.create(DEPLOYMENTS, &workload);
    let path = format!("{DEPLOYMENTS}/db");
    cluster.wait_for(&path, "/status/readyReplicas", &json!(1));
    fs::write(row(node, "pvc-data"), "first").unwrap();

    let patch = json!({"metadata": {"annotations": {"swarmr.io/backup": ON_REQUEST}}});
    cluster
        .admin
        .patch(&format!("{CLAIMS}/data"), &patch)
        .expect_status(200);
    wait_for_first_backup(&cluster.local, "pvc-data");
    fs::write(row(node, "pvc-data"), "second").unwrap();

    run(
        node,
        "volume restore pvc-data --from offsite --stop --force",
    );
    assert_eq!(read_row(node, "pvc-data"), "first");
    cluster.wait_for(&path, "/status/readyReplicas", &json!(1));
}
