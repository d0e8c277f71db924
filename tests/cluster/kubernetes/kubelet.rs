//! Tests of the paths that Prometheus scrapes.

use anyhow::ensure;
use serde_json::json;
use testhosts::eventually;

use super::{Cluster, NAMESPACES, named, names, port_of};
use crate::cluster::helpers::{WAIT_LIMIT, text};

#[test]
fn container_metrics_are_served_to_clients_that_see_all_namespaces() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let pod = cluster.deploy("web", 1).remove(0);
    let nodes = admin.get("/api/v1/nodes").expect_status(200);
    let endpoints = &nodes["items"][0]["status"]["daemonEndpoints"];
    assert_eq!(
        endpoints["kubeletEndpoint"]["Port"],
        port_of(cluster.node())
    );
    let node = format!("/api/v1/nodes/{}", names(&nodes)[0]);
    cluster.create(NAMESPACES, &named("team"));
    let member = cluster.client("tina", "--grant team=operator");

    let labels = format!(r#"namespace="default",pod="{pod}""#);
    let is_memory = |line: &str| {
        line.starts_with(r#"container_memory_working_set_bytes{container="main","#)
            && line.contains(&labels)
    };
    for prefix in [String::new(), format!("{node}/proxy")] {
        let metrics = format!("{prefix}/metrics");
        let cadvisor = format!("{metrics}/cadvisor");
        let sampled = eventually("the pod has been sampled", WAIT_LIMIT, || {
            let page = text(&admin.try_get(&cadvisor)?, "");
            ensure!(page.lines().any(is_memory), "{page}");
            Ok(())
        });
        sampled.unwrap();
        for path in [metrics, cadvisor] {
            admin.get(&path).expect_status(200);
            admin.post(&path, &json!({})).expect_status(405);
            admin.anonymous().get(&path).expect_status(401);
            member.get(&path).expect_status(403);
        }
    }
    for rest in ["/proxy/pods", ":9100/proxy/metrics"] {
        admin
            .get(&format!("{node}{rest}"))
            .expect_error(404, "serves only");
    }
    admin
        .get("/api/v1/nodes/absent/proxy/metrics")
        .expect_error(404, "not found");
}
