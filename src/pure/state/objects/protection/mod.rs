//! Replicas and backups of bound volumes, and the destinations that backups are sent to.
//!
//! A group is the bound volumes that tasks mount together. A snapshot covers a whole group, so its
//! volumes are replicated and failed over together.

mod assigned;
mod change;
mod copies;
mod declared;
mod failover;
mod images;
mod lineage;
mod policy;
mod repository;
mod stack_run;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::protection::{DestinationSpec, ProtectionSpec};
use swarmr_spec::{Nanos, NodeId, Timestamp};

use super::meta::Meta;
use crate::State;

pub use assigned::{
    AssignedBackup, AssignedProtection, AssignedReplica, AssignedReplication, SnapshotGroup,
};
pub(crate) use assigned::{Followers, VolumeDuties};
pub use change::{
    BackupOutcome, PlannedProtection, ProtectionChange, ProtectionReport, SettingChange,
};
pub use copies::CopyBackup;
pub use declared::DeclaredVolume;
pub use failover::FailoverPlan;
pub use images::{ImageBackup, ImageBackups};
pub use lineage::{BackupContext, DestinationAccess, RestoredBackup, Timeline};
pub use repository::{RepositoryAccess, UnpreparedRepository};
pub use stack_run::{BackupSnapshot, CaptureStage, ReleaseStamp, StackRun, StackVolumes};

/// A place outside the cluster that stores backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    pub name: String,
    /// Its version changes only with `spec`.
    pub meta: Meta,
    pub spec: DestinationSpec,
    /// The backups of the cluster's state.
    pub cluster_backup: BackupStatus,
    #[serde(default, skip_serializing_if = "is_default")]
    pub access: DestinationAccess,
    #[serde(default, skip_serializing_if = "is_default")]
    pub images: ImageBackups,
}

/// The settings, replicas and backups of one volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeProtection {
    pub name: String,
    /// The settings from `volume update`.
    #[serde(skip_serializing_if = "is_default")]
    pub overrides: ProtectionSpec,
    /// The settings of the volume's mounts or its claim. They are kept while it has neither.
    #[serde(skip_serializing_if = "is_default")]
    pub declared: ProtectionSpec,
    /// The services or the claim that `declared` comes from.
    #[serde(skip_serializing_if = "is_default")]
    pub declarers: BTreeSet<String>,
    /// The other volumes of its group, in order.
    #[serde(skip_serializing_if = "is_default")]
    pub companions: Vec<String>,
    /// The log index at which the bound copy last changed its node or its content. Reports of
    /// another epoch are ignored.
    pub epoch: u64,
    /// The epoch that began when the content was last replaced. Older snapshots are superseded.
    pub oldest_valid_epoch: u64,
    /// The ID of the last `volume sync`: its time in milliseconds, or its log index below format level 5.
    #[serde(skip_serializing_if = "is_default")]
    pub sync_request: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub replicas: BTreeMap<NodeId, Replica>,
    /// Why a policy cannot take effect, for example because no node can hold a replica.
    #[serde(skip_serializing_if = "is_default")]
    pub problem: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub backup: BackupStatus,
    /// The destination that `backup` is about. It is kept when backups are turned off.
    #[serde(skip_serializing_if = "is_default")]
    pub destination: Option<String>,
    /// The version of that destination for which the leader has prepared the repository.
    #[serde(skip_serializing_if = "is_default")]
    pub prepared_version: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    pub last_failover: Option<Failover>,
    /// The value of `oldest_valid_epoch` after a backup was last restored.
    #[serde(skip_serializing_if = "is_default")]
    pub restored_epoch: Option<u64>,
    /// The copies that are backed up while the volume is not bound.
    #[serde(skip_serializing_if = "is_default")]
    pub copies: BTreeMap<NodeId, CopyBackup>,
    /// Set if the record is that of a bind mount.
    #[serde(skip_serializing_if = "is_default")]
    pub host_path: Option<String>,
    /// Whether tasks may have started without the backed-up data, because the cluster was restored.
    #[serde(skip_serializing_if = "is_default")]
    pub awaits_restore: bool,
    /// The nodes whose copies have backups, but no tasks any more.
    #[serde(skip_serializing_if = "is_default")]
    pub abandoned_copies: BTreeSet<NodeId>,
    /// The backup that was restored at `restored_epoch`.
    #[serde(skip_serializing_if = "is_default")]
    pub restored_backup: Option<RestoredBackup>,
    /// The time of the last backup that has writes which a failover lost. Retention keeps it.
    #[serde(skip_serializing_if = "is_default")]
    pub backup_before_failover: Option<Timestamp>,
    /// The times between which it had the writes that the last restore of a snapshot has discarded. From
    /// format level 6.
    #[serde(skip_serializing_if = "is_default")]
    pub discarded: Option<(Timestamp, Timestamp)>,
}

/// A recent snapshot of a volume on another node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Replica {
    /// When its node was chosen, or its snapshot was superseded.
    pub since: Timestamp,
    /// The time of the snapshot that can be promoted, by the clock of the node that took it.
    pub snapshot_at: Option<Timestamp>,
    /// The error of the last round, if that failed.
    pub error: Option<String>,
    /// When its node last reported a round.
    pub reported_at: Option<Timestamp>,
    /// The bytes sent in the last successful round.
    pub bytes_sent: u64,
    /// How long the containers were paused for the snapshot.
    pub pause: Nanos,
    /// The last `volume sync` that a round has completed.
    pub completed_sync: u64,
    /// The last `volume sync` for which a round has failed.
    pub failed_sync: u64,
    /// Whether it is kept only until its successor has a snapshot.
    pub is_retiring: bool,
    /// Since when its node has been failing to update it or to get an image. Set from format level 5.
    #[serde(skip_serializing_if = "is_default")]
    pub failing_since: Option<Timestamp>,
    /// The images that its node cannot get and the host paths that it lacks, each with the reason. Only
    /// paths begin with a slash. Set from format level 5.
    #[serde(skip_serializing_if = "is_default")]
    pub missing_images: BTreeMap<String, String>,
}

/// The progress of the backups of a volume or of the cluster's state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupStatus {
    /// The run that is due. It stays due until it succeeds, or a later one replaces it.
    pub run: Option<BackupRun>,
    /// When the first run was requested.
    pub since: Option<Timestamp>,
    /// When the latest run was requested. The schedule continues from here.
    pub last_requested: Option<Timestamp>,
    /// The ID of the first run. Earlier ones were cancelled, or went to another destination.
    pub first_run: u64,
    /// The ID of the last run that succeeded.
    pub completed_run: u64,
    /// The time of the snapshot in the last successful backup.
    pub last_success: Option<Timestamp>,
    pub last_verified: Option<Timestamp>,
    /// Whether a drill could not read a backup, so that the next run must verify before it prunes.
    #[serde(skip_serializing_if = "is_default")]
    pub needs_verification: bool,
    /// The error of the last attempt, if that failed.
    pub error: Option<String>,
    /// What was wrong with the last successful backup, without making it fail.
    pub warning: Option<String>,
    /// The ID of the last run of which an attempt failed.
    pub failed_run: u64,
    /// The number of attempts that have failed since the last success.
    pub failures: u32,
    /// The time of the newest backup that was verified, which retention keeps.
    #[serde(skip_serializing_if = "is_default")]
    pub verified_snapshot: Option<Timestamp>,
    /// Whether the schedule has started `run`, and not a user.
    #[serde(skip_serializing_if = "is_default")]
    pub is_scheduled: bool,
    /// Whether a client that is not an admin has requested `run`.
    #[serde(skip_serializing_if = "is_default")]
    pub by_operator: bool,
    /// Set if the latest run is one of a stack. From format level 6.
    #[serde(skip_serializing_if = "is_default")]
    pub stack_run: Option<StackRun>,
    /// The time of the newest snapshot that all volumes of the stack have stored, which retention keeps.
    #[serde(skip_serializing_if = "is_default")]
    pub stack_snapshot_at: Option<Timestamp>,
}

/// A request for one backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRun {
    /// The log index of the request. Runs of different volumes can have the same ID.
    pub id: u64,
    pub requested_at: Timestamp,
    /// Whether the repository is checked afterwards.
    pub verify: bool,
}

/// The promotion of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failover {
    pub from: NodeId,
    pub to: NodeId,
    /// Writes after this time were lost.
    pub snapshot_at: Timestamp,
    pub at: Timestamp,
    pub is_automatic: bool,
}

impl VolumeProtection {
    /// Returns whether `next` differs only by rounds that gave healthy replicas newer snapshots.
    pub(crate) fn is_refreshed_by(&self, next: &Self) -> bool {
        let mut expected = self.clone();
        for (old, new) in expected.replicas.values_mut().zip(next.replicas.values()) {
            if old.error.is_none()
                && old.snapshot_at.is_some()
                && old.snapshot_at <= new.snapshot_at
            {
                old.snapshot_at = new.snapshot_at;
                old.reported_at = new.reported_at;
                old.bytes_sent = new.bytes_sent;
                old.pause = new.pause;
            }
        }
        expected == *next
    }

    /// Returns the volumes of its group, including itself, in order.
    pub fn group(&self) -> Vec<String> {
        let mut group = self.companions.clone();
        group.push(self.name.clone());
        group.sort();
        group
    }

    /// Returns the time of the newest snapshot that a replica has.
    pub fn newest_snapshot(&self) -> Option<Timestamp> {
        self.replicas.values().filter_map(|it| it.snapshot_at).max()
    }
}

impl BackupStatus {
    /// Returns whether a run is due, and no attempt at it has failed.
    pub fn is_in_progress(&self) -> bool {
        self.run.is_some_and(|run| run.id > self.failed_run)
    }

    /// Returns whether `run` is due, or was replaced by the one that is.
    pub fn awaits(&self, run: u64) -> bool {
        run >= self.first_run
            && run > self.completed_run
            && self.run.is_some_and(|due| run <= due.id)
    }
}

impl State {
    pub fn destination(&self, name: &str) -> Option<&Arc<Destination>> {
        self.destinations.get(name)
    }

    /// Returns all backup destinations, by name.
    pub fn destinations(&self) -> impl Iterator<Item = &Arc<Destination>> {
        self.destinations.values()
    }

    pub fn protection(&self, name: &str) -> Option<&Arc<VolumeProtection>> {
        self.protections.get(name)
    }

    /// Returns the volumes that have a setting, a replica or a backup, by name.
    pub fn protections(&self) -> impl ExactSizeIterator<Item = &Arc<VolumeProtection>> {
        self.protections.values()
    }
}
