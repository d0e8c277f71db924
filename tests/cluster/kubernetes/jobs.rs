//! Tests of deleting the Jobs of a CronJob.

use serde_json::json;

use super::client::JSON;
use super::{Cluster, PODS, names};
use crate::cluster::helpers::run;

const JOBS: &str = "/apis/batch/v1/namespaces/default/jobs";

/// Starts a run of the CronJob `backup` that never ends, and returns the path of its pod.
fn start_hung_run(cluster: &Cluster) -> String {
    let container = json!({"name": "main", "image": "forever:1"});
    let pod = json!({"restartPolicy": "Never", "containers": [container]});
    let spec = json!({
        "schedule": "@yearly", "suspend": true, "concurrencyPolicy": "Forbid",
        "jobTemplate": {"spec": {"template": {"spec": pod}}},
    });
    let cron_job = json!({"metadata": {"name": "backup"}, "spec": spec});
    cluster.create("/apis/batch/v1/namespaces/default/cronjobs", &cron_job);
    run(cluster.node(), "service run-now --detach backup");
    let pods = cluster.wait_for(PODS, "/items/0/status/phase", &json!("Running"));
    format!("{PODS}/{}", names(&pods)[0])
}

#[test]
fn an_operator_deletes_the_hung_job_of_a_cron_job_so_that_another_can_start() {
    let cluster = Cluster::start(1);
    let pod = start_hung_run(&cluster);
    let job = format!("{JOBS}/backup-1");
    cluster
        .client("viewer", "--role viewer")
        .delete(&job)
        .expect_status(403);
    cluster
        .client("operator", "--role operator")
        .delete(&job)
        .expect_status(200);
    cluster.admin.get(&job).expect_status(404);
    cluster.wait_until_gone(&pod);
    run(cluster.node(), "service run-now --detach backup");
    cluster.wait_for(&format!("{JOBS}/backup-2"), "/status/ready", &json!(1));
}

#[test]
fn a_cron_jobs_job_that_is_deleted_in_the_foreground_outlasts_its_pod() {
    let cluster = Cluster::start(1);
    let pod = start_hung_run(&cluster);
    let options = json!({"propagationPolicy": "Foreground"});
    cluster
        .admin
        .send("DELETE", JOBS, JSON, &options)
        .expect_status(200);
    cluster.wait_until_gone(&format!("{JOBS}/backup-1"));
    cluster.admin.get(&pod).expect_status(404);
}
