//! The messages with which the holder of a replica pulls a snapshot from the volumes' node.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::objects::volume::NamespaceIdentity;

/// The first message of a stream, from the holder. The source serves it only if its own assignment
/// has the same group and epoch for that node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaRequest {
    pub volumes: Vec<String>,
    pub epoch: u64,
    /// The snapshot must be taken after the source has learned of this `volume sync`.
    pub sync_request: u64,
    /// The newest version of the `volume` crate's rounds that the holder understands.
    #[serde(default)]
    pub protocol_version: u32,
    /// The volumes whose replica has files. `None` if the holder does not know
    /// [`OfferedSnapshot::emptied`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nonempty: Option<BTreeSet<String>>,
    /// What the holder last received of each volume, if that replica is still valid.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub held: BTreeMap<String, HeldRound>,
}

/// The [`ReplicatedVolume::bound_at`] and the [`ReplicatedVolume::round`] of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldRound {
    pub bound_at: u64,
    pub round: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaReply {
    /// The snapshot is still being taken. Another reply follows.
    Preparing,
    /// One round in the format of the `volume` crate follows for each volume that is not emptied, in
    /// the order of their names.
    Accepted(OfferedSnapshot),
    Refused(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferedSnapshot {
    pub taken_at: Timestamp,
    /// How long the containers were paused for it.
    pub pause: Nanos,
    pub volumes: BTreeMap<String, ReplicatedVolume>,
    /// The volumes that have become empty. The holder keeps their previous content.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub emptied: BTreeSet<String>,
}

/// What is needed, besides its files, to create a volume from a replica. Holders also store it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicatedVolume {
    /// The identity in the source's record of its copy.
    pub identity: Option<u64>,
    /// The log index of the source's binding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bound_at: Option<u64>,
    /// How many snapshots of its copy the source has offered to this holder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round: Option<u64>,
    pub namespace: Option<NamespaceIdentity>,
    pub labels: BTreeMap<String, String>,
    pub options: BTreeMap<String, String>,
}
