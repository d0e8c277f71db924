//! Tests of the limits on a pod's storage, and of a Node's conditions.

use std::fs;

use serde_json::json;

use super::{Cluster, PODS};
use crate::cluster::helpers::text;

#[test]
fn a_pod_above_its_ephemeral_storage_limit_is_evicted_with_the_reason() {
    let cluster = Cluster::start(1);
    for (name, image) in [("large", "writes-30"), ("small", "writes-10")] {
        let resources = json!({"limits": {"ephemeral-storage": "20Mi"}});
        let containers = json!([{"name": "main", "image": image, "resources": resources}]);
        let pod = json!({"metadata": {"name": name}, "spec": {"containers": containers}});
        cluster.create(PODS, &pod);
    }
    let pod = cluster.wait_for(
        &format!("{PODS}/large"),
        "/status/reason",
        &json!("Evicted"),
    );
    assert_eq!(pod["status"]["phase"], "Failed");
    assert!(text(&pod, "/status/message").contains("20"), "{pod}");
    cluster.wait_for(&format!("{PODS}/small"), "/status/phase", &json!("Running"));
}

#[test]
fn a_node_whose_engine_is_down_is_not_ready() {
    let cluster = Cluster::start(1);
    let node = cluster.admin.get("/api/v1/nodes").expect_status(200)["items"][0].take();
    let conditions = node["status"]["conditions"].as_array().unwrap();
    let ready = conditions
        .iter()
        .position(|it| it["type"] == "Ready")
        .unwrap();
    assert_eq!(conditions[ready]["status"], "True");
    fs::write(cluster.node().state_dir().join("fake-engine.down"), "").unwrap();
    let path = format!("/api/v1/nodes/{}", text(&node, "/metadata/name"));
    cluster.wait_for(
        &path,
        &format!("/status/conditions/{ready}/status"),
        &json!("False"),
    );
}
