//! Tests of the status that the policies of Jobs produce, and of deleting a CronJob's Jobs.

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_state::command::ServiceAction;
use swarmr_state::objects::job::Removal;
use swarmr_state::objects::task::TaskState;
use swarmr_state::{DocumentWrite, Op};

use super::cluster::Cluster;
use super::{condition, name, workload};

/// Starts an indexed Job whose pods all run at once, and have the containers `app` and `helper`.
fn start_job(completions: u64, settings: Value) -> Cluster {
    let mut job = workload(Kind::Job, "work", "app:1", completions);
    let spec = &mut job["spec"];
    spec["parallelism"] = completions.into();
    spec["completionMode"] = "Indexed".into();
    spec["backoffLimit"] = 100.into();
    spec["template"]["spec"]["containers"] =
        json!([{"name": "app", "image": "app:1"}, {"name": "helper", "image": "app:1"}]);
    let Value::Object(settings) = settings else {
        panic!("the settings are not an object");
    };
    spec.as_object_mut().unwrap().extend(settings);
    let mut cluster = Cluster::new(1);
    cluster.put(job);
    cluster.settle();
    cluster
}

/// Ends the running pod of an index with these exit codes of its containers, and returns its name.
fn end_pod(cluster: &mut Cluster, index: u64, codes: [i64; 2]) -> String {
    let selector = format!("batch.kubernetes.io/job-completion-index={index}");
    let pods = cluster.select(Kind::Pod, &selector, "status.phase=Running");
    let pod = name(&pods[0]);
    let state = match codes {
        [0, 0] => TaskState::Complete,
        _ => TaskState::Failed,
    };
    let mut report = cluster.status(&cluster.task(pod), state, false);
    let detail = report.container.as_mut().unwrap().detail.as_mut().unwrap();
    for container in &mut detail.containers {
        container.exit_code = Some(codes[usize::from(container.name == "helper")]);
    }
    cluster.send(report);
    cluster.plan();
    pod.to_owned()
}

#[test]
fn a_failure_rule_tests_only_the_container_that_it_names() {
    let codes = json!({"containerName": "helper", "operator": "In", "values": [42]});
    let rules = json!([{"action": "FailJob", "onExitCodes": codes}]);
    let mut cluster = start_job(2, json!({"podFailurePolicy": {"rules": rules}}));
    end_pod(&mut cluster, 0, [42, 0]);
    assert!(cluster.get(Kind::Job, "work")["status"]["conditions"].is_null());
    let pod = end_pod(&mut cluster, 1, [0, 42]);
    cluster.settle();
    let job = cluster.get(Kind::Job, "work");
    assert_eq!(condition(&job, "Failed")["reason"], "PodFailurePolicy");
    assert_eq!(
        condition(&job, "Failed")["message"],
        format!(
            "Container helper for pod shop/{pod} failed with exit code 42 matching FailJob rule at index 0"
        )
    );
    assert_eq!(job["status"]["failed"], 2);
}

#[test]
fn ignored_failures_are_not_in_the_status() {
    let rules = json!([{"action": "Ignore", "onExitCodes": {"operator": "NotIn", "values": [1]}}]);
    let mut cluster = start_job(2, json!({"podFailurePolicy": {"rules": rules}}));
    end_pod(&mut cluster, 0, [7, 0]);
    end_pod(&mut cluster, 1, [1, 0]);
    assert_eq!(cluster.get(Kind::Job, "work")["status"]["failed"], 1);
}

#[test]
fn the_indexes_of_a_finished_job_outlast_its_pods() {
    let mut cluster = start_job(4, json!({"backoffLimitPerIndex": 0}));
    assert_eq!(
        cluster.get(Kind::Job, "work")["status"]["failedIndexes"],
        ""
    );
    for (index, code) in (0..).zip([0, 0, 0, 1]) {
        let pod = end_pod(&mut cluster, index, [code, 0]);
        cluster.delete(Kind::Pod, &pod).unwrap();
    }
    cluster.settle();
    assert_eq!(cluster.state.tasks().count(), 0);
    let job = cluster.get(Kind::Job, "work");
    assert_eq!(condition(&job, "Failed")["reason"], "FailedIndexes");
    assert_eq!(job["status"]["completedIndexes"], "0-2");
    assert_eq!(job["status"]["failedIndexes"], "3");
}

#[test]
fn a_job_that_meets_its_success_policy_completes_once_its_pods_have_stopped() {
    let rules = json!([{"succeededCount": 3}, {"succeededIndexes": "0,2"}]);
    let mut cluster = start_job(3, json!({"successPolicy": {"rules": rules}}));
    end_pod(&mut cluster, 0, [0, 0]);
    end_pod(&mut cluster, 2, [0, 0]);
    let job = cluster.get(Kind::Job, "work");
    assert_eq!(
        condition(&job, "SuccessCriteriaMet")["message"],
        "Matched rules at index 1"
    );
    assert!(condition(&job, "Complete").is_null() && job["status"]["completionTime"].is_null());
    cluster.settle();
    let job = cluster.get(Kind::Job, "work");
    assert_eq!(condition(&job, "Complete")["reason"], "SuccessPolicy");
    assert!(job["status"]["failed"].is_null());
}

fn start_cron_job() -> Cluster {
    let mut cluster = Cluster::new(1);
    cluster.put(workload(Kind::CronJob, "tick", "app:1", 1));
    cluster.wait(60);
    cluster.settle();
    cluster
}

#[test]
fn a_cron_job_keeps_its_last_schedule_time_when_its_job_is_deleted() {
    let mut cluster = start_cron_job();
    let scheduled = cluster.get(Kind::CronJob, "tick")["status"]["lastScheduleTime"].take();
    cluster.delete(Kind::Job, "tick-1").unwrap();
    assert!(cluster.list(Kind::Job).is_empty());
    let status = cluster.get(Kind::CronJob, "tick")["status"].take();
    assert_eq!(status, json!({"lastScheduleTime": scheduled}));
}

#[test]
fn a_run_that_is_deleted_in_the_foreground_stays_until_its_pods_have_stopped() {
    let mut cluster = start_cron_job();
    let id = cluster.state.services().next().unwrap().id;
    let steer = ServiceAction::RemoveRun {
        run: 1,
        removal: Removal::Foreground,
    };
    let write = DocumentWrite {
        effects: vec![Op::SteerService { id, steer }],
        ..DocumentWrite::default()
    };
    cluster.apply(Op::WriteDocuments(write.into())).unwrap();
    cluster.plan();
    let metadata = cluster.get(Kind::Job, "tick-1")["metadata"].take();
    assert_eq!(metadata["finalizers"], json!(["foregroundDeletion"]));
    assert!(metadata["deletionTimestamp"].is_string());
    cluster.settle();
    assert!(cluster.list(Kind::Job).is_empty() && cluster.list(Kind::Pod).is_empty());
}
