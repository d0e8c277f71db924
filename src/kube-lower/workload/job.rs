//! The settings of Jobs and CronJobs, and the expiry of finished Jobs.

use swarmr_kube_model::k8s::{self, checked};
use swarmr_spec::extension::{PodField, Variable, VariableValue};
use swarmr_spec::kubernetes::{JobLimits, WorkloadKind};
use swarmr_spec::schedule::Concurrency;
use swarmr_spec::service::ReplicatedJob;
use swarmr_spec::{Mode, Nanos, Schedule, ServiceSpec, Timestamp};
use swarmr_state::{Document, DocumentKey, State};

use super::{Subject, service_of};
use crate::json::seconds;

const DEFAULT_BACKOFF_LIMIT: u64 = 6;
/// How late a CronJob without a starting deadline may start a Job.
const MISSED_WINDOW: Nanos = Nanos::from_secs(24 * 60 * 60);
const INDEX_VARIABLE: &str = "JOB_COMPLETION_INDEX";
const INDEX_LABEL: &str = "batch.kubernetes.io/job-completion-index";

pub(super) fn apply(subject: &Subject<'_>, spec: &mut ServiceSpec) {
    let is_scheduled = subject.kind == WorkloadKind::CronJob;
    let cron_job = k8s::CronJob::new(subject.object).spec();
    // The Job in a CronJob's template has no defaults filled in.
    let job = if is_scheduled {
        cron_job.job_template().spec()
    } else {
        k8s::Job::new(subject.object).spec()
    };
    let parallelism = checked::<u64>(job.parallelism()).unwrap_or(1);
    spec.mode = Mode::ReplicatedJob(ReplicatedJob {
        max_concurrent: Some(parallelism),
        total_completions: Some(checked::<u64>(job.completions()).unwrap_or(parallelism.max(1))),
    });
    let indexed = job.completion_mode() == Some("Indexed");
    let extension = spec.swarmr.get_or_insert_default();
    extension.schedule = is_scheduled.then(|| schedule(cron_job));
    if let Some(workload) = &mut extension.kubernetes {
        workload.job = Some(JobLimits {
            backoff_limit: checked::<u64>(job.backoff_limit()).unwrap_or(DEFAULT_BACKOFF_LIMIT),
            deadline: seconds(job.active_deadline_seconds()),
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

fn schedule(cron_job: k8s::CronJobSpec<'_>) -> Schedule {
    let limits = [
        cron_job.successful_jobs_history_limit(),
        cron_job.failed_jobs_history_limit(),
    ];
    let history: u64 = limits.into_iter().filter_map(checked::<u64>).sum();
    Schedule {
        cron: cron_job.schedule().replace('?', "*"),
        time_zone: cron_job.time_zone().unwrap_or_default().to_owned(),
        concurrency: match cron_job.concurrency_policy() {
            "Forbid" => Concurrency::Forbid,
            "Replace" => Concurrency::Replace,
            _ => Concurrency::Allow,
        },
        missed_window: Some(seconds(cron_job.starting_deadline_seconds()).unwrap_or(MISSED_WINDOW)),
        history_runs: Some(history.clamp(1, Schedule::MOST_HISTORY_RUNS)),
        suspended: cron_job.suspend() == Some(true),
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
        Some(
            ended_at
                + seconds(
                    k8s::Job::new(&document.json())
                        .spec()
                        .ttl_seconds_after_finished(),
                )?,
        )
    };
    let jobs = state.documents(WorkloadKind::Job.resource(), None);
    jobs.filter(|it| !it.content.deleting && expiry(it).is_some_and(|at| at <= now))
        .map(|it| it.key.clone())
        .collect()
}
