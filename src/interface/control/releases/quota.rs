//! Removes a stack's oldest unused secrets and configs if its new ones would exceed a quota.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::release::ReleaseSpecs;
use swarmr_api_types::release_plan::PlannedAction;
use swarmr_compose::references::{FileRef, files_of};
use swarmr_spec::file::{FileId, FileKind};
use swarmr_spec::namespace::QuotaResource;
use swarmr_spec::{ConfigSpec, SecretSpec};
use swarmr_state::Op;
use swarmr_state::objects::rejected::Rejected;
use swarmr_state::objects::release::ReleaseStatus;
use swarmr_state::objects::release_progress::StackObject;

use super::Planner;
use crate::files::FileObject;

impl Planner<'_> {
    pub(super) fn fit_file_quotas(
        &mut self,
        specs: &ReleaseSpecs,
        secrets: &BTreeMap<String, FileRef>,
        configs: &BTreeMap<String, FileRef>,
    ) {
        let excess_secrets = self.excess(FileKind::Secret);
        let excess_configs = self.excess(FileKind::Config);
        if excess_secrets + excess_configs > 0 {
            let mut needed = self.used_files(specs, secrets, configs);
            needed.extend(self.files_for_rollbacks());
            self.evict::<SecretSpec>(excess_secrets, &needed);
            self.evict::<ConfigSpec>(excess_configs, &needed);
        }
    }

    fn is_in_namespace(&self, name: &str) -> bool {
        self.state.namespace_of(name) == self.state.namespace_of(&format!("{}_", self.stack))
    }

    /// Returns the number of objects by which the new ones would exceed the quota.
    fn excess(&self, kind: FileKind) -> usize {
        let resource = match kind {
            FileKind::Secret => QuotaResource::Secrets,
            FileKind::Config => QuotaResource::Configs,
        };
        let created = self.effects.iter().filter(|op| match (op, kind) {
            (Op::CreateSecret { spec, .. }, FileKind::Secret) => self.is_in_namespace(&spec.name),
            (Op::CreateConfig { spec, .. }, FileKind::Config) => self.is_in_namespace(&spec.name),
            _ => false,
        });
        let prefix = format!("{}_", self.stack);
        match self.state.check_quota(&prefix, resource, created.count()) {
            Err(Rejected::QuotaExceeded(wait)) => {
                usize::try_from(wait.used + wait.needed - wait.limit).unwrap_or(0)
            }
            _ => 0,
        }
    }

    /// Returns the names of the secrets and configs that an automatic rollback needs, or one to a stack's
    /// last successful release.
    fn files_for_rollbacks(&self) -> BTreeSet<String> {
        let state = self.state;
        let mut names = BTreeSet::new();
        for service in state.services() {
            names.extend(files_of(&service.spec));
            if service
                .rollout
                .as_ref()
                .is_some_and(|rollout| rollout.is_update())
                && let Some(target) = service.rollback_target()
            {
                names.extend(files_of(&target.spec));
            }
        }
        let mut selectors =
            Vec::from_iter(state.selector_services().map(|selector| &selector.spec));
        for history in state.stack_histories() {
            let succeeded = history.releases.iter().rfind(|release| {
                state.release_outcome(release, self.now).status == ReleaseStatus::Succeeded
            });
            if let Some(release) = succeeded {
                names.extend(
                    release
                        .services
                        .iter()
                        .flat_map(|service| files_of(&service.spec)),
                );
                selectors.extend(&release.selector_services);
            }
            if let Some(active) = state.active_release(&history.stack) {
                let undo = &active.progress.undo;
                let services = undo.services.values().flatten();
                names.extend(services.flat_map(|saved| files_of(&saved.target.spec)));
                selectors.extend(undo.selector_services.values().flatten());
            }
        }
        let routes = selectors.into_iter().flat_map(|spec| &spec.routes);
        names.extend(routes.flat_map(|route| route.secrets()).map(str::to_owned));
        names
    }

    /// Removes up to `count` objects in the release's commit. If that is too few, the quota rejects the
    /// commit, and all of them stay.
    fn evict<S: FileObject>(&mut self, count: usize, needed: &BTreeSet<String>) {
        let mut files = S::newest(self.state);
        files.sort_by_key(|file| file.meta.created_at);
        let mut evicted = 0;
        for file in files {
            if evicted == count {
                break;
            }
            let name = file.spec.name();
            let id: FileId = file.id.into();
            let object = match id {
                FileId::Secret(id) => StackObject::Secret(id),
                FileId::Config(id) => StackObject::Config(id),
            };
            let is_planned = self.removals.contains(&object);
            let may_go = (is_planned || self.evictable.contains(&id))
                && self.is_in_namespace(name)
                && !needed.contains(name)
                && self.state.webhooks_using(name).is_empty()
                && self.api.authorize(&object.removal()).is_ok();
            if !may_go {
                continue;
            }
            if is_planned {
                self.removals.retain(|removal| *removal != object);
            } else {
                let why = "the quota is full";
                self.describe(PlannedAction::Remove, S::KIND.word(), name, why);
            }
            self.effects.push(object.removal());
            evicted += 1;
        }
    }
}
