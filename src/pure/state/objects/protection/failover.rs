//! The choice of the replica that a failover promotes, and of the volumes that need a backup instead.

use std::cmp::Reverse;
use std::sync::Arc;

use swarmr_spec::{Nanos, NodeId, ServiceSpec, Timestamp};

use super::{Followers, VolumeProtection};
use crate::objects::node::NodeState;
use crate::{Feature, Service, State};

/// What a failover would do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailoverPlan {
    pub volumes: Vec<String>,
    pub from: NodeId,
    pub to: NodeId,
    /// Writes after this time are lost.
    pub snapshot_at: Timestamp,
}

impl VolumeProtection {
    /// Returns the time of the snapshot that `node` could promote.
    pub fn snapshot_on(&self, node: NodeId) -> Option<Timestamp> {
        self.replicas.get(&node)?.snapshot_at
    }

    /// Returns the nodes that could promote a snapshot, the one with the newest first.
    pub fn holders(&self) -> Vec<NodeId> {
        let nodes = self.replicas.keys().copied();
        let mut holders: Vec<NodeId> = nodes.filter(|it| self.snapshot_on(*it).is_some()).collect();
        holders.sort_by_key(|node| Reverse(self.snapshot_on(*node)));
        holders
    }
}

impl State {
    /// Returns those of `services` that would follow each replicated volume in a failover.
    pub(crate) fn replica_followers<'a>(
        &self,
        services: impl Iterator<Item = &'a Arc<Service>>,
    ) -> Followers {
        let mut followers = Followers::new();
        if !self.supports(Feature::ReplicaFollowers) || self.protections.is_empty() {
            return followers;
        }
        for service in services {
            for used in self
                .slot_volumes(service.id, &service.spec)
                .into_iter()
                .flatten()
            {
                let record = self.protection(&used.name);
                if record.is_some_and(|it| !it.replicas.is_empty())
                    && used.bound_node() == self.volume_node(&used.name)
                {
                    followers.entry(used.name).or_default().insert(service.id);
                }
            }
        }
        followers
    }

    /// Describes an image or a host path that the tasks of a volume's group need, and that the holder
    /// `node` lacks.
    pub fn missing_prerequisite(&self, name: &str, node: NodeId) -> Option<String> {
        let replica = self.protection(name)?.replicas.get(&node)?;
        let (missing, reason) = replica.missing_images.iter().find(|(missing, _)| {
            self.group_members(name)
                .any(|member| self.is_prerequisite_in_use(&member.name, missing))
        })?;
        let hostname = self.volume_host(name, node);
        let problem = if missing.starts_with('/') {
            "cannot mount"
        } else {
            "cannot get image"
        };
        Some(format!(
            "node {hostname} {problem} {missing}, which the volume's tasks need: {reason}"
        ))
    }

    /// Returns whether a service has run on a volume with an image or a host path, and still specifies it.
    /// One that has never run does not count, so that a broken service cannot block the failover of the others.
    fn is_prerequisite_in_use(&self, volume: &str, prerequisite: &str) -> bool {
        let needs_it = |spec: &ServiceSpec| {
            spec.images().any(|it| it == prerequisite)
                || spec.required_binds().any(|it| it.source == prerequisite)
        };
        self.volume_tasks(volume).any(|(task, _)| {
            let current = self.service(task.service).map(|it| &it.spec);
            task.running_since.is_some()
                && [current, self.spec_of(task)]
                    .iter()
                    .all(|spec| spec.is_some_and(|spec| needs_it(spec)))
        })
    }

    /// Returns whether a volume's node is working and has its data, so that a move loses nothing.
    pub(crate) fn is_volume_available(&self, name: &str) -> bool {
        let node = self.volume_node(name).and_then(|id| self.node(id));
        node.is_some_and(|it| it.status.state == NodeState::Ready && !it.is_engine_down())
            && !self.is_volume_missing(name)
    }

    /// Returns how much time a failover loses: from its snapshot until its node stopped responding,
    /// or else until `now`.
    pub(crate) fn lost_time(&self, plan: &FailoverPlan, now: Timestamp) -> Nanos {
        let silent = self.node(plan.from).filter(|node| !node.responds());
        let until = silent.map_or(now, |node| node.silent_since());
        (until - plan.snapshot_at).max(Nanos::ZERO)
    }

    /// Returns whether a volume may have a backup. A restored state may be older than the first
    /// one, so a run that was requested counts.
    pub(crate) fn may_have_backup(&self, name: &str) -> bool {
        self.protection(name)
            .is_some_and(|it| it.destination.is_some())
    }

    /// Returns whether the node of a bound volume was removed, or has lost it.
    pub fn is_volume_lost(&self, name: &str) -> bool {
        self.volume_node(name).is_some_and(|id| {
            self.node(id).is_none_or(|node| node.status.has_left()) || self.is_volume_missing(name)
        })
    }

    /// Returns the time of the newest replica of a lost volume. One that has not been reported since
    /// the cluster was restored does not count, because a new host may have taken its node's place.
    pub fn surviving_snapshot(&self, name: &str) -> Option<Timestamp> {
        let record = self
            .protection(name)
            .filter(|_| self.is_volume_lost(name))?;
        let replicas = record.replicas.iter();
        replicas
            .filter(|(id, _)| self.node(**id).is_some_and(|node| !node.status.has_left()))
            .filter(|(_, it)| {
                it.reported_at
                    .is_some_and(|at| !self.was_recovered_since(at))
            })
            .filter_map(|(_, it)| it.snapshot_at)
            .max()
    }

    /// Returns whether `node` has a volume of this name that was never a copy of the bound one.
    pub fn has_unrelated_volume(&self, name: &str, node: NodeId) -> bool {
        self.volume_node(name) != Some(node)
            && self.reported_copy(name, node).is_some()
            && !self.is_outdated_copy(name, node)
    }

    /// Returns whether a failover has taken a volume away from `node`, and it has not returned.
    pub fn has_failed_over_from(&self, name: &str, node: NodeId) -> bool {
        let record = self.protection(name);
        record.is_some_and(|it| it.last_failover.is_some())
            && self.is_outdated_copy(name, node)
            && self.volume_node(name).is_some()
    }
}
