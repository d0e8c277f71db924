//! Tests of the fields that `kubectl rollout` and Helm's `--wait` read.

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_kube_model::json::items;
use swarmr_state::objects::task::TaskState;

use super::cluster::Cluster;
use super::{condition, name, object, workload};
use crate::json;

fn counts<const N: usize>(object: &Value, fields: [&str; N]) -> [u64; N] {
    fields.map(|it| number(&object["status"][it]))
}

const REPLICAS: [&str; 4] = [
    "replicas",
    "updatedReplicas",
    "readyReplicas",
    "availableReplicas",
];

#[test]
fn a_deployment_counts_its_new_template_at_once() {
    let mut cluster = Cluster::new(1);
    cluster.put(workload(Kind::Deployment, "web", "app:1", 2));
    let web = cluster.get(Kind::Deployment, "web");
    assert_eq!(condition(&web, "Available")["status"], "False");
    assert_eq!(
        condition(&web, "Progressing")["reason"],
        "ReplicaSetUpdated"
    );
    cluster.settle();
    let web = cluster.get(Kind::Deployment, "web");
    assert_eq!(counts(&web, REPLICAS), [2, 2, 2, 2]);
    assert_eq!(condition(&web, "Available")["status"], "True");
    assert_eq!(
        condition(&web, "Progressing")["reason"],
        "NewReplicaSetAvailable"
    );
    let scale = crate::scale(Kind::Deployment.resource(), &web).unwrap();
    assert_eq!(
        scale["status"],
        json!({"replicas": 2, "selector": "app=web"})
    );

    cluster.put(workload(Kind::Deployment, "web", "app:2", 2));
    let web = cluster.get(Kind::Deployment, "web");
    assert_eq!(counts(&web, REPLICAS), [2, 0, 2, 2]);
    assert_eq!(web["status"]["observedGeneration"], 2);
    assert_eq!(
        condition(&web, "Progressing")["reason"],
        "ReplicaSetUpdated"
    );

    // Clients find the new ReplicaSet by its template, which must equal the Deployment's.
    let revisions = |cluster: &Cluster| {
        let mut sets = Vec::from_iter(
            cluster
                .select(Kind::ReplicaSet, "app=web", "")
                .into_iter()
                .map(|mut set| {
                    let revision =
                        set["metadata"]["annotations"]["deployment.kubernetes.io/revision"].take();
                    json::remove(
                        &mut set["spec"]["template"]["metadata"]["labels"],
                        "pod-template-hash",
                    );
                    let is_new = set["spec"]["template"]
                        == cluster.get(Kind::Deployment, "web")["spec"]["template"];
                    (
                        json::text(&revision).parse().unwrap(),
                        is_new,
                        number(&set["status"]["readyReplicas"]),
                    )
                }),
        );
        sets.sort_unstable();
        sets
    };
    assert_eq!(revisions(&cluster), [(1, false, 2), (2, true, 0)]);
    cluster.settle();
    assert_eq!(revisions(&cluster), [(1, false, 0), (2, true, 2)]);
    cluster.put(workload(Kind::Deployment, "web", "app:1", 2));
    assert_eq!(revisions(&cluster), [(2, false, 2), (3, true, 0)]);
}

#[test]
fn a_stuck_rollout_exceeds_its_deadline_until_it_is_undone() {
    let mut cluster = Cluster::new(1);
    cluster.put(workload(Kind::Deployment, "web", "app:1", 2));
    cluster.settle();
    cluster.put(workload(Kind::Deployment, "web", "app:2", 2));
    cluster.plan();
    cluster.wait(601);
    let web = cluster.get(Kind::Deployment, "web");
    assert_eq!(
        condition(&web, "Progressing")["reason"],
        "ProgressDeadlineExceeded"
    );
    cluster.put(workload(Kind::Deployment, "web", "app:1", 2));
    let web = cluster.get(Kind::Deployment, "web");
    assert_eq!(condition(&web, "Progressing")["status"], "True");
}

#[test]
fn a_new_deployment_exceeds_its_deadline_but_a_scaled_one_does_not() {
    let reason = |cluster: &Cluster| {
        condition(&cluster.get(Kind::Deployment, "web"), "Progressing")["reason"].clone()
    };
    let mut cluster = Cluster::new(1);
    cluster.put(workload(Kind::Deployment, "web", "app:1", 2));
    cluster.plan();
    cluster.wait(590);
    assert_eq!(reason(&cluster), "ReplicaSetUpdated");
    cluster.wait(20);
    assert_eq!(reason(&cluster), "ProgressDeadlineExceeded");
    cluster.settle();
    assert_eq!(reason(&cluster), "NewReplicaSetAvailable");
    cluster.put(workload(Kind::Deployment, "web", "app:1", 3));
    cluster.plan();
    cluster.wait(610);
    assert_ne!(reason(&cluster), "ProgressDeadlineExceeded");
}

#[test]
fn a_pod_is_available_after_min_ready_seconds() {
    let mut cluster = Cluster::new(1);
    let mut web = workload(Kind::Deployment, "web", "app:1", 1);
    web["spec"]["minReadySeconds"] = 30.into();
    cluster.put(web);
    cluster.settle();
    assert_eq!(
        counts(&cluster.get(Kind::Deployment, "web"), REPLICAS),
        [1, 1, 1, 0]
    );
    cluster.wait(31);
    assert_eq!(
        counts(&cluster.get(Kind::Deployment, "web"), REPLICAS),
        [1, 1, 1, 1]
    );
}

#[test]
fn a_quota_withholds_pods_and_is_reported() {
    let mut cluster = Cluster::new(1);
    cluster.put(object(
        Kind::ResourceQuota,
        "small",
        json!({"hard": {"pods": "1", "services": "2"}}),
    ));
    cluster.put(workload(Kind::Deployment, "web", "app:1", 3));
    cluster.settle();
    assert_eq!(cluster.list(Kind::Pod).len(), 1);
    let web = cluster.get(Kind::Deployment, "web");
    assert_eq!(condition(&web, "ReplicaFailure")["reason"], "FailedCreate");
    assert!(
        cluster
            .events("web")
            .contains("exceeded quota: small, requested: pods=1, used: pods=1, limited: pods=1")
    );
    let used = &cluster.get(Kind::ResourceQuota, "small")["status"]["used"];
    assert_eq!(*used, json!({"pods": "1", "services": "0"}));
}

#[test]
fn a_stateful_set_reuses_names_and_moves_to_its_new_revision() {
    let mut cluster = Cluster::new(1);
    cluster.put(workload(Kind::StatefulSet, "db", "app:1", 2));
    cluster.plan();
    assert_eq!(
        Vec::from_iter(cluster.list(Kind::Pod).iter().map(name)),
        ["db-0"]
    );
    cluster.settle();
    let old = cluster.get(Kind::Pod, "db-1");
    assert_eq!(
        [&old["spec"]["hostname"], &old["spec"]["subdomain"]],
        ["db-1", "db"]
    );
    let mut volumes = items(&old["spec"]["volumes"]).iter();
    assert!(volumes.any(|it| it["persistentVolumeClaim"]["claimName"] == "data-db-1"));

    cluster.put(workload(Kind::StatefulSet, "db", "app:2", 2));
    let status = cluster.get(Kind::StatefulSet, "db")["status"].take();
    assert_eq!(
        status["currentRevision"],
        old["metadata"]["labels"]["controller-revision-hash"]
    );
    let revision = cluster.get(
        Kind::ControllerRevision,
        json::text(&status["updateRevision"]),
    );
    let template = &revision["data"]["spec"]["template"];
    assert_eq!(
        [
            &template["$patch"],
            &template["spec"]["containers"][0]["image"]
        ],
        ["replace", "app:2"]
    );
    assert_eq!(revision["revision"], 2);

    cluster.plan();
    let terminating = cluster.get(Kind::Pod, "db-1");
    assert_eq!(terminating["metadata"]["uid"], old["metadata"]["uid"]);
    assert!(terminating["metadata"]["deletionTimestamp"].is_string());
    cluster.settle();
    assert_ne!(
        cluster.get(Kind::Pod, "db-1")["metadata"]["uid"],
        old["metadata"]["uid"]
    );
    let db = cluster.get(Kind::StatefulSet, "db");
    assert_eq!(
        counts(&db, ["currentReplicas", "updatedReplicas", "readyReplicas"]),
        [2, 2, 2]
    );
    assert_eq!(db["status"]["currentRevision"], status["updateRevision"]);
}

#[test]
fn a_daemon_set_knows_its_nodes_before_it_has_pods() {
    let fields = [
        "desiredNumberScheduled",
        "updatedNumberScheduled",
        "numberAvailable",
    ];
    let mut cluster = Cluster::new(1);
    let mut logs = workload(Kind::DaemonSet, "logs", "app:1", 1);
    cluster.put(logs.clone());
    assert_eq!(
        counts(&cluster.get(Kind::DaemonSet, "logs"), fields),
        [2, 0, 0]
    );
    cluster.settle();
    assert_eq!(
        counts(&cluster.get(Kind::DaemonSet, "logs"), fields),
        [2, 2, 2]
    );
    logs["spec"]["template"]["spec"]["nodeSelector"] = json!({"kubernetes.io/hostname": "n2"});
    cluster.put(logs);
    assert_eq!(
        counts(&cluster.get(Kind::DaemonSet, "logs"), fields),
        [2, 0, 2]
    );
    cluster.settle();
    assert_eq!(
        counts(&cluster.get(Kind::DaemonSet, "logs"), fields),
        [1, 1, 1]
    );
}

#[test]
fn a_cordoned_node_gets_the_pods_of_daemon_sets_but_no_swarm_tasks() {
    let fields = [
        "desiredNumberScheduled",
        "updatedNumberScheduled",
        "numberAvailable",
    ];
    let mut cluster = Cluster::new(1);
    let mut node = cluster.get(Kind::Node, "n2");
    node["spec"]["unschedulable"] = true.into();
    cluster.put(node);
    for image in ["app:1", "app:2"] {
        cluster.put(workload(Kind::DaemonSet, "logs", image, 1));
        cluster.settle();
        assert_eq!(
            counts(&cluster.get(Kind::DaemonSet, "logs"), fields),
            [2, 2, 2]
        );
    }
    let template = json!({"ContainerSpec": {"Image": "app:1"}});
    let spec = json!({"Name": "shop_old", "Mode": {"Global": {}}, "TaskTemplate": template});
    cluster.create_swarm_service(spec).unwrap();
    cluster.settle();
    let old = cluster.state.service_named("shop_old").unwrap();
    assert_eq!(cluster.state.tasks_of(old.id).count(), 1);
}

fn end_running_pods(cluster: &mut Cluster, state: TaskState) {
    cluster.settle();
    for pod in cluster.select(Kind::Pod, "", "status.phase=Running") {
        cluster.report(&cluster.task(name(&pod)), state, false);
    }
    cluster.plan();
}

#[test]
fn a_job_completes_or_fails_and_keeps_its_pods() {
    for (state, outcome, reason, expected) in [
        (
            TaskState::Complete,
            "Complete",
            "CompletionsReached",
            [2, 0, 0],
        ),
        (
            TaskState::Failed,
            "Failed",
            "BackoffLimitExceeded",
            [0, 2, 0],
        ),
    ] {
        let mut cluster = Cluster::new(1);
        cluster.put(workload(Kind::Job, "once", "app:1", 2));
        assert!(cluster.get(Kind::Job, "once")["status"]["startTime"].is_string());
        for _ in 0..2 {
            assert_eq!(
                *condition(&cluster.get(Kind::Job, "once"), outcome),
                Value::Null
            );
            end_running_pods(&mut cluster, state);
            cluster.wait(60);
        }
        let job = cluster.get(Kind::Job, "once");
        assert_eq!(condition(&job, outcome)["reason"], reason);
        assert_eq!(counts(&job, ["succeeded", "failed", "active"]), expected);
        let selector = selector_of(&job);
        assert_eq!(cluster.select(Kind::Pod, &selector, "").len(), 2);
    }
}

#[test]
fn a_cron_job_shows_its_runs_up_to_the_history_limit() {
    let mut cluster = Cluster::new(1);
    cluster.put(workload(Kind::CronJob, "tick", "app:1", 1));
    for _ in 0..3 {
        cluster.wait(60);
        let active = cluster.get(Kind::CronJob, "tick")["status"]["active"].take();
        assert_eq!(
            active[0]["uid"],
            cluster.list(Kind::Job).last().unwrap()["metadata"]["uid"]
        );
        end_running_pods(&mut cluster, TaskState::Complete);
    }
    let jobs = cluster.list(Kind::Job);
    assert_eq!(Vec::from_iter(jobs.iter().map(name)), ["tick-2", "tick-3"]);
    assert_eq!(cluster.list(Kind::Pod).len(), 2);
    let pods = cluster.select(Kind::Pod, &selector_of(&jobs[0]), "");
    assert_eq!(pods.len(), 1);
    assert_eq!(
        pods[0]["metadata"]["ownerReferences"][0]["uid"],
        jobs[0]["metadata"]["uid"]
    );
}

#[test]
fn swarm_services_appear_as_workloads_that_select_their_pods() {
    for (mode, kind, pods) in [
        (json!({"Replicated": {"Replicas": 3}}), Kind::Deployment, 3),
        (json!({"Global": {}}), Kind::DaemonSet, 2),
        (json!({"ReplicatedJob": {}}), Kind::Job, 1),
    ] {
        let mut cluster = Cluster::new(1);
        let template = json!({"ContainerSpec": {"Image": "app:1", "Env": ["A=b=c"]}});
        let spec = json!({"Name": "shop_old_web", "Mode": mode, "TaskTemplate": template});
        cluster.create_swarm_service(spec).unwrap();
        cluster.settle();
        let view = cluster.get(kind, "old_web");
        assert_eq!(cluster.list(kind), std::slice::from_ref(&view));
        let selected = cluster.select(Kind::Pod, &selector_of(&view), "");
        assert_eq!(selected.len(), pods);
        let pod = cluster.get(Kind::Pod, name(&selected[0]));
        assert_eq!(
            pod["metadata"]["ownerReferences"][0]["uid"],
            view["metadata"]["uid"]
        );
        assert_eq!(
            pod["spec"]["containers"][0]["env"],
            json!([{"name": "A", "value": "b=c"}])
        );
        assert_eq!(pod["status"]["containerStatuses"][0]["ready"], true);
    }
}

#[test]
fn a_budget_blocks_the_eviction_that_would_break_it() {
    let mut cluster = Cluster::new(1);
    cluster.put(workload(Kind::Deployment, "web", "app:1", 3));
    let spec = json!({"selector": {"matchLabels": {"app": "web"}}, "minAvailable": "50%"});
    cluster.put(object(Kind::PodDisruptionBudget, "web", spec));
    cluster.settle();
    let fields = [
        "expectedPods",
        "desiredHealthy",
        "currentHealthy",
        "disruptionsAllowed",
    ];
    assert_eq!(
        counts(&cluster.get(Kind::PodDisruptionBudget, "web"), fields),
        [3, 2, 3, 1]
    );
    let pods = cluster.list(Kind::Pod);
    let blocks = |cluster: &Cluster, at: usize| {
        crate::blocking_budget(&cluster.state, &cluster.task(name(&pods[at])))
    };
    assert_eq!(blocks(&cluster, 0), None);
    cluster.report(&cluster.task(name(&pods[1])), TaskState::Running, false);
    let why = "The disruption budget web needs 2 healthy pods and has 2 currently";
    assert_eq!(blocks(&cluster, 0).unwrap(), why);
    assert_eq!(blocks(&cluster, 1), None);
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_default()
}

fn selector_of(workload: &Value) -> String {
    json::selector_text(swarmr_kube_model::k8s::LabelSelector::new(
        &workload["spec"]["selector"],
    ))
}
