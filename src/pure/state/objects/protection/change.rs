//! The operations on destinations, replicas and backups.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::protection::{
    BackupPolicy, DestinationSpec, ProtectionSpec, ReplicationPolicy, Setting,
};
use swarmr_spec::{Nanos, NodeId, Timestamp};

use super::{BackupSnapshot, ImageBackups, StackVolumes};
use crate::State;
use crate::objects::drill::DrillStep;
use crate::objects::stack_snapshot::StackSnapshot;
use crate::objects::volume::{Members, OperationStep};

/// The content of [`crate::Op::ChangeProtection`]. Each request replies with its log index as the
/// version, which is also the ID of the backup run that it starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProtectionChange {
    CreateDestination {
        name: String,
        spec: DestinationSpec,
    },
    /// Adds the location of another cluster, to restore its backups.
    CreateReadOnlyDestination {
        name: String,
        spec: DestinationSpec,
    },
    /// Makes a destination writable.
    TakeOverDestination {
        name: String,
    },
    /// Records that a volume has the content of a backup, so its lineage replaces the earlier ones.
    BackupRestored {
        name: String,
        /// `None` if it is the backup of another volume.
        backup: Option<super::RestoredBackup>,
    },
    /// The leader's report on the built images that the state needs at a destination.
    ReportImages {
        destination: String,
        images: ImageBackups,
    },
    /// Replaces a destination's credentials. Its location cannot change.
    UpdateDestination {
        name: String,
        spec: DestinationSpec,
    },
    /// Rejected while a policy names the destination.
    RemoveDestination {
        name: String,
    },
    /// Changes a volume's own settings. It carries only the changes, so that concurrent requests do
    /// not undo each other.
    UpdateVolume {
        name: String,
        #[serde(default, skip_serializing_if = "is_default")]
        replicate: SettingChange<ReplicationPolicy>,
        #[serde(default, skip_serializing_if = "is_default")]
        backup: SettingChange<BackupPolicy>,
    },
    /// Promotes the replica on `node`. Rejected if its snapshot is older than `snapshot_at`.
    Failover {
        name: String,
        node: NodeId,
        snapshot_at: Timestamp,
        force: bool,
    },
    RequestSync {
        name: String,
    },
    /// Starts a run for the volume, and for the others of its group that have the same policy.
    RequestBackup {
        name: String,
        verify: bool,
        /// Whether the client is not an admin, so that the run displaces no backup.
        #[serde(default, skip_serializing_if = "is_default")]
        by_operator: bool,
        /// The volumes of its stack that start a run too, and share its snapshot. They include `name`.
        #[serde(default, skip_serializing_if = "is_default")]
        shared: Option<StackVolumes>,
    },
    /// The leader's report on its attempt to capture the volumes of a stack's run. Those that are not in
    /// `snapshot` are backed up alone, because of `problem`.
    ReportCapture {
        stack: String,
        run: u64,
        snapshot: Option<BackupSnapshot>,
        problem: String,
    },
    RequestClusterBackup {
        destination: String,
        verify: bool,
    },
    /// The leader's report on its attempt to prepare a volume's repository.
    RepositoryPrepared {
        destination: String,
        destination_version: u64,
        volume: String,
        error: Option<String>,
    },
    /// The leader's report on its attempt to back up the cluster's state.
    ReportClusterBackup {
        destination: String,
        run: u64,
        outcome: BackupOutcome,
    },
    /// A node's report. It is ignored unless the node has that role for the volume.
    Report {
        node: NodeId,
        report: ProtectionReport,
    },
    /// Records that `node` has finished a restore or an undelete. A snapshot that was taken since the
    /// request was recorded may still have the previous content.
    ContentReplaced {
        name: String,
        node: NodeId,
    },
    Drill {
        stack: String,
        step: DrillStep,
    },
    /// The planner's changes. Each is skipped if it is stale.
    Plan(Vec<PlannedProtection>),
    /// Records a snapshot whose parts the nodes have. From format level 6.
    RecordSnapshot(StackSnapshot),
}

/// A change of one of a volume's own settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SettingChange<T> {
    #[default]
    Keep,
    /// Leaves the policy to the volume's mounts, its claim or the cluster.
    Remove,
    Set(Setting<T>),
}

impl<T> SettingChange<T> {
    pub(crate) fn applied_to(self, stored: Option<Setting<T>>) -> Option<Setting<T>> {
        match self {
            Self::Keep => stored,
            Self::Remove => None,
            Self::Set(setting) => Some(setting),
        }
    }
}

/// A node's report on a replica or a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProtectionReport {
    /// What the holder of a replica has on its disk after a round.
    Replica {
        /// The assigned group.
        volumes: Vec<String>,
        /// The assigned epoch.
        epoch: u64,
        /// The newest snapshot that covers the whole group and is not superseded; see
        /// [`super::AssignedReplication::oldest_valid_epoch`].
        snapshot_at: Option<Timestamp>,
        error: Option<String>,
        bytes_sent: u64,
        pause: Nanos,
        /// The assigned `sync_request` when the round began, or 0 if no round has ended.
        sync_request: u64,
        /// Whether another holder might not have had the `error`.
        #[serde(default, skip_serializing_if = "is_default")]
        is_holder_at_fault: bool,
        /// The assigned images and host paths that the holder lacks, each with the reason. `None` until
        /// it has tried them all.
        #[serde(default, skip_serializing_if = "is_default")]
        missing_images: Option<BTreeMap<String, String>>,
    },
    Backup {
        volume: String,
        run: u64,
        outcome: BackupOutcome,
    },
}

/// The result of one attempt at a backup run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupOutcome {
    Succeeded {
        snapshot_at: Timestamp,
        verified: bool,
        warning: Option<String>,
    },
    /// The run stays due, and the node that performs it retries with a growing delay.
    Failed { error: String },
}

/// An edit by the planner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlannedProtection {
    /// Records the settings and the group that a volume's mounts or its claim declare.
    Declare {
        volume: String,
        declared: ProtectionSpec,
        declarers: BTreeSet<String>,
        companions: Vec<String>,
    },
    /// Removes the record of a volume that no longer exists.
    Forget {
        volume: String,
    },
    /// Sets the nodes that hold replicas of a volume. Skipped if its epoch has changed.
    SetReplicas {
        volume: String,
        epoch: u64,
        nodes: BTreeSet<NodeId>,
        /// Those of `nodes` that are kept only until their successors have a snapshot.
        retiring: BTreeSet<NodeId>,
    },
    /// Sets the nodes that back up their copies of a bind mount or an unbound volume.
    SetCopies {
        volume: String,
        nodes: BTreeSet<NodeId>,
        host_path: Option<String>,
    },
    SetProblem {
        volume: String,
        problem: Option<String>,
    },
    StartBackup {
        volume: String,
        verify: bool,
    },
    /// Makes the runs that this entry has started for these volumes share a snapshot.
    ShareSnapshot(StackVolumes),
    /// Withdraws the run of a volume that is no longer backed up.
    CancelBackup {
        volume: String,
    },
    StartClusterBackup {
        destination: String,
        verify: bool,
    },
    /// Skipped unless [`crate::State::automatic_failover`] allows it.
    Failover {
        volume: String,
        /// The holder. `None` below format level 5, where it is the one with the newest snapshot.
        #[serde(default, skip_serializing_if = "is_default")]
        node: Option<NodeId>,
        /// What its operation starts again. From format level 6.
        #[serde(default, skip_serializing_if = "is_default")]
        members: Option<Members>,
    },
    /// From format level 6.
    Operation {
        id: u64,
        step: OperationStep,
    },
}

impl ProtectionChange {
    /// Returns the volume that a client's request is about.
    pub fn requested_volume(&self) -> Option<&str> {
        match self {
            Self::UpdateVolume { name, .. }
            | Self::Failover { name, .. }
            | Self::RequestSync { name }
            | Self::BackupRestored { name, .. }
            | Self::ContentReplaced { name, .. }
            | Self::RequestBackup { name, .. } => Some(name),
            _ => None,
        }
    }

    pub(crate) const fn is_operator_backup(&self) -> bool {
        matches!(
            self,
            Self::RequestBackup {
                by_operator: true,
                ..
            }
        )
    }

    pub(crate) fn is_stack_backup(&self) -> bool {
        let is_shared = |it: &PlannedProtection| matches!(it, PlannedProtection::ShareSnapshot(_));
        match self {
            Self::RequestBackup { shared, .. } => shared.is_some(),
            Self::ReportCapture { .. } => true,
            Self::Plan(changes) => changes.iter().any(is_shared),
            _ => false,
        }
    }

    /// Returns whether only a manager's daemon proposes it.
    pub const fn is_internal(&self) -> bool {
        if let Self::Drill { step, .. } = self {
            return !matches!(step, DrillStep::Request);
        }
        matches!(
            self,
            Self::RepositoryPrepared { .. }
                | Self::ReportClusterBackup { .. }
                | Self::ReportImages { .. }
                | Self::ReportCapture { .. }
                | Self::Report { .. }
                | Self::RecordSnapshot(_)
                | Self::Plan(_)
        )
    }
}

impl State {
    /// Returns whether `node` holds the replica or performs the backup that its report is about, and
    /// the report is not stale.
    pub fn accepts_report(&self, node: NodeId, report: &ProtectionReport) -> bool {
        match report {
            ProtectionReport::Replica { volumes, epoch, .. } => {
                let record = volumes.first().and_then(|name| self.protection(name));
                record.is_some_and(|record| {
                    record.replicas.contains_key(&node)
                        && record.group() == *volumes
                        && self.group_epoch(&record.name) == *epoch
                })
            }
            ProtectionReport::Backup { volume, run, .. } => {
                let unbound = self.unbound_protection(volume);
                (self.volume_node(volume) == Some(node)
                    || unbound.is_some_and(|it| it.copies.contains_key(&node)))
                    && self
                        .protection(volume)
                        .is_some_and(|it| it.backup.awaits(*run))
            }
        }
    }
}
