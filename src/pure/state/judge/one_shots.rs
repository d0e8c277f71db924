//! Guesses whether a service runs once or keeps running, where its spec does not declare that. The evidence
//! is the shape of the spec, its earlier tasks, and the history of its stack.

use std::sync::Arc;

use swarmr_spec::container::Mount;
use swarmr_spec::{Nanos, ServiceSpec};

use crate::objects::migration::{can_complete, runs_once};
use crate::objects::release::{ReleaseStatus, ReleasedService};
use crate::objects::task::{DesiredState, TaskState};
use crate::{Feature, Service, State, Task};

/// A longer run shows that a service is a worker, even if it has ended with 0.
pub(super) const LONGEST_ONE_SHOT: Nanos = Nanos::from_secs(600);

/// Words in the names of volumes and directories with generated files.
const ASSET_NAMES: [&str; 6] = ["assets", "dist", "html", "public", "static", "staticfiles"];

pub(super) struct EndedRun<'a> {
    pub(super) task: &'a Task,
    spec: &'a ServiceSpec,
    length: Nanos,
}

impl EndedRun<'_> {
    fn was_stopped(&self) -> bool {
        self.task.running_since.is_some() && !self.task.ended_by_itself()
    }
}

/// Returns whether a service that is not declared as a job looks like one: it stays finished after an
/// exit with 0, and has neither clients nor a health check.
pub fn may_run_once(spec: &ServiceSpec) -> bool {
    can_complete(spec)
        && !spec.mode.is_job()
        && !spec.is_workload()
        && !spec.has_routes()
        && spec.ports().is_empty()
        && !has_health_check(spec)
}

pub(super) fn has_health_check(spec: &ServiceSpec) -> bool {
    let check = spec.task_template.container_spec.healthcheck.as_ref();
    check.is_some_and(|check| check.test.first().is_some_and(|kind| kind != "NONE"))
}

/// Returns whether a service that runs once only generates files for others, as `collectstatic` does.
/// It has no dependency, and its volumes are named like assets and only read by `others`. A database can
/// be read-only too. The files must match the code, so a rollback runs it.
pub fn generates_files<'a>(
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

/// Returns the volumes that a migration writes to, and that a server among `specs` mounts.
pub fn shared_volumes<'a>(
    migration: &'a ServiceSpec,
    specs: impl Iterator<Item = &'a ServiceSpec> + Clone,
) -> impl Iterator<Item = &'a Mount> {
    let written = migration.named_volumes().filter(|mount| !mount.read_only);
    written.filter(move |mount| {
        specs.clone().any(|spec| {
            spec.name != migration.name
                && spec
                    .named_volumes()
                    .any(|other| other.source == mount.source)
                && !runs_once(spec, specs.clone())
        })
    })
}

impl State {
    /// Returns whether a rollback to `spec` must not run it: it runs once, and may change data in ways that
    /// cannot be repeated.
    pub fn is_skipped_by_rollback(&self, service: &Service, spec: &ServiceSpec) -> bool {
        let stack = spec.stack().into_iter();
        let members = stack.flat_map(|stack| self.stack_services(stack));
        let specs = Vec::from_iter(members.map(|member| &*member.spec));
        (self.runs_once(service) || self.has_completed(spec))
            && !generates_files(spec, specs.iter().copied())
    }

    /// Returns whether `spec` has proved to be a one-shot in a release, although nothing declares that.
    /// Another image proves nothing, because a broken worker may exit with 0 too.
    pub fn has_completed(&self, spec: &ServiceSpec) -> bool {
        // A later release may have pruned the service.
        let service = self.service_named(&spec.name);
        may_run_once(spec)
            && self.successful_releases_of(spec).any(|it| it.has_completed)
            && !service.is_some_and(|service| self.has_run_as_worker(service, spec))
    }

    /// Returns whether all of a service's tasks have ended, and its restart policy replaces none. To stop
    /// and start such a service runs it again.
    pub fn has_finished(&self, service: &Service) -> bool {
        let is_final = |task: &&Task| {
            let is_complete = task.status.state == TaskState::Complete;
            // The planner sets the desired state only after the task has ended.
            let stays_ended = (is_complete && can_complete(&service.spec))
                || (task.ended_by_itself() && task.desired == DesiredState::Shutdown);
            stays_ended
                && service
                    .started_at
                    .is_none_or(|at| at <= task.meta.created_at)
        };
        let tasks = self.newest_tasks(service.id);
        !tasks.is_empty() && tasks.values().all(is_final)
    }

    /// Returns whether a service is meant to keep running, by its clients or by its earlier tasks.
    pub fn is_long_running(&self, service: &Service) -> bool {
        let spec = &service.spec;
        !self.runs_once(service)
            && (spec.has_routes()
                || !spec.ports().is_empty()
                || self.has_run_as_worker(service, spec))
    }

    /// Returns whether the command of `spec` has run for long, or until it was replaced.
    pub(super) fn has_run_as_worker(&self, service: &Service, spec: &ServiceSpec) -> bool {
        self.ended_runs(service, spec).any(|run| {
            run.length > LONGEST_ONE_SHOT || (run.was_stopped() && self.was_live(run.spec))
        })
    }

    /// Returns whether a service's command has run until it was replaced, and has never completed while
    /// its release was live.
    pub(super) fn has_only_run_as_worker(&self, service: &Service) -> bool {
        let runs = || {
            let runs = self.ended_runs(service, &service.spec);
            runs.filter(|run| self.was_live(run.spec))
        };
        runs().any(|run| run.was_stopped())
            && !runs().any(|run| run.task.status.state == TaskState::Complete)
    }

    /// A failed or superseded release stops a one-shot too, so its tasks show nothing.
    fn was_live(&self, spec: &ServiceSpec) -> bool {
        !can_complete(spec) || self.successful_releases_of(spec).next().is_some()
    }

    /// Returns a service's entries in the successful releases that ran the same program as `spec`.
    fn successful_releases_of<'a>(
        &'a self,
        spec: &'a ServiceSpec,
    ) -> impl Iterator<Item = &'a ReleasedService> {
        let history = spec.stack().and_then(|stack| self.stack_history(stack));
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
    pub(super) fn ended_runs<'a>(
        &'a self,
        service: &'a Service,
        spec: &'a ServiceSpec,
    ) -> impl Iterator<Item = EndedRun<'a>> {
        let wanted = &spec.task_template.container_spec;
        self.tasks_of(service.id).filter_map(move |task| {
            let spec = service.spec_at(task.spec_version)?;
            let own = &spec.task_template.container_spec;
            let ended_at = task.status.applied_at;
            let length = ended_at - task.running_since.unwrap_or(ended_at);
            let is_same = own.command == wanted.command && own.args == wanted.args;
            (is_same && task.has_ended()).then_some(EndedRun { task, spec, length })
        })
    }

    /// Returns whether a migration runs, or a possible one-shot of an unfinished release. If it were stopped,
    /// it would begin again on the data that it has half written.
    pub fn is_running_once(&self, service: &Service) -> bool {
        let spec = &service.spec;
        let release = spec.stack().and_then(|stack| self.active_release(stack));
        let has_started =
            |task: &Arc<Task>| task.desired == DesiredState::Running && !task.has_ended();
        let is_undeclared = self.supports(Feature::AtomicReleases)
            && release.is_some_and(|release| release.progress.changed.contains(&service.id))
            && may_run_once(spec)
            && !self.has_run_as_worker(service, spec)
            && self.tasks_of(service.id).any(has_started);
        is_undeclared || !self.running_migrations(service).is_empty()
    }
}
