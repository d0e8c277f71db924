//! What `apply` guesses about services and tasks up to format level 5: which services run once, and which
//! tasks have failed to start.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::container::Mount;
use swarmr_spec::{Nanos, ServiceId, ServiceSpec, Timestamp};

use crate::objects::migration::can_complete;
use crate::objects::release::{ReleaseStatus, ReleasedService};
use crate::objects::task::{DesiredState, TaskState};
use crate::{Feature, Service, State, Task};

/// A task that fails within this time after its start counts as not having started.
const START_FAILURE_WINDOW: Nanos = Nanos::from_secs(5);

/// A longer run shows that a service is a worker, even if it has ended with 0.
const LONGEST_ONE_SHOT: Nanos = Nanos::from_secs(600);

/// Words in the names of volumes and directories with generated files.
const ASSET_NAMES: [&str; 6] = ["assets", "dist", "html", "public", "static", "staticfiles"];

struct EndedRun<'a> {
    task: &'a Task,
    spec: &'a ServiceSpec,
    length: Nanos,
}

impl EndedRun<'_> {
    fn was_stopped(&self) -> bool {
        self.task.running_since.is_some() && !self.task.ended_by_itself()
    }
}

/// Returns whether a rollback to `spec` must not run it: it runs once, and may change data in ways that
/// cannot be repeated.
pub(in crate::apply) fn is_skipped_by_rollback(
    state: &State,
    service: &Service,
    spec: &ServiceSpec,
) -> bool {
    let stack = spec.stack().into_iter();
    let members = stack.flat_map(|stack| state.stack_services(stack));
    let specs = Vec::from_iter(members.map(|member| &*member.spec));
    (state.runs_once(service) || has_completed(state, spec))
        && !generates_files(spec, specs.iter().copied())
}

/// Returns whether a migration runs, or a possible one-shot of an unfinished release. If it were stopped,
/// it would begin again on the data that it has half written.
pub(in crate::apply) fn is_running_once(state: &State, service: &Service) -> bool {
    let spec = &service.spec;
    let release = spec.stack().and_then(|stack| state.active_release(stack));
    let has_started = |task: &Arc<Task>| task.desired == DesiredState::Running && !task.has_ended();
    let is_undeclared = state.supports(Feature::AtomicReleases)
        && release.is_some_and(|release| release.progress.changed.contains(&service.id))
        && may_run_once(spec)
        && !has_run_as_worker(state, service, spec)
        && state.tasks_of(service.id).any(has_started);
    is_undeclared || !state.running_migrations(service).is_empty()
}

/// Returns the services of a stack that have proved to be one-shots in a release that began at `since`.
pub(in crate::apply) fn completed_one_shots(
    state: &State,
    stack: &str,
    since: Timestamp,
) -> BTreeSet<ServiceId> {
    let is_one_shot = |service: &&Arc<Service>| {
        let tasks = state.newest_tasks(service.id);
        // An older task may be that of a worker which someone has stopped.
        let has_run = |task: &&Task| {
            task.status.state == TaskState::Complete && task.meta.created_at >= since
        };
        has_completed(state, &service.spec)
            || (may_run_once(&service.spec) && !tasks.is_empty() && tasks.values().all(has_run))
    };
    let completed = state.stack_services(stack).filter(is_one_shot);
    completed.map(|service| service.id).collect()
}

/// Returns why a task has failed to start, if it has.
pub(in crate::apply) fn start_failure(task: &Task, now: Timestamp) -> Option<&str> {
    if task
        .running_since
        .is_some_and(|since| now - since > START_FAILURE_WINDOW)
    {
        return None;
    }
    if matches!(task.status.state, TaskState::Failed | TaskState::Rejected) {
        return Some(&task.status.err);
    }
    // The containers of a pod are retried in place, so its task does not fail.
    let containers = &task.detail().filter(|detail| !detail.ready)?.containers;
    let failed = containers
        .iter()
        .find(|it| it.restarts > 0 || it.code.contains("Err") || it.code.ends_with("BackOff"))?;
    Some(&failed.reason)
}

/// Returns whether `spec` has proved to be a one-shot in a release, although nothing declares that.
/// Another image proves nothing, because a broken worker may exit with 0 too.
fn has_completed(state: &State, spec: &ServiceSpec) -> bool {
    // A later release may have pruned the service.
    let service = state.service_named(&spec.name);
    may_run_once(spec)
        && successful_releases_of(state, spec).any(|it| it.has_completed)
        && !service.is_some_and(|service| has_run_as_worker(state, service, spec))
}

/// Returns whether the command of `spec` has run for long, or until it was replaced.
fn has_run_as_worker(state: &State, service: &Service, spec: &ServiceSpec) -> bool {
    ended_runs(state, service, spec).any(|run| {
        run.length > LONGEST_ONE_SHOT || (run.was_stopped() && was_live(state, run.spec))
    })
}

/// A failed or superseded release stops a one-shot too, so its tasks show nothing.
fn was_live(state: &State, spec: &ServiceSpec) -> bool {
    !can_complete(spec) || successful_releases_of(state, spec).next().is_some()
}

/// Returns a service's entries in the successful releases that ran the same program as `spec`.
fn successful_releases_of<'a>(
    state: &'a State,
    spec: &'a ServiceSpec,
) -> impl Iterator<Item = &'a ReleasedService> {
    let history = spec.stack().and_then(|stack| state.stack_history(stack));
    let releases = history.into_iter().flat_map(|history| &history.releases);
    let program = |spec: &'a ServiceSpec| {
        let container = &spec.task_template.container_spec;
        (
            &spec.name,
            &container.image,
            &container.command,
            &container.args,
            &container.env,
        )
    };
    releases
        .filter(|release| {
            let outcome = release.outcome.as_ref();
            outcome.is_some_and(|outcome| outcome.status == ReleaseStatus::Succeeded)
        })
        .flat_map(|release| &release.services)
        .filter(move |released| program(&released.spec) == program(spec))
}

/// Returns a service's ended tasks that had the command of `spec`.
fn ended_runs<'a>(
    state: &'a State,
    service: &'a Service,
    spec: &'a ServiceSpec,
) -> impl Iterator<Item = EndedRun<'a>> {
    let wanted = &spec.task_template.container_spec;
    state.tasks_of(service.id).filter_map(move |task| {
        let spec = service.spec_at(task.spec_version)?;
        let own = &spec.task_template.container_spec;
        let ended_at = task.status.applied_at;
        let length = ended_at - task.running_since.unwrap_or(ended_at);
        let is_same = own.command == wanted.command && own.args == wanted.args;
        (is_same && task.has_ended()).then_some(EndedRun { task, spec, length })
    })
}

/// Returns whether a service that is not declared as a job looks like one: it stays finished after an
/// exit with 0, and has neither clients nor a health check.
fn may_run_once(spec: &ServiceSpec) -> bool {
    can_complete(spec)
        && !spec.mode.is_job()
        && !spec.is_workload()
        && !spec.has_routes()
        && spec.ports().is_empty()
        && !has_health_check(spec)
}

fn has_health_check(spec: &ServiceSpec) -> bool {
    let check = spec.task_template.container_spec.healthcheck.as_ref();
    check.is_some_and(|check| check.test.first().is_some_and(|kind| kind != "NONE"))
}

/// Returns whether a service that runs once only generates files for others, as `collectstatic` does.
/// It has no dependency, and its volumes are named like assets and only read by `others`. A database can
/// be read-only too. The files must match the code, so a rollback runs it.
fn generates_files<'a>(
    spec: &ServiceSpec,
    others: impl Iterator<Item = &'a ServiceSpec> + Clone,
) -> bool {
    let is_only_read = |volume: &Mount| {
        let mut mounts = others
            .clone()
            .filter(|other| other.name != spec.name)
            .flat_map(ServiceSpec::named_volumes)
            .filter(|mount| mount.source == volume.source)
            .peekable();
        mounts.peek().is_some() && mounts.all(|mount| mount.read_only)
    };
    let mut written = spec.mounts().filter(|mount| !mount.read_only).peekable();
    spec.swarmr.iter().all(|it| it.depends_on.is_empty())
        && written.peek().is_some()
        && written.all(|mount| {
            mount.is_named_volume() && has_asset_name(spec, mount) && is_only_read(mount)
        })
}

fn has_asset_name(spec: &ServiceSpec, mount: &Mount) -> bool {
    let stack = spec.stack().unwrap_or_default();
    let volume = mount.source.strip_prefix(stack).unwrap_or(&mount.source);
    let directory = mount.target.trim_end_matches('/').rsplit('/').next();
    let names = [volume].into_iter().chain(directory);
    let mut words = names.flat_map(|name| name.split(|letter: char| !letter.is_ascii_alphabetic()));
    words.any(|word| ASSET_NAMES.contains(&word))
}
