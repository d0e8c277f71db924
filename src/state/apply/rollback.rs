//! Rolls a service back to an earlier spec.

use std::sync::Arc;

use swarmr_spec::{ServiceId, ServiceSpec, Timestamp};

use super::{Applied, check_version, jobs};
use crate::State;
use crate::command::Reply;
use crate::objects::job::completed_by_run;
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::revision::RevisionCause;
use crate::objects::service::{Previous, Rollout, RolloutState, Service};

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
        let service = self.known_service(id)?;
        check_version(
            Kind::Service,
            service.name(),
            service.current_versions(),
            version,
        )?;
        let to = previous_of(service)?;
        let back = Rollback {
            previous: Some(present(service)),
            cause: RevisionCause::RolledBack {
                to: service.revision_of(to.spec_version),
            },
            to,
            message: "manually requested rollback",
        };
        self.begin_rollback(index, at, id, back)?;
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
        let service = self.known_service(id)?;
        let back = Rollback {
            to: Previous { spec, spec_version },
            previous: Some(present(service)),
            cause: RevisionCause::RolledBack { to: Some(revision) },
            message: &format!("manually requested rollback to revision {revision}"),
        };
        self.begin_rollback(index, at, id, back)
    }

    /// Rolls back automatically after a failed update. This clears the previous spec, so that the
    /// service cannot alternate between two failing specs.
    pub(crate) fn start_rollback(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        message: &str,
    ) -> Applied {
        let service = self.known_service(id)?;
        let to = previous_of(service)?;
        let back = Rollback {
            previous: None,
            cause: RevisionCause::RolledBackByItself {
                to: service.revision_of(to.spec_version),
            },
            to,
            message,
        };
        self.begin_rollback(index, at, id, back)
    }

    pub(super) fn fail_rollout(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        spec_version: u64,
        reason: &str,
    ) -> Applied {
        let service = self.known_service(id)?;
        let is_updating = service.rollout.as_ref().is_some_and(Rollout::is_update);
        if is_updating && service.spec_version == spec_version {
            self.roll_back_or_pause(index, at, id, &format!("update rolled back: {reason}"));
        }
        Ok(Reply::Done)
    }

    fn begin_rollback(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        back: Rollback<'_>,
    ) -> Applied {
        let service = self.known_service(id)?.clone();
        // The old spec's networks and files may have been removed, which makes the rollback
        // impossible.
        self.check_networks(&back.to.spec)?;
        self.check_files(&back.to.spec)?;
        self.check_volumes(id, &back.to.spec)?;
        self.check_isolation(id, &back.to.spec)?;
        // A failed update must be undone even if another service has taken a route since.
        if !matches!(back.cause, RevisionCause::RolledBackByItself { .. }) {
            self.check_routes(id, &back.to.spec)?;
        }
        let endpoint = self.allocate_endpoint(id, &back.to.spec, &service.endpoint)?;
        let mut service = Arc::unwrap_or_clone(service);
        service.record_initial_revision();
        let mut spec_version = back.to.spec_version;
        if self.has_unreachable_tasks(&service, &back.to.spec) {
            (spec_version, service.renewed) = (index, index);
        }
        let redeploys = service.spec_version != spec_version;
        let mut spec = back.to.spec;
        service.scaling = service.returned(&mut spec, index);
        let old = std::mem::replace(&mut service.spec, spec);
        service.spec_version = spec_version;
        service.previous = back.previous;
        service.endpoint = endpoint;
        service
            .specs
            .insert(service.spec_version, service.spec.clone());
        service.record_revision(at, back.cause);
        if service.job.is_none() {
            let rollback = Rollout::started(
                RolloutState::RollbackStarted,
                service.spec_version,
                at,
                back.message,
            );
            service.rollout = Some(rollback.follows(service.rollout.as_ref()));
        }
        let completed = completed_by_run(self.tasks_of(id));
        jobs::respecified(&mut service, &old, redeploys, &completed, at);
        service.meta.write(index, at);
        service.spec_written = index;
        self.put_service(index, service);
        self.drop_unused_specs(id);
        Ok(Reply::Written { version: index })
    }
}

fn previous_of(service: &Service) -> Result<Previous, Rejected> {
    let no_previous = || Rejected::NoPreviousSpec {
        name: service.name().to_owned(),
    };
    service.previous.clone().ok_or_else(no_previous)
}

fn present(service: &Service) -> Previous {
    Previous {
        spec: service.spec.clone(),
        spec_version: service.spec_version,
    }
}
