//! The status of a release, and what its rollback runs.

use swarmr_spec::extension::OnRollback;
use swarmr_spec::{ServiceSpec, Timestamp};

use super::convergence::blocking_service;
use crate::objects::migration::runs_once;
use crate::objects::release::{Release, ReleaseOutcome, ReleaseStatus};
use crate::{Service, State};

impl State {
    /// Returns whether an automatic rollback gives a service the spec `earlier` without running it. That
    /// holds for a job, and for a server that had completed when the last release succeeded.
    pub fn is_skipped_by_rollback(&self, earlier: &ServiceSpec) -> bool {
        let current = self.service_named(&earlier.name).map(|it| &**it);
        let history = earlier.stack().and_then(|stack| self.stack_history(stack));
        let last = history.and_then(|it| it.last_success()?.service(&earlier.name));
        let dependents = current.into_iter().flat_map(|it| self.dependents(it));
        let setting = |service: &Service| service.spec.on_rollback();
        (runs_once(earlier, dependents) || last.is_some_and(|it| it.has_completed))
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
