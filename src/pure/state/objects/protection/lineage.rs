//! What orders backups without a clock, and which cluster may write to a destination.

use std::fmt;

use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::protection::BackupPolicy;
use swarmr_spec::{NodeId, Timestamp};

use super::{Destination, StackRun, VolumeProtection};
use crate::State;

/// A cluster between two restores or recoveries. Log indexes are comparable only within one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Timeline {
    pub cluster: String,
    pub recovered_at: Option<Timestamp>,
}

impl Timeline {
    /// Reads the text that `Display` writes.
    pub fn parse(text: &str) -> Option<Self> {
        let (cluster, recovered_at) = match text.split_once('-') {
            Some((cluster, time)) => (cluster, Some(Timestamp(time.parse().ok()?))),
            None => (text, None),
        };
        Some(Self {
            cluster: cluster.to_owned(),
            recovered_at,
        })
    }

    /// Returns whether this is the same cluster after a later restore or recovery.
    pub fn follows(&self, other: &Self) -> bool {
        self.cluster == other.cluster && self.recovered_at > other.recovered_at
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cluster)?;
        self.recovered_at
            .map_or(Ok(()), |time| write!(f, "-{}", time.0))
    }
}

/// Whether this cluster writes to a destination.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DestinationAccess {
    #[default]
    Writable,
    /// The location belongs to another cluster.
    ReadOnly,
    /// This cluster was restored from a backup of `from`, which may still be running.
    Restored { from: Timeline },
}

impl Destination {
    pub const fn is_writable(&self) -> bool {
        matches!(self.access, DestinationAccess::Writable)
    }

    /// Explains why nothing is backed up to it, and how to change that.
    pub fn why_read_only(&self) -> Option<String> {
        let name = &self.name;
        match self.access {
            DestinationAccess::Writable => None,
            DestinationAccess::ReadOnly => Some(format!(
                "destination {name} is read-only, because it has another cluster's backups; back up to another \
                 location, or if that cluster is gone, run `swarmr backup destination update {name} --take-over`"
            )),
            DestinationAccess::Restored { .. } => Some(format!(
                "destination {name} is read-only since this cluster was restored; once the old cluster is off \
                 and the volumes are back, `swarmr backup run` takes it over"
            )),
        }
    }
}

/// What a node needs to label the backup of one volume, and to apply its retention.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupContext {
    pub timeline: Option<Timeline>,
    pub hostname: String,
    pub epoch: u64,
    pub completed_run: u64,
    pub verified_snapshot: Option<Timestamp>,
    /// Whether the volume's content comes from a backup.
    pub is_restored: bool,
    pub is_scheduled: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_before_failover: Option<Timestamp>,
    #[serde(skip_serializing_if = "is_default")]
    pub by_operator: bool,
    /// The volume's policy, which the backup records. `None` if the leader is of an earlier release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<BackupPolicy>,
    /// Whatever it would keep is kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_policy: Option<BackupPolicy>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stack_run: Option<StackRun>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stack_snapshot_at: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredBackup {
    pub id: String,
    pub time: Timestamp,
}

impl VolumeProtection {
    /// Returns whether a run has succeeded since the volume's content was last replaced.
    pub const fn has_current_backup(&self) -> bool {
        self.backup.completed_run >= self.oldest_valid_epoch
    }

    /// Returns the backup that the volume's content comes from, until it has a newer one.
    pub fn base_backup(&self) -> Option<&RestoredBackup> {
        self.restored_backup
            .as_ref()
            .filter(|_| self.is_restored() && !self.has_current_backup())
    }

    /// Returns the time of the newest backup of a bound volume's present content.
    pub fn backed_up_at(&self) -> Option<Timestamp> {
        let own = self
            .backup
            .last_success
            .filter(|_| self.has_current_backup());
        own.or(self.base_backup().map(|it| it.time))
    }

    /// Returns whether the volume's content was last replaced by restoring a backup.
    pub fn is_restored(&self) -> bool {
        self.restored_epoch == Some(self.oldest_valid_epoch)
    }
}

impl State {
    /// Returns whether a backup of this time has writes that a restore has discarded.
    pub fn is_discarded_backup(&self, volume: &str, time: Timestamp) -> bool {
        let period = self.protection(volume).and_then(|it| it.discarded);
        period.is_some_and(|(from, until)| from < time && time < until)
    }

    pub fn timeline(&self) -> Option<Timeline> {
        Some(Timeline {
            cluster: self.cluster()?.id.to_string(),
            recovered_at: self.recovered_at(),
        })
    }

    pub(super) fn backup_context(&self, record: &VolumeProtection, node: NodeId) -> BackupContext {
        let copy = record.copies.get(&node);
        BackupContext {
            timeline: self.timeline(),
            hostname: self.volume_host(&record.name, node),
            epoch: record.epoch,
            completed_run: copy.map_or(record.backup.completed_run, |it| it.completed_run),
            verified_snapshot: copy
                .filter(|_| record.copies.len() > 1)
                .map_or(record.backup.verified_snapshot, |it| it.verified_snapshot),
            is_restored: record.is_restored() && record.copies.len() <= 1,
            is_scheduled: record.backup.is_scheduled,
            backup_before_failover: record.backup_before_failover,
            by_operator: record.backup.by_operator,
            policy: self.backup_policy(&record.name),
            cluster_policy: self
                .cluster()
                .and_then(|it| it.spec.backup_policy())
                .cloned(),
            stack_run: record.backup.stack_run.clone(),
            stack_snapshot_at: record.backup.stack_snapshot_at,
        }
    }
}
