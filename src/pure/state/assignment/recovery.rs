//! The tasks that a health check must not stop before they have been healthy.
//!
//! A database may need longer for a crash recovery than its check allows, and would begin it again with
//! each task. Only a task that a release or an update has created must pass its check in time.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::{ServiceId, Timestamp};

use crate::State;
use crate::objects::release_progress::ActiveRelease;
use crate::objects::service::{RolloutState, Service};
use crate::objects::task::Task;

/// What [`State::may_recover`] reads of the running releases: the result of [`judges_since`] for each
/// service that they have changed.
#[derive(Debug, Default)]
pub(super) struct RunningReleases(BTreeMap<ServiceId, Option<Timestamp>>);

impl RunningReleases {
    /// Returns the services whose entries have changed.
    pub(super) fn update(&mut self, state: &State) -> BTreeSet<ServiceId> {
        let mut now = BTreeMap::new();
        let stacks = state.stack_histories();
        for active in stacks.filter_map(|it| state.active_release(&it.stack)) {
            let since = judges_since(active);
            now.extend(active.progress.changed.iter().map(|id| (*id, since)));
        }
        let before = std::mem::replace(&mut self.0, now);
        let ids = before.keys().chain(self.0.keys());
        let changed = ids.filter(|id| before.get(*id) != self.0.get(*id));
        changed.copied().collect()
    }
}

/// A release that is being undone judges no task, because the failed one may have left data to recover.
fn judges_since(active: ActiveRelease<'_>) -> Option<Timestamp> {
    (!active.is_rolling_back()).then_some(active.progress.since)
}

impl State {
    pub(super) fn may_recover(&self, task: &Task) -> bool {
        let Some(service) = self.service(task.service) else {
            return false;
        };
        service.spec.readiness().is_some()
            && !task.has_ended()
            && self
                .tasks_judged_since(service)
                .is_none_or(|since| task.meta.created_at < since)
    }

    /// Returns the beginning of the release or update that a service's new tasks belong to.
    fn tasks_judged_since(&self, service: &Service) -> Option<Timestamp> {
        let release = service.spec.stack().and_then(|it| self.active_release(it));
        if let Some(active) = release.filter(|it| it.progress.changed.contains(&service.id)) {
            return judges_since(active);
        }
        let rollout = service.rollout.as_ref()?;
        (rollout.state == RolloutState::Updating).then_some(rollout.started_at)
    }
}
