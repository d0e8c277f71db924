//! Tests of Jobs and CronJobs.

use swarmr_spec::schedule::Concurrency;
use swarmr_spec::service::ReplicatedJob;
use swarmr_spec::{Mode, Nanos};
use swarmr_state::Change;
use swarmr_state::objects::job::End;

use super::*;

fn job(spec: Value) -> Value {
    merged(
        json!({"template": {"spec": pod(json!({"restartPolicy": "Never"}), json!({}))}}),
        spec,
    )
}

#[test]
fn a_job_is_a_replicated_job_that_can_be_suspended() {
    let mut cluster = Cluster::new();
    let spec = job(
        json!({"completions": 5, "parallelism": 2, "completionMode": "Indexed", "suspend": true, "activeDeadlineSeconds": 60}),
    );
    cluster.create(Kind::Job, object("work", json!({"spec": spec})));
    assert!(cluster.service("work").stopped);
    cluster.patch(
        Kind::Job,
        "work",
        json!({"spec": {"suspend": false, "parallelism": 3}}),
    );
    let service = cluster.service("work");
    let spec = cluster.spec("work");
    assert_eq!(
        (
            service.stopped,
            service.job.as_ref().unwrap().runs().count()
        ),
        (false, 1)
    );
    assert_eq!(
        spec.mode,
        Mode::ReplicatedJob(ReplicatedJob {
            max_concurrent: Some(3),
            total_completions: Some(5)
        })
    );
    let limits = spec.workload().unwrap().job.unwrap();
    assert_eq!(
        (limits.backoff_limit, limits.deadline, limits.indexed),
        (6, Some(Nanos::from_secs(60)), true)
    );
    assert_eq!(
        Vec::from_iter(
            spec.main_container()
                .options
                .variables
                .iter()
                .map(|it| &it.name)
        ),
        ["JOB_COMPLETION_INDEX"]
    );
    assert!(!spec.restarts_in_place());
}

#[test]
fn a_job_expires_after_its_run_has_ended() {
    let mut cluster = Cluster::new();
    cluster.create(
        Kind::Job,
        object(
            "work",
            json!({"spec": job(json!({"ttlSecondsAfterFinished": 60}))}),
        ),
    );
    let service = cluster.service("work");
    let ended_at = cluster.state.clock();
    let expired = |cluster: &Cluster, seconds| {
        let now = ended_at + Nanos::from_secs(seconds);
        crate::job_expiries(&cluster.state)
            .iter()
            .filter(|(_, at)| *at <= now)
            .count()
    };
    assert_eq!(expired(&cluster, 1000), 0);
    let mut job = service.job.clone().unwrap();
    job.set_end(job.iteration, Some(End::replaced(ended_at, 1)));
    let service = service.id;
    let revision = job.revision;
    cluster.run(Op::Plan(vec![Change::SetJob {
        service,
        revision,
        job: job.into(),
    }]));
    assert_eq!((expired(&cluster, 59), expired(&cluster, 60)), (0, 1));
}

#[test]
fn a_cron_job_is_a_scheduled_job() {
    let mut cluster = Cluster::new();
    let cron_job = |schedule: &str| {
        object(
            "nightly",
            json!({"spec": {"schedule": schedule, "timeZone": "Europe/Rome", "jobTemplate": {"spec": job(json!({}))}}}),
        )
    };
    assert_has(
        &cluster.refusal(Kind::CronJob, cron_job("@every 1h")),
        &["422", "spec.schedule"],
    );
    cluster.create(Kind::CronJob, cron_job("0 3 ? * *"));
    cluster.patch(Kind::CronJob, "nightly", json!({"spec": {"suspend": true}}));
    let schedule = cluster.spec("nightly").schedule().unwrap().clone();
    assert_eq!(
        (schedule.cron.as_str(), schedule.time_zone.as_str()),
        ("0 3 * * *", "Europe/Rome")
    );
    assert_eq!(
        (
            schedule.concurrency,
            schedule.history_runs,
            schedule.suspended
        ),
        (Concurrency::Allow, Some(4), true)
    );
}

#[test]
fn a_cron_job_with_limits_per_index_has_no_default_backoff_limit() {
    let mut cluster = Cluster::new();
    let job = job(json!({
        "completionMode": "Indexed", "completions": 9, "backoffLimitPerIndex": 1, "ttlSecondsAfterFinished": 5,
    }));
    let spec = json!({"schedule": "@daily", "jobTemplate": {"spec": job}});
    cluster.create(Kind::CronJob, object("nightly", json!({"spec": spec})));
    let spec = cluster.spec("nightly");
    assert_eq!(
        spec.workload().unwrap().job.unwrap().backoff_limit,
        u64::MAX
    );
    assert_eq!(spec.job_policy().time_to_live, Some(Nanos::from_secs(5)));
}

#[test]
fn parallelism_without_completions_is_a_work_queue() {
    let mut cluster = Cluster::new();
    let spec = job(json!({"parallelism": 3}));
    let lowered = cluster.create(Kind::Job, object("work", json!({"spec": spec})));
    assert!(lowered.warnings.is_empty() && cluster.spec("work").job_policy().work_queue);
}
