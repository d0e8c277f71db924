//! Decides when a release has succeeded or failed, and whether a failure rolls its stack back.

use std::collections::BTreeSet;

use swarmr_spec::{FailureAction, Nanos, ServiceId, ServiceSpec, TaskId, Timestamp};
use swarmr_state::command::{ReleaseStep, ReleaseVerdict};
use swarmr_state::judge::convergence::{Convergence, Phase, blocking_service, held_service};
use swarmr_state::objects::release_progress::{ActiveRelease, ReleaseFailure, ReleaseFailureKind};
use swarmr_state::{Feature, Service, State};

use crate::nodes::capacity::CapacityTracker;
use crate::reconcile;

/// How long a service may keep crashing after the release's other services have started. Many applications
/// exit until their database accepts connections, and few databases have a health check.
const STARTUP_GRACE: Nanos = Nanos::from_secs(45);
/// How long a rollback keeps the services that the release has created, so that their logs can be read.
const LOG_GRACE: Nanos = Nanos::from_secs(2);

/// Returns the step that ends a deployment or its rollback, or `None` while it goes on.
pub fn finish_release(
    state: &State,
    active: ActiveRelease<'_>,
    now: Timestamp,
) -> Option<ReleaseStep> {
    let now = now.max(state.clock());
    let services = state.release_convergence(active, now);
    let evaluation = Evaluation {
        state,
        active,
        services,
        now,
    };
    Some(ReleaseStep::Finish {
        stack: active.stack.to_owned(),
        index: active.progress.index,
        verdict: evaluation
            .success()
            .or_else(|| evaluation.failure())
            .or_else(|| evaluation.missed_deadline())?,
    })
}

/// A failure that the nodes have found, and that the state does not show.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReleaseFault {
    pub service: ServiceId,
    /// The task whose log may explain it.
    pub task: Option<TaskId>,
    pub detail: String,
}

/// Returns the step that fails a release like a failed update of the service, or `None` if the release
/// does not wait for that service.
pub fn fail_release(
    state: &State,
    active: ActiveRelease<'_>,
    now: Timestamp,
    fault: ReleaseFault,
) -> Option<ReleaseStep> {
    let kind = ReleaseFailureKind::Update;
    let now = now.max(state.clock());
    let mut services = state.release_convergence(active, now);
    let it = services
        .iter_mut()
        .find(|it| it.service.id == fault.service)?;
    it.phase = Phase::Failed(kind);
    it.task = fault.task.and_then(|id| state.task(id)).map(|task| &**task);
    it.detail = fault.detail;
    let failed = it.clone();
    let evaluation = Evaluation {
        state,
        active,
        services,
        now,
    };
    Some(ReleaseStep::Finish {
        stack: active.stack.to_owned(),
        index: active.progress.index,
        verdict: evaluation.failed(&failed, kind, failed.message(), false),
    })
}

struct Evaluation<'a> {
    state: &'a State,
    active: ActiveRelease<'a>,
    services: Vec<Convergence<'a>>,
    now: Timestamp,
}

impl Evaluation<'_> {
    fn success(&self) -> Option<ReleaseVerdict> {
        let progress = self.active.progress;
        let keeps_logs = self.active.is_rolling_back()
            && !progress.removals.is_empty()
            && self.now < progress.since + LOG_GRACE;
        let has_converged = self.services.iter().all(Convergence::is_converged)
            && self.changed().all(|it| self.is_reconciled(it));
        if !has_converged || keeps_logs {
            return None;
        }
        if self.active.is_rolling_back() || !self.state.supports(Feature::ServiceKinds) {
            return Some(ReleaseVerdict::Converged);
        }
        let mut completed = BTreeSet::new();
        let mut absent = Vec::new();
        for it in &self.services {
            let service = it.service;
            if !it.detail.is_empty() {
                absent.push(format!("optional {}", it.message()));
            } else if self.is_still_due(service) {
                absent.push(format!("optional service {} has not run", service.name()));
            } else if self.state.has_done_its_work(service) {
                completed.insert(service.id);
            } else if self.state.has_completed(service) && service.spec.schedule().is_none() {
                absent.push(format!("service {} has exited with 0", service.name()));
            }
        }
        let message = absent.join("; ");
        Some(ReleaseVerdict::Succeeded { completed, message })
    }

    /// Returns whether a skipped job had failed in the release whose spec it has.
    fn is_still_due(&self, service: &Service) -> bool {
        let earlier = self
            .state
            .stack_history(self.active.stack)
            .and_then(|history| match self.active.release.rollback_to {
                Some(number) => history.release(number),
                None => history.last_success(),
            });
        let released = earlier.and_then(|it| it.service(service.name()));
        service.is_skipped()
            && self.state.is_optional(service)
            && released.is_some_and(|it| !it.has_completed)
    }

    fn is_reconciled(&self, it: &Convergence<'_>) -> bool {
        is_reconciled(self.state, it.service.id, self.now)
    }

    fn failure(&self) -> Option<ReleaseVerdict> {
        // A service that was broken before must not cut short the changes to the others.
        let are_changes_done = self
            .changed()
            .all(|it| it.is_converged() || it.phase == Phase::AwaitingDependency);
        let candidates = self
            .services
            .iter()
            .filter(|it| self.is_changed(it) || are_changes_done);
        let failures = candidates.filter_map(|it| match it.phase {
            Phase::Failed(ReleaseFailureKind::Task) if !self.is_reconciled(it) => None,
            Phase::Failed(kind) => Some((it, kind)),
            Phase::CrashLooping(at) if is_past_startup(self.changed(), at) => {
                Some((it, ReleaseFailureKind::CrashLoop))
            }
            _ => None,
        });
        // One without a task has only followed its dependency.
        let (failed, kind) = failures.min_by_key(|(it, _)| it.task.is_none())?;
        let dependency = self.services.iter().find_map(|it| match it.phase {
            Phase::Failed(kind)
                if failed.task.is_none() && it.task.is_some() && self.is_changed(it) =>
            {
                Some((it, kind))
            }
            _ => None,
        });
        let (failed, kind) = dependency.unwrap_or((failed, kind));
        Some(self.failed(failed, kind, failed.message(), false))
    }

    fn missed_deadline(&self) -> Option<ReleaseVerdict> {
        if held_service(&self.services).is_some() {
            return None;
        }
        let progress = self.active.progress;
        for it in &self.services {
            if let Phase::Migrating(since) = it.phase
                && let Some(allowed) =
                    migration_deadline(it).filter(|allowed| since + *allowed <= self.now)
            {
                let message = format!(
                    "service {}: the migration was stopped at its progress deadline of {allowed}",
                    it.service.name()
                );
                return Some(self.failed(it, ReleaseFailureKind::Deadline, message, true));
            }
        }
        let blocking = blocking_service(&self.services)?;
        let timeout = progress
            .timeout
            .filter(|it| progress.since + *it <= self.now);
        let allowed = timeout.or_else(|| {
            let allowed = blocking.service.spec.update_policy().progress_deadline?;
            (self.stalled_since()? + allowed <= self.now).then_some(allowed)
        })?;
        let kind = if blocking.is_unschedulable() {
            ReleaseFailureKind::Unschedulable
        } else {
            ReleaseFailureKind::Deadline
        };
        Some(self.failed(
            blocking,
            kind,
            format!("timed out after {allowed}: {}", blocking.message()),
            false,
        ))
    }

    /// Returns when the release last made progress, or `None` if it still does.
    fn stalled_since(&self) -> Option<Timestamp> {
        let mut since = self.active.progress.since;
        for it in &self.services {
            if matches!(it.phase, Phase::Progressing | Phase::Migrating(_)) {
                return None;
            }
            // Restarts are no progress, and could postpone the deadline forever.
            let first_attempts = self
                .state
                .tasks_of(it.service.id)
                .filter(|task| task.restarts.count == 0);
            let started =
                first_attempts.filter(|task| task.running_since.is_some() || task.has_ended());
            let completed_at = it.service.rollout.as_ref().and_then(|it| it.completed_at);
            if self.is_changed(it) && it.service.spec.schedule().is_none() {
                let times = started.filter_map(|task| {
                    if task.has_ended() {
                        Some(task.status.applied_at)
                    } else {
                        task.running_since
                    }
                });
                since = times.chain(completed_at).fold(since, Timestamp::max);
            }
        }
        Some(since)
    }

    fn failed(
        &self,
        it: &Convergence<'_>,
        kind: ReleaseFailureKind,
        message: String,
        stops_task: bool,
    ) -> ReleaseVerdict {
        let is_forced = self.active.progress.always_rolls_back && !self.is_unrelated(it);
        let rolls_back = !self.has_new_data() && (is_forced || self.rolls_back_by_default(it));
        let saved = self.active.progress.undo.services.values().flatten();
        let skipped = saved
            .map(|it| &it.target.spec)
            .filter(|spec| self.state.is_skipped_by_rollback(spec))
            .map(|spec| spec.name.clone());
        ReleaseVerdict::Failed {
            failure: ReleaseFailure {
                kind,
                service: it.service.name().to_owned(),
                task: it.task.map(|task| task.id),
            },
            message,
            rolls_back,
            stops_task,
            skipped: (self.state.supports(Feature::ServiceKinds)).then(|| skipped.collect()),
        }
    }

    /// Returns whether a restore has begun the release. The previous code would not fit its data.
    fn has_new_data(&self) -> bool {
        self.state.operations().any(|it| {
            it.release_number == Some(self.active.release.number)
                && it.since >= self.active.progress.since
                && it.spec.stacks.contains(self.active.stack)
        })
    }

    /// Returns whether the release's own changes work, and the failing service was broken before it began.
    /// A rollback would repair nothing, and no change could be shipped until that service works again.
    fn is_unrelated(&self, failed: &Convergence<'_>) -> bool {
        let broken = &self.active.progress.baseline.broken;
        broken.contains(&failed.service.id) && self.do_changes_work()
    }

    fn do_changes_work(&self) -> bool {
        let written = &self.active.progress.undo.services;
        self.services
            .iter()
            .all(|it| !written.contains_key(it.service.name()) || it.is_converged())
    }

    /// A failed change is undone, unless there is nothing to return to or an `update_config` asks otherwise.
    fn rolls_back_by_default(&self, failed: &Convergence<'_>) -> bool {
        let progress = self.active.progress;
        let has_rolled_back = |it: &Convergence<'_>| {
            it.service.was_rolled_back() && it.service.spec_written > progress.index
        };
        if self.changed().any(has_rolled_back) {
            return true;
        }
        if !self.has_fallback() || self.do_changes_work() {
            return false;
        }
        // A wrong value that stayed would reach every task that starts later.
        if self.active.release.is_rotation {
            return true;
        }
        let action = |it: &Convergence<'_>| explicit_failure_action(&it.service.spec);
        if !self.state.is_job(failed.service) {
            return action(failed).is_none_or(|it| it == FailureAction::Rollback);
        }
        let others = self.changed().filter(|it| !self.state.is_job(it.service));
        let actions: Vec<FailureAction> = others.filter_map(action).collect();
        actions.is_empty() || actions.contains(&FailureAction::Rollback)
    }

    /// Returns whether the stack has worked before.
    fn has_fallback(&self) -> bool {
        let history = self.state.stack_history(self.active.stack).into_iter();
        let has_succeeded = history
            .flat_map(|it| &it.releases)
            .any(|release| release.was_rolled_back || release.has_succeeded());
        let has_older_services = self.state.stack_services(self.active.stack).any(|service| {
            !matches!(
                self.active.progress.undo.services.get(service.name()),
                Some(None)
            )
        }) || self
            .active
            .progress
            .undo
            .services
            .values()
            .any(Option::is_some);
        // Docker's client deploys without recording releases.
        has_older_services && (has_succeeded || self.active.release.number == 1)
    }

    fn is_changed(&self, it: &Convergence<'_>) -> bool {
        self.active.progress.changed.contains(&it.service.id)
    }

    fn changed(&self) -> impl Iterator<Item = &Convergence<'_>> {
        self.services.iter().filter(|it| self.is_changed(it))
    }
}

/// The tasks of a service say little until the planner has reacted to its latest change.
pub(crate) fn is_reconciled(state: &State, service: ServiceId, now: Timestamp) -> bool {
    let capacity = &mut CapacityTracker::new(state);
    reconcile(state, service, now, capacity).changes.is_empty()
}

/// Returns whether the start of these services can no longer explain an exit at this time.
pub(crate) fn is_past_startup<'a>(
    services: impl IntoIterator<Item = &'a Convergence<'a>>,
    exited_at: Timestamp,
) -> bool {
    services.into_iter().all(|other| match other.phase {
        Phase::Converged(at) => at + STARTUP_GRACE <= exited_at,
        Phase::Starting | Phase::Progressing | Phase::Migrating(_) => false,
        _ => true,
    })
}

fn explicit_failure_action(spec: &ServiceSpec) -> Option<FailureAction> {
    spec.update_config
        .as_ref()
        .map(|_| spec.update_policy().failure_action)
}

/// A migration may take as long as it needs, unless it sets a progress deadline itself.
fn migration_deadline(it: &Convergence<'_>) -> Option<Nanos> {
    let spec = it.service.spec_at(it.task?.spec_version)?;
    let deadline = spec.swarmr.as_ref()?.update.as_ref()?.progress_deadline;
    deadline.filter(|it| *it > Nanos::ZERO)
}
