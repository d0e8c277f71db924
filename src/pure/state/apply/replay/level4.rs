//! The status of a release that a client has recorded after writing the services itself, as at format
//! level 4. It is computed on demand until it is stored, which happens at the latest just before one of the
//! release's services changes again.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarmr_spec::{Mode, Timestamp};

use crate::State;
use crate::objects::job::{Job, Outcome};
use crate::objects::release::{Release, ReleaseOutcome, ReleaseStatus};
use crate::objects::service::{Hold, Service};
use crate::objects::task::{DesiredState, Slot, Task, TaskState};

/// What it takes for a running task to count as working.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Proof {
    /// It has run for the monitor time at this instant.
    MonitoredUntil(Timestamp),
    /// A client has seen the service converge.
    SeenByClient,
}

impl State {
    /// Returns the status at `now` of a release whose outcome is not stored yet.
    pub(crate) fn recorded_release_outcome(
        &self,
        release: &Release,
        now: Timestamp,
    ) -> ReleaseOutcome {
        self.evaluate(release, Proof::MonitoredUntil(now))
    }

    /// Stores what a client has seen of the open release, if its tasks agree.
    pub(in crate::apply) fn finish_open_release(
        &mut self,
        stack: &str,
        converged: bool,
        at: Timestamp,
    ) {
        if converged {
            self.confirm_release(stack, Proof::SeenByClient, ReleaseStatus::Succeeded);
        } else {
            self.confirm_release(stack, Proof::MonitoredUntil(at), ReleaseStatus::Failed);
        }
    }

    /// Stores the outcome of the open release, whose tasks are about to stop representing it.
    pub(in crate::apply) fn end_open_release(&mut self, stack: &str, at: Timestamp) {
        let Some(release) = self.open_release(stack) else {
            return;
        };
        let mut outcome = self.evaluate(release, Proof::MonitoredUntil(at));
        if outcome.status == ReleaseStatus::Deploying {
            outcome.status = ReleaseStatus::Superseded;
        }
        self.store_outcome(stack, outcome);
    }

    /// Stores what is known of the open release before one of the stack's services is changed or removed.
    pub(in crate::apply) fn before_open_release_changes(
        &mut self,
        stack: &str,
        old: &Service,
        new: Option<&Service>,
    ) {
        let open = self.open_release(stack);
        if !open.is_some_and(|release| release.services.iter().any(|it| it.id == old.id)) {
            return;
        }
        let at = new.map_or(self.clock, |it| it.meta.updated_at);
        match new {
            Some(new) if new.spec_version == old.spec_version => {
                self.note_release_progress(old, at)
            }
            Some(new) if new.spec_written != old.spec_written && new.was_rolled_back() => {
                self.store_outcome(stack, rollout_failure(new));
            }
            _ => self.end_open_release(stack, at),
        }
    }

    /// Returns the outcome of a deployment that a service has undone before its release was recorded.
    pub(in crate::apply) fn early_failure(
        &self,
        stack: &str,
        since: u64,
    ) -> Option<ReleaseOutcome> {
        let mut services = self.stack_services(stack);
        let service = services.find(|it| it.spec_written > since && it.was_rolled_back())?;
        Some(rollout_failure(service))
    }

    /// Stores the success of the open release of a service's stack, so that a later outage does not undo it.
    pub(in crate::apply) fn note_release_progress(&mut self, service: &Service, at: Timestamp) {
        if let Some(stack) = service.spec.stack() {
            self.confirm_release(stack, Proof::MonitoredUntil(at), ReleaseStatus::Succeeded);
        }
    }

    /// Returns the stack's newest release, if a client has recorded it and its outcome is not stored.
    fn open_release(&self, stack: &str) -> Option<&Arc<Release>> {
        self.newest_release(stack)
            .filter(|it| it.outcome.is_none() && it.progress.is_none())
    }

    fn store_outcome(&mut self, stack: &str, outcome: ReleaseOutcome) {
        if let Some(release) = self.newest_release_mut(stack) {
            release.outcome = Some(outcome);
        }
    }

    /// Stores the outcome of the open release if it has the `expected` status.
    fn confirm_release(&mut self, stack: &str, proof: Proof, expected: ReleaseStatus) {
        let outcome = self.open_release(stack).map(|it| self.evaluate(it, proof));
        if let Some(outcome) = outcome.filter(|it| it.status == expected) {
            self.store_outcome(stack, outcome);
        }
    }

    fn evaluate(&self, release: &Release, proof: Proof) -> ReleaseOutcome {
        let mut outcome = ReleaseOutcome {
            status: ReleaseStatus::Succeeded,
            message: String::new(),
        };
        let services = release.services.iter().filter_map(|it| self.service(it.id));
        for obstacle in services.filter_map(|it| self.obstacle(it, proof)) {
            if obstacle.status == ReleaseStatus::Failed {
                return obstacle;
            }
            if outcome.status == ReleaseStatus::Succeeded {
                outcome = obstacle;
            }
        }
        outcome
    }

    /// Returns why a service keeps its release from succeeding.
    fn obstacle(&self, service: &Service, proof: Proof) -> Option<ReleaseOutcome> {
        if service.stopped || service.spec.schedule().is_some() {
            return None;
        }
        if let Some(job) = &service.job {
            return job_obstacle(service, job);
        }
        let Some(rollout) = service.rollout.as_ref().filter(|it| it.is_unfinished()) else {
            return self.task_obstacle(service, proof);
        };
        if rollout.state.is_paused() && rollout.hold != Some(Hold::User) {
            return Some(rollout_failure(service));
        }
        // Clients report success a little before the update completes, and the next may follow at once.
        let has_passed = rollout.hold.is_none()
            && match proof {
                Proof::MonitoredUntil(now) => self.health_of(service, now) == Some(true),
                Proof::SeenByClient => {
                    let mut wanted = self.tasks_of(service.id).filter(|it| it.is_wanted());
                    wanted.all(|it| it.spec_version == service.spec_version)
                }
            };
        if has_passed {
            self.task_obstacle(service, proof)
        } else {
            Some(outcome(ReleaseStatus::Deploying, service, &rollout.message))
        }
    }

    fn task_obstacle(&self, service: &Service, proof: Proof) -> Option<ReleaseOutcome> {
        let monitor = service.spec.update_policy().monitor;
        let is_proven = |since: Timestamp| match proof {
            Proof::MonitoredUntil(now) => since + monitor <= now,
            Proof::SeenByClient => true,
        };
        let tasks = self.newest_task_by_slot(service);
        let mut working = 0;
        for task in tasks.values() {
            let is_serving = task.is_serving() && task.running_since.is_some_and(is_proven);
            if is_serving || task.status.state == TaskState::Complete {
                working += 1;
            } else if task.has_failed() && !task.is_wanted() {
                return Some(outcome(ReleaseStatus::Failed, service, "a task has failed"));
            } else if task.restarts.streak >= 2 {
                let problem = "a task keeps failing";
                return Some(outcome(ReleaseStatus::Failed, service, problem));
            }
        }
        let desired = match &service.spec.mode {
            Mode::Replicated(replicated) => replicated.replicas.unwrap_or(1),
            // The planner may not have created the tasks yet.
            _ if tasks.is_empty() && !is_proven(service.meta.created_at) => 1,
            _ => tasks.len() as u64,
        };
        let progress = format!("{working} of {desired} tasks have converged");
        (working < desired).then(|| outcome(ReleaseStatus::Deploying, service, &progress))
    }

    /// Leaves out the slots that were given up, such as those of a global service on drained nodes.
    fn newest_task_by_slot(&self, service: &Service) -> BTreeMap<Slot, &Task> {
        let mut newest = self.newest_tasks(service.id);
        newest.retain(|_, task| {
            let has_finished = task.has_failed() || task.status.state == TaskState::Complete;
            let is_current = task.spec_version == service.spec_version;
            task.desired != DesiredState::Remove
                && (task.is_wanted() || (has_finished && is_current))
        });
        newest
    }
}

fn job_obstacle(service: &Service, job: &Job) -> Option<ReleaseOutcome> {
    let end = job.run(job.iteration).and_then(|run| run.end.as_ref());
    match end.map(|it| it.outcome) {
        Some(Outcome::Completed) => None,
        Some(Outcome::Failed) => Some(outcome(
            ReleaseStatus::Failed,
            service,
            "its run has failed",
        )),
        Some(Outcome::Replaced) | None => Some(outcome(
            ReleaseStatus::Deploying,
            service,
            "its run has not completed",
        )),
    }
}

fn rollout_failure(service: &Service) -> ReleaseOutcome {
    let message = service.rollout.as_ref().map(|it| it.message.as_str());
    let message = message.unwrap_or("its update has failed");
    outcome(ReleaseStatus::Failed, service, message)
}

fn outcome(status: ReleaseStatus, service: &Service, detail: &str) -> ReleaseOutcome {
    ReleaseOutcome {
        status,
        message: format!("service {}: {detail}", service.name()),
    }
}
