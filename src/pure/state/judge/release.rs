//! The status of a release, and what its rollback runs.

use swarmr_spec::extension::OnRollback;
use swarmr_spec::{ServiceSpec, Timestamp};

use super::convergence::blocking_service;
use crate::objects::migration::runs_once;
use crate::objects::release::{Release, ReleaseOutcome, ReleaseStatus};
use crate::{Service, State};

impl State {
    /// Distinguishes a stack's service that is meant to stay finished from a server that has stopped.
    pub fn has_done_its_work(&self, service: &Service) -> bool {
        let Some(stack) = service.spec.stack() else {
            return false;
        };
        let may_finish = self.active_release(stack).is_some_and(|it| {
            service.spec_version >= it.progress.index && it.progress.may_finish(service)
        });
        service.spec.schedule().is_none()
            && self.has_completed(service)
            && (service.is_skipped() || may_finish || !self.must_run(service))
    }

    /// Returns whether an automatic rollback gives a service the spec `earlier` without running it. That
    /// holds for a job, and for a server that had completed when the last release succeeded and has not
    /// been started since.
    pub fn is_skipped_by_rollback(&self, earlier: &ServiceSpec) -> bool {
        let current = self.service_named(&earlier.name).map(|it| &**it);
        let history = earlier.stack().and_then(|stack| self.stack_history(stack));
        let last = history.and_then(|it| it.last_success()?.service(&earlier.name));
        let dependents = current.into_iter().flat_map(|it| self.dependents(it));
        let active = earlier.stack().and_then(|stack| self.active_release(stack));
        let was_running = (active.zip(current))
            .is_some_and(|(active, it)| active.progress.baseline.running.contains(&it.id));
        let setting = |service: &Service| service.spec.on_rollback();
        (runs_once(earlier, dependents)
            || (last.is_some_and(|it| it.has_completed) && !was_running))
            && earlier.on_rollback().or_else(|| setting(current?)) != Some(OnRollback::Run)
    }

    /// Returns whether a release has worked, as far as that is known at `now`.
    pub fn release_outcome(&self, release: &Release, now: Timestamp) -> ReleaseOutcome {
        if release.outcome.is_none()
            && let Some(active) = self.as_active(release)
        {
            let services = self.release_convergence(active, now);
            return ReleaseOutcome {
                status: ReleaseStatus::Deploying,
                message: blocking_service(&services)
                    .map(|it| it.message())
                    .unwrap_or_default(),
            };
        }
        let stored = release.outcome.clone();
        stored.unwrap_or_else(|| self.recorded_release_outcome(release, now))
    }
}
