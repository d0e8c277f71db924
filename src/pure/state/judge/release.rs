//! The status of a release.

use swarmr_spec::Timestamp;

use super::convergence::blocking_service;
use crate::State;
use crate::objects::release::{Release, ReleaseOutcome, ReleaseStatus};

impl State {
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
