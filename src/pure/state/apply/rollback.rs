//! Rolls a service back to an earlier spec.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::extension::OnRollback;
use swarmr_spec::{Nanos, ServiceId, ServiceSpec, Timestamp};

use super::{Applied, check_version, jobs};
use crate::command::Reply;
use crate::objects::job::completed_by_run;
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::revision::RevisionCause;
use crate::objects::service::{Previous, Rollout, RolloutState, Service};
use crate::{Feature, State, Task};

/// How long a task that has failed repeatedly must run before it counts as working.
const STABLE_AFTER: Nanos = Nanos::from_secs(60);

/// The target and the cause of a rollback.
struct Rollback<'a> {
    to: Previous,
    /// The service's previous spec after this rollback, which a further rollback would return to.
    previous: Option<Previous>,
    cause: RevisionCause,
    message: &'a str,
}

impl State {
    /// Rolls back to the previous spec at a user's request. As in Docker, the two specs are
    /// swapped, so a second rollback undoes the first.
    pub(super) fn roll_back_service(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        version: u64,
    ) -> Applied {
        let service = self.require_service(id)?;
        check_version(
            Kind::Service,
            service.name(),
            service.current_versions(),
            version,
        )?;
        let to = service
            .previous
            .clone()
            .ok_or_else(|| no_previous(service))?;
        let rollback_request = Rollback {
            previous: Some(current_as_previous(service)),
            cause: RevisionCause::RolledBack {
                to: service.revision_of(to.spec_version),
            },
            to,
            message: "manually requested rollback",
        };
        self.begin_rollback(index, at, id, rollback_request)?;
        Ok(Reply::Written { version: index })
    }

    /// Rolls back to a given revision at a user's request.
    pub(super) fn roll_back_to_revision(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        spec: Arc<ServiceSpec>,
        spec_version: u64,
        revision: u64,
    ) -> Applied {
        let service = self.require_service(id)?;
        let rollback_request = Rollback {
            to: Previous { spec, spec_version },
            previous: Some(current_as_previous(service)),
            cause: RevisionCause::RolledBack { to: Some(revision) },
            message: &format!("manually requested rollback to revision {revision}"),
        };
        self.begin_rollback(index, at, id, rollback_request)
    }

    /// Rolls back automatically after a failed update. The failed spec does not become the previous
    /// one, so that a further rollback does not return to it.
    pub(crate) fn start_rollback(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        message: &str,
    ) -> Applied {
        let service = self.require_service(id)?;
        let to = service
            .rollback_target()
            .ok_or_else(|| no_previous(service))?;
        let is_skipped = self.is_migration(service)
            && !(self.supports(Feature::ServiceKinds)
                && service.spec.on_rollback() == Some(OnRollback::Run));
        let reply = self.roll_back_automatically(index, at, id, to, message)?;
        // An old migration tool may refuse a newer schema.
        if is_skipped {
            self.skip_migration(index, at, id);
        }
        Ok(reply)
    }

    pub(super) fn roll_back_automatically(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        to: Previous,
        message: &str,
    ) -> Applied {
        let service = self.require_service(id)?;
        let previous = service.healthy_before(&to).filter(|it| {
            self.supports(Feature::RollbackAfterRollback) && self.check_files(&it.spec).is_ok()
        });
        let rollback_request = Rollback {
            previous,
            cause: RevisionCause::RolledBackByItself {
                to: service.revision_of(to.spec_version),
            },
            to,
            message,
        };
        self.begin_rollback(index, at, id, rollback_request)
    }

    pub(super) fn fail_rollout(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        spec_version: u64,
        reason: &str,
    ) -> Applied {
        let service = self.require_service(id)?;
        let is_updating = service.rollout.as_ref().is_some_and(Rollout::is_update);
        if is_updating && service.spec_version == spec_version {
            self.roll_back_or_pause(index, at, id, &format!("update rolled back: {reason}"));
        }
        Ok(Reply::Done)
    }

    /// Records in a service's revisions whether its current spec works, if its tasks show that.
    pub(super) fn record_health(&self, service: &mut Service, at: Timestamp) {
        if self.supports(Feature::RevisionHealth)
            && let Some(is_healthy) = self.health_of(service, at)
        {
            service.record_health(is_healthy);
        }
    }

    /// Returns whether a service's current spec works. `None` while that is not known, as during its
    /// rollout or without tasks.
    pub fn health_of(&self, service: &Service, now: Timestamp) -> Option<bool> {
        if service.rollout.as_ref().is_some_and(Rollout::is_unfinished) {
            return self.has_passed_monitor(service, now).then_some(true);
        }
        let desired = || self.tasks_of(service.id).filter(|task| task.is_wanted());
        let keeps_failing = |task: &Task| {
            task.restarts.streak >= 2
                && task
                    .running_since
                    .is_none_or(|since| now - since < STABLE_AFTER)
        };
        // An update that tolerates failures can complete while old tasks still serve.
        let had_failures = service.rollout.as_ref().is_some_and(|it| it.failures > 0);
        let is_current = |task: &Task| !had_failures || task.spec_version == service.spec_version;
        if desired().any(|task| task.is_serving() && is_current(task) && !keeps_failing(task)) {
            Some(true)
        } else {
            desired().any(|task| keeps_failing(task)).then_some(false)
        }
    }

    /// Returns whether all tasks of an update have served for the monitor time. Docker's client reports
    /// success then, a little before the update completes, and the next one may follow at once.
    fn has_passed_monitor(&self, service: &Service, now: Timestamp) -> bool {
        let monitor = service.spec.update_policy().monitor;
        let has_passed = |task: &Arc<Task>| {
            task.spec_version == service.spec_version
                && task.is_serving()
                && task
                    .running_since
                    .is_some_and(|since| since + monitor <= now)
        };
        // The old task of a routed service serves a little longer than the monitor time.
        let passed = self.tasks_of(service.id).filter(|task| has_passed(task));
        let passed: BTreeSet<_> = passed.map(|task| task.slot).collect();
        let is_replaced = |task: &Task| {
            self.supports(Feature::HealthIgnoresReplacedTasks) && passed.contains(&task.slot)
        };
        let mut desired = self
            .tasks_of(service.id)
            .filter(|task| task.is_wanted())
            .peekable();
        service
            .rollout
            .as_ref()
            .is_some_and(|it| it.failures == 0 && it.state.is_active())
            && desired.peek().is_some()
            && desired.all(|task| has_passed(task) || is_replaced(task))
    }

    fn begin_rollback(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        mut rollback_request: Rollback<'_>,
    ) -> Applied {
        let service = self.require_service(id)?.clone();
        if self.supports(Feature::AdoptedVolumes) {
            keep_slots(&service, &mut rollback_request.to, index);
        }
        // The old spec's networks and files may have been removed, which makes the rollback
        // impossible.
        self.check_networks(&rollback_request.to.spec)?;
        self.check_files(&rollback_request.to.spec)?;
        self.check_volumes(id, &rollback_request.to.spec)?;
        self.check_isolation(id, &rollback_request.to.spec)?;
        // A failed update must be undone even if another service has taken a route since.
        if !matches!(
            rollback_request.cause,
            RevisionCause::RolledBackByItself { .. }
        ) {
            self.check_routes(id, &rollback_request.to.spec)?;
        }
        let endpoint = self.allocate_endpoint(id, &rollback_request.to.spec, &service.endpoint)?;
        let mut service = Arc::unwrap_or_clone(service);
        service.record_initial_revision();
        self.record_health(&mut service, at);
        let mut spec_version = rollback_request.to.spec_version;
        if self.has_unreachable_tasks(&service, &rollback_request.to.spec) {
            spec_version = index;
            service.renewed = index;
        }
        let redeploys = service.spec_version != spec_version;
        let mut spec = rollback_request.to.spec;
        service.scaling = service.scaling_after_rollback(&mut spec, index);
        let old = std::mem::replace(&mut service.spec, spec);
        service.spec_version = spec_version;
        service.previous = rollback_request.previous;
        service.endpoint = endpoint;
        service
            .specs
            .insert(service.spec_version, service.spec.clone());
        service.record_revision(at, rollback_request.cause);
        if service.job.is_none() {
            let rollback = Rollout::started(
                RolloutState::RollbackStarted,
                service.spec_version,
                at,
                rollback_request.message,
            );
            service.rollout = Some(rollback.follows(service.rollout.as_ref()));
        }
        let completed = completed_by_run(self.tasks_of(id));
        jobs::apply_spec_change(&mut service, &old, redeploys, &completed, at);
        service.meta.write(index, at);
        service.spec_written = index;
        self.put_service(index, service);
        self.drop_unused_specs(id);
        Ok(Reply::Written { version: index })
    }
}

/// Gives the target of a rollback the volumes and host names that the service has taken over since. That
/// makes it a spec that no older task has.
fn keep_slots(service: &Service, to: &mut Previous, index: u64) {
    if let Some(spec) = to.spec.with_slots_of(&service.spec) {
        to.spec_version = if service.is_redeployed_by(&spec) {
            index
        } else {
            service.spec_version
        };
        to.spec = Arc::new(spec);
    }
}

fn no_previous(service: &Service) -> Rejected {
    Rejected::NoPreviousSpec {
        name: service.name().to_owned(),
    }
}

fn current_as_previous(service: &Service) -> Previous {
    Previous {
        spec: service.spec.clone(),
        spec_version: service.spec_version,
    }
}
