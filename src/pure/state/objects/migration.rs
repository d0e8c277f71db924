//! Jobs and servers. A job of a stack, such as a migration, runs once for each change. A schema change
//! that is killed halfway may not be repeatable, so one that has started is left to finish.
//!
//! These rules read only what specs declare and releases record. `apply` uses them, so they cannot change
//! without a new format level.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::ServiceKind;
use swarmr_spec::extension::dependency::Condition;
use swarmr_spec::policy::RestartCondition;

use super::service::Service;
use super::task::{DesiredState, Task, TaskState};
use crate::{Feature, State};

/// Returns whether a task of this spec stays finished after it has exited with 0.
pub fn can_complete(spec: &ServiceSpec) -> bool {
    let policy = spec.task_template.restart_policy.as_ref();
    spec.mode.is_job() || policy.is_some_and(|it| it.condition() != RestartCondition::Any)
}

pub fn never_restarts(spec: &ServiceSpec) -> bool {
    let policy = spec.task_template.restart_policy.as_ref();
    policy.is_some_and(|policy| policy.condition() == RestartCondition::None)
}

/// Returns whether a service without a kind is never restarted, and has no port, route or health check.
pub fn defaults_to_job(spec: &ServiceSpec) -> bool {
    spec.declared_kind().is_none()
        && never_restarts(spec)
        && !spec.mode.is_job()
        && !spec.has_clients()
        && !spec.has_health_check()
}

/// Returns whether `spec` is a job without a schedule: by its kind, by its mode, or because one of `others`
/// waits for its completion.
pub fn runs_once<'a>(spec: &ServiceSpec, others: impl Iterator<Item = &'a ServiceSpec>) -> bool {
    runs_once_if(spec, || is_awaited(spec, others))
}

fn runs_once_if(spec: &ServiceSpec, is_awaited: impl FnOnce() -> bool) -> bool {
    can_complete(spec)
        && spec.schedule().is_none()
        && (spec.declared_kind() == Some(ServiceKind::Job) || spec.mode.is_job() || is_awaited())
}

/// Returns whether one of `others` waits for the completion of `spec`.
pub fn is_awaited<'a>(spec: &ServiceSpec, others: impl Iterator<Item = &'a ServiceSpec>) -> bool {
    others.flat_map(awaited_names).any(|name| name == spec.name)
}

fn awaited_names(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let dependencies = spec.depends_on().iter();
    let awaited = dependencies.filter(|it| it.condition == Condition::Completed);
    awaited.map(|it| it.service.as_str())
}

/// The services whose completion some specs wait for. It answers [`is_awaited`] and [`runs_once`] for many
/// services, without reading those specs again for each.
#[derive(Debug, Default)]
pub struct Awaited(BTreeSet<String>);

impl Awaited {
    pub fn by<'a>(specs: impl Iterator<Item = &'a ServiceSpec>) -> Self {
        Self(specs.flat_map(awaited_names).map(str::to_owned).collect())
    }

    pub fn contains(&self, spec: &ServiceSpec) -> bool {
        self.0.contains(&spec.name)
    }

    pub fn runs_once(&self, spec: &ServiceSpec) -> bool {
        runs_once_if(spec, || self.contains(spec))
    }
}

impl State {
    /// A stack that only Docker's client has deployed has no releases, and keeps Docker's behaviour.
    pub fn is_migration(&self, service: &Service) -> bool {
        let Some(stack) = service.spec.stack() else {
            return false;
        };
        let is_obsolete = || {
            self.active_release(stack)
                .is_some_and(|it| it.progress.obsolete_migrations.contains(&service.id))
        };
        can_complete(&service.spec)
            && self.supports(Feature::AtomicReleases)
            && self.stack_history(stack).is_some()
            && (self.runs_once(service) || is_obsolete())
    }

    /// Applies [`runs_once`] to a stored service.
    pub fn is_job(&self, service: &Service) -> bool {
        !service.spec.is_workload() && runs_once_if(&service.spec, || self.is_awaited(service))
    }

    /// Like [`Self::is_job`], but only as far as all managers agree. Those of level 5 ignore the kind.
    pub fn runs_once(&self, service: &Service) -> bool {
        self.is_job(service)
            && (self.supports(Feature::ServiceKinds)
                || service.spec.mode.is_job()
                || self.is_awaited(service))
    }

    /// Returns the specs of the services that depend on this one.
    pub fn dependents<'a>(&'a self, service: &'a Service) -> impl Iterator<Item = &'a ServiceSpec> {
        let ids = self.dependents_of(service.name());
        ids.filter_map(|id| Some(&*self.service(id)?.spec))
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

    /// Returns whether a service has finished with 0, or counts as if it had.
    pub fn has_completed(&self, service: &Service) -> bool {
        let has_failed = || {
            let tasks = self.newest_tasks(service.id);
            tasks.values().any(|task| task.has_failed())
        };
        service.is_skipped() || (self.has_finished(service) && !has_failed())
    }

    /// Returns whether a server has clients, or ran when its stack's last release succeeded.
    pub fn must_run(&self, service: &Service) -> bool {
        let has_run = || {
            self.supports(Feature::ServiceKinds)
                && self
                    .last_released(service)
                    .is_some_and(|it| !it.has_completed)
        };
        service.job.is_none() && !self.is_job(service) && (service.spec.has_clients() || has_run())
    }

    /// Returns whether a service of a release has done its work, so that only a deployment runs it again.
    pub fn is_done(&self, service: &Service) -> bool {
        let stack = service.spec.stack();
        stack.is_some_and(|it| self.stack_history(it).is_some())
            && service.spec.schedule().is_none()
            && self.has_completed(service)
            && !self.must_run(service)
    }

    /// Returns whether a migration runs, or a server that may yet finish within its release. If it were
    /// stopped, it would begin again on the data that it has half written.
    pub fn is_running_once(&self, service: &Service) -> bool {
        let spec = &service.spec;
        let release = spec.stack().and_then(|stack| self.active_release(stack));
        let has_started =
            |task: &Arc<Task>| task.desired == DesiredState::Running && !task.has_ended();
        let may_finish = release.is_some_and(|it| {
            it.progress.changed.contains(&service.id) && it.progress.may_finish(service)
        });
        (may_finish && self.tasks_of(service.id).any(has_started))
            || !self.running_migrations(service).is_empty()
    }

    /// Returns the tasks that must be left to finish, if the service is a migration.
    pub fn running_migrations(&self, service: &Service) -> Vec<&Arc<Task>> {
        if !self.is_migration(service) {
            return Vec::new();
        }
        let is_running = |task: &&Arc<Task>| {
            // A prepared task may have started since its last report.
            task.desired == DesiredState::Running
                && (TaskState::Ready..=TaskState::Running).contains(&task.status.state)
                && self.is_on_live_node(task)
                && service
                    .spec_at(task.spec_version)
                    .is_some_and(|it| can_complete(it))
        };
        self.tasks_of(service.id).filter(is_running).collect()
    }
}
