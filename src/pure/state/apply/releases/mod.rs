//! The history of stacks. `commit` begins a release, and `finish` ends it with the leader's verdict.
//!
//! Below format level 5, a client writes the services itself and records the release afterwards. The status
//! of such a release is computed on demand until it is stored, which happens at the latest just before one of
//! its services changes again.

mod commit;
mod finish;

use std::collections::BTreeMap;
use std::sync::Arc;

use swarmr_spec::json_size::JsonSize;
use swarmr_spec::release::ReleaseSource;
use swarmr_spec::service::{Labels, STACK_LABEL};
use swarmr_spec::{Mode, Timestamp};

use super::Applied;
use crate::State;
use crate::command::Reply;
use crate::objects::convergence::blocking_service;
use crate::objects::job::{Job, Outcome};
use crate::objects::meta::Meta;
use crate::objects::rejected::Rejected;
use crate::objects::release::{
    KEPT_RELEASES, Release, ReleaseChange, ReleaseOrigin, ReleaseOutcome, ReleaseStatus,
    ReleasedService, StackHistory,
};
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
    pub(super) fn change_release(
        &mut self,
        index: u64,
        at: Timestamp,
        change: ReleaseChange,
    ) -> Applied {
        match change {
            ReleaseChange::Create {
                stack,
                author,
                origin,
                since,
            } => {
                let release = Release {
                    meta: Meta::new(index, at),
                    author,
                    outcome: self.early_failure(&stack, since),
                    ..self.next_release(&stack, origin)?
                };
                self.end_release(&stack, at);
                self.push_release(stack, release);
                Ok(Reply::Written { version: index })
            }
            ReleaseChange::Finish {
                stack,
                number,
                converged,
            } => {
                if self.require_release(&stack, number)?.outcome.is_none() {
                    if converged {
                        self.confirm_release(&stack, Proof::SeenByClient, ReleaseStatus::Succeeded);
                    } else {
                        let proof = Proof::MonitoredUntil(at);
                        self.confirm_release(&stack, proof, ReleaseStatus::Failed);
                    }
                }
                Ok(Reply::Done)
            }
        }
    }

    fn require_release(&self, stack: &str, number: u64) -> Result<&Arc<Release>, Rejected> {
        let release = self.stack_history(stack).and_then(|it| it.release(number));
        release.ok_or_else(|| Rejected::Conflict {
            problem: format!("stack {stack} has no release {number}"),
        })
    }

    /// Returns the stack's present objects as a release that has no author or time yet.
    pub fn next_release(&self, stack: &str, origin: ReleaseOrigin) -> Result<Release, Rejected> {
        if self.stack_services(stack).next().is_none() {
            return Err(Rejected::Conflict {
                problem: format!("stack {stack} has no services"),
            });
        }
        self.capture_release(stack, origin)
    }

    fn capture_release(&self, stack: &str, origin: ReleaseOrigin) -> Result<Release, Rejected> {
        let services = self.stack_services(stack).map(|service| ReleasedService {
            has_completed: false,
            id: service.id,
            revision: service.revision(),
            spec: service.spec.clone(),
        });
        let services: Vec<ReleasedService> = services.collect();
        let (source, rollback_to): (Arc<ReleaseSource>, _) = match origin {
            ReleaseOrigin::Deploy(source) => (source, None),
            ReleaseOrigin::Rollback { to } => {
                (self.require_release(stack, to)?.source.clone(), Some(to))
            }
        };
        let namespace = self.namespace_of(&format!("{stack}_"));
        let belongs = |name: &str, labels: &Labels| {
            has_stack_label(labels, stack) && self.namespace_of(name) == namespace
        };
        let selectors = self.selector_services().map(|it| &it.spec);
        let selectors = selectors.filter(|it| belongs(&it.name, &it.labels));
        let selector_services: Vec<_> = selectors.cloned().collect();
        let policies = self.network_policies().map(|it| &it.spec);
        let policies = policies.filter(|it| belongs(&it.name, &it.labels));
        let network_policies: Vec<_> = policies.cloned().collect();

        let attachments = services.iter().flat_map(|it| it.spec.networks());
        let networks = attachments
            .map(|it| &it.target)
            .chain(selector_services.iter().map(|it| &it.network))
            .filter_map(|id| {
                let network = self.any_network(id.parse().ok()?)?;
                Some((id.clone(), network.name().to_owned()))
            })
            .collect();
        let spec_bytes: usize = services.iter().map(|it| JsonSize::of(&it.spec).bytes).sum();
        let other_bytes = JsonSize::of(&(&source, &selector_services, &network_policies)).bytes;
        Ok(Release {
            number: self.newest_release(stack).map_or(0, |it| it.number) + 1,
            meta: Meta::default(),
            author: String::new(),
            rollback_to,
            source,
            services,
            selector_services,
            network_policies,
            networks,
            bytes: (spec_bytes + other_bytes) as u64,
            outcome: None,
            progress: None,
            failure: None,
            was_rolled_back: false,
            is_rotation: false,
        })
    }

    /// Returns the outcome of a deployment that a service has undone before its release was recorded.
    fn early_failure(&self, stack: &str, since: u64) -> Option<ReleaseOutcome> {
        let mut services = self.stack_services(stack);
        let service = services.find(|it| it.spec_written > since && it.was_rolled_back())?;
        Some(rollout_failure(service))
    }

    fn push_release(&mut self, stack: String, release: Release) {
        let kept = self.stack_history(&stack).map(|it| it.releases.clone());
        let mut releases = kept.unwrap_or_default();
        releases.push(Arc::new(release));
        if releases.len() > KEPT_RELEASES {
            // However many broken releases follow it, the last one that worked stays.
            let last_success = releases.iter().rposition(|release| {
                let status = release.outcome.as_ref().map(|it| it.status);
                status == Some(ReleaseStatus::Succeeded)
            });
            releases.remove(usize::from(last_success == Some(0)));
        }
        self.releases
            .insert(stack.clone(), Arc::new(StackHistory { stack, releases }));
    }

    pub fn newest_release(&self, stack: &str) -> Option<&Arc<Release>> {
        self.stack_history(stack)?.releases.last()
    }

    fn newest_release_mut(&mut self, stack: &str) -> Option<&mut Release> {
        let history = Arc::make_mut(self.releases.get_mut(stack)?);
        history.releases.last_mut().map(Arc::make_mut)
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

    /// Abandons the stack's active release, which then neither removes nor rolls back anything.
    fn supersede_release(&mut self, stack: &str, message: String) {
        if let Some(release) = self.newest_release_mut(stack) {
            release.progress = None;
            release.outcome.get_or_insert(ReleaseOutcome {
                status: ReleaseStatus::Superseded,
                message,
            });
        }
    }

    /// Stores the outcome of the open release if it has the `expected` status.
    fn confirm_release(&mut self, stack: &str, proof: Proof, expected: ReleaseStatus) {
        let outcome = self.open_release(stack).map(|it| self.evaluate(it, proof));
        if let Some(outcome) = outcome.filter(|it| it.status == expected) {
            self.store_outcome(stack, outcome);
        }
    }

    /// Stores the outcome of the open release, whose tasks are about to stop representing it.
    fn end_release(&mut self, stack: &str, at: Timestamp) {
        if let Some(active) = self.active_release(stack) {
            let message = format!("release {} has replaced it", active.release.number + 1);
            return self.supersede_release(stack, message);
        }
        let Some(release) = self.open_release(stack) else {
            return;
        };
        let mut outcome = self.evaluate(release, Proof::MonitoredUntil(at));
        if outcome.status == ReleaseStatus::Deploying {
            outcome.status = ReleaseStatus::Superseded;
        }
        self.store_outcome(stack, outcome);
    }

    /// Stores the success of the open release of a service's stack, so that a later outage does not undo it.
    pub(super) fn note_release_progress(&mut self, service: &Service, at: Timestamp) {
        if let Some(stack) = service.spec.stack() {
            self.confirm_release(stack, Proof::MonitoredUntil(at), ReleaseStatus::Succeeded);
        }
    }

    /// Must be called while `old` is still stored. `new` is `None` if the service is about to be removed.
    pub(super) fn before_service_changes(&mut self, old: &Service, new: Option<&Service>) {
        let Some(stack) = old.spec.stack() else {
            return;
        };
        if let Some(active) = self.active_release(stack) {
            let is_awaited = active.progress.changed.contains(&old.id)
                || active.release.services.iter().any(|it| it.id == old.id);
            if is_awaited && new.is_none_or(|new| is_manual_change(old, new)) {
                let verb = if new.is_some() { "changed" } else { "removed" };
                self.supersede_release(
                    stack,
                    format!("service {} was {verb} by another command", old.name()),
                );
            }
            return;
        }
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
            _ => self.end_release(stack, at),
        }
    }

    /// Drops a stack's releases once it has neither a service nor a network. Services alone would not do,
    /// because a deployment may remove the last one before it creates its successor.
    pub(super) fn forget_removed_stack(&mut self, labels: &Labels) {
        let Some(stack) = labels.get(STACK_LABEL) else {
            return;
        };
        self.forget_drills(stack);
        if self.releases.contains_key(stack)
            && self.stack_services(stack).next().is_none()
            && !self
                .networks()
                .any(|it| has_stack_label(&it.spec.labels, stack))
        {
            self.releases.remove(stack);
        }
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
        stored.unwrap_or_else(|| self.evaluate(release, Proof::MonitoredUntil(now)))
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

fn has_stack_label(labels: &Labels, stack: &str) -> bool {
    labels.get(STACK_LABEL).is_some_and(|it| it == stack)
}

/// Returns whether a user has replaced a service's spec or has stopped it. Scaling does not count.
fn is_manual_change(old: &Service, new: &Service) -> bool {
    let is_stopped = new.stopped && !old.stopped && new.suspended_by.is_none();
    is_stopped || (new.revision() != old.revision() && !new.was_rolled_back())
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
