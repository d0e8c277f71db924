//! Ends a release: removes obsolete objects after a success, and rolls the stack back after a failure.

use std::collections::BTreeSet;
use std::sync::Arc;

use sha2::{Digest as _, Sha256};

use swarmr_spec::service::STACK_LABEL;
use swarmr_spec::{ServiceId, ServiceSpec, Timestamp};

use crate::apply::replay::level5;
use crate::command::{Op, ReleaseVerdict};
use crate::objects::job::completed_by_run;
use crate::objects::migration::can_complete;
use crate::objects::rejected::Rejected;
use crate::objects::release::{Release, ReleaseOutcome, ReleaseStatus};
use crate::objects::release_progress::{
    Baseline, ReleaseProgress, SavedService, StackObject, UndoLog,
};
use crate::objects::selector::route_id;
use crate::objects::task::DesiredState;
use crate::{Feature, State};

impl State {
    pub(super) fn finish_release(
        &mut self,
        index: u64,
        at: Timestamp,
        stack: &str,
        verdict: ReleaseVerdict,
    ) {
        self.date_verdict(at, stack);
        let Some(release) = self.newest_release_mut(stack) else {
            return;
        };
        let Some(progress) = release.progress.take() else {
            return;
        };
        let ReleaseVerdict::Failed {
            failure,
            message,
            rolls_back,
            stops_task,
            skipped,
        } = verdict
        else {
            let (completed, message) = match verdict {
                ReleaseVerdict::Succeeded { completed, message } => (Some(completed), message),
                _ => (None, String::new()),
            };
            release.was_rolled_back = release.outcome.is_some();
            let has_succeeded = !release.was_rolled_back;
            release.outcome.get_or_insert(ReleaseOutcome {
                status: ReleaseStatus::Succeeded,
                message,
            });
            if has_succeeded {
                let completed = completed
                    .unwrap_or_else(|| level5::completed_one_shots(self, stack, progress.since));
                self.record_completed(stack, &completed);
            }
            let previous: Vec<_> = self.stack_services(stack).cloned().collect();
            self.remove_obsolete(index, at, &progress);
            self.inherit_addresses(index, &previous);
            return self.forget_removed_stack(&[(STACK_LABEL.to_owned(), stack.to_owned())].into());
        };
        let overdue = failure.task.filter(|_| stops_task);
        let was_rolling_back = release.outcome.is_some();
        if was_rolling_back {
            note_rollback_failure(release, &message);
        } else {
            release.outcome = Some(ReleaseOutcome {
                status: ReleaseStatus::Failed,
                message,
            });
            release.failure = Some(failure);
        }
        let release = release.clone();
        if let Some(task) = overdue {
            self.change_task(index, at, task, |task| {
                task.desired = task.desired.max(DesiredState::Shutdown)
            });
        }
        if !rolls_back || was_rolling_back {
            return;
        }
        let mut next = self.clone();
        // Removing the only service must not remove the history.
        let history = next.releases.remove(stack);
        let created = self.created_services(&progress.undo);
        let migrations = self.migrations_among(&created);
        let rollback = next.undo_release(index, at, &release, &progress.undo, migrations);
        if let Ok(progress) = &rollback {
            next.inherit_addresses(index, self.stack_services(stack));
            next.releases
                .extend(history.map(|it| (stack.to_owned(), it)));
            for id in &progress.changed {
                if next.service(*id).is_some_and(|it| match &skipped {
                    Some(names) => names.contains(it.name()),
                    None => level5::is_skipped_by_rollback(&next, it, &it.spec),
                }) {
                    next.skip_migration(index, at, *id);
                }
            }
            *self = next;
        }
        match (self.newest_release_mut(stack), rollback) {
            (Some(release), Ok(remaining)) => {
                release.progress = Some(Arc::new(ReleaseProgress {
                    stack: stack.to_owned(),
                    // A release that supersedes the rollback may find no old task to ask.
                    route_results: progress.route_results.clone(),
                    ..remaining
                }))
            }
            (Some(release), Err(why)) => note_rollback_failure(release, &why.to_string()),
            (None, _) => {}
        }
    }

    /// Gives all managers the same time for the event of a release that is about to end.
    pub(super) fn date_verdict(&mut self, at: Timestamp, stack: &str) {
        if self.supports(Feature::ReleaseEnds)
            && let Some(release) = self.newest_release_mut(stack)
            && (release.progress.is_some() || release.outcome.is_none())
        {
            release.meta.updated_at = at;
        }
    }

    /// Notes which services of the newest release have completed, so that nothing repeats them.
    fn record_completed(&mut self, stack: &str, completed: &BTreeSet<ServiceId>) {
        if let Some(release) = self.newest_release_mut(stack) {
            for service in &mut release.services {
                service.has_completed = completed.contains(&service.id);
            }
        }
    }

    /// Prepares the releases of earlier levels for [`Feature::ServiceKinds`]. They have not waited for
    /// every service that exits, which must not count as a server that has stopped.
    pub(in crate::apply) fn migrate_releases(&mut self) {
        let completed = self.services().filter(|it| {
            it.spec.schedule().is_none()
                && self.has_completed(it)
                && (self.is_job(it) || !it.spec.has_clients())
        });
        let completed = BTreeSet::from_iter(completed.map(|it| it.id));
        for stack in Vec::from_iter(self.releases.keys().cloned()) {
            let Some(history) = self.releases.get_mut(&stack).map(Arc::make_mut) else {
                continue;
            };
            for release in history.releases.iter_mut().filter(|it| it.has_succeeded()) {
                for service in &mut Arc::make_mut(release).services {
                    service.has_completed |=
                        completed.contains(&service.id) && can_complete(&service.spec);
                }
            }
            // Older managers have dropped the baseline, and all states must be equal from now on.
            if let Some(release) = self.newest_release_mut(&stack)
                && let Some(progress) = &mut release.progress
            {
                Arc::make_mut(progress).baseline = Baseline::default();
            }
        }
    }

    /// An object stays if it has been changed or has come into use since the release was authorized.
    fn remove_obsolete(&mut self, index: u64, at: Timestamp, progress: &ReleaseProgress) {
        for object in &progress.removals {
            let written = match object {
                // Autoscaling writes the spec too, but keeps its version.
                StackObject::Service(id) => self.service(*id).map(|it| it.spec_version),
                StackObject::SelectorService(name) => {
                    self.selector_service(name).map(|it| it.meta.version)
                }
                StackObject::NetworkPolicy(name) => {
                    self.network_policy(name).map(|it| it.meta.version)
                }
                StackObject::Secret(id) => self
                    .secret(*id)
                    .filter(|it| !it.superseded)
                    .map(|it| it.meta.version),
                StackObject::Config(id) => self
                    .config(*id)
                    .filter(|it| !it.superseded)
                    .map(|it| it.meta.version),
            };
            if written.is_some_and(|it| it <= progress.index) {
                self.execute_unless_owned(index, at, object.removal());
            }
        }
    }

    fn created_services(&self, undo: &UndoLog) -> Vec<StackObject> {
        let created = undo.services.iter().filter(|(_, saved)| saved.is_none());
        let services = created.filter_map(|(name, _)| self.service_named(name));
        services.map(|it| StackObject::Service(it.id)).collect()
    }

    /// Restores what a release has changed, and returns the work that remains.
    fn undo_release(
        &mut self,
        index: u64,
        at: Timestamp,
        release: &Release,
        undo: &UndoLog,
        obsolete_migrations: BTreeSet<ServiceId>,
    ) -> Result<ReleaseProgress, Rejected> {
        let saved = || undo.services.values().flatten();
        for (current, secret) in &undo.secrets {
            self.reinstate_file(index, |state| &mut state.secrets, *current, secret);
            self.secret_written(index, secret.id);
        }
        for (current, config) in &undo.configs {
            self.reinstate_file(index, |state| &mut state.configs, *current, config);
        }
        // New services stay until the end where possible, so that the client can read their logs.
        let mut removals = Vec::new();
        for object in self.created_services(undo) {
            let StackObject::Service(id) = object else {
                continue;
            };
            let has_successor = self.obstructs_undo(&self.require_service(id)?.spec, undo);
            if obsolete_migrations.contains(&id) {
                self.skip_migration(index, at, id);
                removals.push(object);
            } else if has_successor {
                self.remove_service(index, at, id)?;
            } else {
                removals.push(object);
            }
        }
        for SavedService { target, .. } in saved() {
            if let Some(service) = self.service_named(&target.spec.name) {
                self.free_claims(service.id, &target.spec);
            }
        }
        self.undo_selector_services(index, at, undo)?;
        let mut changed = BTreeSet::new();
        for service in saved() {
            changed.insert(self.restore_service(index, at, release, service)?);
        }
        for (name, spec) in &undo.network_policies {
            let version = self.network_policy(name).map(|it| it.meta.version);
            match spec {
                Some(spec) => drop(self.write_network_policy(index, at, version, spec.clone())?),
                None => removals.push(StackObject::NetworkPolicy(name.clone())),
            }
        }
        Ok(ReleaseProgress {
            since: at,
            index,
            changed,
            obsolete_migrations,
            removals,
            ..ReleaseProgress::default()
        })
    }

    fn undo_selector_services(
        &mut self,
        index: u64,
        at: Timestamp,
        undo: &UndoLog,
    ) -> Result<(), Rejected> {
        for (name, spec) in &undo.selector_services {
            match spec {
                Some(spec) => self.unindex_routes_except(route_id(name), &spec.routes),
                None if self.selector_service(name).is_some() => {
                    self.try_execute(index, at, Op::RemoveSelectorService { name: name.clone() })?;
                }
                None => {}
            }
        }
        for spec in undo.selector_services.values().flatten() {
            let version = self.selector_service(&spec.name).map(|it| it.meta.version);
            let spec = Box::new(spec.clone());
            self.try_execute(index, at, Op::WriteSelectorService { version, spec })?;
        }
        Ok(())
    }

    fn restore_service(
        &mut self,
        index: u64,
        at: Timestamp,
        release: &Release,
        saved: &SavedService,
    ) -> Result<ServiceId, Rejected> {
        let mut target = saved.target.clone();
        let Some(service) = self.service_named(&target.spec.name).cloned() else {
            let id = successor_id(saved.id, index);
            self.create_service(index, at, id, ServiceSpec::clone(&target.spec))?;
            if let Some(service) = self.services.get_mut(&id) {
                Arc::make_mut(service).logins = saved.logins.clone();
            }
            return Ok(id);
        };
        let Some(released) = release
            .services
            .iter()
            .find(|it| it.id == service.id)
            .map(|it| &it.spec)
            .or((service.id == saved.id).then_some(&service.spec))
        else {
            return Err(Rejected::Conflict {
                problem: format!("another service is named {} now", service.name()),
            });
        };
        // A service that was scaled during the release keeps its replicas.
        if released.mode != service.spec.mode || released.mode.is_job() != target.spec.mode.is_job()
        {
            Arc::make_mut(&mut target.spec).mode = service.spec.mode.clone();
        }
        if service.spec != target.spec {
            let message = format!(
                "update rolled back because release {} has failed",
                release.number
            );
            self.roll_back_automatically(index, at, service.id, target, &message)?;
        }
        Ok(service.id)
    }

    /// Makes a migration's current spec count as completed. A task that is running is left to finish.
    pub(in crate::apply) fn skip_migration(&mut self, index: u64, at: Timestamp, id: ServiceId) {
        let completed = completed_by_run(self.tasks_of(id));
        let Some(service) = self.services.get_mut(&id).map(Arc::make_mut) else {
            return;
        };
        service.skipped_version = Some(service.spec_version);
        service.rollout = None;
        if let Some(job) = &mut service.job {
            job.replace_live_runs(at, &completed);
            job.prevent_reopening();
            job.revision += 1;
        }
        service.meta.write(index, at);
        self.touched.service(id, index);
    }
}

fn note_rollback_failure(release: &mut Release, why: &str) {
    if let Some(outcome) = &mut release.outcome {
        outcome.message = format!("{}; the rollback has failed too: {why}", outcome.message);
    }
}

/// Derives the ID of a service that is created again. Its predecessor's tasks may still be stopping.
fn successor_id(id: ServiceId, index: u64) -> ServiceId {
    let digest = Sha256::digest(format!("{id} {index}"));
    let bytes = digest.iter().take(16);
    ServiceId::from_bits(bytes.fold(0, |bits, byte| bits << 8 | u128::from(*byte)))
}
