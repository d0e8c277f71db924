//! The history of stacks. `commit` begins a release, and `finish` ends it with the leader's verdict.
//!
//! A client can also write the services itself, and record the release afterwards. `replay::level4` decides
//! the status of such a release.

mod commit;
mod finish;

use std::sync::Arc;

use swarmr_spec::Timestamp;
use swarmr_spec::json_size::JsonSize;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::service::{Labels, STACK_LABEL};

use super::Applied;
use crate::command::Reply;
use crate::objects::meta::Meta;
use crate::objects::rejected::Rejected;
use crate::objects::release::{
    KEPT_RELEASES, Release, ReleaseChange, ReleaseOrigin, ReleaseOutcome, ReleaseStatus,
    ReleasedService, StackHistory,
};
use crate::objects::service::Service;
use crate::objects::task::{Task, TaskState};
use crate::{Feature, State};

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
                    self.finish_open_release(&stack, converged, at);
                }
                Ok(Reply::Done)
            }
            ReleaseChange::SetMaintenance { stack, is_on } => {
                self.set_maintenance(index, stack, is_on)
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
        self.capture_release(stack, origin, None)
    }

    fn capture_release(
        &self,
        stack: &str,
        origin: ReleaseOrigin,
        inputs: Option<SecretPayload>,
    ) -> Result<Release, Rejected> {
        let services = self.stack_services(stack).map(|service| ReleasedService {
            has_completed: false,
            id: service.id,
            revision: service.revision(),
            spec: service.spec.clone(),
        });
        let services: Vec<ReleasedService> = services.collect();
        let (source, inputs, rollback_to) = match origin {
            ReleaseOrigin::Deploy(source) => (source, inputs, None),
            ReleaseOrigin::Rollback { to } => {
                let target = self.require_release(stack, to)?;
                (target.source.clone(), target.inputs.clone(), Some(to))
            }
        };
        let input_bytes = inputs.as_ref().map_or(0, |it| it.expose().len());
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
            bytes: (spec_bytes + other_bytes + input_bytes) as u64,
            outcome: None,
            progress: None,
            failure: None,
            was_rolled_back: false,
            is_rotation: false,
            has_started_job: false,
            has_restored_data: false,
            snapshot: None,
            inputs,
        })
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
            // So do those that a snapshot would bring back.
            let snapshots = self.stack_snapshots(&stack);
            let oldest = (0..releases.len()).find(|position| {
                let number = Some(releases[*position].number);
                last_success != Some(*position) && snapshots.iter().all(|it| it.release != number)
            });
            releases.remove(oldest.unwrap_or(0));
        }
        self.releases
            .insert(stack.clone(), Arc::new(StackHistory { stack, releases }));
    }

    pub fn newest_release(&self, stack: &str) -> Option<&Arc<Release>> {
        self.stack_history(stack)?.releases.last()
    }

    pub(super) fn newest_release_mut(&mut self, stack: &str) -> Option<&mut Release> {
        let history = Arc::make_mut(self.releases.get_mut(stack)?);
        history.releases.last_mut().map(Arc::make_mut)
    }

    /// Follows a change of a task. Once a job of the active release has started, the data may be half migrated.
    pub(super) fn note_started_job(&mut self, task: &Task) {
        let has_started = matches!(
            task.status.state,
            TaskState::Starting | TaskState::Running | TaskState::Complete | TaskState::Failed
        );
        if has_started
            && self.supports(Feature::StackSnapshots)
            && let Some(service) = self.service(task.service)
            && let Some(active) = self.release_of(service)
            && !active.release.has_started_job
            && active.progress.changed.contains(&service.id)
            && task.meta.created_at >= active.progress.since
            && self.is_migration(service)
        {
            let stack = active.stack.to_owned();
            if let Some(release) = self.newest_release_mut(&stack) {
                release.has_started_job = true;
            }
        }
    }

    /// Abandons the stack's active release, which then neither removes nor rolls back anything.
    pub(in crate::apply) fn supersede_release(
        &mut self,
        at: Timestamp,
        stack: &str,
        message: String,
    ) {
        self.date_verdict(at, stack);
        if let Some(release) = self.newest_release_mut(stack) {
            release.progress = None;
            release.outcome.get_or_insert(ReleaseOutcome {
                status: ReleaseStatus::Superseded,
                message,
            });
        }
    }

    /// Ends the stack's newest release, which another is about to follow.
    fn end_release(&mut self, stack: &str, at: Timestamp) {
        if let Some(active) = self.active_release(stack) {
            let message = format!("release {} has replaced it", active.release.number + 1);
            return self.supersede_release(at, stack, message);
        }
        self.end_open_release(stack, at);
    }

    /// Must be called while `old` is still stored. `new` is `None` if the service is about to be removed.
    pub(super) fn before_service_changes(
        &mut self,
        at: Timestamp,
        old: &Service,
        new: Option<&Service>,
    ) {
        let Some(stack) = old.spec.stack() else {
            return;
        };
        if let Some(active) = self.active_release(stack) {
            let is_awaited = active.progress.changed.contains(&old.id)
                || active.release.services.iter().any(|it| it.id == old.id);
            if is_awaited && new.is_none_or(|new| is_manual_change(old, new)) {
                let verb = if new.is_some() { "changed" } else { "removed" };
                self.supersede_release(
                    at,
                    stack,
                    format!("service {} was {verb} by another command", old.name()),
                );
            }
            return;
        }
        self.before_open_release_changes(stack, old, new);
    }

    /// Drops a stack's releases once it has neither a service nor a network. Services alone would not do,
    /// because a deployment may remove the last one before it creates its successor.
    pub(super) fn forget_removed_stack(&mut self, labels: &Labels) {
        let Some(stack) = labels.get(STACK_LABEL) else {
            return;
        };
        self.forget_drills(stack);
        self.forget_maintenance(stack);
        if self.releases.contains_key(stack)
            && self.stack_services(stack).next().is_none()
            && !self
                .networks()
                .any(|it| has_stack_label(&it.spec.labels, stack))
        {
            self.releases.remove(stack);
            self.forget_snapshot_releases(stack);
        }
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
