//! The backup runs in which the volumes of a stack share one instant.
//!
//! Runs that one log entry starts have the same ID. Those of one stack wait until the leader has
//! captured their volumes, and then upload that snapshot. A volume that could not be captured is backed
//! up alone, so that no node or volume holds up the others. If a node has lost its part of the snapshot,
//! the run is repeated once for all.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use swarmr_spec::{NodeId, Timestamp};

use super::{BackupStatus, VolumeProtection};
use crate::objects::volume::VolumeUse;
use crate::{Service, State};

/// The volumes of a stack whose runs start together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackVolumes {
    pub stack: String,
    pub volumes: BTreeSet<String>,
}

/// A volume's part in the run of its stack.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackRun {
    pub stack: String,
    pub stage: CaptureStage,
    /// Whether it repeats a run whose snapshot was lost.
    pub is_repeat: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CaptureStage {
    /// The volume's node waits for the leader.
    Pending,
    Captured(BackupSnapshot),
    /// The volume's node takes a snapshot of its own.
    Alone {
        reason: String,
    },
}

/// The volumes of a stack at one instant, as each of their backups describes it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupSnapshot {
    pub id: String,
    pub time: Timestamp,
    pub volumes: BTreeSet<String>,
    /// Whether the stack has other volumes that are backed up.
    pub is_partial: bool,
    /// The release that served.
    pub release: Option<ReleaseStamp>,
    /// See [`State::is_mid_release`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_mid_release: bool,
}

/// Identifies a release. A stack that is removed and deployed again uses the same numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseStamp {
    pub number: u64,
    pub created_at: Timestamp,
}

impl StackRun {
    pub const fn snapshot(&self) -> Option<&BackupSnapshot> {
        match &self.stage {
            CaptureStage::Captured(snapshot) => Some(snapshot),
            CaptureStage::Pending | CaptureStage::Alone { .. } => None,
        }
    }
}

impl BackupStatus {
    /// Returns the stack and the ID of the run, if that waits for the leader's capture.
    pub fn pending_capture(&self) -> Option<(&str, u64)> {
        let shared = self.stack_run.as_ref()?;
        let run = self.run?;
        (shared.stage == CaptureStage::Pending).then_some((shared.stack.as_str(), run.id))
    }
}

impl State {
    /// Returns the volumes that wait for the leader's capture, by stack and run.
    pub fn pending_captures(&self) -> BTreeMap<(String, u64), BTreeSet<String>> {
        let mut pending: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
        for record in self.protections() {
            if let Some((stack, run)) = record.backup.pending_capture() {
                let volumes = pending.entry((stack.to_owned(), run)).or_default();
                volumes.insert(record.name.clone());
            }
        }
        pending
    }

    /// Returns the node of a bound volume, or of the only copy of an unbound one.
    pub fn backup_node(&self, volume: &str) -> Option<NodeId> {
        let only_copy = |record: &VolumeProtection| {
            let is_single = record.copies.len() == 1 && record.host_path.is_none();
            record.copies.keys().next().copied().filter(|_| is_single)
        };
        self.volume_node(volume)
            .or_else(|| self.unbound_protection(volume).and_then(only_copy))
    }

    /// Returns the node on which the leader can capture a volume now. Not for `apply`.
    pub fn capture_node(&self, volume: &str) -> Option<NodeId> {
        let node = self.backup_node(volume)?;
        let is_settled =
            self.volume_binding(volume).is_none() || self.snapshot_source(volume) == Some(node);
        let is_plain = self.reported_copy(volume, node).is_some_and(|it| {
            !it.shared && it.host_path.is_none() && matches!(it.driver.as_str(), "" | "local")
        });
        (is_settled && is_plain && !self.is_volume_unprepared(volume)).then_some(node)
    }

    /// Returns the stack whose snapshots include a volume's backups: the first by name that writes to it.
    /// Not for `apply`.
    pub fn backup_stack(&self, volume: &str) -> Option<String> {
        self.backup_policy(volume)?;
        self.backup_node(volume)?;
        let users = self.volume_users(volume).into_iter();
        let stacks = users
            .filter(|(service, used)| self.is_own_data(service, used))
            .filter_map(|(service, _)| service.spec.stack().map(str::to_owned));
        stacks.min()
    }

    /// Returns the volumes that a stack's services write to, whether or not they exist. Not for `apply`.
    pub fn written_volumes(&self, stack: &str) -> BTreeSet<String> {
        let mut volumes = BTreeSet::new();
        for service in self.stack_services(stack) {
            let declared = self.declared_volumes(service).into_iter().flatten();
            let own = declared.filter(|it| self.is_own_data(service, &it.used));
            volumes.extend(own.map(|it| it.used.name));
        }
        volumes
    }

    fn is_own_data(&self, service: &Service, used: &VolumeUse) -> bool {
        used.writable && self.namespace_of(&used.name) == self.namespace_of(service.name())
    }

    /// Returns the volumes that share the snapshot of a requested backup of `volume`: those of its stack that
    /// are requested with it, and the others that their tasks mount under the same policy. Not for `apply`.
    pub fn shared_backup(
        &self,
        volume: &str,
        is_requested: &dyn Fn(&str) -> bool,
    ) -> Option<StackVolumes> {
        let stack = self.backup_stack(volume)?;
        let mut volumes = self.backed_up_volumes(&stack);
        volumes.retain(|name| {
            self.protection_group(name).iter().any(|other| {
                (other == volume || is_requested(other))
                    && self.backup_policy(other) == self.backup_policy(name)
            })
        });
        Some(StackVolumes { stack, volumes })
    }

    /// Returns the volumes that a complete stored snapshot of a stack has. Not for `apply`.
    pub fn backed_up_volumes(&self, stack: &str) -> BTreeSet<String> {
        let mut volumes = self.written_volumes(stack);
        volumes.retain(|name| self.backup_stack(name).as_deref() == Some(stack));
        volumes
    }
}
