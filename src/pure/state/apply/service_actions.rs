//! Service actions that leave the spec unchanged: pause, promote, restart, stop and so on. Each is
//! idempotent, and is rejected where it does not apply.

use std::sync::Arc;

use swarmr_spec::{Mode, NodeId, ServiceId, Timestamp};

use super::Applied;
use crate::State;
use crate::command::{Reply, ServiceAction};
use crate::objects::node::Node;
use crate::objects::rejected::Rejected;
use crate::objects::service::{Hold, Rollout, RolloutState, Service};

impl State {
    pub(super) fn apply_service_action(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        action: ServiceAction,
    ) -> Applied {
        let service = self.require_service(id)?;
        if let ServiceAction::RollBackTo { revision } = action {
            return self.roll_back_to(index, at, id, revision);
        }
        let mut service = Service::clone(service);
        let is_workload = service.spec.is_workload();
        let changed = match action {
            ServiceAction::Promote { from, to_the_end } => promote(&mut service, from, to_the_end)?,
            // A workload's document says whether it is paused, also while it has no rollout.
            ServiceAction::Pause if is_workload => pause(&mut service).unwrap_or(false),
            ServiceAction::Resume if is_workload => resume(&mut service, at).unwrap_or(false),
            ServiceAction::Pause => pause(&mut service)?,
            ServiceAction::Resume => resume(&mut service, at)?,
            ServiceAction::Restart { seen } => restart(&mut service, index, at, seen)?,
            ServiceAction::Stop => stop(&mut service)?,
            ServiceAction::Start => {
                self.check_may_start(&service)?;
                start(&mut service, at)
            }
            ServiceAction::Suspend { manager } => suspend(&mut service, manager)?,
            ServiceAction::EndSuspension => {
                service.suspended_by.is_some() && start(&mut service, at)
            }
            ServiceAction::RemoveRun { run, removal } => {
                self.remove_run(&mut service, run, removal, at)?
            }
            ServiceAction::RollBackTo { .. } => false,
        };
        if changed {
            service.meta.write(index, at);
            self.put_service(index, service);
        }
        Ok(Reply::Done)
    }

    /// Starts the services that a manager had suspended, if its change from `before` shows that it
    /// will not start them itself.
    pub(super) fn track_suspensions(&mut self, index: u64, id: NodeId, before: Option<&Node>) {
        let Some(before) = before.filter(|it| !it.is_down()) else {
            return;
        };
        let is_alive = self
            .node(id)
            .is_some_and(|it| !it.is_down() && it.description.start == before.description.start);
        if !is_alive {
            self.end_suspensions(index, |manager| manager == id);
            self.abandon_work_of(index, id);
        }
    }

    pub(super) fn end_suspensions(&mut self, index: u64, is_gone: impl Fn(NodeId) -> bool) {
        let suspended = self
            .services()
            .filter(|it| it.suspended_by.is_some_and(&is_gone));
        for mut service in suspended.map(|it| Service::clone(it)).collect::<Vec<_>>() {
            start(&mut service, self.clock);
            service.meta.write(index, self.clock);
            self.put_service(index, service);
        }
    }
}

fn invalid_action(service: &Service, problem: &str) -> Rejected {
    Rejected::NotNow {
        name: service.name().to_owned(),
        problem: problem.to_owned(),
    }
}

/// Promotes the update past step `from`. Does nothing if that step has already been passed.
fn promote(service: &mut Service, from: u64, to_the_end: bool) -> Result<bool, Rejected> {
    let refusal = invalid_action(
        service,
        "its update does not wait for a promotion; swarmr service inspect --pretty shows what it does",
    );
    let Some(rollout) = service.rollout.as_mut().filter(|it| it.is_unfinished()) else {
        return Err(refusal);
    };
    if rollout.step > from {
        return Ok(false);
    }
    if rollout.hold != Some(Hold::Promotion) {
        return Err(refusal);
    }
    rollout.step = if to_the_end { u64::MAX } else { from + 1 };
    "update in progress".clone_into(&mut rollout.message);
    rollout.hold = None;
    rollout.settled_at = None;
    Ok(true)
}

fn pause(service: &mut Service) -> Result<bool, Rejected> {
    let refusal = invalid_action(service, "no update is in progress that could be paused");
    let Some(rollout) = service.rollout.as_mut().filter(|it| it.is_unfinished()) else {
        return Err(refusal);
    };
    let changed = rollout.state.is_active();
    if changed {
        rollout.message = format!("{} paused by the user", rollout.noun());
        rollout.state = if rollout.state.is_rollback() {
            RolloutState::RollbackPaused
        } else {
            RolloutState::Paused
        };
        rollout.hold = Some(Hold::User);
    }
    Ok(changed)
}

/// Resumes a paused rollout. Resets its failure count and progress deadlines, unless it was paused
/// by a user instead of by failures.
fn resume(service: &mut Service, at: Timestamp) -> Result<bool, Rejected> {
    let refusal = invalid_action(
        service,
        "no update is paused; one that waits for a promotion goes on by swarmr service promote",
    );
    let Some(rollout) = service.rollout.as_mut() else {
        return Err(refusal);
    };
    if !rollout.state.is_paused() {
        let resumed = rollout.state.is_active() && rollout.resumed_at.is_some();
        return if resumed { Ok(false) } else { Err(refusal) };
    }
    if rollout.hold != Some(Hold::User) {
        rollout.failures = 0;
        rollout.counted_until = at;
        rollout.overdue.clear();
    }
    rollout.message = format!("{} resumed", rollout.noun());
    rollout.has_unmet_dependency = false;
    rollout.state = if rollout.state.is_rollback() {
        RolloutState::RollbackStarted
    } else {
        RolloutState::Updating
    };
    rollout.hold = None;
    rollout.settled_at = None;
    rollout.resumed_at = Some(at);
    Ok(true)
}

/// Starts a rolling restart by giving the unchanged spec a new version, which makes all tasks
/// outdated. The rollback target and the revision do not change.
fn restart(service: &mut Service, index: u64, at: Timestamp, seen: u64) -> Result<bool, Rejected> {
    if service.renewed > seen {
        return Ok(false);
    }
    let is_job = matches!(
        service.spec.mode,
        Mode::ReplicatedJob(_) | Mode::GlobalJob(_)
    );
    if is_job {
        return Err(invalid_action(
            service,
            "jobs do not roll, so they are not restarted",
        ));
    }
    if service.stopped {
        return Err(invalid_action(
            service,
            "it is stopped; swarmr service start starts it",
        ));
    }
    if service.rollout.as_ref().is_some_and(Rollout::is_unfinished) {
        return Err(invalid_action(
            service,
            "an update of it is not finished; wait for it, or return with swarmr service rollback",
        ));
    }
    start_restart(service, index, at);
    Ok(true)
}

pub(super) fn start_restart(service: &mut Service, index: u64, at: Timestamp) {
    service.spec_version = index;
    service.renewed = index;
    service.specs.insert(index, service.spec.clone());
    if let Some(newest) = service.revisions.last_mut() {
        newest.spec_version = index;
    }
    let restart = Rollout {
        restart: true,
        ..Rollout::started(RolloutState::Updating, index, at, "restart in progress")
    };
    service.rollout = Some(
        restart.follows(
            service
                .rollout
                .as_ref()
                .filter(|_| service.spec.semantics().keeps_rollback_target),
        ),
    );
}

fn stop(service: &mut Service) -> Result<bool, Rejected> {
    let is_job = matches!(
        service.spec.mode,
        Mode::ReplicatedJob(_) | Mode::GlobalJob(_)
    );
    if is_job && !service.spec.semantics().suspends_jobs {
        return Err(invalid_action(
            service,
            "jobs end by themselves; remove it instead",
        ));
    }
    let was_suspended = service.suspended_by.take().is_some();
    Ok(!std::mem::replace(&mut service.stopped, true) || was_suspended)
}

fn suspend(service: &mut Service, manager: NodeId) -> Result<bool, Rejected> {
    if service.stopped {
        return Ok(false);
    }
    stop(service)?;
    service.suspended_by = Some(manager);
    Ok(true)
}

fn start(service: &mut Service, at: Timestamp) -> bool {
    service.suspended_by = None;
    let awaits_client = service.spec.is_one_off() && service.started_at.is_none();
    let changed = std::mem::replace(&mut service.stopped, false) || awaits_client;
    if changed {
        service.started_at = Some(at);
    }
    changed
}

impl State {
    fn roll_back_to(&mut self, index: u64, at: Timestamp, id: ServiceId, number: u64) -> Applied {
        let service = self.require_service(id)?;
        let revision = service
            .revision_at(number)
            .ok_or_else(|| Rejected::NoSuchRevision {
                name: service.name().to_owned(),
                revision: number,
            })?;
        if service.has_returned_to(number) {
            return Ok(Reply::Done);
        }
        if service.revision() == number {
            return Err(invalid_action(
                service,
                &format!("it is at revision {number} already"),
            ));
        }
        let mut spec = revision.spec.clone();
        let spec_version = revision.spec_version;
        if spec.mode != service.spec.mode {
            // Keep the current number of replicas.
            Arc::make_mut(&mut spec).mode = service.spec.mode.clone();
        }
        self.roll_back_to_revision(index, at, id, spec, spec_version, number)?;
        Ok(Reply::Written { version: index })
    }
}
