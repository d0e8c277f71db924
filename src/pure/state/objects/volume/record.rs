//! The record that a node keeps beside each copy of a bound volume, and the rules that update it.
//!
//! A restored cluster state does not know what happened after its backup, and no state knows what a
//! node has written. A node therefore consults the record before it starts a task on a copy or
//! overwrites one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::kubernetes::claim_volume;
use swarmr_spec::{NodeId, Timestamp};

use super::{BindCause, BindProgress, Binding, NamespaceIdentity, Volume};
use crate::objects::document::CLAIMS;
use crate::{Document, Feature, Service, ServiceFeature, State};

/// Copies by node and name, each with the service or claim that needs it.
type CopyOwners = BTreeMap<(NodeId, String), Option<String>>;

/// The content of the file beside a copy's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredRecord {
    pub state: CopyRecord,
    /// A random number that the copies of one volume share. A volume that is created again under the
    /// same name gets a new one.
    pub identity: u64,
    /// When the copy entered `state`, by its node's clock.
    pub since: Timestamp,
}

/// What a node knows about its copy of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CopyRecord {
    /// Tasks use this copy. `bound_at` is the log index of its binding.
    Current { bound_at: u64 },
    /// The source of a move whose outcome the node has not learned yet.
    Sending {
        move_id: u64,
        /// The binding's [`Binding::recovery`] during the move.
        recovery: Option<u64>,
    },
    /// The source of a finished move. Everything in it reached the target.
    Moved,
    /// A copy that tasks no longer use, and that may hold data which no other copy has.
    Released,
    /// The target of a move that has not finished.
    Partial,
    /// An outdated copy whose content was replaced by a restore or an undelete.
    Restored,
}

impl CopyRecord {
    /// Returns whether a move may overwrite the copy.
    pub const fn is_disposable(self) -> bool {
        matches!(self, Self::Moved | Self::Partial)
    }

    /// Returns whether the node knows that tasks no longer use the copy, or never did.
    pub const fn is_outdated(self) -> bool {
        !matches!(self, Self::Current { .. } | Self::Sending { .. })
    }

    /// Returns whether the node wrote this record for the binding at log index `since`, or a later one.
    pub(crate) const fn is_since(self, since: u64) -> bool {
        match self {
            Self::Current { bound_at } => bound_at >= since,
            Self::Sending { move_id, .. } => move_id >= since,
            Self::Moved | Self::Released | Self::Partial | Self::Restored => false,
        }
    }

    /// Returns whether tasks may use the copy, given that `binding` names its node.
    pub fn is_usable_with(self, binding: &Binding) -> bool {
        let is_restored = binding.recovery.is_some();
        match self {
            _ if binding.pending_promotion(Some(self)).is_some() => false,
            _ if binding.is_confirmed && !self.is_since(binding.since) => false,
            Self::Current { .. } => true,
            // A state that was restored during the move does not know whether it finished.
            Self::Sending { recovery, .. } => !is_restored || recovery == binding.recovery,
            Self::Moved | Self::Released | Self::Restored => !is_restored,
            Self::Partial => !is_restored && binding.cause == BindCause::Move,
        }
    }
}

impl Binding {
    /// Returns the snapshot that the bound node has yet to promote, given the record of its copy.
    pub fn pending_promotion(&self, record: Option<CopyRecord>) -> Option<Timestamp> {
        let is_done = match record {
            // A restored state may not know of later bindings.
            Some(CopyRecord::Current { bound_at }) if self.recovery.is_some() => {
                bound_at >= self.since
            }
            Some(CopyRecord::Current { bound_at }) => bound_at == self.since,
            _ => false,
        };
        self.promoted_snapshot.filter(|_| !is_done)
    }
}

/// The desired state of one node's copy of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedVolume {
    pub name: String,
    /// The volume's binding, which may name another node.
    pub binding: Option<Binding>,
    pub is_outdated: bool,
    /// The ID of the move that has stopped the volume's tasks for its final pass.
    pub stopping_move: Option<u64>,
    /// The ID of the volume's last move, if that succeeded.
    pub completed_move: Option<u64>,
    /// The service or claim that needs this copy, such as `service db`.
    pub owner: Option<String>,
    pub namespace: NamespaceIdentity,
}

impl AssignedVolume {
    /// Returns the record that the copy on `node` should have, given its present one.
    pub fn next_record(&self, node: NodeId, record: Option<CopyRecord>) -> Option<CopyRecord> {
        match &self.binding {
            _ if self.pending_promotion(node, record).is_some() => record,
            Some(binding) if binding.node == node => Some(self.bound_record(binding, record)),
            _ if self.is_outdated => Some(self.outdated_record(record)),
            _ => record,
        }
    }

    /// Returns the snapshot that `node` must promote before it uses the volume, given the record of
    /// its copy.
    pub fn pending_promotion(&self, node: NodeId, record: Option<CopyRecord>) -> Option<Timestamp> {
        let binding = self.binding.as_ref().filter(|it| it.node == node)?;
        binding.pending_promotion(record)
    }

    fn bound_record(&self, binding: &Binding, record: Option<CopyRecord>) -> CopyRecord {
        match (record, self.stopping_move) {
            (Some(record), _) if !record.is_usable_with(binding) => record,
            (_, Some(move_id)) => CopyRecord::Sending {
                move_id,
                recovery: binding.recovery,
            },
            (Some(CopyRecord::Current { bound_at }), None) if binding.recovery.is_some() => {
                CopyRecord::Current {
                    bound_at: bound_at.max(binding.since),
                }
            }
            (_, None) => CopyRecord::Current {
                bound_at: binding.since,
            },
        }
    }

    fn outdated_record(&self, record: Option<CopyRecord>) -> CopyRecord {
        let is_newer_than_state = |bound_at| {
            self.binding
                .as_ref()
                .is_some_and(|binding| binding.recovery.is_some() && binding.since < bound_at)
        };
        match record {
            Some(CopyRecord::Sending { move_id, .. }) if self.completed_move == Some(move_id) => {
                CopyRecord::Moved
            }
            Some(record @ CopyRecord::Current { bound_at }) if is_newer_than_state(bound_at) => {
                record
            }
            Some(record) if record.is_outdated() => record,
            _ => CopyRecord::Released,
        }
    }

    /// Returns the identity of the bound copy, if it is known.
    pub fn identity(&self) -> Option<u64> {
        self.binding.as_ref()?.identity
    }

    /// Returns whether the volume is bound to `node`, but the copy with `record` is another volume.
    pub fn is_recreated(&self, node: NodeId, record: Option<StoredRecord>) -> bool {
        self.binding.as_ref().is_some_and(|binding| {
            // The target of a move takes the identity when the move has finished.
            let is_target = record.is_some_and(|it| it.state == CopyRecord::Partial);
            binding.node == node
                && !is_target
                && binding
                    .pending_promotion(record.map(|it| it.state))
                    .is_none()
                && binding.identity.is_some()
                && binding.identity != record.map(|it| it.identity)
        })
    }

    /// Returns the state of the copy on `node` after a user has replaced its content.
    pub fn restored_record(&self, node: NodeId) -> Option<CopyRecord> {
        match &self.binding {
            Some(binding) if binding.node == node => Some(self.bound_record(binding, None)),
            _ => self.is_outdated.then_some(CopyRecord::Restored),
        }
    }

    /// Returns whether the volume is bound to `node`, and is known to have existed there.
    pub fn must_exist_on(&self, node: NodeId) -> bool {
        self.binding
            .as_ref()
            .is_some_and(|binding| binding.node == node && binding.progress == BindProgress::Listed)
    }
}

impl State {
    /// Returns the record that `node` last reported for its copy.
    pub fn copy_record(&self, name: &str, node: NodeId) -> Option<CopyRecord> {
        self.reported_copy(name, node)?.record
    }

    /// Returns whether the volume is bound to a copy that its node knows to be outdated or
    /// incomplete, because the state was restored or the node's disk was put back.
    pub fn is_binding_stale(&self, name: &str) -> bool {
        self.volume_binding(name).is_some_and(|binding| {
            let record = self.copy_record(name, binding.node);
            (binding.recovery.is_some() || binding.is_confirmed)
                && binding.promoted_snapshot.is_none()
                && record.is_some_and(|it| !it.is_usable_with(binding))
        })
    }

    /// Returns the node whose copy was bound later than the one that a restored state binds.
    pub fn newer_copy(&self, name: &str) -> Option<NodeId> {
        let binding = self.volume_binding(name)?;
        binding.recovery?;
        let in_use =
            self.volume_copies(name)
                .filter_map(|node| match self.copy_record(name, node)? {
                    CopyRecord::Current { bound_at } => Some((bound_at, node)),
                    _ => None,
                });
        let (bound_at, node) = in_use.max()?;
        (bound_at > binding.since && node != binding.node).then_some(node)
    }

    /// Returns the copies of bound volumes and of claims, by node and in the order of their names.
    pub(crate) fn assigned_volumes(&self) -> BTreeMap<NodeId, Vec<AssignedVolume>> {
        let services = self.services_with(ServiceFeature::NamedVolumes);
        self.assigned_copies(
            self.copy_owners(services, self.documents(CLAIMS, None)),
            self.volumes(),
        )
    }

    /// Like [`Self::assigned_volumes`], for some volumes.
    pub(crate) fn assigned_volumes_named(
        &self,
        names: &BTreeSet<String>,
    ) -> BTreeMap<NodeId, Vec<AssignedVolume>> {
        self.assigned_copies(
            self.owners_of(names),
            names.iter().filter_map(|name| self.volume(name)),
        )
    }

    fn assigned_copies<'a>(
        &self,
        mut copies: CopyOwners,
        volumes: impl Iterator<Item = &'a Arc<Volume>>,
    ) -> BTreeMap<NodeId, Vec<AssignedVolume>> {
        if !self.supports(Feature::VolumeRecords) {
            return BTreeMap::new();
        }
        for volume in volumes {
            let bound = volume.binding.as_ref().map(|binding| &binding.node);
            for node in volume.outdated.iter().chain(bound) {
                copies.entry((*node, volume.name.clone())).or_default();
            }
        }
        let mut assigned: BTreeMap<NodeId, Vec<AssignedVolume>> = BTreeMap::new();
        for ((node, name), owner) in copies {
            let last_move = self.volume(&name).and_then(|it| it.last_move.as_ref());
            let volume_move = self.volume_move(&name);
            assigned.entry(node).or_default().push(AssignedVolume {
                binding: self.volume_binding(&name).cloned(),
                is_outdated: self.is_outdated_copy(&name, node),
                stopping_move: volume_move
                    .filter(|it| it.stopping_since.is_some())
                    .map(|it| it.id),
                completed_move: last_move.filter(|it| it.error.is_none()).map(|it| it.id),
                owner,
                namespace: self.volume_namespace(&name),
                name,
            });
        }
        assigned
    }

    /// Returns the service or claim that needs the copy on `node`, such as `service db`.
    pub fn copy_owner(&self, name: &str, node: NodeId) -> Option<String> {
        self.owners_of(&[name.to_owned()].into())
            .remove(&(node, name.to_owned()))?
    }

    fn owners_of(&self, names: &BTreeSet<String>) -> CopyOwners {
        let users: BTreeSet<_> = names
            .iter()
            .flat_map(|name| self.possible_volume_users(name))
            .map(|service| service.id)
            .collect();
        let mut owners = self.copy_owners(
            users.into_iter().filter_map(|id| self.service(id)),
            names.iter().filter_map(|name| self.claim_of(name)),
        );
        owners.retain(|(_, name), _| names.contains(name));
        owners
    }

    /// Returns the copies that a service is bound to or a claim owns, each with that owner.
    fn copy_owners<'a>(
        &self,
        services: impl Iterator<Item = &'a Arc<Service>>,
        claims: impl Iterator<Item = &'a Arc<Document>>,
    ) -> CopyOwners {
        let mut owners = BTreeMap::new();
        if !self.volumes.is_empty() {
            for service in services {
                let uses = self.slot_volumes(service.id, &service.spec);
                for used in uses.into_iter().flatten().filter(|it| it.nodes.is_none()) {
                    if let Some(node) = used.bound_node() {
                        let owner = format!("service {}", service.name());
                        owners.insert((node, used.name), Some(owner));
                    }
                }
            }
        }
        for claim in claims.filter(|it| it.content.storage.is_none()) {
            let name = claim_volume(&claim.key.namespace, &claim.key.name);
            let holders = self.volume_holders(&name);
            for node in holders.into_iter().chain(self.volume_node(&name)) {
                let owner = format!("claim {}", claim.key.name);
                owners.insert((node, name.clone()), Some(owner));
            }
        }
        owners
    }
}

#[cfg(test)]
mod tests {
    use super::CopyRecord::{Current, Moved, Partial, Released, Sending};
    use super::*;

    const NODE_A: NodeId = NodeId::from_bits(1);
    const NODE_B: NodeId = NodeId::from_bits(2);
    const SENDING: CopyRecord = Sending {
        move_id: 20,
        recovery: None,
    };

    /// Returns a volume that was bound to `node` at index 10, as `NODE_A` is assigned it.
    fn bound_to(node: NodeId, cause: BindCause, recovery: Option<u64>) -> AssignedVolume {
        AssignedVolume {
            name: "rows".to_owned(),
            binding: Some(Binding {
                node,
                hostname: String::new(),
                cause,
                since: 10,
                progress: BindProgress::Listed,
                recovery,
                identity: None,
                promoted_snapshot: None,
                is_confirmed: false,
                created_at: None,
            }),
            is_outdated: node != NODE_A,
            stopping_move: None,
            completed_move: None,
            owner: None,
            namespace: State::default().volume_namespace("rows"),
        }
    }

    #[test]
    fn a_copy_without_the_bound_identity_is_another_volume() {
        let record = |identity| {
            Some(StoredRecord {
                state: Current { bound_at: 10 },
                identity,
                since: Timestamp(0),
            })
        };
        let mut volume = bound_to(NODE_A, BindCause::Task, None);
        assert!(!volume.is_recreated(NODE_A, None), "it is adopted");
        volume.binding.as_mut().unwrap().identity = Some(7);
        assert!(!volume.is_recreated(NODE_A, record(7)));
        assert!(volume.is_recreated(NODE_A, record(8)));
        assert!(volume.is_recreated(NODE_A, None));
        assert!(!volume.is_recreated(NODE_B, None));
    }

    #[test]
    fn a_binding_makes_any_complete_copy_current() {
        let volume = bound_to(NODE_A, BindCause::User, None);
        for record in [None, Some(SENDING), Some(Moved), Some(Released)] {
            let next = volume.next_record(NODE_A, record);
            assert_eq!(next, Some(Current { bound_at: 10 }), "{record:?}");
        }
        assert_eq!(volume.next_record(NODE_A, Some(Partial)), Some(Partial));
        let moved_here = bound_to(NODE_A, BindCause::Move, None);
        let next = moved_here.next_record(NODE_A, Some(Partial));
        assert_eq!(next, Some(Current { bound_at: 10 }));
    }

    #[test]
    fn a_failover_revives_no_old_copy() {
        let mut volume = bound_to(NODE_A, BindCause::Failover, None);
        volume.binding.as_mut().unwrap().promoted_snapshot = Some(Timestamp(5));
        for record in [
            None,
            Some(Moved),
            Some(Released),
            Some(Current { bound_at: 3 }),
        ] {
            assert_eq!(volume.next_record(NODE_A, record), record);
            assert_eq!(volume.pending_promotion(NODE_A, record), Some(Timestamp(5)));
        }
        let promoted = volume.restored_record(NODE_A);
        assert_eq!(promoted, Some(Current { bound_at: 10 }));
        assert_eq!(volume.pending_promotion(NODE_A, promoted), None);
    }

    #[test]
    fn a_restored_binding_revives_no_old_copy() {
        let volume = bound_to(NODE_A, BindCause::Move, Some(7));
        for record in [SENDING, Moved, Released, Partial, Current { bound_at: 30 }] {
            assert_eq!(volume.next_record(NODE_A, Some(record)), Some(record));
        }
    }

    #[test]
    fn a_move_that_is_cancelled_after_a_restore_returns_to_its_source() {
        let idle = bound_to(NODE_A, BindCause::Task, Some(7));
        let stopping = AssignedVolume {
            stopping_move: Some(20),
            ..idle.clone()
        };
        let record = stopping.next_record(NODE_A, Some(Current { bound_at: 10 }));
        assert!(matches!(record, Some(Sending { move_id: 20, .. })));
        let record = idle.next_record(NODE_A, record);
        assert_eq!(record, Some(Current { bound_at: 10 }));
    }

    #[test]
    fn only_the_source_of_a_finished_move_becomes_disposable() {
        let mut volume = bound_to(NODE_B, BindCause::Move, None);
        for (completed_move, record, expected) in [
            (Some(20), Some(SENDING), Moved),
            (Some(5), Some(SENDING), Released),
            (None, Some(SENDING), Released),
            (Some(20), Some(Current { bound_at: 3 }), Released),
            (Some(20), None, Released),
        ] {
            volume.completed_move = completed_move;
            let next = volume.next_record(NODE_A, record);
            assert_eq!(next, Some(expected), "{completed_move:?}, {record:?}");
        }
    }

    #[test]
    fn a_restored_state_does_not_outdate_a_newer_copy() {
        let volume = bound_to(NODE_B, BindCause::Task, Some(7));
        let newer = Some(Current { bound_at: 30 });
        assert_eq!(volume.next_record(NODE_A, newer), newer);
        let older = Some(Current { bound_at: 3 });
        assert_eq!(volume.next_record(NODE_A, older), Some(Released));
    }
}
