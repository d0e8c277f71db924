//! The policies that apply to a volume, and what they need in order to take effect.

use std::collections::BTreeSet;

use swarmr_spec::NodeId;
use swarmr_spec::protection::{BackupPolicy, ProtectionSpec, ReplicationPolicy};

use super::{DestinationAccess, VolumeProtection};
use crate::objects::rejected::{Kind, Rejected};
use crate::{Feature, State};

impl VolumeProtection {
    /// Returns its settings, without those that it gets from its group or the cluster.
    pub fn settings(&self) -> ProtectionSpec {
        self.overrides.clone().or(self.declared.clone())
    }

    pub(super) fn own_replication_policy(&self) -> Option<ReplicationPolicy> {
        let overridden = self.overrides.replicate;
        overridden.or(self.declared.replicate)?.into_policy()
    }
}

impl State {
    /// Returns the replication policy of a volume's group. Where its volumes differ, the stricter
    /// value applies.
    pub fn replication_policy(&self, volume: &str) -> Option<ReplicationPolicy> {
        self.group_members(volume)
            .filter_map(VolumeProtection::own_replication_policy)
            .reduce(|one, other| ReplicationPolicy {
                every: one.every.min(other.every),
                copies: one.copies.max(other.copies),
                auto_failover: one
                    .auto_failover
                    .into_iter()
                    .chain(other.auto_failover)
                    .min(),
                max_pause: one.max_pause.min(other.max_pause),
            })
    }

    /// Returns a volume's backup policy. That of the cluster applies only if its data is on known nodes.
    pub fn backup_policy(&self, volume: &str) -> Option<BackupPolicy> {
        match self.protection(volume).and_then(|it| it.settings().backup) {
            Some(setting) => setting.into_policy(),
            None => {
                let policy = self.cluster()?.spec.backup_policy()?;
                let is_located = self.volume_binding(volume).is_some()
                    || self.unbound_protection(volume).is_some();
                is_located.then(|| policy.clone())
            }
        }
    }

    /// Checks that the destination which these settings name exists.
    pub fn check_protection(&self, settings: &ProtectionSpec) -> Result<(), Rejected> {
        match settings.backup_policy() {
            Some(policy) if self.destination(&policy.destination).is_none() => {
                Err(Rejected::NotFound {
                    kind: Kind::Destination,
                    name: policy.destination.clone(),
                })
            }
            Some(policy) => self.check_own_destination(&policy.destination),
            None => Ok(()),
        }
    }

    /// Rejects the destination of another cluster.
    pub fn check_own_destination(&self, name: &str) -> Result<(), Rejected> {
        let foreign = self
            .destination(name)
            .filter(|it| it.access == DestinationAccess::ReadOnly);
        match foreign.and_then(|it| it.why_read_only()) {
            Some(problem) => Err(Rejected::Conflict { problem }),
            None => Ok(()),
        }
    }

    /// Returns the volumes of a volume's group, including itself.
    pub fn protection_group(&self, volume: &str) -> BTreeSet<String> {
        let record = self.protection(volume).into_iter();
        let companions = record.flat_map(|it| it.companions.iter().cloned());
        companions.chain([volume.to_owned()]).collect()
    }

    /// Returns the records of a volume's group, its own first.
    pub(crate) fn group_members<'a>(
        &'a self,
        volume: &str,
    ) -> impl Iterator<Item = &'a VolumeProtection> + use<'a> {
        let record = self.protection(volume);
        let companions = record.into_iter().flat_map(|it| &it.companions);
        let companions = companions.filter_map(move |name| self.protection(name));
        record.into_iter().chain(companions).map(|it| &**it)
    }

    /// Returns the latest epoch of the volumes in a volume's group.
    pub(crate) fn group_epoch(&self, volume: &str) -> u64 {
        let epochs = self.group_members(volume).map(|it| it.epoch);
        epochs.max().unwrap_or_default()
    }

    /// Returns the node that can take a snapshot of a volume's group, provided that it is up. There
    /// is none while the data moves, or if a restored state does not know which copy is the latest.
    pub fn snapshot_source(&self, volume: &str) -> Option<NodeId> {
        let node = self.node(self.volume_node(volume)?)?;
        let is_settled = |member: &VolumeProtection| {
            let name = member.name.as_str();
            let binding = self.volume_binding(name);
            binding.is_some_and(|it| it.node == node.id && it.promoted_snapshot.is_none())
                && self.volume_move(name).is_none()
                && !self.is_volume_diverged(name)
        };
        let is_capable =
            node.description.supports(Feature::VolumeProtection) && !node.status.has_left();
        (is_capable && self.group_members(volume).all(is_settled)).then_some(node.id)
    }
}
