//! The replicas and backups that each node is assigned.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::protection::{Retention, SnapshotCommand};
use swarmr_spec::{Nanos, NodeId, ServiceId, ServiceSpec, Timestamp};

use super::{BackupContext, BackupRun, RepositoryAccess, StackRun, VolumeProtection};
use crate::objects::stack_snapshot::AssignedSnapshot;
use crate::objects::volume::{AssignedImage, images_of};
use crate::{Feature, ServiceFeature, State};

/// One node's part in replicas and backups. Empty below format level 4.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AssignedProtection {
    /// The groups that this node sends or receives.
    pub replications: Vec<AssignedReplication>,
    /// The replicas that this node keeps, in the order of their names. They include those whose source
    /// is gone, and those that are being promoted. The node deletes all others.
    pub replicas: Vec<AssignedReplica>,
    /// The backup runs that are due.
    pub backups: Vec<AssignedBackup>,
    /// The volumes that this node backs up, whose snapshots it keeps between runs. From format level 6.
    #[serde(skip_serializing_if = "is_default")]
    pub backed_up: BTreeSet<String>,
    /// The stack snapshots that this node keeps. It deletes the parts of all others.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub snapshots: Vec<AssignedSnapshot>,
}

/// The replication of one group to one node. Both nodes are assigned it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedReplication {
    pub group: SnapshotGroup,
    /// A round starts at once when it changes, and a round of an earlier epoch is abandoned.
    pub epoch: u64,
    /// A snapshot that was received in an earlier epoch is superseded, for example by a restore. It
    /// must not be reported, but the next round may start from it.
    pub oldest_valid_epoch: u64,
    pub source: NodeId,
    pub source_addr: String,
    pub target: NodeId,
    pub every: Nanos,
    /// A round with a new snapshot starts at once when it changes.
    pub sync_request: u64,
    /// The snapshot that the state has recorded, which the target must keep.
    pub recorded_snapshot: Option<Timestamp>,
    /// The images that the target needs after a failover. Only the target gets them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub images: Vec<AssignedImage>,
    /// The sources of bind mounts that the target needs after a failover. Only the target gets them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub host_paths: BTreeSet<String>,
}

/// A replica that a node keeps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedReplica {
    pub volume: String,
    /// The snapshot that the state has recorded, or that is being promoted.
    pub recorded_snapshot: Option<Timestamp>,
}

/// The volumes that one snapshot covers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotGroup {
    /// In order.
    pub volumes: Vec<String>,
    pub max_pause: Nanos,
    /// The current snapshot commands of the services that mount them. Changing one replaces no task,
    /// so a task's own spec may have another. Only the node that takes the snapshot gets them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub commands: BTreeMap<ServiceId, SnapshotCommand>,
    /// The volumes that are replicated only for the sake of the others, so that emptying them fails nothing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub may_be_empty: Vec<String>,
    /// The source of a bind mount, which is then the only member.
    #[serde(default, skip_serializing_if = "is_default")]
    pub host_path: Option<String>,
}

impl SnapshotGroup {
    fn of(record: &VolumeProtection, max_pause: Nanos) -> Self {
        Self {
            volumes: record.group(),
            max_pause,
            host_path: record.host_path.clone(),
            ..Self::default()
        }
    }
}

/// A backup run that is due. A group has several if its volumes differ in their runs or policies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedBackup {
    pub group: SnapshotGroup,
    pub run: BackupRun,
    pub retention: Retention,
    /// One for each volume whose run has not succeeded yet.
    pub repositories: Vec<RepositoryAccess>,
    /// By volume. Empty if the leader is of an earlier release.
    #[serde(default, skip_serializing_if = "is_default")]
    pub contexts: BTreeMap<String, BackupContext>,
}

impl AssignedBackup {
    /// All its volumes have the same.
    pub fn stack_run(&self) -> Option<&StackRun> {
        self.contexts.values().next()?.stack_run.as_ref()
    }
}

/// One node's entries in [`AssignedProtection`] for one volume, without the backup runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VolumeDuties {
    pub(crate) volume: String,
    pub(crate) replica: Option<AssignedReplica>,
    /// Empty unless the volume is the first of its group.
    pub(crate) replications: Vec<AssignedReplication>,
    pub(crate) is_backed_up: bool,
}

/// The services that would follow each replicated volume in a failover.
pub(crate) type Followers = BTreeMap<String, BTreeSet<ServiceId>>;

impl State {
    /// Returns the nodes that have a protected volume, or a replica of it.
    pub(crate) fn protecting_nodes(&self, record: &VolumeProtection) -> BTreeSet<NodeId> {
        let holders = record.replicas.keys().chain(record.copies.keys()).copied();
        holders.chain(self.volume_node(&record.name)).collect()
    }

    fn follower_specs(
        &self,
        volumes: &[String],
        followers: &Followers,
    ) -> Vec<(ServiceId, &ServiceSpec)> {
        let followers = volumes.iter().filter_map(|name| followers.get(name));
        followers
            .flatten()
            .filter_map(|id| Some((*id, &*self.service(*id)?.spec)))
            .collect()
    }

    /// Returns `None` if `node` has none. `followers` must cover the volume's group.
    pub(crate) fn assigned_duties(
        &self,
        node: NodeId,
        record: &VolumeProtection,
        followers: &Followers,
    ) -> Option<VolumeDuties> {
        let replica = self.assigned_replica(node, record);
        let is_backed_up = self.supports(Feature::StackBackups)
            && record.backup.since.is_some()
            && (self.volume_node(&record.name) == Some(node) || record.copies.contains_key(&node));
        let mut replications = Vec::new();
        self.assign_replications(node, record, followers, &mut replications);
        (replica.is_some() || is_backed_up || !replications.is_empty()).then(|| VolumeDuties {
            volume: record.name.clone(),
            replica,
            replications,
            is_backed_up,
        })
    }

    /// Returns the runs of `volumes` that `node` must make now.
    pub(crate) fn assigned_backups<'a>(
        &self,
        node: NodeId,
        volumes: impl Iterator<Item = &'a String>,
    ) -> Vec<AssignedBackup> {
        let mut assigned = Vec::new();
        for record in volumes.filter_map(|name| self.protection(name)) {
            if self.source_for(node, record) == Some(node) {
                self.assign_backup(node, record, &mut assigned);
            }
        }
        assigned
    }

    /// Returns the node that takes the snapshots with which `node` works.
    fn source_for(&self, node: NodeId, record: &VolumeProtection) -> Option<NodeId> {
        match self.unbound_protection(&record.name) {
            Some(record) => self
                .copies_to_back_up(record)
                .contains(&node)
                .then_some(node),
            None => self.snapshot_source(&record.name),
        }
    }

    /// Returns a volume's group for the node that takes its snapshots.
    fn source_group(&self, record: &VolumeProtection, max_pause: Nanos) -> SnapshotGroup {
        let group = SnapshotGroup::of(record, max_pause);
        SnapshotGroup {
            commands: self.snapshot_commands(&group.volumes),
            ..group
        }
    }

    fn assigned_replica(&self, node: NodeId, record: &VolumeProtection) -> Option<AssignedReplica> {
        let binding = self
            .volume_binding(&record.name)
            .filter(|it| it.node == node);
        let recorded_snapshot = match binding {
            Some(binding) => Some(binding.promoted_snapshot?),
            None => record.replicas.get(&node)?.snapshot_at,
        };
        Some(AssignedReplica {
            volume: record.name.clone(),
            recorded_snapshot,
        })
    }

    /// Adds the replications of a group in which `node` takes part, if `record` is the group's first.
    fn assign_replications(
        &self,
        node: NodeId,
        record: &VolumeProtection,
        followers: &Followers,
        assigned: &mut Vec<AssignedReplication>,
    ) -> Option<()> {
        let name = &record.name;
        if record.companions.first().is_some_and(|other| other < name) {
            return None;
        }
        let policy = self.replication_policy(name)?;
        let source = self.node(self.volume_node(name)?)?;
        let group = if self.source_for(node, record)? == node {
            self.source_group(record, policy.max_pause)
        } else {
            SnapshotGroup::of(record, policy.max_pause)
        };
        let latest = |value: fn(&VolumeProtection) -> u64| {
            self.group_members(name)
                .map(value)
                .max()
                .unwrap_or_default()
        };
        let targets = record.replicas.keys().copied();
        for target in targets.filter(|target| node == source.id || node == *target) {
            let snapshots = self
                .group_members(name)
                .filter_map(|it| it.snapshot_on(target));
            let followers = if node == target {
                self.follower_specs(&group.volumes, followers)
            } else {
                Vec::new()
            };
            // The agent redirects the engine's socket, so that path need not exist.
            let host_paths = followers
                .iter()
                .flat_map(|(_, spec)| spec.required_binds())
                .filter(|mount| !mount.binds_engine_socket())
                .map(|mount| mount.source.clone())
                .collect();
            assigned.push(AssignedReplication {
                group: SnapshotGroup {
                    may_be_empty: self
                        .group_members(name)
                        .filter(|it| it.own_replication_policy().is_none())
                        .map(|it| it.name.clone())
                        .collect(),
                    ..group.clone()
                },
                epoch: self.group_epoch(name),
                oldest_valid_epoch: latest(|it| it.oldest_valid_epoch),
                source: source.id,
                source_addr: source.addr.clone(),
                target,
                every: policy.every,
                sync_request: latest(|it| it.sync_request),
                recorded_snapshot: snapshots.min(),
                images: images_of(followers),
                host_paths,
            });
        }
        Some(())
    }

    /// Adds a volume's run if it is due, and its repository is prepared.
    fn assign_backup(
        &self,
        node: NodeId,
        record: &VolumeProtection,
        assigned: &mut Vec<AssignedBackup>,
    ) -> Option<()> {
        let run = record.backup.run?;
        let policy = self.backup_policy(&record.name)?;
        // The volumes of a run share one snapshot, so it waits for those that are being prepared.
        let is_awaited = |other: &VolumeProtection| {
            other.backup.run == Some(run)
                && other.backup.is_in_progress()
                && !self.is_prepared(other)
        };
        if record.destination.as_ref() != Some(&policy.destination)
            || !self.is_prepared(record)
            || self.is_volume_unprepared(&record.name)
            || self.group_members(&record.name).any(is_awaited)
        {
            return None;
        }
        let repository = self.repository_access(&policy.destination, &record.name)?;
        let mut group = self.source_group(record, policy.max_pause);
        // No snapshot can be taken of such a volume, which must fail alone.
        let copy = self.reported_copy(&record.name, node);
        if copy.is_some_and(|it| {
            it.shared || it.host_path.is_some() || !matches!(it.driver.as_str(), "" | "local")
        }) {
            group.volumes = vec![record.name.clone()];
        }
        let same = assigned.iter().position(|it| {
            it.group == group
                && it.run == run
                && it.retention == policy.retention
                && it.stack_run() == record.backup.stack_run.as_ref()
        });
        let context = (record.name.clone(), self.backup_context(record, node));
        match same {
            Some(position) => {
                assigned[position].repositories.push(repository);
                assigned[position].contexts.extend([context]);
            }
            None => assigned.push(AssignedBackup {
                group,
                run,
                retention: policy.retention,
                repositories: vec![repository],
                contexts: [context].into(),
            }),
        }
        Some(())
    }

    fn snapshot_commands(&self, volumes: &[String]) -> BTreeMap<ServiceId, SnapshotCommand> {
        self.services_with(ServiceFeature::SnapshotCommand)
            .filter(|it| {
                volumes.iter().any(|name| it.spec.may_mount_volume(name))
                    || it.spec.backed_up_binds().any(|(mount, _)| {
                        volumes.contains(&it.spec.bind_backup_name(&mount.target))
                    })
            })
            .filter_map(|it| Some((it.id, it.spec.snapshot_command()?.clone())))
            .collect()
    }
}
