//! The data of deleted volumes, which nodes keep for a while so that a deletion can be undone.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::namespace::DEFAULT;
use swarmr_spec::{NodeId, Timestamp};

use super::CopyRecord;
use crate::objects::namespace::prefix_of;
use crate::objects::stack_snapshot::SnapshotPart;
use crate::{Feature, State};

/// Data that a node has set aside instead of deleting or overwriting it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedVolume {
    pub id: String,
    pub name: String,
    /// `None` if the volume was neither bound nor claimed, so that its node did not know the owner.
    pub namespace: Option<NamespaceIdentity>,
    pub deleted_at: Timestamp,
    pub reason: DeletionReason,
    /// The size in bytes, if the node could measure it in time.
    pub size: Option<u64>,
    /// For a replica, the log index of the binding under which its snapshot was taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bound_at: Option<u64>,
}

/// Why data was set aside.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum DeletionReason {
    /// The volume was removed.
    Removed,
    /// A restore or an undelete replaced the volume's content.
    Replaced,
    /// A copy that tasks no longer used was removed or overwritten.
    Outdated,
}

/// Distinguishes a namespace from earlier and later ones with the same name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamespaceIdentity {
    pub name: String,
    /// `None` for `default`, which always exists.
    pub created_at: Option<Timestamp>,
}

/// A node's report of its deleted volumes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeletedVolumes {
    /// Those that can be undeleted, oldest first.
    pub retained: Vec<DeletedVolume>,
    /// The latest ones that were purged early because the disk was low, oldest first.
    pub evicted: Vec<DeletedVolume>,
    /// The parts of stack snapshots, which the node keeps in the same place.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub snapshot_parts: Vec<SnapshotPart>,
}

impl State {
    /// Returns the identity of the namespace that a volume of this name is in. A namespace that adopted
    /// its objects continues the identity of `default`, which their backups record.
    pub(crate) fn volume_namespace(&self, volume: &str) -> NamespaceIdentity {
        let name = self.namespace_of(volume);
        let has_adopted = self.namespace(name).is_some_and(|stored| stored.spec.adopt);
        let name = if has_adopted { DEFAULT } else { name };
        let stored = self.namespaces.get(name).filter(|_| name != DEFAULT);
        NamespaceIdentity {
            name: name.to_owned(),
            created_at: stored.map(|namespace| namespace.meta.created_at),
        }
    }

    /// Returns whether deleted data is known to belong to the namespace that its name is in now.
    pub(crate) fn is_in_original_namespace(&self, deleted: &DeletedVolume) -> bool {
        match &deleted.namespace {
            Some(namespace) => *namespace == self.volume_namespace(&deleted.name),
            None => prefix_of(&deleted.name).is_none(),
        }
    }

    /// Returns the deleted volumes that nodes retain, each with its node.
    pub fn deleted_volumes(&self) -> impl Iterator<Item = (NodeId, &DeletedVolume)> {
        self.nodes().flat_map(|node| {
            let retained = &node.description.deleted_volumes.retained;
            retained.iter().map(|deleted| (node.id, deleted))
        })
    }

    /// Returns a retired replica from a later binding than the one that a restored state has. It is
    /// the only sign of those writes if their copy is lost, and the bound node never learned of it.
    pub fn later_replica(&self, name: &str) -> Option<(NodeId, &DeletedVolume)> {
        let binding = self.volume_binding(name)?;
        if binding.recovery.is_none() || !self.supports(Feature::LaterReplicas) {
            return None;
        }
        // The volume may have left the bound node, and returned to it.
        let since = match self.copy_record(name, binding.node) {
            Some(CopyRecord::Current { bound_at }) => bound_at.max(binding.since),
            _ => binding.since,
        };
        self.deleted_volumes()
            .filter(|(_, deleted)| deleted.name == name && deleted.bound_at > Some(since))
            // An index from before an earlier restore may be higher than that of a later binding.
            .filter(|(_, deleted)| Some(deleted.deleted_at) > binding.created_at)
            .max_by_key(|(_, deleted)| (deleted.bound_at, deleted.deleted_at))
    }
}
