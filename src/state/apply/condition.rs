//! The services that an operation affects. Authorization examines them, and [`Op::Conditional`]
//! requires that they have not changed since.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::file::FileId;

use crate::State;
use crate::command::Op;
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::service::Service;
use crate::objects::volume::VolumeAction;

impl State {
    /// Returns the existing services that `op` changes, or whose secret, config or volume it changes.
    pub fn affected_services(&self, op: &Op) -> Vec<&Arc<Service>> {
        match op {
            Op::UpdateService { id, .. }
            | Op::RemoveService { id }
            | Op::RunJob { id, .. }
            | Op::SteerService { id, .. }
            | Op::Rebalance { service: id } => self.service(*id).into_iter().collect(),
            Op::ChangeVolume { name, action } => {
                let names = self.affected_volumes(name, *action);
                let mounts_one = |service: &&Arc<Service>| {
                    let mut specs = service.specs.values();
                    specs.any(|spec| names.iter().any(|name| spec.may_mount_volume(name)))
                };
                self.services().filter(mounts_one).collect()
            }
            _ => {
                let files = self.affected_files(op);
                if files.is_empty() {
                    return Vec::new();
                }
                let uses_one = |service: &&Arc<Service>| {
                    let mut specs = service.all_specs();
                    specs.any(|spec| spec.task_template.container_spec.refers_to(&files))
                };
                self.services().filter(uses_one).collect()
            }
        }
    }

    /// Returns all versions of the existing secret or config that `op` changes.
    pub fn affected_files(&self, op: &Op) -> BTreeSet<FileId> {
        match op {
            Op::UpdateConfig { id, .. }
            | Op::RemoveConfig { id }
            | Op::RenewConfig { former: id, .. } => {
                let file = self.configs.all.get(id).into_iter();
                let versions = file.flat_map(|it| self.configs.versions(&it.spec.name));
                versions.map(Into::into).collect()
            }
            Op::UpdateSecret { id, .. }
            | Op::RemoveSecret { id }
            | Op::RenewSecret { former: id, .. } => {
                let file = self.secrets.all.get(id).into_iter();
                let versions = file.flat_map(|it| self.secrets.versions(&it.spec.name));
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
            (_, Some(moving), _) => moving.volumes.keys().cloned().collect(),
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
        let mut services = self.affected_services(op).into_iter();
        match services.find(|service| service.spec_written > seen) {
            Some(service) => Err(Rejected::ConditionFailed {
                kind: Kind::Service,
                name: service.name().to_owned(),
            }),
            None => Ok(()),
        }
    }
}
