//! Tests of pods that outlive their workload, and of their adoption.

use anyhow::ensure;
use serde_json::{Value, json};
use testhosts::eventually;

use super::{Cluster, DEPLOYMENTS, NAMESPACES, PODS, deployment, named, names};
use crate::cluster::helpers::{WAIT_LIMIT, run, text};

const SETS: &str = "/apis/apps/v1/namespaces/default/statefulsets";

fn orphan(cluster: &Cluster, path: &str) {
    let request = format!("{path}?propagationPolicy=Orphan");
    cluster.admin.delete(&request).expect_status(200);
    cluster.wait_until_gone(path);
}

fn stateful_set(size: &str, service: &str) -> Value {
    let mut set = deployment("db", 2);
    let claim =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}});
    let spec = &mut set["spec"];
    spec["serviceName"] = service.into();
    spec["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim}]);
    spec["template"]["spec"]["containers"][0]["volumeMounts"] =
        json!([{"name": "data", "mountPath": "/data"}]);
    set
}

#[test]
fn a_recreated_stateful_set_adopts_its_pods() {
    let cluster = Cluster::start(1);
    let path = format!("{SETS}/db");
    let pod = |name: &str| {
        cluster
            .admin
            .get(&format!("{PODS}/{name}"))
            .expect_status(200)
    };
    cluster.create(SETS, &stateful_set("1Gi", "db"));
    cluster.wait_for(&path, "/status/readyReplicas", &json!(2));
    let uid = text(&pod("db-1"), "/metadata/uid");

    for (size, service) in [("2Gi", "db"), ("2Gi", "other"), ("3Gi", "other")] {
        orphan(&cluster, &path);
        assert!(pod("db-1")["metadata"]["ownerReferences"].is_null());
        let first = format!("{PODS}/db-0");
        cluster.admin.delete(&first).expect_status(200);
        cluster.wait_until_gone(&first);

        let set = cluster.create(SETS, &stateful_set(size, service));
        cluster.wait_for(&path, "/status/readyReplicas", &json!(2));
        let kept = pod("db-1");
        assert_eq!(text(&kept, "/metadata/uid"), uid);
        assert_eq!(
            text(&kept, "/metadata/ownerReferences/0/uid"),
            text(&set, "/metadata/uid")
        );
        assert_eq!(pod("db-0")["spec"]["subdomain"], service);
    }
}

#[test]
fn an_orphaned_service_ends_with_its_last_pod_or_its_namespace() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let pods = cluster.deploy("web", 1);
    orphan(&cluster, &format!("{DEPLOYMENTS}/web"));
    assert_eq!(names(&admin.get(PODS).expect_status(200)), pods);
    admin.delete(PODS).expect_status(200);
    let removed = eventually("the service is removed", WAIT_LIMIT, || {
        ensure!(run(cluster.node(), "service ls -q").is_empty());
        Ok(())
    });
    removed.unwrap();

    cluster.create(NAMESPACES, &named("shop"));
    let deployments = "/apis/apps/v1/namespaces/shop/deployments";
    let path = format!("{deployments}/web");
    cluster.create(deployments, &deployment("web", 1));
    cluster.wait_for(&path, "/status/readyReplicas", &json!(1));
    orphan(&cluster, &path);
    let namespace = format!("{NAMESPACES}/shop");
    admin.delete(&namespace).expect_status(200);
    cluster.wait_until_gone(&namespace);
}
