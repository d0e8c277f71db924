//! A release that gives one secret or config new content, so that a failure restores the old one.

use std::collections::BTreeSet;

use swarmr_api_types::release_plan::PlannedAction;
use swarmr_compose::references::files_of;
use swarmr_spec::file::{FileId, FileKind};
use swarmr_spec::{SecretSpec, ServiceSpec};
use swarmr_state::Service;
use swarmr_state::objects::release::{Release, ReleaseOrigin};

use super::services::update;
use super::{Planned, Planner};
use crate::files::FileObject;
use crate::request::RequestError;

impl Planner<'_> {
    pub fn rotation<S: FileObject>(mut self, spec: S) -> Result<Planned, RequestError> {
        let state = self.state;
        let current = S::find(state, spec.name())?;
        let name = current.spec.name();
        let id = S::id(self.api.control.fresh_id());
        self.describe(PlannedAction::Update, S::KIND.word(), name, "content");
        self.effects.push(S::renew(
            current.id,
            current.meta.version,
            id,
            Box::new(spec),
        ));
        let mut users = Vec::new();
        for service in state.services() {
            // Such a job keeps the version that it ran with.
            let is_plain_job = service.job.is_some()
                && service.spec.schedule().is_none()
                && state.dependents_of(service.name()).next().is_none();
            if !is_plain_job
                && !service.spec.is_workload()
                && let Some(spec) = with_version(&service.spec, S::FILE_KIND, name, id.into())
            {
                self.effects.push(update(service, spec, None));
                if state.is_done(service) {
                    self.skipped.insert(service.id);
                } else {
                    self.warn_of_rotation(service);
                    users.push(service.name());
                }
            }
        }
        if !users.is_empty() {
            users.sort_unstable();
            let users = users.join(", ");
            self.preview
                .notes
                .push(format!("Updating the services that use it: {users}"));
        }
        let release = state.stack_history(self.stack).and_then(|it| it.current());
        let source = release.map(|it| it.source.clone());
        let mut planned = self.finish(ReleaseOrigin::Deploy(source.unwrap_or_default()));
        planned.commit.is_rotation = true;
        planned.commit.inputs = release.and_then(|it| it.inputs.clone());
        Ok(planned)
    }

    /// Names the secrets whose values a rollback to `target` does not restore.
    pub(super) fn note_rotated_secrets(&mut self, target: &Release) {
        let used: BTreeSet<String> = target
            .services
            .iter()
            .flat_map(|service| files_of(&service.spec))
            .collect();
        for name in used {
            if <SecretSpec as FileObject>::find(self.state, &name).is_ok_and(|secret| {
                secret.number > 1 && secret.meta.created_at > target.meta.created_at
            }) {
                self.preview.notes.push(format!(
                    "secret {name} keeps its rotated value; \"swarmr secret update\" changes it"
                ));
            }
        }
    }

    fn warn_of_rotation(&mut self, service: &Service) {
        if service.stopped || service.spec.replicas() == Some(0) {
            self.preview.warnings.push(format!(
                "service {} has no tasks, so it tries the new value only when it starts",
                service.name()
            ));
        }
    }
}

/// Returns the spec whose tasks get version `id` of a secret or config, unless `old` needs no change.
fn with_version(old: &ServiceSpec, kind: FileKind, name: &str, id: FileId) -> Option<ServiceSpec> {
    let mounted: BTreeSet<FileId> = old
        .files()
        .filter(|file| file.kind == kind && file.name == name)
        .map(|file| file.id)
        .collect();
    // Each run of a scheduled job reads its variables anew.
    let needs_restart = old.schedule().is_none()
        && old
            .containers()
            .flat_map(|container| &container.options.env_from)
            .any(|variable| variable.from.kind == kind && variable.from.name == name);
    let mut spec = (needs_restart || !mounted.is_empty()).then(|| old.clone())?;
    for container in spec.container_specs_mut() {
        container.redirect_files(&mounted, id);
    }
    if needs_restart {
        spec.task_template.force_update = spec.task_template.force_update.wrapping_add(1);
    }
    Some(spec)
}
