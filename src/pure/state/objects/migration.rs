//! Migrations: the services of a stack that run once for each release. A schema change that is killed
//! halfway may not be repeatable, so a migration that has started is left to finish.
//!
//! These rules read only what specs declare. `apply` uses them, so they cannot change without a new format level.

use std::sync::Arc;

use swarmr_spec::ServiceSpec;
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

/// Returns whether `spec` is a job without a schedule, or one of `others` waits for its completion.
pub fn runs_once<'a>(spec: &ServiceSpec, others: impl Iterator<Item = &'a ServiceSpec>) -> bool {
    let mut dependencies = others
        .flat_map(|it| &it.swarmr)
        .flat_map(|it| &it.depends_on);
    can_complete(spec)
        && spec.schedule().is_none()
        && (spec.mode.is_job()
            || dependencies
                .any(|it| it.service == spec.name && it.condition == Condition::Completed))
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
    pub fn runs_once(&self, service: &Service) -> bool {
        let dependents = self.dependents_of(service.name());
        let specs = dependents.filter_map(|id| Some(&*self.service(id)?.spec));
        !service.spec.is_workload() && runs_once(&service.spec, specs)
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
