//! Tests of ReplicationControllers, which run as Deployments.

use serde_json::{Value, json};

use super::{Cluster, DEPLOYMENTS, deployment};

const CONTROLLERS: &str = "/api/v1/namespaces/default/replicationcontrollers";

fn controller(name: &str) -> Value {
    let template = deployment(name, 1)["spec"]["template"].take();
    json!({"metadata": {"name": name}, "spec": {"template": template}})
}

#[test]
fn a_replication_controller_runs_scales_and_removes_its_pods() {
    let cluster = Cluster::start(1);
    let created = cluster.create(CONTROLLERS, &controller("web"));
    assert_eq!(created["spec"]["selector"], json!({"app": "web"}));
    let path = format!("{CONTROLLERS}/web");
    cluster.wait_for(&path, "/status/readyReplicas", &json!(1));

    let scale = json!({"spec": {"replicas": 2}});
    let scaled = cluster.admin.patch(&format!("{path}/scale"), &scale);
    assert_eq!(scaled.expect_status(200)["status"]["selector"], "app=web");
    cluster.wait_for(&path, "/status/readyReplicas", &json!(2));

    cluster.admin.delete(&path).expect_status(200);
    cluster.wait_until_gone(&format!("{DEPLOYMENTS}/web"));
}

#[test]
fn a_replication_controller_does_not_take_over_a_deployment() {
    let cluster = Cluster::start(1);
    cluster.create(DEPLOYMENTS, &deployment("web", 0));
    let refused = cluster.admin.post(CONTROLLERS, &controller("web"));
    refused.expect_error(422, "a Deployment has this name");
}

#[test]
fn a_replication_controller_restores_its_deployment() {
    let cluster = Cluster::start(1);
    cluster.create(CONTROLLERS, &controller("web"));
    let path = format!("{DEPLOYMENTS}/web");

    let scale = json!({"spec": {"replicas": 0}});
    let scaled = cluster.admin.patch(&format!("{path}/scale"), &scale);
    scaled.expect_status(200);
    let first = cluster.wait_for(&path, "/spec/replicas", &json!(1));

    cluster.admin.delete(&path).expect_status(200);
    let second = cluster.wait_for(&path, "/status/readyReplicas", &json!(1));
    assert_ne!(second["metadata"]["uid"], first["metadata"]["uid"]);
}
