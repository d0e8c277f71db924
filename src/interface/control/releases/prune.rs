//! The objects that a release removes. They stay until it has succeeded, unless they are in its way.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::release::ReleaseSpecs;
use swarmr_api_types::release_plan::PlannedAction;
use swarmr_compose::StackFile;
use swarmr_compose::references::{FileRef, files_of};
use swarmr_spec::ServiceSpec;
use swarmr_spec::file::{FileId, SHIPPED_LABEL};
use swarmr_spec::image::repository;
use swarmr_state::objects::release_progress::{StackObject, cannot_overlap};
use swarmr_state::{Op, Service};

use super::Planner;
use crate::files::FileObject;
use crate::request::RequestError;

/// Returns the volume or path that both services write to in the same way, as after a rename.
fn common_data<'a>(old: &'a ServiceSpec, new: &ServiceSpec) -> Option<&'a str> {
    let program = |spec: &ServiceSpec| repository(&spec.task_template.container_spec.image);
    let common = old.mounts().find(|mount| {
        // Unrelated programs often mount the same path of the node, such as /etc/localtime.
        let is_data = mount.is_named_volume()
            || (mount.is_bind() && !mount.binds_engine_socket() && program(old) == program(new));
        is_data
            && !mount.read_only
            && !mount.source.contains(".Service.")
            && new.mounts().any(|other| {
                !other.read_only && other.source == mount.source && other.target == mount.target
            })
    })?;
    Some(&common.source)
}

fn names_of(specs: &[ServiceSpec]) -> BTreeSet<&str> {
    specs.iter().map(|it| it.name.as_str()).collect()
}

impl Planner<'_> {
    /// Refuses to start a renamed service beside its predecessor. Lock files with a process ID do not
    /// work across containers, so two databases would both start, and corrupt their files.
    pub(super) fn check_renames(
        &self,
        specs: &[ServiceSpec],
        sharing: &BTreeSet<String>,
    ) -> Result<(), RequestError> {
        let state = self.state;
        let keeps_running = |spec: &ServiceSpec| !spec.mode.is_job() && spec.replicas() != Some(0);
        let names = names_of(specs);
        let left_out = state.stack_services(self.stack).filter(|old| {
            !names.contains(old.name())
                && (!self.options.prune || self.disabled.contains(old.name()))
                && !sharing.contains(old.name())
                && keeps_running(&old.spec)
                && !old.stopped
                && !state.runs_once(old)
        });
        for old in left_out {
            for new in specs {
                if keeps_running(new)
                    && state.service_named(&new.name).is_none()
                    && let Some(data) = common_data(&old.spec, new)
                {
                    let remedy = if self.disabled.contains(old.name()) {
                        "whose profile is not enabled: remove that service, or enable its profile"
                    } else {
                        "which is no longer in the files: deploy with --prune to replace it, or list both services"
                    };
                    return Err(RequestError::Invalid(format!(
                        "the new service {} would write to {data} beside {}, {remedy}",
                        new.name,
                        old.name()
                    )));
                }
            }
        }
        Ok(())
    }

    /// Removes the stack's selector services, network policies and services with `prefix` that `specs` lacks.
    pub(super) fn prune_specs(&mut self, specs: &ReleaseSpecs, prefix: &str) {
        let state = self.state;
        let names = names_of(&specs.services);
        let lower_case = BTreeSet::from_iter(names.iter().map(|it| it.to_ascii_lowercase()));
        let is_service = |name: &str| lower_case.contains(&name.to_ascii_lowercase());
        let obsolete = state
            .services()
            .filter(|it| self.is_obsolete(it, &names) && it.name().starts_with(prefix));
        let obsolete: BTreeMap<&str, &Service> = obsolete.map(|it| (it.name(), &**it)).collect();
        for (name, service) in obsolete {
            let is_urgent = is_service(name)
                || (!state.is_migration(service) && self.is_in_the_way(&service.spec));
            if is_urgent && (service.spec.has_routes() || !service.spec.ports().is_empty()) {
                self.preview.notes.push(format!("service {name} is removed first, so its routes and ports are unavailable until a successor has started"));
            } else if is_urgent {
                self.preview.notes.push(format!("service {name} is removed first, because a new service needs its name, volumes or capacity"));
            }
            self.remove("service", name, StackObject::Service(service.id), is_urgent);
        }
        // A policy must outlast the tasks that it protects, but might otherwise block the new ones.
        let has_remaining_services = !self.removals.is_empty();
        for selector in state.selector_services() {
            let name = selector.name();
            if self.has_label(&selector.spec.labels)
                && specs.selector_services.iter().all(|it| it.name != name)
            {
                let spec = &selector.spec;
                let is_urgent = is_service(name)
                    || spec.address.is_some()
                    || !spec.routes.is_empty()
                    || spec.ports.iter().any(|it| it.published.is_some());
                self.remove(
                    "selector service",
                    name,
                    StackObject::SelectorService(name.to_owned()),
                    is_urgent,
                );
            }
        }
        for policy in state.network_policies() {
            let name = policy.name();
            if self.has_label(&policy.spec.labels)
                && specs.network_policies.iter().all(|it| it.name != name)
            {
                self.remove(
                    "network policy",
                    name,
                    StackObject::NetworkPolicy(name.to_owned()),
                    !has_remaining_services,
                );
            }
        }
    }

    /// `names` are those of the release's services.
    fn is_obsolete(&self, service: &Service, names: &BTreeSet<&str>) -> bool {
        self.has_label(&service.spec.labels)
            && !self.disabled.contains(service.name())
            && !names.contains(service.name())
    }

    /// Returns whether an obsolete service holds something that the release's other objects may need.
    fn is_in_the_way(&self, old: &ServiceSpec) -> bool {
        let namespace = self.state.namespace(self.state.namespace_of(&old.name));
        let holds_capacity = old.uses_host_network()
            || old.swarmr.as_ref().is_some_and(|it| !it.devices.is_empty())
            || old.containers().any(|it| {
                it.reservations()
                    .is_some_and(|it| *it != Default::default())
            })
            || namespace.is_some_and(|it| it.spec.quota != Default::default());
        self.effects.iter().any(|op| match op {
            Op::WriteSelectorService { spec, .. } => {
                spec.name.eq_ignore_ascii_case(&old.name)
                    || old.has_routes()
                    || !old.ports().is_empty()
            }
            Op::CreateService { .. } if holds_capacity => true,
            _ => op
                .written_service()
                .is_some_and(|(_, spec)| cannot_overlap(old, spec)),
        })
    }

    /// Returns the names of the secrets and configs that stay in use if the stack is pruned to `specs`.
    pub(super) fn used_files(
        &self,
        specs: &ReleaseSpecs,
        secrets: &BTreeMap<String, FileRef>,
        configs: &BTreeMap<String, FileRef>,
    ) -> BTreeSet<String> {
        let state = self.state;
        let mut used: BTreeSet<String> = secrets
            .values()
            .chain(configs.values())
            .map(|it| it.name.clone())
            .collect();
        used.extend(specs.services.iter().flat_map(files_of));
        let written: BTreeSet<_> = self
            .effects
            .iter()
            .filter_map(|it| Some(it.written_service()?.0))
            .collect();
        let names = names_of(&specs.services);
        for service in state.services() {
            if self.is_obsolete(service, &names) {
                continue;
            }
            used.extend(files_of(&service.spec));
            let previous = service
                .previous
                .iter()
                .filter(|_| !written.contains(&service.id));
            used.extend(previous.flat_map(|it| files_of(&it.spec)));
        }
        let foreign = state
            .selector_services()
            .map(|it| &it.spec)
            .filter(|it| !self.has_label(&it.labels));
        let routes = foreign
            .chain(&specs.selector_services)
            .flat_map(|it| &it.routes);
        let dns_secret = state
            .cluster()
            .and_then(|it| it.spec.routing().dns_secret());
        let others = routes
            .flat_map(|it| it.secrets())
            .chain(dns_secret)
            .chain(state.floating_ip_secret());
        used.extend(others.map(str::to_owned));
        used
    }

    /// Removes the stack's secrets and configs that are not in its files, and that no remaining service uses in
    /// its current or its previous spec.
    pub(super) fn prune_files(
        &mut self,
        specs: &ReleaseSpecs,
        secrets: &BTreeMap<String, FileRef>,
        configs: &BTreeMap<String, FileRef>,
    ) {
        let state = self.state;
        let used = self.used_files(specs, secrets, configs);
        let secrets = state.secrets().filter(|it| {
            self.has_label(&it.spec.labels) && state.webhooks_using(&it.spec.name).is_empty()
        });
        let secrets: BTreeMap<_, _> = secrets
            .map(|it| (&it.spec.name, StackObject::Secret(it.id)))
            .collect();
        let configs = state.configs().filter(|it| self.has_label(&it.spec.labels));
        let configs: BTreeMap<_, _> = configs
            .map(|it| (&it.spec.name, StackObject::Config(it.id)))
            .collect();
        for (kind, files) in [("secret", secrets), ("config", configs)] {
            for (name, object) in files.into_iter().filter(|(name, _)| !used.contains(*name)) {
                self.remove(kind, name, object, false);
            }
        }
    }

    /// Treats the objects of files that are no longer shipped as old generations. Bundlers put a hash into
    /// a file's name, so each build would leave some behind.
    pub(super) fn retire_shipped_files<S: FileObject>(
        &mut self,
        entries: &BTreeMap<String, FileRef>,
    ) {
        // A deployment without changes must not become a release.
        let creates = |op: &Op| matches!(op, Op::CreateSecret { .. } | Op::CreateConfig { .. });
        if !self.effects.iter().any(creates) {
            return;
        }
        for file in S::newest(self.state) {
            let name = file.spec.name();
            if file.spec.labels().contains_key(SHIPPED_LABEL)
                && self.is_disposable(&file)
                && !StackFile::bases(name).any(|base| entries.contains_key(base))
            {
                let id: FileId = file.id.into();
                self.old_generations.insert(id, name.to_owned());
                self.evictable.insert(id);
            }
        }
    }

    /// Removes the old generations that are not `used`, and to which no release or revision can return.
    pub(super) fn prune_generations(&mut self, mut used: BTreeSet<String>) {
        let state = self.state;
        let releases = || {
            state
                .stack_histories()
                .flat_map(|history| &history.releases)
        };
        let released = releases()
            .flat_map(|release| &release.services)
            .map(|service| &service.spec);
        let revisions = state.services().flat_map(|service| service.all_specs());
        used.extend(released.chain(revisions).flat_map(|spec| files_of(spec)));
        let route_secrets = releases()
            .flat_map(|release| &release.selector_services)
            .chain(state.selector_services().map(|selector| &selector.spec))
            .flat_map(|spec| &spec.routes)
            .flat_map(|route| route.secrets());
        used.extend(route_secrets.map(str::to_owned));
        for (id, name) in std::mem::take(&mut self.old_generations) {
            let (kind, object) = match id {
                FileId::Secret(id) => ("secret", StackObject::Secret(id)),
                FileId::Config(id) => ("config", StackObject::Config(id)),
            };
            let is_used = used.contains(&name) || !state.webhooks_using(&name).is_empty();
            // The caller has not asked for the removal, so it must not get the release refused.
            if !is_used && self.api.authorize(&object.removal()).is_ok() {
                self.remove(kind, &name, object, false);
            }
        }
    }

    fn remove(&mut self, kind: &str, name: &str, object: StackObject, is_urgent: bool) {
        self.describe(PlannedAction::Remove, kind, name, "");
        if is_urgent {
            self.effects.push(object.removal());
        } else {
            self.removals.push(object);
        }
    }
}
