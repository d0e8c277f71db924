//! Tests of the subresources of workloads, and of the leader's work for them.

use anyhow::ensure;
use serde_json::json;
use testhosts::eventually;

use super::{Cluster, DEPLOYMENTS, PODS, deployment, names};
use crate::cluster::helpers::{WAIT_LIMIT, converged, run};

#[test]
fn a_deployment_is_scaled_and_updated_although_its_status_changes() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let path = format!("{DEPLOYMENTS}/web");
    let mut created = cluster.create(DEPLOYMENTS, &deployment("web", 1));
    cluster.wait_for(&path, "/status/readyReplicas", &json!(1));
    created["spec"]["replicas"] = json!(2);
    assert_eq!(
        admin.put(&path, &created).expect_status(200)["metadata"]["generation"],
        2
    );
    converged(cluster.node(), "web", 2).unwrap();

    let scale = format!("{path}/scale");
    let scaled = admin
        .patch(&scale, &json!({"spec": {"replicas": 3}}))
        .expect_status(200);
    assert_eq!(
        (&scaled["kind"], &scaled["spec"]["replicas"]),
        (&json!("Scale"), &json!(3))
    );
    converged(cluster.node(), "web", 3).unwrap();
    let strategic = "application/strategic-merge-patch+json";
    let with_kind = json!({"kind": "Deployment", "spec": {"replicas": 2}});
    let scaled = admin.send("PATCH", &scale, strategic, &with_kind);
    assert_eq!(scaled.expect_status(200)["spec"]["replicas"], 2);
    admin
        .patch(&scale, &json!({"spec": {"replicas": -1}}))
        .expect_error(422, "spec.replicas");
    let status = json!({"status": {"replicas": 9}});
    admin
        .patch(&format!("{path}/status"), &status)
        .expect_error(422, "computes the status");

    admin
        .delete(&format!("{path}?propagationPolicy=Foreground"))
        .expect_status(200);
    cluster.wait_until_gone(&path);
    assert!(names(&admin.get(PODS).expect_status(200)).is_empty());
}

#[test]
fn a_rollout_waits_for_a_missing_service_account() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let old = format!("{PODS}/{}", cluster.deploy("web", 1)[0]);
    let path = format!("{DEPLOYMENTS}/web");
    let change = json!({"spec": {"template": {"spec": {"serviceAccountName": "late"}}}});
    admin.patch(&path, &change).expect_status(200);
    let new = format!("{PODS}?fieldSelector=spec.serviceAccountName%3Dlate");
    let reason = json!("waiting for service account late, which does not exist yet");
    cluster.wait_for(&new, "/items/0/status/conditions/0/message", &reason);
    let kept = admin.get(&old).expect_status(200);
    assert_eq!(kept["status"]["phase"], "Running");
    assert!(kept["metadata"]["deletionTimestamp"].is_null(), "{kept}");

    let account = json!({"metadata": {"name": "late"}});
    cluster.create(super::access::ACCOUNTS, &account);
    cluster.wait_for(&new, "/items/0/status/phase", &json!("Running"));
    cluster.wait_until_gone(&old);
}

#[test]
fn a_change_of_a_service_account_applies_only_to_new_pods() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let old = cluster.deploy("web", 1);
    let secrets = json!([{"name": "login"}]);
    let change = json!({"automountServiceAccountToken": false, "imagePullSecrets": secrets});
    let account = "/api/v1/namespaces/default/serviceaccounts/default";
    admin.patch(account, &change).expect_status(200);
    let path = format!("{DEPLOYMENTS}/web");
    admin
        .patch(&path, &json!({"spec": {"replicas": 2}}))
        .expect_status(200);
    converged(cluster.node(), "web", 2).unwrap();
    let pods = names(&admin.get(PODS).expect_status(200));
    assert!(pods.len() == 2 && pods.contains(&old[0]), "{pods:?}");
    for name in pods {
        let pod = admin.get(&format!("{PODS}/{name}")).expect_status(200);
        let is_new = name != old[0];
        assert_eq!(pod["spec"]["imagePullSecrets"] == secrets, is_new, "{pod}");
        assert_eq!(pod["spec"]["volumes"].is_null(), is_new, "{pod}");
    }
}

#[test]
fn a_parameter_that_a_log_request_ignores_gets_a_warning() {
    let cluster = Cluster::start(1);
    // The fake engine has no logs, and that of a pod without a node is empty.
    let mut unplaced = deployment("web", 1);
    unplaced["spec"]["template"]["spec"]["nodeSelector"] = json!({"disk": "none"});
    cluster.create(DEPLOYMENTS, &unplaced);
    cluster.wait_for(&format!("{DEPLOYMENTS}/web"), "/status/replicas", &json!(1));
    let pods = names(&cluster.admin.get(PODS).expect_status(200));
    let path = format!("{PODS}/{}/log?tailLines=1&stream=Stderr", pods[0]);
    let reply = cluster.admin.get(&path);
    assert_eq!((reply.code, reply.warnings.len()), (204, 1), "{reply:?}");
    assert!(reply.warnings[0].contains("stream"), "{reply:?}");
}

#[test]
fn an_eviction_respects_a_budget_and_a_deletion_does_not() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let pods = cluster.deploy("web", 2);
    let budgets = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";
    let spec = json!({"minAvailable": 2, "selector": {"matchLabels": {"app": "web"}}});
    cluster.create(budgets, &json!({"metadata": {"name": "web"}, "spec": spec}));
    let evict = |pod: &str| {
        let eviction =
            json!({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}});
        admin.post(&format!("{PODS}/{pod}/eviction"), &eviction)
    };
    evict(&pods[0]).expect_error(429, "disruption budget");
    admin
        .delete(&format!("{PODS}/{}", pods[0]))
        .expect_status(200);
    cluster.wait_until_gone(&format!("{PODS}/{}", pods[0]));
    cluster.wait_for(
        &format!("{DEPLOYMENTS}/web"),
        "/status/readyReplicas",
        &json!(2),
    );
    admin
        .patch(
            &format!("{budgets}/web"),
            &json!({"spec": {"minAvailable": 1}}),
        )
        .expect_status(200);
    evict(&pods[1]).expect_status(201);
    cluster.wait_until_gone(&format!("{PODS}/{}", pods[1]));
}

#[test]
fn stateful_set_claim_is_created_and_deleted_with_its_volume_once_unused() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let sets = "/apis/apps/v1/namespaces/default/statefulsets";
    let mut set = deployment("db", 1);
    let request =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    set["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": request}]);
    set["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] =
        json!([{"name": "data", "mountPath": "/data"}]);
    cluster.create(sets, &set);
    cluster.wait_for(&format!("{sets}/db"), "/status/readyReplicas", &json!(1));
    let claim = "/api/v1/namespaces/default/persistentvolumeclaims/data-db-0";
    cluster.wait_for(claim, "/status/phase", &json!("Bound"));
    let data = cluster
        .node()
        .state_dir()
        .join("fake-volumes/pvc-data-db-0");
    assert!(data.exists());

    admin.delete(claim).expect_status(200);
    eventually("the claim shows what it waits for", WAIT_LIMIT, || {
        let status = cluster.node().swarmr(&["status"])?;
        ensure!(format!("{status:?}").contains("data-db-0"), "{status:?}");
        Ok(())
    })
    .unwrap();
    assert!(data.exists());
    admin.delete(&format!("{sets}/db")).expect_status(200);
    cluster.wait_until_gone(claim);
    assert!(!data.exists());
}

#[test]
fn a_failed_bare_pod_is_reported_once_and_is_not_converging() {
    let cluster = Cluster::start(1);
    let spec =
        json!({"restartPolicy": "Never", "containers": [{"name": "main", "image": "broken:1"}]});
    cluster.create(PODS, &json!({"metadata": {"name": "check"}, "spec": spec}));
    cluster.wait_for(&format!("{PODS}/check"), "/status/phase", &json!("Failed"));
    let status = cluster.node().swarmr(&["status"]).unwrap().stdout;
    assert!(
        status.contains("has failed and is not restarted"),
        "{status}"
    );
    assert!(!status.contains("0/1 running"), "{status}");
    assert!(!status.contains("is not running:"), "{status}");
}

#[test]
fn a_finished_job_is_removed_after_its_time_to_live() {
    let cluster = Cluster::start(1);
    let jobs = "/apis/batch/v1/namespaces/default/jobs";
    for (name, seconds) in [("kept", 3600), ("brief", 1)] {
        let pod =
            json!({"restartPolicy": "Never", "containers": [{"name": "main", "image": "once:1"}]});
        let spec = json!({"ttlSecondsAfterFinished": seconds, "template": {"spec": pod}});
        cluster.create(jobs, &json!({"metadata": {"name": name}, "spec": spec}));
    }
    cluster.wait_until_gone(&format!("{jobs}/brief"));
    cluster.wait_for(&format!("{jobs}/kept"), "/status/succeeded", &json!(1));
}

#[test]
fn a_swarm_service_can_be_read_scaled_and_measured_but_not_deleted() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let path = format!("{DEPLOYMENTS}/legacy");
    run(cluster.node(), "service create -d --name legacy busy-50:1");
    cluster.wait_for(&path, "/status/readyReplicas", &json!(1));
    admin
        .patch(&format!("{path}/scale"), &json!({"spec": {"replicas": 2}}))
        .expect_status(200);
    converged(cluster.node(), "legacy", 2).unwrap();
    let refused = admin.delete(&path);
    assert!(
        refused.code == 403
            && refused
                .body
                .to_string()
                .contains("docker service rm legacy"),
        "{refused:?}"
    );
    let metrics = "/apis/metrics.k8s.io/v1beta1/namespaces/default/pods";
    cluster.wait_for(metrics, "/items/1/kind", &json!("PodMetrics"));
}

#[test]
fn an_update_that_predates_a_native_scaling_conflicts() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let path = format!("{DEPLOYMENTS}/web");
    cluster.deploy("web", 1);
    let stale = admin.get(&path).expect_status(200);
    run(cluster.node(), "service scale --detach web=3");
    admin
        .put(&path, &stale)
        .expect_error(409, "has been modified");
    let fresh = admin.get(&path).expect_status(200);
    assert_eq!(
        admin.put(&path, &fresh).expect_status(200)["spec"]["replicas"],
        3
    );
}
