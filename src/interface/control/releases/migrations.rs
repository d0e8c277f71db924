//! Which migrations are safe to run. An older one than the last may refuse or damage the schema.

use swarmr_spec::ServiceSpec;
use swarmr_state::judge::one_shots::{generates_files, may_run_once, shared_volumes};
use swarmr_state::objects::migration::{never_restarts, runs_once};
use swarmr_state::objects::release::Release;
use swarmr_state::objects::task::TaskState;

use super::Planner;

impl Planner<'_> {
    pub(super) fn has_outdated_migration(&self, target: &Release) -> bool {
        let specs = || target.services.iter().map(|service| &*service.spec);
        specs().any(|spec| {
            (runs_once(spec, specs()) || self.state.has_completed(spec))
                && !generates_files(spec, specs())
                && !self.is_current_migration(spec)
        })
    }

    /// A service that is never restarted may be a worker, so a release cannot wait for it without a limit.
    pub(super) fn note_unawaited(&mut self, spec: &ServiceSpec) {
        if may_run_once(spec) && never_restarts(spec) {
            self.preview.notes.push(format!(
                "the release can succeed while service {} is running; if it must complete, set \
                 deploy.mode: replicated-job",
                spec.name
            ));
        }
    }

    /// Lists the volumes that a skipped migration shares with servers. Nothing shows whether they hold a
    /// database, which must stay as it is, or generated files, which must match the code.
    pub(super) fn note_newer_volumes(&mut self, migration: &ServiceSpec, specs: &[ServiceSpec]) {
        for mount in shared_volumes(migration, specs.iter()) {
            let volumes = &mut self.preview.newer_volumes;
            if !volumes.contains(&mount.source) {
                volumes.push(mount.source.clone());
                self.preview.warnings.push(format!(
                    "volume {} keeps what a newer release of service {} wrote to it; --run-migrations \
                     generates its files again",
                    mount.source, migration.name
                ));
            }
        }
    }

    /// Returns whether a migration is newer than the one that ran last, or is that one and has succeeded.
    pub(super) fn is_current_migration(&self, spec: &ServiceSpec) -> bool {
        let Some(history) = self.state.stack_history(self.stack) else {
            return false;
        };
        let first_release = |migration: &ServiceSpec| {
            let releases = history.releases.iter();
            releases
                .filter(|release| contains(release, migration))
                .map(|release| release.rollback_to.unwrap_or(release.number))
                .min()
        };
        let last_run = self.state.service_named(&spec.name).and_then(|service| {
            let tasks = self.state.tasks_of(service.id);
            let task = tasks.max_by_key(|task| task.meta.created_at)?;
            Some((service.spec_at(task.spec_version)?, task.status.state))
        });
        let Some((last_spec, state)) = last_run else {
            let mut releases = history.releases.iter();
            return releases
                .rfind(|release| release.rollback_to.is_none())
                .is_some_and(|release| contains(release, spec));
        };
        first_release(spec)
            .zip(first_release(last_spec))
            .is_some_and(|(own, last)| own > last || (own == last && state == TaskState::Complete))
    }
}

fn contains(release: &Release, migration: &ServiceSpec) -> bool {
    // A rotated secret does not make it another migration.
    let container = |spec: &ServiceSpec| {
        let mut container = spec.task_template.container_spec.clone();
        container.secrets.clear();
        container
    };
    release.services.iter().any(|service| {
        service.spec.name == migration.name && container(&service.spec) == container(migration)
    })
}
