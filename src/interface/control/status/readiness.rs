//! Status findings about tasks that are placed but do not serve: failing probes, containers that keep
//! crashing, and secrets or configs that do not exist.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::status::StatusReport;
use swarmr_api_types::task_detail::keeps_failing;
use swarmr_spec::file::FileKind;
use swarmr_spec::{Nanos, ServiceSpec, Timestamp};
use swarmr_state::objects::task::{ContainerPhase, ContainerReport, DesiredState, TaskState};
use swarmr_state::{DocumentKey, Service, State, Task};

use super::MAX_PROBLEMS;
use super::alerts::{CRASH_LOOP, Kind, REFERENCE_MISSING, TASKS_NOT_READY};

/// How long a task may take to become ready before that is reported.
const SLOW_START: Nanos = Nanos::from_secs(60);
/// How long a restarted container must run before its crash loop counts as over. Otherwise every
/// attempt would reset the alert's delay.
const RECOVERY: Nanos = Nanos::from_secs(10);
/// The number of consecutive crashes from which a task is distrusted although it runs.
const REPEATED_CRASHES: u32 = 3;
/// A crash after a longer run is an isolated one.
const LONGEST_LOOP: Nanos = Nanos::from_secs(120);

/// Returns the secrets and configs that a spec requires by name but that do not exist, each as
/// `secret NAME` or `config NAME`, or as `Secret NAME` or `ConfigMap NAME` if Kubernetes owns them.
pub fn missing_references(state: &State, spec: &ServiceSpec) -> BTreeSet<String> {
    let required = spec.value_refs().filter(|it| !it.optional);
    let namespace = state.namespace_of(&spec.name);
    let missing = required.filter_map(|it| {
        let (kind, resource) = match (it.kubernetes, it.kind) {
            (false, kind) => (kind.word(), None),
            (true, FileKind::Secret) => ("Secret", Some("secrets")),
            (true, FileKind::Config) => ("ConfigMap", Some("configmaps")),
        };
        let exists = match resource {
            Some(resource) => {
                let key = DocumentKey::new(resource, namespace, &it.name);
                state.document(&key).is_some()
            }
            None => state.file_named(it.kind, &it.name).is_some(),
        };
        (!exists).then(|| format!("{kind} {}", it.name))
    });
    missing.collect()
}

pub(super) fn describe(state: &State, service: &Service, report: &mut StatusReport) {
    let name = service.name();
    let live = || {
        let tasks = state.tasks_of(service.id);
        tasks.filter(|task| task.desired == DesiredState::Running && !task.has_ended())
    };
    let missing = missing_references(state, &service.spec);
    let has_missing_references = !missing.is_empty() && live().next().is_some();
    if has_missing_references {
        let what = format!(
            "new tasks of {name} cannot start without {}",
            Vec::from_iter(missing).join(", ")
        );
        let next = match service.spec.workload() {
            Some(_) => "create what is missing with kubectl",
            None => "create what is missing with swarmr secret create or swarmr config create",
        };
        report.problem(REFERENCE_MISSING, (name, None), what, next.to_owned());
    }
    if service.job.is_none()
        && let Some(crashed) = live().find_map(|task| recurring_crash(state, task, report.at))
    {
        report.problem(
            CRASH_LOOP,
            (name, None),
            format!(
                "{name} is in a crash loop, last exit: {}",
                crashed.status.err
            ),
            format!("swarmr service logs {name} shows the output"),
        );
    }
    let mut findings: BTreeMap<String, (&Kind, u64)> = BTreeMap::new();
    for task in live().filter(|task| task.detail().is_some()) {
        // The last report of a node that is down says nothing about the present.
        let is_explained = has_missing_references && task.status.state < TaskState::Running;
        if state.is_on_live_node(task)
            && !is_explained
            && let Some((kind, reason)) = finding(task, report.at)
        {
            findings.entry(reason).or_insert((kind, 0)).1 += 1;
        }
    }
    for (reason, (kind, count)) in findings.into_iter().take(MAX_PROBLEMS) {
        let tasks = match count {
            1 => format!("1 task of {name} is"),
            _ => format!("{count} tasks of {name} are"),
        };
        let next = if kind == CRASH_LOOP {
            format!("swarmr service logs --all-containers --previous {name} shows the last output")
        } else {
            format!("swarmr service ps {name} shows the affected tasks")
        };
        report.problem(kind, (name, None), format!("{tasks} {reason}"), next);
    }
}

/// Returns the last of a task's predecessors if they kept crashing, and it has yet to outlast them.
fn recurring_crash<'a>(state: &'a State, task: &Task, now: Timestamp) -> Option<&'a Task> {
    let crashes = task
        .restarts
        .streak
        .saturating_sub(task.restarts.rejections);
    // A task that waits is reported with its reason.
    if crashes < u64::from(REPEATED_CRASHES) || task.waiting.is_some() {
        return None;
    }
    let mut failed: Vec<&Task> = state
        .tasks_of(task.service)
        .map(|other| &**other)
        .filter(|other| other.slot == task.slot && other.status.state == TaskState::Failed)
        .collect();
    failed.sort_by_key(|other| other.meta.created_at);
    let started_at = task.running_since.unwrap_or(now);
    // The first crash of a streak ended a run that may have been sound.
    let repeats = usize::try_from(crashes - 1).unwrap_or(usize::MAX);
    let is_suspect = failed
        .iter()
        .rev()
        .take(repeats)
        .filter_map(|other| Some(other.status.applied_at - other.running_since?))
        .any(|run| may_crash_again(now - started_at, run));
    failed.pop().filter(|_| is_suspect)
}

/// Runs vary in length, so only twice the length of a failed one shows a recovery.
fn may_crash_again(uptime: Nanos, failed_run: Nanos) -> bool {
    failed_run <= LONGEST_LOOP && uptime.0 / 2 < failed_run.0
}

fn finding(task: &Task, now: Timestamp) -> Option<(&'static Kind, String)> {
    let detail = task.detail()?;
    if let Some(container) = detail.containers.iter().find(|it| is_crashing(it, now)) {
        let exit = container.previous.as_ref().map(|it| it.exit_code);
        let exit = container.exit_code.or(exit);
        let exit = exit.map_or_else(String::new, |code| format!(" with code {code}"));
        let reason = format!("in a crash loop: container {} exited{exit}", container.name);
        return Some((CRASH_LOOP, reason));
    }
    let is_due =
        task.status.state == TaskState::Running || now - task.status.applied_at > SLOW_START;
    let reason = match detail.reason.as_str() {
        "" => "not ready".to_owned(),
        reason => format!("not ready: {reason}"),
    };
    (!detail.ready && is_due).then_some((TASKS_NOT_READY, reason))
}

fn is_crashing(container: &ContainerReport, now: Timestamp) -> bool {
    let failed_run = container
        .previous
        .as_ref()
        .filter(|_| container.restarts >= REPEATED_CRASHES)
        .and_then(|previous| Some(previous.finished_at - previous.started_at?));
    keeps_failing(container)
        && match container.phase {
            ContainerPhase::Waiting => true,
            ContainerPhase::Running => container.started_at.is_some_and(|at| {
                now - at < RECOVERY || failed_run.is_some_and(|run| may_crash_again(now - at, run))
            }),
            ContainerPhase::Exited => false,
        }
}
