//! The pace of a server whose Compose file sets none.
//!
//! 1. One slot is replaced at a time until a new task has run for the monitor time. Two are if their old
//!    tasks keep serving meanwhile, so that a crash takes nothing down.
//! 2. After that, a third of the slots are replaced at a time. Of three or more, a majority serves.
//! 3. Start-first replacements without room for both tasks take turns to stop first.
//!
//! After a tolerated failure, the rollout continues by Docker's rules.

use swarmr_spec::{Nanos, Timestamp, UpdatePolicy};
use swarmr_state::objects::service::RolloutState;
use swarmr_state::{Service, State, Task};

use super::strategy::Strategy;
use super::{flight, probation, update};
use crate::reconcile::reconciler::ServiceReconciler;

const BATCHES: u64 = 3;

/// Returns whether the unfinished rollout has this pace. A later command may have set another.
fn govern(reconciler: &ServiceReconciler<'_>) -> bool {
    let spec = &reconciler.service.spec;
    let rollout = reconciler.rollout.as_ref();
    if !spec.updates_in_batches() || rollout.is_none_or(|it| !it.is_unfinished()) {
        return false;
    }
    let policy = update::policy(reconciler);
    Strategy::of(reconciler) == Strategy::Parallel
        && spec.update_steps().is_empty()
        && policy.parallelism == Some(1)
        && policy.delay == Nanos::ZERO
}

/// Includes those that this reconciliation has created, at the instant of the rollout's start.
fn new_tasks<'a>(reconciler: &'a ServiceReconciler<'_>) -> impl Iterator<Item = &'a Task> {
    let rollout = reconciler.rollout.as_ref();
    let tasks = reconciler.tasks().map(|task| &**task);
    tasks.filter(move |task| {
        rollout.is_some_and(|it| task.meta.created_at >= it.started_at) && reconciler.is_clean(task)
    })
}

/// Returns how many of `slots` may be in flight, or `None` if the policy decides that. `keeps_old` says
/// that old tasks serve beside the new ones.
pub(super) fn size(
    reconciler: &mut ServiceReconciler<'_>,
    policy: &UpdatePolicy,
    slots: u64,
    keeps_old: bool,
) -> Option<u64> {
    if !govern(reconciler) || reconciler.rollout.as_ref()?.failures > 0 {
        return None;
    }
    let length = probation::length(policy);
    let has_passed = |task: &Task| {
        let since = task.running_since.filter(|_| reconciler.is_available(task));
        since.is_some_and(|since| since + length <= reconciler.now)
    };
    if new_tasks(reconciler).any(has_passed) {
        return Some((slots / BATCHES).max(1));
    }
    probation::wake_at_end(reconciler, length);
    Some(1 + u64::from(keeps_old))
}

/// Returns whether `old` may stop to make room for its successor. It may not while another slot is being
/// replaced, which then either leaves room or has had its turn.
pub(crate) fn may_stop_first(reconciler: &ServiceReconciler<'_>, old: &Task) -> bool {
    if !govern(reconciler) || !reconciler.is_available(old) {
        return true;
    }
    let is_on_probation = probation::required(reconciler, &update::policy(reconciler)).is_some();
    let is_under_way = |new: &Task| {
        let has_begun = new.node.is_some() || !reconciler.is_slot_available(new.slot);
        has_begun && (is_on_probation || !reconciler.is_available(new))
    };
    !new_tasks(reconciler)
        .filter(|new| new.slot != old.slot && new.in_rollout && new.is_wanted() && !new.has_ended())
        .any(|new| is_under_way(new) && !flight::is_overdue(reconciler, new.slot))
}

/// Returns when the last slot got a running task. The others' deadlines count from then, because they may
/// have waited for their turn.
pub(super) fn last_progress(reconciler: &ServiceReconciler<'_>) -> Option<Timestamp> {
    if !govern(reconciler) {
        return None;
    }
    let first_attempts = new_tasks(reconciler).filter(|task| task.in_rollout);
    first_attempts.filter_map(|task| task.running_since).max()
}

/// Returns whether an update has replaced all of a service's tasks, and only waits for its monitor time.
pub(crate) fn is_only_monitored(state: &State, service: &Service) -> bool {
    let rollout = service.rollout.as_ref();
    service.spec.updates_in_batches()
        && service.spec.update_steps().is_empty()
        && rollout.is_some_and(|it| {
            it.state == RolloutState::Updating && it.settled_at.is_some() && it.failures == 0
        })
        && state
            .tasks_of(service.id)
            .all(|task| !task.is_wanted() || task.spec_version == service.spec_version)
}
