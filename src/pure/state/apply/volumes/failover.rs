//! Failover, which binds a group of volumes to a node that has a replica of them.

use std::collections::BTreeSet;

use swarmr_spec::{NodeId, Timestamp};

use super::volume_error;
use crate::apply::not_found;
use crate::objects::fence::ENGINE_RESTARTS_WITHIN;
use crate::objects::node::Node;
use crate::objects::protection::{Failover, FailoverPlan, VolumeProtection};
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::volume::{BindCause, BindProgress, CopyRecord};
use crate::{Feature, State};

impl State {
    /// Returns what a failover to `node`, or to the usable replica with the newest snapshot, would
    /// do. With `force`, the volume's own node may be working, the holder may lack an image, and
    /// volumes of the group that the snapshot does not cover are left behind.
    pub fn failover_plan(
        &self,
        volume: &str,
        node: Option<NodeId>,
        force: bool,
    ) -> Result<FailoverPlan, Rejected> {
        let Some(from) = self.volume_node(volume) else {
            return Err(if self.is_volume_known(volume) {
                volume_error(volume, "it is not bound to a node, so it has no replica")
            } else {
                not_found(Kind::Volume, &volume)
            });
        };
        let record = self.protection(volume);
        let Some(record) = record.filter(|it| it.newest_snapshot().is_some()) else {
            return Err(self.no_replica_error(volume));
        };
        self.check_failover_source(volume, from, force)?;
        let mut first_refusal = None;
        let mut holders = node.map_or_else(|| record.holders(), |node| vec![node]);
        holders.sort_by_key(|holder| self.missing_prerequisite(volume, *holder).is_some());
        for to in holders {
            match self.failover_to(record, from, to, force) {
                Ok(plan) => return Ok(plan),
                Err(refusal) => first_refusal = first_refusal.or(Some(refusal)),
            }
        }
        Err(first_refusal.unwrap_or_else(|| self.no_replica_error(volume)))
    }

    /// Returns the failover to the replica that a user has seen, or to a newer one on its node.
    pub(in crate::apply) fn confirmed_failover(
        &self,
        volume: &str,
        node: NodeId,
        snapshot_at: Timestamp,
        force: bool,
    ) -> Result<FailoverPlan, Rejected> {
        let plan = self.failover_plan(volume, Some(node), force)?;
        if plan.snapshot_at < snapshot_at {
            let problem = "its replica is older than the one that was confirmed; try again";
            return Err(volume_error(volume, problem));
        }
        Ok(plan)
    }

    fn no_replica_error(&self, volume: &str) -> Rejected {
        let reason = if self.replication_policy(volume).is_some() {
            "no replica has a snapshot of its current data yet"
        } else {
            "it has no replica"
        };
        let destination = self
            .protection(volume)
            .and_then(|it| it.destination.as_ref());
        let advice = destination.map_or_else(String::new, |destination| {
            format!(". Restore a backup with `swarmr volume restore {volume} --from {destination}`")
        });
        volume_error(volume, format!("{reason}{advice}"))
    }

    fn check_failover_source(
        &self,
        volume: &str,
        from: NodeId,
        force: bool,
    ) -> Result<(), Rejected> {
        let group = self.protection_group(volume);
        if let Some(later) = group.iter().find_map(|name| self.newer_copy(name)) {
            let hostname = self.volume_host(volume, later);
            let problem = format!(
                "the copy on node {hostname} was used after the cluster's state was backed up. Select \
                 it with `swarmr volume bind {volume} {hostname}`"
            );
            return Err(volume_error(volume, problem));
        }
        let choice = group
            .iter()
            .find_map(|name| self.later_replica_advice(name));
        if let Some(advice) = choice.filter(|_| !force) {
            let problem = format!(
                "a deleted replica has data from after the cluster's state was backed up: {advice}. With \
                 --force, the failover keeps the earlier data"
            );
            return Err(volume_error(volume, problem));
        }
        let mut local = group
            .iter()
            .filter(|name| self.volume_node(name) == Some(from));
        if !force && local.all(|name| self.is_volume_available(name)) {
            let hostname = self.volume_host(volume, from);
            let problem = if self.is_being_promoted(volume) {
                format!(
                    "node {hostname} has not finished promoting its replica. Wait, or add --force"
                )
            } else {
                format!(
                    "node {hostname} is ready and has its data. Use `swarmr volume move {volume}`, which \
                     loses no writes, or add --force"
                )
            };
            return Err(volume_error(volume, problem));
        }
        Ok(())
    }

    fn failover_to(
        &self,
        record: &VolumeProtection,
        from: NodeId,
        to: NodeId,
        force: bool,
    ) -> Result<FailoverPlan, Rejected> {
        let volume = record.name.as_str();
        let target = self.node(to).ok_or_else(|| not_found(Kind::Node, &to))?;
        let hostname = &target.description.hostname;
        let Some(snapshot_at) = record.snapshot_on(to) else {
            let problem = format!("node {hostname} has no replica with a snapshot of it");
            return Err(volume_error(volume, problem));
        };
        let mut volumes = BTreeSet::new();
        for member in self.group_members(volume) {
            let name = &member.name;
            if self.volume_node(name) != Some(from) {
                continue;
            }
            if member.snapshot_on(to) == Some(snapshot_at) {
                volumes.insert(name.clone());
            } else if !force {
                let problem = format!(
                    "its snapshot on node {hostname} does not include volume {name}, which tasks mount \
                     with it. Add --force to fail over without that volume"
                );
                return Err(volume_error(volume, problem));
            }
        }
        self.check_can_take(volume, &volumes, target)?;
        if !force && let Some(problem) = self.missing_prerequisite(volume, to) {
            let problem = format!("{problem}. Provide it, or add --force to fail over without it");
            return Err(volume_error(volume, problem));
        }
        let mut names = volumes.iter();
        if let Some(name) = names.find(|name| self.has_unrelated_volume(name, to)) {
            let problem = format!(
                "node {hostname} has other data under this name. Remove it first with \
                 `swarmr volume rm --node {hostname} {name}`"
            );
            return Err(volume_error(name, problem));
        }
        Ok(FailoverPlan {
            volumes: volumes.into_iter().collect(),
            from,
            to,
            snapshot_at,
        })
    }

    /// Checks that the tasks which mount the volumes of `group` could run on `target`.
    pub fn check_can_take(
        &self,
        volume: &str,
        group: &BTreeSet<String>,
        target: &Node,
    ) -> Result<(), Rejected> {
        let hostname = &target.description.hostname;
        if !target.takes_tasks() {
            let problem = format!("node {hostname} takes no tasks; it must be ready and active");
            return Err(volume_error(volume, problem));
        }
        if !target.description.supports(Feature::VolumeProtection) {
            let problem = format!("the swarmr on node {hostname} is too old; upgrade that node");
            return Err(volume_error(volume, problem));
        }
        for name in group {
            self.check_users_fit(name, target)?;
        }
        Ok(())
    }

    /// Returns the failover that a volume's policy calls for, or why there can be none although its
    /// node is gone. Returns `None` without such a policy, and until that node has been fenced
    /// or its engine has stayed down.
    pub fn automatic_failover(
        &self,
        volume: &str,
        now: Timestamp,
    ) -> Option<Result<FailoverPlan, Rejected>> {
        self.automatic_failover_to(volume, None, now)
    }

    /// Like [`Self::automatic_failover`], but only to `node` if that is given.
    pub fn automatic_failover_to(
        &self,
        volume: &str,
        node: Option<NodeId>,
        now: Timestamp,
    ) -> Option<Result<FailoverPlan, Rejected>> {
        let max_age = self.replication_policy(volume)?.auto_failover?;
        let from = self.volume_node(volume)?;
        // A node can be removed only after it has stopped its strict tasks.
        if self
            .node(from)
            .is_some_and(|it| !self.has_source_failed(it, now))
        {
            return None;
        }
        let group = self.protection_group(volume);
        let mut services = Vec::new();
        for name in &group {
            services.extend(self.specs_following_volume(name));
            let live = self.volume_tasks(name).map(|(task, _)| task);
            let live = live.filter(|task| task.node == Some(from) && !task.has_ended());
            services.extend(live.filter_map(|task| Some(&**self.spec_of(task)?)));
        }
        // A stopped service loses nothing by waiting for its node.
        if services.iter().all(|spec| spec.replicas() == Some(0)) {
            return None;
        }
        if let Some(spec) = services.iter().find(|spec| !spec.is_strict_single()) {
            let problem = format!(
                "service {} may still be running, because it lacks --strict-single",
                spec.name
            );
            return Some(Err(volume_error(volume, problem)));
        }
        // Containers can outlive their engine, and a node that responds does not fence them.
        let may_run = group.iter().any(|name| {
            self.volume_tasks(name)
                .any(|(task, _)| task.node == Some(from) && self.may_run_unseen(task))
        });
        if may_run {
            let hostname = self.volume_host(volume, from);
            let problem = format!(
                "its tasks may still be running on node {hostname}, whose engine is down. Restart \
                 that engine, or turn the host off"
            );
            return Some(Err(volume_error(volume, problem)));
        }
        let plan = self.failover_plan(volume, node, false).and_then(|plan| {
            let hostname = self.volume_host(volume, plan.to);
            let has_capacity = |target: &Node| self.has_capacity(&group, target);
            let problem = if self.lost_time(&plan, now) > max_age {
                format!("its replica on node {hostname} is older than {max_age}")
            } else if !self.node(plan.to).is_some_and(|it| has_capacity(it)) {
                format!(
                    "node {hostname} lacks the CPUs, memory or host ports that its tasks reserve"
                )
            } else {
                return Ok(plan);
            };
            Err(volume_error(volume, problem))
        });
        Some(plan)
    }

    /// Returns whether a volume's node is fenced, or its engine is down for longer than a restart takes.
    fn has_source_failed(&self, node: &Node, now: Timestamp) -> bool {
        let has_failed = if node.responds() {
            self.supports(Feature::EngineOutageFailover)
                && node
                    .engine_down_since
                    .is_some_and(|since| since + ENGINE_RESTARTS_WITHIN <= now)
        } else {
            node.status.fenced
        };
        has_failed && !node.is_expected_back(now)
    }

    /// Binds the plan's volumes to its target, which then promotes its replica.
    pub(in crate::apply) fn fail_over(
        &mut self,
        index: u64,
        at: Timestamp,
        plan: &FailoverPlan,
        is_automatic: bool,
    ) {
        let failover = Failover {
            from: plan.from,
            to: plan.to,
            snapshot_at: plan.snapshot_at,
            at,
            is_automatic,
        };
        for name in &plan.volumes {
            if let Some(id) = self.volume_move(name).map(|volume_move| volume_move.id) {
                self.abandon_move(index, at, id, "the volume failed over to a replica");
            }
            let identity = self.volume_binding(name).and_then(|it| it.identity);
            let newer_backup = self
                .protection(name)
                .and_then(|record| record.backed_up_at())
                .filter(|time| {
                    *time > plan.snapshot_at && self.supports(Feature::VolumeLossAdvice)
                });
            let progress = BindProgress::Used;
            self.bind(index, at, name, plan.to, BindCause::Failover, progress);
            self.edit_volume(index, at, name, |volume| {
                if let Some(binding) = &mut volume.binding {
                    // A copy that the target lists now is an old one, which the promotion replaces.
                    binding.progress = progress;
                    binding.identity = identity;
                    binding.promoted_snapshot = Some(plan.snapshot_at);
                }
                // Moving back would revive the copy that was left behind.
                if let Some(result) = &mut volume.last_move {
                    result.fallback = None;
                }
            });
            self.mark_outdated(index, at, name, [plan.from]);
            self.edit_protection(name, |record| {
                record.last_failover = Some(failover);
                record.backup_before_failover = newer_backup.or(record.backup_before_failover);
            });
        }
    }

    pub(super) fn check_not_promoting(&self, name: &str) -> Result<(), Rejected> {
        let Some(node) = self
            .volume_node(name)
            .filter(|_| self.is_being_promoted(name))
        else {
            return Ok(());
        };
        let problem = format!(
            "node {} has not finished promoting its replica. Wait, or give up that data with `swarmr \
             volume release {name}`",
            self.volume_host(name, node)
        );
        Err(volume_error(name, problem))
    }

    /// Rejects a change of the bound copy that would supersede its replicas while its node cannot send
    /// new ones, because that would rule out a failover.
    pub(super) fn check_replicas_renewable(
        &self,
        name: &str,
        node: NodeId,
    ) -> Result<(), Rejected> {
        let snapshot_at = self.protection(name).and_then(|it| it.newest_snapshot());
        let works = self
            .node(node)
            .is_some_and(|it| it.responds() && !it.is_engine_down());
        if snapshot_at.is_none() || works {
            return Ok(());
        }
        let problem = format!(
            "node {} or its engine is down, and this would make the replicas unusable. Bring it back, or \
             run `swarmr volume failover {name}`",
            self.volume_host(name, node)
        );
        Err(volume_error(name, problem))
    }

    /// Ends a volume's promotion if `record` shows that its node has completed it. Returns whether
    /// the promotion is still pending.
    pub(super) fn track_promotion(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        record: Option<CopyRecord>,
    ) -> bool {
        let binding = self.volume_binding(name);
        let Some(binding) = binding.filter(|it| it.promoted_snapshot.is_some()) else {
            return false;
        };
        if binding.pending_promotion(record).is_some() {
            return true;
        }
        self.edit_volume(index, at, name, |volume| {
            if let Some(binding) = &mut volume.binding {
                binding.promoted_snapshot = None;
            }
        });
        false
    }

    /// Chooses the node on which the backup of a lost volume is restored: one that has a volume of its
    /// group or has lost it, or else the eligible node with the fewest volumes.
    pub fn restore_target(&self, name: &str) -> Result<NodeId, Rejected> {
        let group = self.protection_group(name);
        let mut bound: Vec<&String> = group.iter().collect();
        bound.sort_by_key(|member| self.is_volume_lost(member));
        let mut present = bound
            .into_iter()
            .filter_map(|it| self.node(self.volume_node(it)?));
        if let Some(node) = present.find(|node| !node.status.has_left()) {
            return self.check_can_take(name, &group, node).map(|()| node.id);
        }
        let mut first_refusal = None;
        let mut eligible = Vec::new();
        for node in self.nodes().filter(|node| node.takes_tasks()) {
            match self.check_can_take(name, &group, node) {
                Ok(()) => eligible.push(node),
                Err(refusal) => first_refusal = first_refusal.or(Some(refusal)),
            }
        }
        let best = eligible.into_iter().min_by_key(|node| {
            let has_copy = group.iter().any(|it| node.description.volume(it).is_some());
            let volumes = self.volumes_bound_to(node.id).count();
            (!self.has_capacity(&group, node), has_copy, volumes)
        });
        best.map(|node| node.id).ok_or_else(|| {
            first_refusal.unwrap_or_else(|| volume_error(name, "no node is ready and active"))
        })
    }
}
