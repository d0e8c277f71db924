//! Named volumes: the copies that nodes report, and the bindings that keep tasks with their data.

mod deleted;
mod operation;
mod persistent;
mod record;
mod transfer;
mod unprepared;
mod usage;
mod wait;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::{NodeId, Timestamp};

use super::meta::Meta;
use super::node::NodeDescription;
use crate::State;

pub use deleted::{DeletedVolume, DeletedVolumes, DeletionReason, NamespaceIdentity};
pub use operation::{
    Drain, GroupFailover, Member, MemberRole, MemberStage, Members, OperationChange,
    OperationPhase, OperationRelease, OperationSpec, OperationStep, QueuedMove, Restore,
    RestoreSource, VolumeOperation, VolumeRestore, Work, WorkErrorKind,
};
pub use persistent::{ClaimSources, PersistentVolume, Storage, VolumeSource};
pub use record::{AssignedVolume, CopyRecord, StoredRecord};
pub(crate) use transfer::images_of;
pub use transfer::{
    AssignedImage, AssignedTransfer, MoveResult, Pass, TransferReport, TransferStatus, VolumeMove,
};
pub use unprepared::UnpreparedCopy;
pub use usage::{Affinity, VolumeUse};
pub use wait::{VolumeProblem, VolumeRemedy, VolumeWait};

/// The most volumes that a node lists in its description.
pub const NODE_VOLUMES_MAX: usize = 2_000;

/// A named volume in a node's engine.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeVolume {
    pub name: String,
    pub driver: String,
    /// Whether the volume is network storage, whose data is not on this node.
    pub shared: bool,
    /// The host directory or device that the volume exposes, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_path: Option<String>,
    /// `None` if the copy was never bound, and below format level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<CopyRecord>,
    /// See [`StoredRecord::identity`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<u64>,
    /// See [`StoredRecord::since`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded_at: Option<Timestamp>,
    /// Whether this is another volume than the one of this name that is bound to the node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_recreated: bool,
}

/// The binding of a volume name to the node that holds its data. It outlives the services that mount it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    pub name: String,
    pub meta: Meta,
    /// `None` if the volume was released. The object is then kept as long as outdated copies
    /// remain.
    pub binding: Option<Binding>,
    /// Nodes with a copy that must not be used: the source of a completed move, the target of an
    /// unfinished move, or a node whose data was released.
    pub outdated: BTreeSet<NodeId>,
    /// Services that already had their own data in a volume of this name on other nodes when the
    /// volume was bound, by service name. The value is the node that the service is bound to
    /// instead, or `None` if the service has copies on several nodes.
    pub separate: BTreeMap<String, Option<NodeId>>,
    pub last_move: Option<MoveResult>,
}

/// The node that holds a volume's data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    pub node: NodeId,
    /// The node's host name, kept so that messages can name the node after it is removed.
    pub hostname: String,
    pub cause: BindCause,
    /// The log index at which it was bound.
    pub since: u64,
    /// The time of that log entry, which a restore cannot repeat. `None` below format level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created_at: Option<Timestamp>,
    pub progress: BindProgress,
    /// Set if the binding comes from a restored or recovered state, which may be behind the disks.
    /// The value identifies that recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<u64>,
    /// The identity of the bound copy, once its node has reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<u64>,
    /// After a failover, the snapshot that the node must make its copy. It is cleared once the node
    /// reports that copy as current.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted_snapshot: Option<Timestamp>,
    /// Whether the node has reported a record of this binding. An earlier record then shows that its
    /// disk was put back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_confirmed: bool,
}

/// How a volume came to be bound to its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum BindCause {
    /// A task that mounts it was placed there.
    Task,
    /// A task was using it there when the cluster was upgraded.
    Upgrade,
    Move,
    User,
    /// Its replica there was promoted.
    Failover,
}

/// How certain it is that a bound volume exists on its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum BindProgress {
    /// A task was placed but has no container yet. If the task ends at this stage, the binding is
    /// removed.
    Reserved,
    /// The volume may hold data, but the node has not reported it in its volume list yet.
    Used,
    /// The node has reported the volume, so if it is later missing from the node's list, it is
    /// gone.
    Listed,
}

/// A user's change to a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeAction {
    /// Binds the volume to this node without copying data. Tasks use the node's existing copy, or a
    /// new empty volume.
    Bind {
        node: NodeId,
    },
    /// Removes the binding and abandons the data, so that tasks can start on an empty volume.
    Release,
    /// Moves the volume's data to this node, along with the volumes that a task mounts together
    /// with it.
    Move {
        to: NodeId,
    },
    CancelMove,
    /// Checks and records the deletion of one copy, or of all. The nodes delete the data afterwards.
    Remove {
        node: Option<NodeId>,
    },
    /// Records a backup in the audit log. It changes nothing.
    Backup {
        node: NodeId,
    },
    /// Records a restore in the audit log. It is refused during a move.
    Restore {
        node: NodeId,
    },
    /// Checks and records that a node brings deleted data back. It is refused during a move.
    Undelete {
        node: NodeId,
    },
    /// Records in the audit log that deleted data is purged. It changes nothing.
    Purge,
}

impl NodeDescription {
    pub(crate) fn eq_apart_from_volumes(&self, other: &Self) -> bool {
        let rest = |description: &Self| Self {
            volumes: None,
            ..description.clone()
        };
        self == other || rest(self) == rest(other)
    }

    pub fn volume(&self, name: &str) -> Option<&NodeVolume> {
        let volumes = self.volumes.as_deref()?;
        // Agents sort the list, but nothing enforces that.
        let expected = volumes.get(volumes.partition_point(|volume| volume.name.as_str() < name));
        expected
            .into_iter()
            .chain(volumes)
            .find(|volume| volume.name == name)
    }

    /// Whether the node has listed all of its volumes, and this one is not among them.
    pub fn lacks_volume(&self, name: &str) -> bool {
        let is_complete = |volumes: &Vec<_>| volumes.len() < NODE_VOLUMES_MAX;
        self.volumes.as_ref().is_some_and(is_complete) && self.volume(name).is_none()
    }
}

impl State {
    pub fn volume(&self, name: &str) -> Option<&Arc<Volume>> {
        self.volumes.get(name)
    }

    /// The volumes that are bound or have outdated copies, by name.
    pub fn volumes(&self) -> impl Iterator<Item = &Arc<Volume>> {
        self.volumes.values()
    }

    pub fn volume_binding(&self, name: &str) -> Option<&Binding> {
        self.volumes.get(name)?.binding.as_ref()
    }

    /// The node that a volume is bound to. That node may have been removed.
    pub fn volume_node(&self, name: &str) -> Option<NodeId> {
        self.volume_binding(name).map(|binding| binding.node)
    }

    /// The names of all volumes that are bound or that a node lists.
    pub fn volume_names(&self) -> BTreeSet<&str> {
        let names = self.volumes.keys().chain(self.volume_copies.keys());
        names.map(String::as_str).collect()
    }

    /// The nodes that list a volume of this name, outdated copies included.
    pub fn volume_copies(&self, name: &str) -> impl Iterator<Item = NodeId> + use<'_> {
        let copies = self.volume_copies.get(name).into_iter();
        copies.flat_map(|copies| copies.keys().copied())
    }

    /// The nodes with a copy that tasks may use.
    pub fn volume_holders(&self, name: &str) -> Vec<NodeId> {
        let copies = self.volume_copies(name);
        copies
            .filter(|node| !self.is_outdated_copy(name, *node))
            .collect()
    }

    pub fn is_outdated_copy(&self, name: &str, node: NodeId) -> bool {
        self.volume(name)
            .is_some_and(|it| it.outdated.contains(&node))
    }

    /// Returns whether a node reports the volume as network storage. The mount alone does not show
    /// this, because a mount of an existing volume need not repeat the volume's options.
    pub fn is_network_volume(&self, name: &str) -> bool {
        let copies = self.volume_copies.get(name);
        // If the volume exists on the node that it is bound to, only that node's report counts.
        // Local data thus stays bound even if another node has network storage with the same name.
        match self
            .volume_binding(name)
            .filter(|it| it.progress == BindProgress::Listed)
        {
            Some(binding) => copies.is_some_and(|copies| copies.get(&binding.node) == Some(&true)),
            None => copies.is_some_and(|copies| copies.values().any(|shared| *shared)),
        }
    }

    /// Whether a bound volume has disappeared from its node, even if another has taken its name.
    pub fn is_volume_missing(&self, name: &str) -> bool {
        let is_absent = self.volume_binding(name).is_some_and(|binding| {
            binding.progress == BindProgress::Listed
                && !self.volume_copies(name).any(|node| node == binding.node)
                && self
                    .node(binding.node)
                    .is_some_and(|it| it.description.lacks_volume(name))
        });
        is_absent || self.is_volume_recreated(name)
    }

    /// Whether the node of a bound volume has a different volume under its name.
    pub fn is_volume_recreated(&self, name: &str) -> bool {
        self.volume_binding(name).is_some_and(|binding| {
            binding.identity.is_some()
                && binding.promoted_snapshot.is_none()
                && self
                    .reported_copy(name, binding.node)
                    .is_some_and(|copy| copy.is_recreated)
        })
    }

    /// Returns whether a failover has bound a volume to a node that has yet to promote its replica.
    pub fn is_being_promoted(&self, name: &str) -> bool {
        self.volume_binding(name)
            .is_some_and(|it| it.promoted_snapshot.is_some())
    }

    /// Returns what `node` last reported about its copy.
    pub fn reported_copy(&self, name: &str, node: NodeId) -> Option<&NodeVolume> {
        self.node(node)?.description.volume(name)
    }

    /// The names of the volumes whose data is bound to a node.
    pub fn volumes_bound_to(&self, node: NodeId) -> impl Iterator<Item = &str> {
        let is_bound_to_node = move |volume: &&Arc<Volume>| {
            volume.binding.as_ref().is_some_and(|it| it.node == node)
                || volume.separate.values().any(|it| *it == Some(node))
        };
        self.volumes()
            .filter(is_bound_to_node)
            .map(|it| it.name.as_str())
    }

    /// Returns the host name of a node that holds a volume, even if the node has been removed.
    pub fn volume_host(&self, name: &str, node: NodeId) -> String {
        let binding = self.volume_binding(name).filter(|it| it.node == node);
        match (self.node(node), binding) {
            (Some(node), _) => node.description.hostname.clone(),
            (None, Some(binding)) => binding.hostname.clone(),
            (None, None) => node.to_string(),
        }
    }
}
