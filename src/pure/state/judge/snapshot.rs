//! The contents of a stack's next snapshot.
//!
//! It covers each local volume of the stack's namespace that one of its services may write to, and that
//! has one copy. A volume that they only read belongs to its writer.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::mount_options::MountOption;
use swarmr_spec::protection::DEFAULT_MAX_PAUSE;
use swarmr_spec::service::STACK_LABEL;
use swarmr_spec::volume_name::NamePattern;
use swarmr_spec::{NodeId, ServiceId, ServiceSpec, Timestamp};

use crate::objects::protection::SnapshotGroup;
use crate::objects::release::ReleaseStatus;
use crate::objects::volume::{Affinity, BindProgress, VolumeUse};
use crate::{ServiceFeature, State};

/// The data that a stack's services may write to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StackData {
    /// What a snapshot covers, with the node of each volume.
    pub volumes: BTreeMap<String, NodeId>,
    /// The other volumes and the bind mounts, each as a phrase with the reason.
    pub left_out: BTreeSet<String>,
}

/// Returns the stack whose label a task of `spec` would give a volume. An external one gets none.
pub fn declared_by(spec: &ServiceSpec, volume: &str) -> Option<String> {
    let mut mounts = spec.named_volumes();
    let mount = mounts.find(|it| NamePattern::of(it, spec).matches(volume))?;
    mount
        .option_map(MountOption::VolumeLabels)
        .remove(STACK_LABEL)
}

impl State {
    /// Returns the volumes that a snapshot of the stack covers, each with its node.
    pub fn stack_volumes(&self, stack: &str) -> BTreeMap<String, NodeId> {
        self.stack_data(stack, &[]).volumes
    }

    /// Returns the data of the stack's services, and of the specs that they are about to get.
    pub fn stack_data(&self, stack: &str, planned: &[(ServiceId, &ServiceSpec)]) -> StackData {
        let namespace = self.namespace_of(&format!("{stack}_")).to_owned();
        let deployed = self.stack_services(stack).map(|it| (it.id, &*it.spec));
        let mut specs = Vec::from_iter(deployed);
        specs.extend(planned.iter().copied());
        let mut data = StackData::default();
        for (id, spec) in specs {
            for used in self.slot_volumes(id, spec).into_iter().flatten() {
                if !used.writable || self.namespace_of(&used.name) != namespace {
                    continue;
                }
                match self.snapshot_node(&used) {
                    Ok(node) => data.volumes.extend(node.map(|node| (used.name, node))),
                    Err(reason) => {
                        let phrase = format!("volume {} ({reason})", used.name);
                        data.left_out.insert(phrase);
                    }
                }
            }
            let binds = spec.mounts().filter(|it| it.is_bind() && !it.read_only);
            let binds = binds.filter(|it| !it.binds_engine_socket());
            data.left_out
                .extend(binds.map(|it| format!("{} (a bind mount)", it.source)));
        }
        data
    }

    /// Returns the node of a volume's one copy, `None` if it has no data yet, or why no snapshot covers it.
    fn snapshot_node(&self, used: &VolumeUse) -> Result<Option<NodeId>, &'static str> {
        let name = used.name.as_str();
        let node = match (used.affinity, &self.volume_holders(name)[..]) {
            (Affinity::None, _) if self.is_network_volume(name) => return Err("network storage"),
            (Affinity::Bound(node), _) => node,
            (_, []) if name.contains("{{") => return Err("one for each node"),
            (_, []) => return Ok(None),
            (_, [node]) => *node,
            _ => return Err("a copy on each of several nodes"),
        };
        if self.volume_node(name).is_some_and(|bound| bound != node) {
            return Err("a copy on each of several nodes");
        }
        let Some(copy) = self.reported_copy(name, node) else {
            // One that has disappeared must not go unnoticed.
            let progress = self.volume_binding(name).map(|it| it.progress);
            return Ok((progress == Some(BindProgress::Listed)).then_some(node));
        };
        if copy.shared {
            Err("network storage")
        } else if copy.host_path.is_some() {
            Err("a directory or device of its host")
        } else if !matches!(copy.driver.as_str(), "" | "local") {
            Err("not of the driver local")
        } else {
            Ok(Some(node))
        }
    }

    /// Returns one group for each node. The pause may be as long as any policy of these volumes allows.
    pub fn snapshot_groups(
        &self,
        volumes: &BTreeMap<String, NodeId>,
    ) -> BTreeMap<NodeId, Vec<SnapshotGroup>> {
        let pauses = volumes.keys().flat_map(|name| {
            let replication = self.replication_policy(name).map(|it| it.max_pause);
            [replication, self.backup_policy(name).map(|it| it.max_pause)]
        });
        let max_pause = pauses.flatten().max().unwrap_or(DEFAULT_MAX_PAUSE);
        let group_on = |node: NodeId| {
            let own = volumes.iter().filter(|(_, it)| **it == node);
            let volumes = Vec::from_iter(own.map(|(name, _)| name.clone()));
            let commands = self
                .services_with(ServiceFeature::SnapshotCommand)
                .filter(|it| volumes.iter().any(|name| it.spec.may_mount_volume(name)))
                .filter_map(|it| Some((it.id, it.spec.snapshot_command()?.clone())))
                .collect();
            SnapshotGroup {
                volumes,
                max_pause,
                commands,
                ..SnapshotGroup::default()
            }
        };
        let nodes = BTreeSet::from_iter(volumes.values().copied()).into_iter();
        nodes.map(|node| (node, vec![group_on(node)])).collect()
    }

    /// Returns whether the stack's data belongs to no release: a release's job has started, and since then
    /// neither has a release succeeded nor the stack been restored.
    pub fn is_mid_release(&self, stack: &str, now: Timestamp) -> bool {
        let restored_after = self.restored_after(stack);
        let history = self.stack_history(stack).into_iter();
        let releases = history.flat_map(|it| &it.releases).rev();
        releases
            .filter(|it| !it.is_rotation && it.number > restored_after)
            .take_while(|it| self.release_outcome(it, now).status != ReleaseStatus::Succeeded)
            .any(|it| it.has_started_job)
    }

    /// Returns the existing volumes that only releases which a restore has undone have declared, and that no
    /// service mounts.
    pub fn undone_volumes(&self, stack: &str) -> BTreeSet<String> {
        let mut volumes = BTreeSet::new();
        let Some(history) = self.stack_history(stack) else {
            return volumes;
        };
        let lineage = history.data_lineage();
        let undone = history
            .releases
            .iter()
            .filter(|release| lineage.iter().all(|it| it.number != release.number));
        for service in undone.flat_map(|it| &it.services) {
            for used in self
                .slot_volumes(service.id, &service.spec)
                .into_iter()
                .flatten()
            {
                if used.writable && declared_by(&service.spec, &used.name).is_some() {
                    volumes.insert(used.name);
                }
            }
        }
        volumes.retain(|name| {
            let mut kept = lineage.iter().flat_map(|it| &it.services);
            !kept.any(|it| it.spec.may_mount_volume(name))
                && !self.volume_holders(name).is_empty()
                && !self.is_network_volume(name)
                && self.volume_users(name).is_empty()
        });
        volumes
    }

    /// Returns the release that a snapshot of the stack belongs to: the last that has succeeded, or else the
    /// last that was not rolled back. There is none while a job, or a service that writes to a volume, has
    /// images from outside the releases, because it may have converted the data.
    pub fn serving_release(&self, stack: &str, now: Timestamp) -> Option<u64> {
        let releases = &self.stack_history(stack)?.releases;
        let succeeded = releases
            .iter()
            .rfind(|it| self.release_outcome(it, now).status == ReleaseStatus::Succeeded);
        let serving = succeeded.or_else(|| releases.iter().rfind(|it| !it.was_rolled_back))?;
        let mut writers = self
            .stack_services(stack)
            .filter(|it| self.is_job(it) || it.spec.named_volumes().any(|mount| !mount.read_only));
        let has_other_code = writers.any(|service| {
            let since = releases.iter().filter(|it| it.number >= serving.number);
            let mut released = since.filter_map(|it| it.service(service.name()));
            serving.service(service.name()).is_some()
                && !released.any(|it| it.spec.images().eq(service.spec.images()))
        });
        (!has_other_code).then_some(serving.number)
    }
}
