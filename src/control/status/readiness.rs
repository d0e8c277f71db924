//! Status findings about tasks that are placed but do not serve: failing probes, containers that keep
//! restarting in place, and secrets or configs that do not exist.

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
    keeps_failing(container)
        && match container.phase {
            ContainerPhase::Waiting => true,
            ContainerPhase::Running => container.started_at.is_some_and(|at| now - at < RECOVERY),
            ContainerPhase::Exited => false,
        }
}
