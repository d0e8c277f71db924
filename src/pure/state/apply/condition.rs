//! The services that an operation affects. Authorization examines them, and [`Op::Conditional`]
//! requires that they have not changed since.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::file::{FileId, FileKind};
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::{ServiceId, ServiceSpec};

use super::files::mounts_any;
use crate::State;
use crate::command::{Op, ServiceAction, ServiceChange};
use crate::objects::protection::ProtectionChange;
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::selector::route_id;
use crate::objects::service::Service;
use crate::objects::volume::{VolumeAction, Work};
use crate::store::file_followers::references_file_by_name;

impl State {
    /// Returns the existing services that `op` changes, or whose secret, config or volume it changes.
    pub fn affected_services(&self, op: &Op) -> Vec<&Arc<Service>> {
        match op {
            Op::UpdateService { id, .. }
            | Op::RemoveService { id }
            | Op::RunJob { id, .. }
            | Op::SteerService { id, .. }
            | Op::Rebalance { service: id } => self.service(*id).into_iter().collect(),
            Op::DeleteTask { task, .. } | Op::SetTaskMetadata { task, .. } => {
                let service = self.task(*task).and_then(|it| self.service(it.service));
                service.into_iter().collect()
            }
            // Its effects are operations of their own.
            Op::WriteDocuments(write) => {
                let keys = write.changes.iter().map(|it| &it.key);
                keys.flat_map(|key| {
                    let users = self.document_users(key).into_iter();
                    users.chain(self.document_service(key))
                })
                .collect()
            }
            Op::ChangeVolume { name, action } => {
                self.services_mounting(&self.affected_volumes(name, *action))
            }
            Op::ChangeOperation(change) => {
                let Some(spec) = self.changed_operation(change) else {
                    return Vec::new();
                };
                let mut volumes = spec.work.volumes();
                if spec.work.changes_node() {
                    volumes = volumes
                        .iter()
                        .flat_map(|it| self.protection_group(it))
                        .collect();
                }
                if let Work::Move {
                    volumes: named, to, ..
                } = &spec.work
                {
                    let action = VolumeAction::Move { to: *to };
                    volumes.extend(
                        named
                            .iter()
                            .flat_map(|it| self.affected_volumes(it, action)),
                    );
                }
                let mut services = self.services_mounting(&volumes);
                if let Some(restore) = spec.work.restore() {
                    let stacks = spec.stacks.iter().filter(|_| restore.stops_stacks);
                    let stopped = stacks
                        .flat_map(|it| self.stack_services(it))
                        .map(|it| it.id);
                    let repeated = restore.rerun.union(&restore.first).copied();
                    services.extend(stopped.chain(repeated).filter_map(|id| self.service(id)));
                }
                services
            }
            // A snapshot pauses the containers of the whole group.
            Op::ChangeProtection(change) => {
                if let ProtectionChange::Drill { stack, .. } = &**change {
                    let ids = self.stack_services(stack).map(|it| it.id);
                    return ids.filter_map(|id| self.service(id)).collect();
                }
                change.requested_volume().map_or_else(Vec::new, |name| {
                    self.services_mounting(&self.protection_group(name))
                })
            }
            _ => {
                if let Some(name) = self.affected_secret(op) {
                    return self.secret_users(name);
                }
                let config = self.affected_config(op);
                config.map_or_else(Vec::new, |name| self.config_users(name))
            }
        }
    }

    fn services_mounting(&self, volumes: &BTreeSet<String>) -> Vec<&Arc<Service>> {
        let mounts_one = |service: &&Arc<Service>| {
            let mut specs = service.specs.values();
            specs.any(|spec| volumes.iter().any(|name| spec.may_mount_volume(name)))
        };
        self.services().filter(mounts_one).collect()
    }

    /// Returns the name of the secret that `op` changes. Creating a secret counts if a variable, a
    /// directory or a route is waiting for its name.
    pub fn affected_secret<'a>(&'a self, op: &'a Op) -> Option<&'a str> {
        match op {
            Op::CreateSecret { spec, .. } => {
                let is_used = self.route_index.secret_users(&spec.name).next().is_some()
                    || self.is_file_followed(FileKind::Secret, &spec.name);
                let is_missing = self.route_secret(&spec.name).is_none();
                (is_used && is_missing).then_some(spec.name.as_str())
            }
            Op::UpdateSecret { id, .. }
            | Op::RemoveSecret { id }
            | Op::RenewSecret { former: id, .. } => Some(&self.secret(*id)?.spec.name),
            _ => None,
        }
    }

    /// Returns the services that use a secret or can roll back to a spec that does.
    pub fn secret_users(&self, name: &str) -> Vec<&Arc<Service>> {
        self.services_where(self.uses_secret(name))
    }

    /// Like [`Self::secret_users`], for configs.
    pub fn config_users(&self, name: &str) -> Vec<&Arc<Service>> {
        self.services_where(self.uses_config(name))
    }

    fn services_where(&self, uses: impl Fn(&ServiceSpec) -> bool) -> Vec<&Arc<Service>> {
        let services = self.services();
        services
            .filter(|service| service.all_specs().any(|spec| uses(spec)))
            .collect()
    }

    /// Returns a test of whether a spec mounts any version of a secret, or refers to it by name.
    pub fn uses_secret(&self, name: &str) -> impl Fn(&ServiceSpec) -> bool {
        let versions = self.secrets.versions(name).into_iter();
        let versions: BTreeSet<FileId> = versions.map(Into::into).collect();
        move |spec: &ServiceSpec| {
            let in_route = |route: &HttpRoute| route.secrets().any(|it| it == name);
            mounts_any(spec, &versions)
                || references_file_by_name(spec, FileKind::Secret, name)
                || self.effective_routes(spec).iter().any(in_route)
        }
    }

    /// Like [`Self::affected_secret`], for configs.
    pub fn affected_config<'a>(&'a self, op: &'a Op) -> Option<&'a str> {
        match op {
            Op::CreateConfig { spec, .. } => {
                let is_awaited = self.file_named(FileKind::Config, &spec.name).is_none()
                    && self.is_file_followed(FileKind::Config, &spec.name);
                is_awaited.then_some(spec.name.as_str())
            }
            Op::UpdateConfig { id, .. }
            | Op::RemoveConfig { id }
            | Op::RenewConfig { former: id, .. } => Some(&self.config(*id)?.spec.name),
            _ => None,
        }
    }

    /// Like [`Self::uses_secret`], for configs.
    pub fn uses_config(&self, name: &str) -> impl Fn(&ServiceSpec) -> bool {
        let versions = self.configs.versions(name).into_iter();
        let versions: BTreeSet<FileId> = versions.map(Into::into).collect();
        move |spec: &ServiceSpec| {
            mounts_any(spec, &versions) || references_file_by_name(spec, FileKind::Config, name)
        }
    }

    /// Returns the routes that `op` adds to a service or selector service, or changes, with the ID of
    /// their owner.
    pub fn added_routes(&self, op: &Op) -> Option<(ServiceId, Vec<HttpRoute>)> {
        let (id, spec): (&ServiceId, &ServiceSpec) = match op {
            Op::CreateService { id, spec, .. } => (id, spec),
            Op::UpdateService { id, change, .. } => match &**change {
                ServiceChange::Spec(spec) => (id, spec),
                ServiceChange::RollBack => (id, &self.service(*id)?.previous.as_ref()?.spec),
            },
            Op::SteerService {
                id,
                steer: ServiceAction::RollBackTo { revision },
            } => (id, &self.service(*id)?.revision_at(*revision)?.spec),
            Op::WriteSelectorService { spec, .. } => {
                return Some((route_id(&spec.name), self.new_selector_routes(spec)));
            }
            _ => return None,
        };
        Some((*id, self.new_routes(*id, spec)))
    }

    /// Returns all versions of the existing config that `op` changes.
    pub fn affected_configs(&self, op: &Op) -> BTreeSet<FileId> {
        match op {
            Op::UpdateConfig { id, .. }
            | Op::RemoveConfig { id }
            | Op::RenewConfig { former: id, .. } => {
                let file = self.configs.all.get(id).into_iter();
                let versions = file.flat_map(|it| self.configs.versions(&it.spec.name));
                versions.map(Into::into).collect()
            }
            _ => BTreeSet::new(),
        }
    }

    /// Returns the volumes that an action on the volume `name` changes. Volumes that a task mounts
    /// together also move together.
    fn affected_volumes(&self, name: &str, action: VolumeAction) -> BTreeSet<String> {
        match (action, self.volume_move(name), self.move_source(name)) {
            (VolumeAction::Backup { .. }, ..) => BTreeSet::new(),
            (_, Some(volume_move), _) => volume_move.volumes.keys().cloned().collect(),
            (VolumeAction::Move { .. }, None, Ok(from)) => self.move_group(name, from),
            _ => [name.to_owned()].into(),
        }
    }

    /// Checks that what `op` was authorized against has not been written after log index `seen`.
    pub(super) fn check_unchanged(&self, op: &Op, seen: u64) -> Result<(), Rejected> {
        if let Some(cluster) = self.cluster().filter(|it| it.meta.version > seen) {
            return Err(Rejected::ConditionFailed {
                kind: Kind::Cluster,
                name: cluster.id.to_string(),
            });
        }
        // A new namespace takes over names, and a changed one has other limits and shared networks.
        if let Some(namespace) = self.namespaces.values().find(|it| it.meta.version > seen) {
            return Err(Rejected::ConditionFailed {
                kind: Kind::Namespace,
                name: namespace.name().to_owned(),
            });
        }
        let mut ops = std::iter::once(op).chain(op.effects());
        ops.try_for_each(|op| self.check_objects_unchanged(op, seen))
    }

    fn check_objects_unchanged(&self, op: &Op, seen: u64) -> Result<(), Rejected> {
        let selector = match op {
            Op::WriteSelectorService { spec, .. } => self.selector_service(&spec.name),
            Op::RemoveSelectorService { name } => self.selector_service(name),
            _ => None,
        };
        if let Some(selector) = selector.filter(|it| it.meta.version > seen) {
            return Err(Rejected::ConditionFailed {
                kind: Kind::SelectorService,
                name: selector.name().to_owned(),
            });
        }
        let (_, routes) = self.added_routes(op).unzip();
        let routes = routes.unwrap_or_default();
        let secrets: BTreeSet<&str> = routes.iter().flat_map(HttpRoute::secrets).collect();
        let names = secrets.iter().copied().chain(self.affected_secret(op));
        let mut webhooks = names.flat_map(|name| self.webhooks_using(name));
        if let Some(webhook) = webhooks.find(|it| it.meta.version > seen) {
            return Err(Rejected::ConditionFailed {
                kind: Kind::Webhook,
                name: webhook.name.clone(),
            });
        }
        let services: Vec<_> = (self.affected_services(op).into_iter())
            .chain(
                routes
                    .iter()
                    .flat_map(|it| self.services_sharing_host(&it.host)),
            )
            .chain(secrets.iter().flat_map(|name| self.secret_users(name)))
            .collect();
        match services.iter().find(|service| service.spec_written > seen) {
            Some(service) => Err(Rejected::ConditionFailed {
                kind: Kind::Service,
                name: service.name().to_owned(),
            }),
            None => self.check_rbac_unchanged(op, &services, seen),
        }
    }
}
