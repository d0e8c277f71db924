//! The settings of Jobs and CronJobs, and the expiry of finished Jobs.

use serde_json::Value;
use swarmr_spec::extension::{PodField, Variable, VariableValue};
use swarmr_spec::kubernetes::{JobLimits, WorkloadKind};
use swarmr_spec::schedule::Concurrency;
use swarmr_spec::service::ReplicatedJob;
use swarmr_spec::{Mode, Nanos, Schedule, ServiceSpec, Timestamp};
use swarmr_state::{Document, DocumentKey, State};

use super::{Subject, service_of};
use crate::json::{seconds, text};

const DEFAULT_BACKOFF_LIMIT: u64 = 6;
/// How late a CronJob without a starting deadline may start a Job.
const MISSED_WINDOW: Nanos = Nanos::from_secs(24 * 60 * 60);
const INDEX_VARIABLE: &str = "JOB_COMPLETION_INDEX";
const INDEX_LABEL: &str = "batch.kubernetes.io/job-completion-index";

pub(super) fn apply(subject: &Subject<'_>, spec: &mut ServiceSpec) {
    let is_scheduled = subject.kind == WorkloadKind::CronJob;
    // The Job in a CronJob's template has no defaults filled in.
    let job = if is_scheduled {
        &subject.spec()["jobTemplate"]["spec"]
    } else {
        subject.spec()
    };
    let parallelism = job["parallelism"].as_u64().unwrap_or(1);
    spec.mode = Mode::ReplicatedJob(ReplicatedJob {
        max_concurrent: Some(parallelism),
        total_completions: Some(job["completions"].as_u64().unwrap_or(parallelism.max(1))),
    });
    let indexed = job["completionMode"] == "Indexed";
    let extension = spec.swarmr.get_or_insert_default();
    extension.schedule = is_scheduled.then(|| schedule(subject.spec()));
    if let Some(workload) = &mut extension.kubernetes {
        workload.job = Some(JobLimits {
            backoff_limit: job["backoffLimit"]
                .as_u64()
                .unwrap_or(DEFAULT_BACKOFF_LIMIT),
            deadline: seconds(&job["activeDeadlineSeconds"]),
            indexed,
        });
    }
    let index = Variable {
        name: INDEX_VARIABLE.to_owned(),
        value: VariableValue::Field(PodField::Label(INDEX_LABEL.to_owned())),
    };
    let others = extension.containers.iter_mut().map(|it| &mut it.options);
    for options in extension.container.as_deref_mut().into_iter().chain(others) {
        // It comes first, so that a container's own variable of that name wins.
        match (indexed, options.variables.first() == Some(&index)) {
            (true, false) => options.variables.insert(0, index.clone()),
            (false, true) => drop(options.variables.remove(0)),
            _ => {}
        }
    }
}

fn schedule(cron_job: &Value) -> Schedule {
    let limits = ["successfulJobsHistoryLimit", "failedJobsHistoryLimit"];
    let history: u64 = limits.iter().filter_map(|it| cron_job[it].as_u64()).sum();
    Schedule {
        cron: text(&cron_job["schedule"]).replace('?', "*"),
        time_zone: text(&cron_job["timeZone"]).to_owned(),
        concurrency: match text(&cron_job["concurrencyPolicy"]) {
            "Forbid" => Concurrency::Forbid,
            "Replace" => Concurrency::Replace,
            _ => Concurrency::Allow,
        },
        missed_window: Some(seconds(&cron_job["startingDeadlineSeconds"]).unwrap_or(MISSED_WINDOW)),
        history_runs: Some(history.clamp(1, Schedule::MOST_HISTORY_RUNS)),
        suspended: cron_job["suspend"] == true,
        ..Schedule::default()
    }
}

/// Returns the Jobs that finished more than `ttlSecondsAfterFinished` ago.
pub fn expired_jobs(state: &State, now: Timestamp) -> Vec<DocumentKey> {
    let expiry = |document: &Document| {
        let run = service_of(state, document)?
            .job
            .as_ref()?
            .runs()
            .next_back()?;
        let ended_at = run.end.as_ref()?.at;
        Some(ended_at + seconds(&document.json()["spec"]["ttlSecondsAfterFinished"])?)
    };
    let jobs = state.documents(WorkloadKind::Job.resource(), None);
    jobs.filter(|it| !it.content.deleting && expiry(it).is_some_and(|at| at <= now))
        .map(|it| it.key.clone())
        .collect()
}
