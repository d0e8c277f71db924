//! The snapshots of stacks that nodes keep: all volumes at one instant, with the release that served.
//!
//! The state records which snapshots exist. Each node lists the parts that it still has, and deletes
//! those that its assignment does not name.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::{NodeId, Timestamp};

use super::volume::{NamespaceIdentity, RestoreSource};
use crate::State;

/// How many snapshots a stack keeps.
pub const KEPT_SNAPSHOTS: usize = 5;
/// How many it keeps in addition of those that copies have taken.
pub const KEPT_COPIES: usize = 2;

/// A snapshot that the volumes' nodes keep. From format level 6.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackSnapshot {
    /// Short, random and hexadecimal.
    pub id: String,
    pub stack: String,
    /// Every write that was acknowledged before this time is in the snapshot.
    pub taken_at: Timestamp,
    pub cause: SnapshotCause,
    /// The release that served. `None` if there was none, or if the stack was removed since.
    pub release: Option<u64>,
    /// See [`State::is_mid_release`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_mid_release: bool,
    /// The node that keeps each volume's part.
    pub volumes: BTreeMap<String, NodeId>,
}

/// Why a snapshot was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SnapshotCause {
    BeforeRelease,
    /// It is what a restore has replaced.
    Replaced,
    Requested,
    /// Another stack gets its data.
    Copied,
}

/// The snapshots of one stack.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptSnapshots {
    pub stack: String,
    /// A later namespace of the same name has no claim to them.
    pub namespace: NamespaceIdentity,
    /// When the stack last lost its last service. It only counts while the stack has none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub removed_at: Option<Timestamp>,
    /// The number of the newest release at the time of the last restore, or 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restored_after: u64,
    /// Set while the last release directly follows unsuccessful ones. The history may drop those.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_attempt: Option<FirstAttempt>,
    /// Oldest first.
    pub snapshots: Vec<StackSnapshot>,
}

/// The first release that took a snapshot in a row of unsuccessful ones, which may have damaged the data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirstAttempt {
    pub release: u64,
    /// The ID of its snapshot, which no other displaces.
    pub snapshot: String,
}

/// One volume of a snapshot, as its node lists it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotPart {
    pub snapshot: String,
    pub volume: String,
    /// The size of its files in bytes, if the node has measured it.
    pub size: Option<u64>,
}

/// A snapshot whose parts a node keeps.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AssignedSnapshot {
    pub id: String,
    /// Whether an operation reads or fills it, so that it stays even if the disk is low.
    pub is_in_use: bool,
    /// Whether the state has its record, which an operation adds only when it has filled it.
    pub is_recorded: bool,
    /// When its stack was removed. It then expires like a deleted volume.
    pub removed_at: Option<Timestamp>,
}

impl State {
    /// Returns a stack's snapshots, oldest first. A node may have given its part of one up; see
    /// [`Self::missing_snapshot_volumes`].
    pub fn stack_snapshots(&self, stack: &str) -> &[StackSnapshot] {
        match self.stack_snapshots.get(stack) {
            Some(kept) if kept.namespace == self.stack_namespace(stack) => &kept.snapshots,
            _ => &[],
        }
    }

    pub fn stack_snapshot(&self, stack: &str, id: &str) -> Option<&StackSnapshot> {
        self.stack_snapshots(stack).iter().find(|it| it.id == id)
    }

    /// Returns the number and the snapshot of the first of the unsuccessful releases that the last release
    /// directly follows, unless a restore came between them.
    pub fn first_attempt(&self, stack: &str) -> Option<(u64, &StackSnapshot)> {
        let kept = self.stack_snapshots.get(stack)?;
        let first = kept.first_attempt.as_ref()?;
        let last = self.stack_history(stack)?.last_change()?;
        if (first.release..last.number).contains(&kept.restored_after) {
            return None;
        }
        Some((first.release, self.stack_snapshot(stack, &first.snapshot)?))
    }

    /// Returns a volume's part of a snapshot, if its node lists it.
    pub fn snapshot_part(&self, snapshot: &StackSnapshot, volume: &str) -> Option<&SnapshotPart> {
        let node = self.node(*snapshot.volumes.get(volume)?)?;
        let mut parts = node.description.deleted_volumes.snapshot_parts.iter();
        parts.find(|it| it.snapshot == snapshot.id && it.volume == volume)
    }

    /// Returns the volumes whose part no node lists. A new part is listed within a second.
    pub fn missing_snapshot_volumes(&self, snapshot: &StackSnapshot) -> Vec<String> {
        let volumes = snapshot.volumes.keys();
        let missing = volumes.filter(|it| self.snapshot_part(snapshot, it).is_none());
        missing.cloned().collect()
    }

    pub(crate) fn stack_namespace(&self, stack: &str) -> NamespaceIdentity {
        self.volume_namespace(&format!("{stack}_"))
    }

    /// Returns when the stack of these snapshots was removed, unless it is back.
    pub(crate) fn stack_removed_at(&self, kept: &KeptSnapshots) -> Option<Timestamp> {
        kept.removed_at
            .filter(|_| self.stack_services(&kept.stack).next().is_none())
    }

    /// Returns the snapshots whose parts each node keeps.
    pub(crate) fn assigned_snapshots(&self) -> BTreeMap<NodeId, Vec<AssignedSnapshot>> {
        let mut assigned = BTreeMap::<NodeId, Vec<AssignedSnapshot>>::new();
        for kept in self.stack_snapshots.values() {
            let removed_at = self.stack_removed_at(kept);
            for snapshot in &kept.snapshots {
                for node in snapshot.volumes.values() {
                    let entry = entry_of(assigned.entry(*node).or_default(), &snapshot.id);
                    entry.is_recorded = true;
                    entry.removed_at = removed_at;
                }
            }
        }
        for (id, node) in self.snapshots_in_use() {
            entry_of(assigned.entry(node).or_default(), id).is_in_use = true;
        }
        assigned
    }

    /// Returns the IDs of the snapshots that active restores read or fill, each with a node.
    pub(crate) fn snapshots_in_use(&self) -> Vec<(&str, NodeId)> {
        let mut in_use = Vec::new();
        for restore in self
            .active_operations()
            .filter_map(|it| it.spec.work.restore())
        {
            for volume in &restore.volumes {
                in_use.push((restore.keep_as.as_str(), volume.node));
                if let RestoreSource::Snapshot { id, node, .. } = &volume.source {
                    in_use.push((id.as_str(), *node));
                }
            }
        }
        in_use
    }
}

fn entry_of<'a>(assigned: &'a mut Vec<AssignedSnapshot>, id: &str) -> &'a mut AssignedSnapshot {
    let position = assigned.iter().position(|it| it.id == id);
    let position = position.unwrap_or_else(|| {
        assigned.push(AssignedSnapshot {
            id: id.to_owned(),
            ..AssignedSnapshot::default()
        });
        assigned.len() - 1
    });
    &mut assigned[position]
}
