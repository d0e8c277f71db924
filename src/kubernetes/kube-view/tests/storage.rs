//! Tests of claims that are bound to PersistentVolumes, and of the placement of their pods.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarmr_kube_model::{Kind, k8s};
use swarmr_spec::{NodeId, Role};
use swarmr_state::assignment::Stamp;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::volume::{ClaimSources, VolumeSource};
use swarmr_state::testing::add_node;
use swarmr_state::{ClusterVersion, Op};

use super::cluster::Cluster;
use super::{claim_spec, object, workload};

const CLAIM: &str = "data-db-0";

/// Returns a cluster whose StatefulSet `db` waits for a PersistentVolume.
fn waiting_cluster() -> Cluster {
    let mut cluster = Cluster::new(1);
    let mut claim = object(Kind::PersistentVolumeClaim, CLAIM, claim_spec());
    claim["spec"]["storageClassName"] = json!("");
    cluster.put(claim);
    cluster.put(workload(Kind::StatefulSet, "db", "app:1", 1));
    cluster.settle();
    cluster
}

/// Creates the volume `disk` on these nodes, and binds it as the leader would.
fn bind(cluster: &mut Cluster, nodes: &[&str]) {
    let on_nodes = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": nodes});
    let spec = json!({
        "capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteOnce"],
        "local": {"path": "/srv/disk"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_nodes]}]}},
    });
    let mut volume = object(Kind::PersistentVolume, "disk", spec);
    cluster.put(volume.clone());
    assert_eq!(swarmr_kube_lower::new_bindings(&cluster.state).len(), 1);
    let mut claim = cluster.get(Kind::PersistentVolumeClaim, CLAIM);
    volume["spec"]["claimRef"] = k8s::PersistentVolumeClaim::new(&claim).reference();
    claim["spec"]["volumeName"] = json!("disk");
    cluster.put(volume);
    cluster.put(claim);
    cluster.settle();
}

fn sources_on(cluster: &Cluster, node: u128) -> ClaimSources {
    let assignment =
        (cluster.state).assignment(NodeId::from_bits(node), Stamp::default(), &BTreeSet::new());
    assignment.unwrap().tasks[0]
        .pod
        .as_ref()
        .unwrap()
        .volumes
        .clone()
}

fn node_of_pod(cluster: &Cluster) -> Value {
    cluster.get(Kind::Pod, "db-0")["spec"]["nodeName"].take()
}

#[test]
fn a_claim_without_a_matching_volume_holds_its_pod_and_says_why() {
    let cluster = waiting_cluster();
    assert_eq!(node_of_pod(&cluster), Value::Null);
    let events = cluster.events(CLAIM);
    assert!(
        events.starts_with("FailedBinding: no persistent volumes"),
        "{events}"
    );
}

#[test]
fn a_pod_runs_on_one_of_the_nodes_of_its_persistent_volume() {
    let mut cluster = waiting_cluster();
    for (id, name) in [(3, "n3"), (4, "n4")] {
        cluster.join(id, name);
    }
    cluster.observe(3, NodeState::Down);
    bind(&mut cluster, &["n3", "n4"]);
    assert_eq!(node_of_pod(&cluster), "n4");
    let path = "/srv/disk".to_owned();
    let sources = sources_on(&cluster, 4);
    assert_eq!(
        sources["shop_pvc-data-db-0"],
        Some(VolumeSource::Local { path })
    );
    assert!(!cluster.state.has_volume_data("shop_pvc-data-db-0"));
}

#[test]
fn an_agent_that_would_ignore_a_persistent_volume_gets_no_pod_with_one() {
    let mut cluster = waiting_cluster();
    let mut old = add_node(3, Role::Worker);
    old.data_path_addr = [192, 0, 2, 3].into();
    old.description.release.as_mut().unwrap().level = ClusterVersion::THIRD;
    cluster.apply(Op::AddNode(Box::new(old))).unwrap();
    cluster.observe(3, NodeState::Ready);
    bind(&mut cluster, &["n3"]);
    let status = cluster.get(Kind::Pod, "db-0")["status"].to_string();
    assert!(
        status.contains("no node can mount volume pv/disk"),
        "{status}"
    );
}

#[test]
fn a_pod_whose_persistent_volume_is_deleted_by_force_keeps_running_without_a_source() {
    let mut cluster = waiting_cluster();
    bind(&mut cluster, &["n2"]);
    cluster.delete(Kind::PersistentVolume, "disk").unwrap();
    cluster.settle();
    assert_eq!(cluster.get(Kind::Pod, "db-0")["status"]["phase"], "Running");
    assert_eq!(sources_on(&cluster, 2)["shop_pvc-data-db-0"], None);
}

#[test]
fn watches_report_every_change_of_a_binding() {
    let mut cluster = waiting_cluster();
    bind(&mut cluster, &["n2"]);
    cluster.delete(Kind::PersistentVolumeClaim, CLAIM).unwrap();
    assert_eq!(
        cluster.get(Kind::PersistentVolume, "disk")["status"]["phase"],
        "Released"
    );
    cluster.history.push(cluster.state.clone());
    for (kind, name) in [
        (Kind::PersistentVolume, "disk"),
        (Kind::PersistentVolumeClaim, CLAIM),
    ] {
        for states in cluster.history.windows(2) {
            let [before, after] = [&states[0], &states[1]].map(|it| {
                crate::get(it, kind.resource(), super::NAMESPACE, name)
                    .map(|mut it| it["status"].take())
            });
            let changes = crate::changes(&states[0], &states[1], kind.resource(), None);
            assert!(
                before == after || changes.len() == 1,
                "{before:?} became {after:?}"
            );
        }
    }
}
