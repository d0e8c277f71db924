//! Settled states, with the values that Kubernetes 1.34's controllers wrote in the differential suite.

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_spec::secret::SecretPayload;
use swarmr_state::objects::task::TaskState;
use swarmr_state::{DocumentChange, DocumentKey, DocumentWrite, Op};

use super::cluster::Cluster;
use super::{NAMESPACE, condition, name, object, workload};
use crate::json;

fn web(image: &str, replicas: u64) -> Value {
    workload(Kind::Deployment, "web", image, replicas)
}

fn progressing(cluster: &Cluster) -> Value {
    condition(&cluster.get(Kind::Deployment, "web"), "Progressing").clone()
}

#[test]
fn a_finished_rollout_stays_finished_when_pods_are_missing() {
    let mut cluster = Cluster::new(1);
    cluster.put(web("app:1", 1));
    cluster.settle();
    cluster.put(web("app:1", 2));
    cluster.plan();
    assert_eq!(progressing(&cluster)["reason"], "NewReplicaSetAvailable");
    let status = cluster.get(Kind::Deployment, "web")["status"].take();
    assert_eq!(status["unavailableReplicas"], 1);
}

#[test]
fn a_new_deployment_progresses_until_all_its_pods_have_been_ready() {
    let mut cluster = Cluster::new(1);
    cluster.put(web("app:1", 2));
    cluster.plan();
    let pods = cluster.list(Kind::Pod);
    for (pod, is_ready, reason) in [
        (0, true, "ReplicaSetUpdated"),
        (1, false, "ReplicaSetUpdated"),
        (1, true, "NewReplicaSetAvailable"),
        (1, false, "NewReplicaSetAvailable"),
    ] {
        let task = cluster.task(name(&pods[pod]));
        cluster.report(&task, TaskState::Running, is_ready);
        assert_eq!(progressing(&cluster)["reason"], reason, "{pod} {is_ready}");
    }
}

#[test]
fn a_deployment_without_a_deadline_reports_no_progress() {
    let mut cluster = Cluster::new(1);
    let mut web = web("app:1", 1);
    web["spec"]["progressDeadlineSeconds"] = i32::MAX.into();
    cluster.put(web);
    cluster.settle();
    assert_eq!(progressing(&cluster), Value::Null);
}

#[test]
fn a_deployment_that_is_created_paused_has_no_replica_set() {
    let mut cluster = Cluster::new(1);
    let mut paused = web("app:1", 1);
    paused["spec"]["paused"] = true.into();
    cluster.put(paused);
    cluster.settle();
    let view = cluster.get(Kind::Deployment, "web");
    assert_eq!(progressing(&cluster)["message"], "Deployment is paused");
    assert_eq!(view["metadata"]["annotations"], Value::Null);
    assert_eq!(view["status"]["unavailableReplicas"], Value::Null);
    assert!(cluster.list(Kind::ReplicaSet).is_empty());

    cluster.put(web("app:1", 1));
    cluster.plan();
    assert_eq!(progressing(&cluster)["reason"], "ReplicaSetUpdated");
    assert_eq!(cluster.list(Kind::ReplicaSet).len(), 1);
}

#[test]
fn an_old_replica_set_keeps_the_size_of_its_deployment() {
    let mut cluster = Cluster::new(1);
    for (image, replicas) in [("app:1", 4), ("app:2", 4), ("app:2", 1)] {
        cluster.put(web(image, replicas));
        cluster.settle();
    }
    let sets = cluster.list(Kind::ReplicaSet);
    let old = sets.iter().find(|it| it["spec"]["replicas"] == 0).unwrap();
    let expected = json!({
        "deployment.kubernetes.io/revision": "1",
        "deployment.kubernetes.io/desired-replicas": "4",
        "deployment.kubernetes.io/max-replicas": "5",
    });
    assert_eq!(old["metadata"]["annotations"], expected);
}

#[test]
fn a_stateful_sets_update_is_current_only_once_it_is_ready() {
    let mut cluster = Cluster::new(1);
    let status = |cluster: &Cluster| cluster.get(Kind::StatefulSet, "db")["status"].take();
    cluster.put(workload(Kind::StatefulSet, "db", "app:1", 1));
    cluster.settle();
    let first = status(&cluster)["currentRevision"].take();
    cluster.put(workload(Kind::StatefulSet, "db", "app:2", 1));
    cluster.plan();
    cluster.report(&cluster.task("db-0"), TaskState::Shutdown, false);
    cluster.plan();
    let updating = status(&cluster);
    assert_eq!(updating["updatedReplicas"], 1);
    assert_eq!(updating["currentReplicas"], Value::Null);
    assert_eq!(updating["currentRevision"], first);
    cluster.settle();
    assert_eq!(
        status(&cluster)["currentRevision"],
        updating["updateRevision"]
    );
}

#[test]
fn a_budget_that_expects_no_pods_allows_no_disruption() {
    for (kind, bound) in [(Kind::Deployment, Value::Null), (Kind::Pod, json!(1))] {
        let mut cluster = Cluster::new(1);
        cluster.put(workload(kind, "web", "app:1", 1));
        let spec = json!({"selector": {"matchLabels": {"app": "web"}}, "maxUnavailable": bound});
        cluster.put(object(Kind::PodDisruptionBudget, "web", spec));
        cluster.settle();
        let status = cluster.get(Kind::PodDisruptionBudget, "web")["status"].take();
        let counts = ["expectedPods", "currentHealthy", "disruptionsAllowed"].map(|it| &status[it]);
        assert_eq!(counts, [0, 1, 0], "{kind:?}");
        let task = cluster.task(name(&cluster.list(Kind::Pod)[0]));
        assert!(crate::blocking_budget(&cluster.state, &task).is_some());
    }
}

/// Marks a document as the API's deletion does.
fn mark_deleted(cluster: &mut Cluster, key: DocumentKey, finalizers: &[&str]) {
    let document = cluster.state.document(&key).unwrap().clone();
    let mut body = document.json();
    body["metadata"]["finalizers"] = json!(finalizers);
    let mut content = document.content.clone();
    content.body = SecretPayload::new(body.to_string());
    content.deleting = true;
    let write = DocumentWrite {
        changes: vec![DocumentChange {
            key,
            version: Some(document.meta.version),
            content: Some(content),
        }],
        effects: Vec::new(),
        seen: cluster.state.index(),
        guards: Vec::new(),
    };
    cluster.apply(Op::WriteDocuments(Box::new(write))).unwrap();
}

#[test]
fn a_terminating_namespace_names_what_it_waits_for() {
    let mut cluster = Cluster::new(1);
    cluster.put(object(Kind::ConfigMap, "held", Value::Null));
    let namespace = DocumentKey::new(Kind::Namespace.key(), "", NAMESPACE);
    mark_deleted(&mut cluster, namespace, &[]);
    let held = DocumentKey::new(Kind::ConfigMap.key(), NAMESPACE, "held");
    mark_deleted(&mut cluster, held, &["a.test/x"]);

    let before = cluster.history.last().unwrap();
    let changes = crate::changes(before, &cluster.state, Kind::Namespace.resource(), None);
    let view = changes[0].after.as_ref().unwrap();
    assert_eq!(
        condition(view, "NamespaceContentRemaining")["message"],
        "Some resources are remaining: configmaps. has 1 resource instances"
    );
    assert_eq!(
        condition(view, "NamespaceFinalizersRemaining")["message"],
        "Some content in the namespace has finalizers remaining: a.test/x in 1 resource instances"
    );
}

#[test]
fn sizes_keep_the_notation_in_which_they_were_written() {
    let sizes = [200_000_000, 2_000_000_000, 32 << 20, 1000 << 20, 1234];
    assert_eq!(
        sizes.map(json::bytes),
        ["200M", "2G", "32Mi", "1000Mi", "1234"]
    );
}

#[test]
fn a_workloads_pod_has_what_admission_and_the_kubelet_add() {
    let mut cluster = Cluster::new(1);
    cluster.put(web("app:1", 1));
    cluster.settle();
    let pod = cluster.list(Kind::Pod).remove(0);
    assert_eq!(pod["spec"]["preemptionPolicy"], "PreemptLowerPriority");
    assert_eq!(pod["spec"]["tolerations"][1]["tolerationSeconds"], 300);
    assert_eq!(pod["status"]["observedGeneration"], 1);
    let ready = condition(&pod, "Ready");
    assert_eq!(ready["observedGeneration"], 1);
    assert_eq!(ready.get("lastProbeTime"), Some(&Value::Null));
}
