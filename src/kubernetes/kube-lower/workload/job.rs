//! The settings of Jobs and CronJobs, the deletion of a CronJob's Jobs, and the expiry of finished
//! Jobs.

use serde_json::Value;
use swarmr_kube_model::Status;
use swarmr_kube_model::k8s::{self, checked};
use swarmr_spec::extension::{PodField, Variable, VariableValue};
use swarmr_spec::job_policy::{
    ExitCodeMatch, IndexRange, JobPolicy, PodFailureAction, PodFailureRule, SuccessRule,
};
use swarmr_spec::kubernetes::{JobLimits, WorkloadKind};
use swarmr_spec::schedule::Concurrency;
use swarmr_spec::service::ReplicatedJob;
use swarmr_spec::{Mode, Nanos, Schedule, ServiceSpec, Timestamp};
use swarmr_state::command::ServiceAction;
use swarmr_state::objects::job::Removal;
use swarmr_state::{Document, DocumentKey, Op, State, run_job_uid};

use super::{Subject, service_of, swarm};
use crate::json::seconds;
use crate::lowering::Lowering;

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
    let policy = policy(job, is_scheduled);
    let default_limit = policy
        .backoff_limit_per_index
        .map_or(DEFAULT_BACKOFF_LIMIT, |_| u64::MAX);
    let extension = spec.swarmr.get_or_insert_default();
    extension.schedule = is_scheduled.then(|| schedule(cron_job));
    if let Some(workload) = &mut extension.kubernetes {
        workload.job = Some(JobLimits {
            backoff_limit: checked::<u64>(job.backoff_limit()).unwrap_or(default_limit),
            deadline: seconds(job.active_deadline_seconds()),
            indexed,
        });
        workload.job_policy = (policy != JobPolicy::default()).then(|| policy.into());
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

fn policy(job: k8s::JobSpec<'_>, is_scheduled: bool) -> JobPolicy {
    JobPolicy {
        failure_rules: job.pod_failure_policy().rules().map(failure_rule).collect(),
        backoff_limit_per_index: checked(job.backoff_limit_per_index()),
        max_failed_indexes: checked(job.max_failed_indexes()),
        success_rules: job.success_policy().rules().map(success_rule).collect(),
        work_queue: job.parallelism().is_some() && job.completions().is_none(),
        // A Job of its own is a document, which the maintenance deletes.
        time_to_live: seconds(job.ttl_seconds_after_finished()).filter(|_| is_scheduled),
    }
}

fn failure_rule(rule: k8s::PodFailurePolicyRule<'_>) -> PodFailureRule {
    PodFailureRule {
        action: match rule.action() {
            "FailJob" => PodFailureAction::FailJob,
            "FailIndex" => PodFailureAction::FailIndex,
            "Ignore" => PodFailureAction::Ignore,
            _ => PodFailureAction::Count,
        },
        on_exit_codes: rule.on_exit_codes().if_set().map(|it| ExitCodeMatch {
            container: it.container_name().map(str::to_owned),
            codes: it.values().flatten().collect(),
            negated: it.operator() == "NotIn",
        }),
        on_disruption: rule.on_pod_conditions().any(is_disruption),
    }
}

/// Returns whether a pattern names the one pod condition that failure rules can match.
pub(crate) fn is_disruption(pattern: k8s::PodFailurePolicyOnPodConditionsPattern<'_>) -> bool {
    pattern.type_() == "DisruptionTarget" && pattern.status() == "True"
}

fn success_rule(rule: k8s::SuccessPolicyRule<'_>) -> SuccessRule {
    let range = |text: &str| {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        Some(IndexRange {
            first: first.parse().ok()?,
            last: last.parse().ok()?,
        })
    };
    let texts = rule.succeeded_indexes().unwrap_or_default().split(',');
    let indexes = Vec::from_iter(texts.filter_map(range));
    // A rule whose list is empty can never be met.
    if indexes.is_empty() && rule.succeeded_indexes().is_some() {
        return SuccessRule {
            indexes,
            count: u64::MAX,
        };
    }
    let all = indexes
        .iter()
        .map(|it| it.last.saturating_sub(it.first) + 1);
    let count = checked(rule.succeeded_count()).unwrap_or_else(|| all.sum());
    SuccessRule { indexes, count }
}

/// Lowers the deletion of a Job that has no document: a run of a CronJob, or a Swarm job.
pub(crate) fn remove_run(lowering: &mut Lowering<'_>, view: &Value) -> Result<(), Status> {
    let state = lowering.state;
    let metadata = k8s::metadata(view);
    let steer = metadata.owner_references().find_map(|owner| {
        let service = service_of(state, state.document_by_uid(owner.uid())?)?;
        let workload = service.spec.workload()?;
        let mut runs = service.job.as_ref()?.runs().map(|it| it.number);
        let run = runs.find(|it| run_job_uid(workload, *it) == metadata.uid())?;
        let removal = Removal::Background;
        Some(Op::SteerService {
            id: service.id,
            steer: ServiceAction::RemoveRun { run, removal },
        })
    });
    let steer = steer.ok_or_else(|| swarm::not_removable(lowering, view))?;
    lowering.emit(steer);
    Ok(())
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

/// Returns the finished Jobs with a `ttlSecondsAfterFinished`, each with the time when that ends.
pub fn job_expiries(state: &State) -> Vec<(DocumentKey, Timestamp)> {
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
    let jobs = state.documents_naming(
        WorkloadKind::Job.resource(),
        None,
        "ttlSecondsAfterFinished",
    );
    jobs.into_iter()
        .filter(|job| !job.content.deleting)
        .filter_map(|job| Some((job.key.clone(), expiry(job)?)))
        .collect()
}
