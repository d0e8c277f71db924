//! The status of Jobs and CronJobs, and the Jobs that represent a CronJob's runs.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, complete};
use swarmr_spec::Timestamp;
use swarmr_spec::job_policy::IndexRange;
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_state::objects::job::{Cause, End, Outcome, Removal, Run};
use swarmr_state::objects::job_tally::Tally;
use swarmr_state::{Service, State, Task, run_job_name, run_job_uid};

use super::replicas::{is_active, is_ready};
use super::service_of;
use crate::json::{self, compact, computed, condition, controlled_by, stamp};
use crate::pod::template::pod_template;

pub(super) fn newest_run(service: &Service) -> Option<(&Service, &Run)> {
    Some((service, service.job.as_ref()?.runs().next_back()?))
}

fn tasks_of<'a>(
    state: &'a State,
    service: &Service,
    run: &Run,
) -> impl Iterator<Item = &'a Task> + use<'a> {
    let number = run.number;
    let tasks = state.tasks_of(service.id).map(Arc::as_ref);
    tasks.filter(move |it| it.slot.run() == Some(number))
}

/// Returns the runs that appear as Jobs, and so keep their finished pods.
pub(crate) fn shown_runs<'a>(state: &State, service: &'a Service) -> Vec<&'a Run> {
    let (Some(job), Some(workload)) = (&service.job, service.spec.workload()) else {
        return Vec::from_iter(newest_run(service).map(|it| it.1));
    };
    if workload.kind != WorkloadKind::CronJob {
        return Vec::from_iter(job.runs().next_back());
    }
    let document = state.document_by_uid(&workload.uid);
    let cron_job = document.map(|it| it.json()).unwrap_or_default();
    let spec = k8s::CronJob::new(&cron_job).spec();
    let mut successes_left = json::number(spec.successful_jobs_history_limit());
    let mut failures_left = json::number(spec.failed_jobs_history_limit());
    let newest_first = job.runs().rev().filter(|run| {
        if let Some(removal) = run.removal {
            let mut tasks = tasks_of(state, service, run);
            return removal == Removal::Foreground && tasks.any(|it| !it.has_ended());
        }
        let left = match run.end.as_ref().map(|it| it.outcome) {
            None => return true,
            Some(Outcome::Replaced) => return false,
            Some(Outcome::Completed) => &mut successes_left,
            Some(Outcome::Failed) => &mut failures_left,
        };
        std::mem::replace(left, left.saturating_sub(1)) > 0
    });
    newest_first.collect()
}

/// Returns the Job that represents a run of a CronJob.
pub(super) fn of_cron_job(state: &State, key: (&str, &str)) -> Option<Value> {
    let (owner, _) = key.1.rsplit_once('-')?;
    let document = json::document(state, Kind::CronJob, key.0, owner)?;
    let service = service_of(state, document)?;
    let workload = service.spec.workload()?;
    let mut runs = shown_runs(state, service).into_iter();
    let run = runs.find(|run| run_job_name(workload, run.number) == key.1)?;
    let uid = run_job_uid(workload, run.number);

    let mut object = computed(Kind::Job, key.0, key.1, &uid, run.started_at);
    let mut template = k8s::CronJob::edit(&mut document.json())
        .spec()
        .job_template()
        .take();
    let mut template = k8s::JobTemplateSpec::edit(&mut template);
    let mut job = k8s::Job::edit(&mut object);
    let mut spec = job.spec();
    spec.set(template.spec().take());
    if let Some(native) = service.spec_at(run.spec_version) {
        spec.template().set(pod_template(native, key.0));
    }
    for (label, value) in [("controller-uid", uid.as_str()), ("job-name", key.1)] {
        for label in [label, &format!("batch.kubernetes.io/{label}")] {
            spec.template().metadata().labels().insert(label, value);
        }
    }
    spec.selector()
        .set(json!({"matchLabels": {"batch.kubernetes.io/controller-uid": uid}}));
    let mut metadata = job.metadata();
    metadata.generation().set(1);
    metadata
        .owner_references()
        .set(controlled_by(Kind::CronJob, owner, &workload.uid));
    metadata
        .labels()
        .set_unless_empty(template.metadata().labels().take());
    metadata
        .annotations()
        .set_unless_empty(template.metadata().annotations().take());
    if let Cause::Due(at) = run.cause {
        metadata
            .annotations()
            .insert("batch.kubernetes.io/cronjob-scheduled-timestamp", stamp(at));
    }
    if let Some(end) = run.removal.and(run.end.as_ref()) {
        metadata.deletion_timestamp().set(stamp(end.at));
        metadata.deletion_grace_period_seconds().set(0);
        metadata.finalizers().set(json!(["foregroundDeletion"]));
    }
    complete(Kind::Job.resource(), &mut object, None);
    if !k8s::metadata(&object).labels().is_set() {
        let labels = k8s::Job::new(&object).spec().template().metadata().labels();
        let labels = labels.json().clone();
        k8s::Job::edit(&mut object).metadata().labels().set(labels);
    }
    let status = status(state, k8s::Job::new(&object), Some((service, run)));
    k8s::Job::edit(&mut object).status().set(status);
    json::set_version(
        &mut object,
        document.meta.version.max(state.service_changed(service.id)),
    );
    Some(object)
}

pub(super) fn status(state: &State, job: k8s::Job<'_>, run: Option<(&Service, &Run)>) -> Value {
    let [mut active, mut ready, mut terminating] = [0_u64; 3];
    let mut is_stopping = false;
    for task in run
        .into_iter()
        .flat_map(|(service, run)| tasks_of(state, service, run))
    {
        let is_terminating = !task.is_wanted() && !task.has_ended();
        active += u64::from(is_active(task));
        ready += u64::from(is_ready(state, task));
        terminating += u64::from(is_terminating);
        is_stopping |= is_terminating && state.is_on_live_node(task);
    }
    let tally = run.map_or_else(Tally::default, |(service, run)| {
        let spec = service.spec_at(run.spec_version).unwrap_or(&service.spec);
        Tally::of(state, spec, run, tasks_of(state, service, run))
    });
    let end = run.and_then(|it| it.1.end.as_ref());
    let end = end.filter(|it| it.outcome != Outcome::Replaced);
    let is_suspended = job.spec().suspend() == Some(true) && end.is_none();
    let resumed_at =
        run.and_then(|(service, run)| service.started_at.filter(|at| *at > run.started_at));
    let mut conditions = Vec::new();
    if is_suspended {
        let since = run.map_or_else(
            || job.metadata().creation_timestamp().unwrap_or_default(),
            |it| it.0.meta.updated_at,
        );
        let why = ("JobSuspended", "Job suspended");
        conditions.push(job_condition("Suspended", since, why));
    } else if let Some(at) = resumed_at.filter(|at| end.is_none_or(|end| *at <= end.at)) {
        let mut resumed = job_condition("Suspended", at, ("JobResumed", "Job resumed"));
        k8s::JobCondition::edit(&mut resumed).status().set("False");
        conditions.push(resumed);
    }
    if let Some(end) = end {
        let [interim, terminal] = final_conditions(end);
        conditions.push(interim);
        // A client that sees the terminal condition may rely on the pods having stopped.
        conditions.extend((!is_stopping).then_some(terminal));
    }
    let started_at = run
        .filter(|_| !is_suspended)
        .map(|it| resumed_at.unwrap_or(it.1.started_at));
    let success = end.filter(|it| it.outcome == Outcome::Completed && !is_stopping);
    let is_indexed = job.spec().completion_mode() == Some("Indexed");
    let status = json!({
        "conditions": conditions,
        "startTime": started_at.map(stamp),
        "completionTime": success.map(|it| stamp(it.at)),
        "active": active,
        "ready": ready,
        "terminating": terminating,
        "succeeded": end.map_or(0, |it| it.completed).max(tally.completed.len() as u64),
        "failed": end.map_or(0, |it| it.failed).max(tally.failed),
        "completedIndexes": is_indexed.then(|| indexes(end.map(|it| &*it.completed_indexes), &tally.completed)),
        "uncountedTerminatedPods": {},
    });
    let mut status = compact(status, &["ready", "terminating", "uncountedTerminatedPods"]);
    if job.spec().backoff_limit_per_index().is_some() {
        let failed = indexes(end.map(|it| &*it.failed_indexes), &tally.failed_indexes);
        k8s::JobStatus::edit(&mut status)
            .failed_indexes()
            .set(failed);
    }
    status
}

fn job_condition(kind: &str, since: Timestamp, why: (&str, &str)) -> Value {
    let mut condition = condition(kind, "True", since, why);
    k8s::JobCondition::edit(&mut condition)
        .last_probe_time()
        .set(stamp(since));
    condition
}

/// Returns the condition that announces the end of a Job, and the one that follows it.
fn final_conditions(end: &End) -> [Value; 2] {
    let is_success = end.outcome == Outcome::Completed;
    let why = match end.err.split_once(": ") {
        Some(
            why @ (
                "PodFailurePolicy" | "MaxFailedIndexesExceeded" | "FailedIndexes" | "SuccessPolicy",
                _,
            ),
        ) => why,
        Some((reason @ "DeadlineExceeded", _)) => {
            (reason, "Job was active longer than specified deadline")
        }
        _ if is_success => (
            "CompletionsReached",
            "Reached expected number of succeeded pods",
        ),
        _ => (
            "BackoffLimitExceeded",
            "Job has reached the specified backoff limit",
        ),
    };
    let kinds = if is_success {
        ["SuccessCriteriaMet", "Complete"]
    } else {
        ["FailureTarget", "Failed"]
    };
    kinds.map(|kind| job_condition(kind, end.at, why))
}

/// Formats the indexes that the end of a run has recorded, or else those that its tasks show, as in
/// `1,3-5,7,8`: three or more in a row become a range.
fn indexes(recorded: Option<&[IndexRange]>, counted: &BTreeSet<u64>) -> String {
    let counted = IndexRange::covering(counted.iter().copied());
    let ranges = recorded.filter(|it| !it.is_empty()).unwrap_or(&counted);
    let texts = ranges
        .iter()
        .map(|IndexRange { first, last }| match last - first {
            0 => first.to_string(),
            1 => format!("{first},{last}"),
            _ => format!("{first}-{last}"),
        });
    Vec::from_iter(texts).join(",")
}

pub(super) fn cron_job_status(service: Option<&Service>, namespace: &str) -> Value {
    let Some((job, workload)) = service.and_then(|it| it.job.as_ref().zip(it.spec.workload()))
    else {
        return json!({});
    };
    let active = job.live_runs().map(|run| {
        json!({
            "apiVersion": "batch/v1",
            "kind": "Job",
            "namespace": namespace,
            "name": run_job_name(workload, run.number),
            "uid": run_job_uid(workload, run.number),
        })
    });
    let scheduled = job.runs().filter_map(|run| match run.cause {
        Cause::Due(at) => Some(at),
        _ => None,
    });
    let ends = job.runs().filter_map(|run| run.end.as_ref());
    let successes = ends.filter(|it| it.outcome == Outcome::Completed);
    let status = json!({
        "active": Value::from_iter(active),
        "lastScheduleTime": scheduled.max().map(stamp),
        "lastSuccessfulTime": successes.map(|it| it.at).max().map(stamp),
    });
    compact(status, &[])
}

#[cfg(test)]
mod tests {
    use super::indexes;

    #[test]
    fn completed_indexes_are_compressed() {
        assert_eq!(indexes(None, &[1, 3, 4, 5, 7, 8].into()), "1,3-5,7,8");
        assert_eq!(indexes(None, &[].into()), "");
    }
}
