//! Records the replicas of volumes, and follows the changes of their bindings.

use std::collections::BTreeSet;

use swarmr_spec::{NodeId, Timestamp};

use crate::apply::not_found;
use crate::apply::volumes::volume_error;
use crate::objects::protection::{ProtectionReport, Replica};
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::volume::{BindCause, Binding, VolumeProblem};
use crate::{Feature, State};

impl State {
    /// Rejects a request that needs a snapshot of a volume, if its node cannot take one now.
    pub(super) fn check_snapshot_source(&self, name: &str) -> Result<(), Rejected> {
        let Some(node) = self.volume_node(name) else {
            return Err(if self.is_volume_known(name) {
                let problem = "it is not bound to a node. Only bound volumes have snapshots";
                volume_error(name, problem)
            } else {
                not_found(Kind::Volume, &name)
            });
        };
        self.check_not_moving(name)?;
        let is_unavailable =
            |it: &VolumeProblem| matches!(it, VolumeProblem::Down | VolumeProblem::Removed);
        let problem = self.volume_node_problem(node).filter(is_unavailable);
        if let Some(problem) = problem.or_else(|| self.bound_copy_problem(name)) {
            let problem = self.volume_wait(name, node, problem).to_string();
            return Err(Rejected::Conflict { problem });
        }
        let source = self.node(node);
        if !source.is_some_and(|source| source.description.supports(Feature::VolumeProtection)) {
            let problem = format!(
                "the swarmr on node {} is too old to take snapshots; upgrade that node",
                self.volume_host(name, node)
            );
            return Err(volume_error(name, problem));
        }
        Ok(())
    }

    /// Returns the ID of the request.
    pub(super) fn request_sync(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
    ) -> Result<u64, Rejected> {
        self.check_snapshot_source(name)?;
        if self.replication_policy(name).is_none() {
            let problem = format!(
                "it is not replicated. Run `swarmr volume update {name} --replicate every=1m` first"
            );
            return Err(volume_error(name, problem));
        }
        let id = self.next_sync_id(index, at, name);
        for member in self.protection_group(name) {
            self.edit_protection(&member, |record| {
                record.sync_request = id;
                // The client must not see a problem that has just been solved. The planner sets it
                // again if it still holds.
                record.problem = None;
            });
        }
        self.touched.mark_all_assignments(index);
        Ok(id)
    }

    /// A restored cluster repeats log indexes, but holders still report the syncs that they completed
    /// before the restore. An ID from the clock is greater than those.
    fn next_sync_id(&self, index: u64, at: Timestamp, name: &str) -> u64 {
        if !self.supports(Feature::TimeBasedSyncIds) {
            return index;
        }
        let millis = u64::try_from(at.0 / 1_000_000).unwrap_or(0);
        let previous = self.group_members(name).map(|it| it.sync_request).max();
        millis.max(index).max(previous.unwrap_or(0) + 1)
    }

    pub(super) fn set_replicas(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        nodes: &BTreeSet<NodeId>,
        retiring: &BTreeSet<NodeId>,
    ) {
        self.edit_protection(name, |record| {
            record.replicas.retain(|node, _| nodes.contains(node));
            for node in nodes {
                let replica = record.replicas.entry(*node).or_insert_with(|| Replica {
                    since: at,
                    ..Replica::default()
                });
                replica.is_retiring = retiring.contains(node);
            }
        });
        self.touch_volume_users(index, name);
        self.touched.mark_all_assignments(index);
    }

    /// Records the report of a replica's holder.
    pub(super) fn record_replica(
        &mut self,
        index: u64,
        at: Timestamp,
        node: NodeId,
        report: &ProtectionReport,
    ) {
        let ProtectionReport::Replica {
            volumes,
            snapshot_at,
            error,
            bytes_sent,
            pause,
            sync_request,
            is_holder_at_fault,
            missing_images,
            ..
        } = report
        else {
            return;
        };
        let recorded = |name: &String| self.protection(name)?.snapshot_on(node);
        // After a volume has joined the group or was restored, the holder has no snapshot of the whole
        // group, but it still has that of the other volumes.
        let has_grown = BTreeSet::from_iter(volumes.iter().map(recorded)).len() > 1;
        let tracks_failures = self.supports(Feature::ReplicaFailureTracking);
        let advice =
            |state: &Self, name: &str| (state.volume_remedy(name), state.loss_advice(name));
        let earlier_advice: Vec<_> = volumes.iter().map(|name| advice(self, name)).collect();
        for name in volumes {
            self.edit_protection(name, |record| {
                let Some(replica) = record.replicas.get_mut(&node) else {
                    return;
                };
                if snapshot_at.is_some() || !has_grown {
                    replica.snapshot_at = *snapshot_at;
                }
                replica.error.clone_from(error);
                replica.reported_at = Some(at);
                if tracks_failures && let Some(missing) = missing_images {
                    replica.missing_images.clone_from(missing);
                }
                if error.is_some() {
                    replica.failed_sync = replica.failed_sync.max(*sync_request);
                } else {
                    replica.completed_sync = replica.completed_sync.max(*sync_request);
                    replica.bytes_sent = *bytes_sent;
                    replica.pause = *pause;
                }
            });
            if tracks_failures {
                self.track_holder_failure(at, name, node, *is_holder_at_fault);
            }
        }
        for (name, earlier) in volumes.iter().zip(earlier_advice) {
            if advice(self, name) != earlier {
                self.touch_volume_users(index, name);
            }
            self.mark_source_assignment(index, name);
        }
        self.touched.mark_assignment(node, index);
    }

    /// Updates [`Replica::failing_since`] after a report has been recorded.
    fn track_holder_failure(&mut self, at: Timestamp, name: &str, node: NodeId, is_at_fault: bool) {
        // A holder cannot tell a failed source from a failure of its own network.
        let is_failing = self.is_volume_available(name)
            && (is_at_fault || self.missing_prerequisite(name, node).is_some());
        self.edit_protection(name, |record| {
            let Some(replica) = record.replicas.get_mut(&node) else {
                return;
            };
            if is_failing {
                replica.failing_since.get_or_insert(at);
            } else if replica.error.is_none() || !replica.is_retiring {
                // Only a success reinstates a holder that is being replaced.
                replica.failing_since = None;
            }
        });
    }

    /// Begins a new epoch if a volume was bound again or released. `before` is its previous binding.
    pub(in crate::apply) fn track_binding(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        before: Option<&Binding>,
    ) {
        let after = self.volume_binding(name);
        if before.map(|it| (it.node, it.since)) == after.map(|it| (it.node, it.since)) {
            return;
        }
        let node = after.map(|it| it.node);
        let is_by_task = after.is_some_and(|it| it.cause == BindCause::Task);
        let was_backed_up_unbound = before.is_none()
            && is_by_task
            && self
                .protection(name)
                .is_some_and(|record| record.copies.keys().copied().eq(node));
        let has_same_data = was_backed_up_unbound
            || after.is_some_and(|it| matches!(it.cause, BindCause::Move | BindCause::Failover));
        // After a release, the next task creates a new volume, which the earlier backups do not protect.
        let is_new = is_by_task && !was_backed_up_unbound;
        self.edit_protection(name, |record| {
            record.epoch = index;
            record.replicas.retain(|holder, _| Some(*holder) != node);
            if is_new && record.backup.last_success.take().is_some() {
                record.backup.since = record.backup.since.and(Some(at));
                record.backup.last_verified = None;
            }
        });
        if !has_same_data {
            self.supersede_replicas(index, at, name);
        }
    }

    /// Keeps the present replicas of a volume from being promoted, because its content was replaced.
    pub(in crate::apply) fn supersede_replicas(&mut self, index: u64, at: Timestamp, name: &str) {
        if self.protection(name).is_none() {
            return;
        }
        self.edit_protection(name, |record| {
            record.epoch = index;
            record.oldest_valid_epoch = index;
            for replica in record.replicas.values_mut() {
                replica.since = at;
                replica.snapshot_at = None;
            }
        });
        self.touch_volume_users(index, name);
        self.touched.mark_all_assignments(index);
    }
}
