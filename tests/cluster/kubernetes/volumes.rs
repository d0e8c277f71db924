//! Tests of PersistentVolumes: binding, placement, protection, reclaim policies and access.

use std::fs;

use anyhow::ensure;
use serde_json::{Value, json};
use testhosts::eventually;

use super::maintenance::{CLAIMS, SETS, claim, wait_for_pass};
use super::{Cluster, NAMESPACES, PODS, deployment, named};
use crate::cluster::helpers::{WAIT_LIMIT, run, text};

const VOLUMES: &str = "/api/v1/persistentvolumes";
const CLASSES: &str = "/apis/storage.k8s.io/v1/storageclasses";

fn volume(name: &str, size: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {
        "capacity": {"storage": size},
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": "manual",
        "hostPath": {"path": format!("/srv/{name}")},
    }})
}

fn on_nodes(mut volume: Value, label: &str) -> Value {
    let expression = json!({"key": label, "operator": "Exists"});
    volume["spec"]["nodeAffinity"] =
        json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [expression]}]}});
    volume
}

fn manual_claim(name: &str) -> Value {
    let mut claim = claim(name);
    claim["spec"]["storageClassName"] = json!("manual");
    claim
}

fn pod(name: &str, claim: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {
        "containers": [{"name": "app", "image": "app:1", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}],
    }})
}

impl Cluster {
    #[track_caller]
    fn wait_for_phase(&self, path: &str, phase: &str) -> Value {
        self.wait_for(path, "/status/phase", &json!(phase))
    }

    /// Runs the pod `app` on the claim `data`, and returns the path of the claim's PersistentVolume.
    fn run_on(&self, claim: &Value) -> String {
        self.create(CLAIMS, claim);
        self.create(PODS, &pod("app", "data"));
        self.wait_for_phase(&format!("{PODS}/app"), "Running");
        let bound = self.wait_for_phase(&format!("{CLAIMS}/data"), "Bound");
        format!("{VOLUMES}/{}", text(&bound, "/spec/volumeName"))
    }

    /// Deletes what [`Self::run_on`] has created.
    fn delete_pod_and_claim(&self) {
        for path in [format!("{PODS}/app"), format!("{CLAIMS}/data")] {
            self.admin.delete(&path).expect_status(200);
            self.wait_until_gone(&path);
        }
    }

    fn has_local_volume(&self) -> bool {
        self.node()
            .state_dir()
            .join("fake-volumes/pvc-data")
            .exists()
    }

    /// Gives each node a label, and returns the nodes' names in the order of the labels.
    fn label_nodes(&self, labels: &[&str]) -> Vec<String> {
        let nodes = super::names(&self.admin.get("/api/v1/nodes").expect_status(200));
        for (node, label) in nodes.iter().zip(labels) {
            let patch = json!({"metadata": {"labels": {*label: "yes"}}});
            self.admin
                .patch(&format!("/api/v1/nodes/{node}"), &patch)
                .expect_status(200);
        }
        nodes
    }
}

fn policy(name: &str) -> Value {
    json!({"spec": {"persistentVolumeReclaimPolicy": name}})
}

#[test]
fn a_pod_waits_for_the_smallest_persistent_volume_and_gets_no_local_one() {
    let cluster = Cluster::start(1);
    let path = format!("{PODS}/app");
    cluster.create(PODS, &pod("app", "data"));
    cluster.create(CLAIMS, &manual_claim("data"));
    cluster.create(VOLUMES, &volume("tiny", "1Mi"));
    wait_for_pass(&cluster);
    let waiting = cluster.admin.get(&path).expect_status(200);
    assert!(
        waiting["status"].to_string().contains("not bound"),
        "{waiting}"
    );

    cluster.create(VOLUMES, &volume("first", "1Gi"));
    let running = cluster.wait_for_phase(&path, "Running");
    assert!(!cluster.has_local_volume());
    let node = "/metadata/annotations/swarmr.io~1node";
    cluster.wait_for(
        &format!("{VOLUMES}/first"),
        node,
        &running["spec"]["nodeName"],
    );

    cluster.create(VOLUMES, &volume("large", "9Gi"));
    cluster.create(VOLUMES, &volume("small", "2Gi"));
    cluster.create(CLAIMS, &manual_claim("other"));
    let bound = cluster.wait_for_phase(&format!("{CLAIMS}/other"), "Bound");
    assert_eq!(bound["spec"]["volumeName"], "small");
    assert_eq!(bound["status"]["capacity"]["storage"], "2Gi");
}

#[test]
fn a_released_persistent_volume_is_bound_again_once_its_claim_ref_is_cleared() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let data = format!("{CLAIMS}/data");
    cluster.create(VOLUMES, &volume("disk", "1Gi"));
    let path = cluster.run_on(&manual_claim("data"));
    cluster.delete_pod_and_claim();
    cluster.wait_for_phase(&path, "Released");
    cluster.create(CLAIMS, &manual_claim("data"));
    wait_for_pass(&cluster);
    cluster.wait_for_phase(&data, "Pending");
    admin
        .patch(&path, &json!({"spec": {"claimRef": null}}))
        .expect_status(200);
    cluster.wait_for_phase(&data, "Bound");

    admin.delete(&path).expect_status(200);
    wait_for_pass(&cluster);
    cluster.wait_for_phase(&path, "Bound");
    admin.delete(&data).expect_status(200);
    cluster.wait_until_gone(&path);
}

#[test]
fn pods_of_a_stateful_set_run_on_the_nodes_of_their_persistent_volumes() {
    let cluster = Cluster::start(2);
    let nodes = cluster.label_nodes(&["left", "right"]);
    let class = json!({
        "metadata": {"name": "manual"},
        "provisioner": "kubernetes.io/no-provisioner",
        "volumeBindingMode": "WaitForFirstConsumer",
    });
    cluster.create(CLASSES, &class);
    for (name, label) in [
        ("a", "nowhere"),
        ("b", "right"),
        ("c", "right"),
        ("d", "left"),
    ] {
        cluster.create(VOLUMES, &on_nodes(volume(name, "1Gi"), label));
    }
    let mut set = deployment("db", 2);
    set["spec"]["volumeClaimTemplates"] = json!([manual_claim("data")]);
    set["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] =
        json!([{"name": "data", "mountPath": "/data"}]);
    cluster.create(SETS, &set);
    cluster.wait_for(&format!("{SETS}/db"), "/status/readyReplicas", &json!(2));
    let field = |path: String, pointer| text(&cluster.admin.get(&path).expect_status(200), pointer);
    let mut placed = [0, 1].map(|ordinal| {
        let volume = field(format!("{CLAIMS}/data-db-{ordinal}"), "/spec/volumeName");
        (
            volume,
            field(format!("{PODS}/db-{ordinal}"), "/spec/nodeName"),
        )
    });
    placed.sort();
    assert_eq!(
        placed,
        [
            ("b".to_owned(), nodes[1].clone()),
            ("d".to_owned(), nodes[0].clone())
        ]
    );
}

#[test]
fn a_volume_that_is_patched_to_retain_outlives_its_claim_until_it_is_patched_back() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let path = cluster.run_on(&claim("data"));
    let row = cluster
        .node()
        .state_dir()
        .join("fake-volumes/pvc-data/_data/row");
    fs::write(&row, "kept").unwrap();
    admin.delete(&path).expect_error(403, "delete the claim");
    admin.patch(&path, &policy("Retain")).expect_status(200);
    cluster.delete_pod_and_claim();
    cluster.wait_for_phase(&path, "Released");

    // The class of the next claim would delete the data.
    assert_eq!(cluster.run_on(&claim("data")), path);
    cluster.delete_pod_and_claim();
    cluster.wait_for_phase(&path, "Released");
    assert_eq!(fs::read(&row).unwrap(), b"kept");

    admin.patch(&path, &policy("Delete")).expect_status(200);
    cluster.wait_until_gone(&path);
    assert!(!cluster.has_local_volume());
    let listed = eventually("the data can be undeleted", WAIT_LIMIT, || {
        let deleted = run(cluster.node(), "volume ls --deleted");
        ensure!(deleted.contains("pvc-data"), "{deleted}");
        Ok(())
    });
    cluster.local.explain(listed).unwrap();
}

#[test]
fn an_operator_mounts_a_persistent_volume_and_gains_no_other_host_access() {
    let cluster = Cluster::start(1);
    cluster.create(NAMESPACES, &named("shop"));
    cluster.create(VOLUMES, &volume("free", "1Gi"));
    let mut reserved = volume("reserved", "1Gi");
    reserved["spec"]["claimRef"] = json!({"namespace": "default", "name": "data"});
    cluster.create(VOLUMES, &reserved);
    let accounts = "/api/v1/namespaces/default/serviceaccounts";
    cluster.create(accounts, &named("provisioner"));
    let rbac = "/apis/rbac.authorization.k8s.io/v1";
    let rule = json!({"apiGroups": [""], "verbs": ["*"], "resources": ["persistentvolumes"]});
    cluster.create(
        &format!("{rbac}/clusterroles"),
        &json!({"metadata": {"name": "volumes"}, "rules": [rule]}),
    );
    let binding = json!({
        "metadata": {"name": "volumes"},
        "subjects": [{"kind": "ServiceAccount", "name": "provisioner", "namespace": "default"}],
        "roleRef": {"kind": "ClusterRole", "name": "volumes"},
    });
    cluster.create(&format!("{rbac}/clusterrolebindings"), &binding);
    let token = cluster.create(
        &format!("{accounts}/provisioner/token"),
        &json!({"spec": {}}),
    );
    let account = cluster.admin.with_token(&text(&token, "/status/token"));
    let tenant = cluster.client("tenant", "--grant shop=operator");
    for client in [&tenant, &cluster.client("ops", "--role operator"), &account] {
        let path = format!("{VOLUMES}/reserved");
        client
            .post(VOLUMES, &volume("own", "1Gi"))
            .expect_status(403);
        client
            .patch(&path, &json!({"spec": {"claimRef": null}}))
            .expect_status(403);
        client.delete(&path).expect_status(403);
    }

    let claims = format!("{NAMESPACES}/shop/persistentvolumeclaims");
    let pods = format!("{NAMESPACES}/shop/pods");
    for name in ["free", "reserved"] {
        let mut claim = manual_claim(name);
        claim["spec"]["volumeName"] = json!(name);
        claim["metadata"]["annotations"] = json!({"pv.kubernetes.io/bind-completed": "yes"});
        tenant.post(&claims, &claim).expect_status(201);
        tenant.post(&pods, &pod(name, name)).expect_status(201);
    }
    cluster.wait_for_phase(&format!("{pods}/free"), "Running");
    cluster.wait_for_phase(&format!("{VOLUMES}/reserved"), "Available");
    cluster.wait_for_phase(&format!("{pods}/reserved"), "Pending");
    let mut direct = pod("direct", "free");
    direct["spec"]["volumes"] = json!([{"name": "data", "hostPath": {"path": "/srv/free"}}]);
    tenant.post(&pods, &direct).expect_error(403, "host path");
    tenant.delete(&format!("{pods}/free")).expect_status(200);
}

#[test]
fn the_replication_policy_of_a_claim_follows_its_class_and_annotation() {
    let cluster = Cluster::start(1);
    let mut claim = claim("data");
    claim["spec"]["storageClassName"] = json!("longhorn");
    cluster.run_on(&claim);
    let wait_for_policy = |policy: &str| {
        let found = eventually(&format!("the policy is {policy}"), WAIT_LIMIT, || {
            let volume = run(cluster.node(), "volume inspect pvc-data");
            ensure!(volume.contains(policy), "{volume}");
            Ok(())
        });
        cluster.local.explain(found).unwrap();
    };
    let mut class = named("longhorn");
    class["provisioner"] = json!("swarmr.io/local");
    class["parameters"] = json!({"replicate": "every=30s"});
    cluster.create(CLASSES, &class);
    wait_for_policy("every=30s,copies=1");

    let patch = json!({"metadata": {"annotations": {"swarmr.io/replicate": "every=45s"}}});
    cluster
        .admin
        .patch(&format!("{CLAIMS}/data"), &patch)
        .expect_status(200);
    wait_for_policy("every=45s,copies=1");
}
