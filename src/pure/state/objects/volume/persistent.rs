//! PersistentVolumes, and the claims that are bound to them.
//!
//! A workload's spec always mounts a claim as the local volume `pvc-NAME`. For a claim with a
//! [`Storage`], the planner and the agent use its PersistentVolume instead. A spec therefore never
//! holds a host path, and does not depend on the order in which the objects are created.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::NodeId;
use swarmr_spec::constraint::Constraint;

use super::usage::{Affinity, VolumeUse};
use crate::objects::document::{Document, DocumentKey, PERSISTENT_VOLUMES};
use crate::objects::node::Node;
use crate::objects::task::Task;
use crate::{Feature, State};

/// The storage of a claim or a PersistentVolume. A claim that gets a local volume has none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Storage {
    /// A claim that waits for a matching PersistentVolume.
    Unbound,
    /// A claim that names a PersistentVolume. It is bound once that volume has the claim's UID.
    Claim {
        volume: String,
    },
    Volume(Box<PersistentVolume>),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistentVolume {
    pub source: VolumeSource,
    /// The UID of the claim to which it is or was bound. Empty if it is available.
    pub claim_uid: String,
    /// The constraints of the nodes that can mount it.
    pub constraints: Vec<String>,
}

/// The location of a PersistentVolume's data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum VolumeSource {
    HostPath {
        path: String,
        /// Whether a missing directory is created.
        creates: bool,
    },
    /// A directory to which `fsGroup` applies.
    Local { path: String },
    Nfs {
        server: String,
        path: String,
        options: Vec<String>,
        read_only: bool,
    },
    /// The local volume of a claim. The document only keeps its settings, such as the reclaim policy.
    Provisioned { volume: String },
}

/// The sources that replace a task's local volumes, by their names. `None` must not be mounted.
pub type ClaimSources = BTreeMap<String, Option<VolumeSource>>;

impl PersistentVolume {
    /// Returns a test for the nodes that can mount it.
    pub fn node_filter(&self) -> impl Fn(&Node) -> bool + use<> {
        let parsed = self.constraints.iter().map(|it| it.parse().ok());
        let constraints: Vec<Option<Constraint>> = parsed.collect();
        move |node| {
            let facts = node.facts();
            let holds = |it: &Option<Constraint>| it.as_ref().is_some_and(|it| it.holds(&facts));
            // An older agent would mount an empty local volume instead.
            node.description.supports(Feature::PersistentVolumes) && constraints.iter().all(holds)
        }
    }

    /// Returns the name of the local volume, if it is that of a claim.
    pub fn provisioned(&self) -> Option<&str> {
        match &self.source {
            VolumeSource::Provisioned { volume } => Some(volume),
            _ => None,
        }
    }
}

impl Document {
    pub fn persistent_volume(&self) -> Option<&PersistentVolume> {
        match &self.content.storage {
            Some(Storage::Volume(volume)) => Some(volume),
            _ => None,
        }
    }

    /// Returns the name of the PersistentVolume that a claim names.
    pub fn claimed_volume(&self) -> Option<&str> {
        match &self.content.storage {
            Some(Storage::Claim { volume }) => Some(volume),
            _ => None,
        }
    }
}

impl State {
    /// Returns the PersistentVolume to which a claim is bound, unless the claim has a local volume.
    pub fn bound_volume(&self, claim: &Document) -> Option<&PersistentVolume> {
        let key = DocumentKey::new(PERSISTENT_VOLUMES, "", claim.claimed_volume()?);
        let volume = self.document(&key)?.persistent_volume()?;
        let is_bound = volume.claim_uid == claim.content.uid && volume.provisioned().is_none();
        is_bound.then_some(volume)
    }

    /// Returns whether a claim has neither a local volume nor a PersistentVolume.
    pub fn is_unbound(&self, claim: &Document) -> bool {
        claim.content.storage.is_some() && self.bound_volume(claim).is_none()
    }

    /// Returns the claim that owns a local volume.
    pub fn local_claim(&self, volume: &str) -> Option<&Arc<Document>> {
        self.claim_of(volume)
            .filter(|it| it.content.storage.is_none())
    }

    /// Returns whether a local volume is bound or has a copy.
    pub fn has_volume_data(&self, volume: &str) -> bool {
        self.volume_binding(volume).is_some() || self.volume_copies(volume).next().is_some()
    }

    /// Returns how a workload uses the volume `name`, if its claim gets no local volume.
    pub(super) fn persistent_use(&self, name: &str, writable: bool) -> Option<VolumeUse> {
        let claim = self.claim_of(name)?;
        claim.content.storage.as_ref()?;
        let volume = self.bound_volume(claim);
        let nodes = volume.and_then(|it| self.nodes_of(it));
        let is_on_node = volume.is_some_and(|it| {
            !it.constraints.is_empty() && !matches!(it.source, VolumeSource::Nfs { .. })
        });
        Some(VolumeUse {
            name: name.to_owned(),
            writable,
            affinity: match nodes.as_deref() {
                Some([node]) if is_on_node => Affinity::Bound(*node),
                _ => Affinity::None,
            },
            nodes,
        })
    }

    /// Returns the nodes that can mount a volume, or `None` if it excludes none.
    fn nodes_of(&self, volume: &PersistentVolume) -> Option<Vec<NodeId>> {
        let admits = volume.node_filter();
        let present = || self.nodes().filter(|it| !it.status.has_left());
        let is_restricted = !volume.constraints.is_empty() || !present().all(|it| admits(it));
        is_restricted.then(|| present().filter(|it| admits(it)).map(|it| it.id).collect())
    }

    /// Returns whether the claim of one of a workload's volumes waits for a PersistentVolume.
    pub(crate) fn awaits_binding(&self, uses: &[VolumeUse]) -> bool {
        let mut claims = uses.iter().filter_map(|it| self.claim_of(&it.name));
        claims.any(|it| self.is_unbound(it))
    }

    /// Returns what a pod mounts in place of local volumes. A claim that was deleted by force has no
    /// source, because a container that restarts could otherwise get an empty volume.
    pub(crate) fn claim_sources(&self, task: &Task) -> ClaimSources {
        let uses = self.task_volumes(task).into_iter();
        let replaced = uses.filter(|it| !task.has_ended() && self.local_claim(&it.name).is_none());
        let sources = replaced.map(|used| {
            let claim = self.claim_of(&used.name);
            let volume = claim.and_then(|it| self.bound_volume(it));
            (used.name, volume.map(|it| it.source.clone()))
        });
        sources.collect()
    }
}
