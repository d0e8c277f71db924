//! The state machine of a volume move: copy while the tasks run, stop the tasks, copy the remaining
//! changes, and switch the binding to the target node.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::{Availability, Nanos, NodeId, Timestamp};

use super::volume_error;
use crate::apply::replay::level5;
use crate::apply::{Applied, not_found};
use crate::command::Reply;
use crate::objects::node::{Node, NodeState};
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::usage::Reserved;
use crate::objects::volume::{
    Affinity, BindCause, BindProgress, CopyRecord, MoveResult, Pass, TransferReport,
    TransferStatus, VolumeMove,
};
use crate::{Feature, State};

/// How long after the tasks were asked to stop the target may keep retrying a failing final copy.
/// After that the move is abandoned, so that the tasks can run again.
const FINAL_PASS_RETRY_TIMEOUT: Nanos = Nanos::from_secs(60);
/// Maximum number of concurrent volume moves in a cluster.
const MOVES_MAX: usize = 64;

impl State {
    /// Chooses the target node for a volume move: the first of [`Self::move_targets`].
    pub fn move_target(&self, name: &str) -> Result<NodeId, Rejected> {
        Ok(self.move_targets(name)?[0])
    }

    /// Returns the eligible target nodes for a volume move: those with a replica first, then those
    /// with the fewest volumes and the fewest tasks. The list is never empty.
    pub fn move_targets(&self, name: &str) -> Result<Vec<NodeId>, Rejected> {
        let from = self.move_source(name)?;
        let group = self.move_group(name, from);
        let mut first_refusal = None;
        let mut eligible = Vec::new();
        for node in self
            .nodes()
            .filter(|node| node.id != from && node.takes_tasks())
        {
            match self.check_move_target(name, &group, node) {
                Ok(()) => eligible.push(node.id),
                Err(refusal) => first_refusal = first_refusal.or(Some(refusal)),
            }
        }
        let load = |node: &NodeId| {
            let incoming = self
                .volume_moves()
                .filter(|volume_move| volume_move.to == *node);
            let volumes = self.volumes_bound_to(*node).count() + incoming.count();
            let snapshot = self.protection(name).and_then(|it| it.snapshot_on(*node));
            (snapshot.is_none(), volumes, self.usage(*node).active)
        };
        if eligible.is_empty() {
            let no_node = || volume_error(name, "no other node is ready and active");
            return Err(first_refusal.unwrap_or_else(no_node));
        }
        eligible.sort_by_cached_key(load);
        Ok(eligible)
    }

    pub(super) fn start_move(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        to: NodeId,
    ) -> Applied {
        if let Some(volume_move) = self
            .volume_move(name)
            .filter(|volume_move| volume_move.to == to)
        {
            return Ok(Reply::Written {
                version: volume_move.id,
            });
        }
        self.check_not_moving(name)?;
        let from = self.move_source(name)?;
        let target = self.node(to).ok_or_else(|| not_found(Kind::Node, &to))?;
        if from == to {
            return Ok(Reply::Done);
        }
        if self.volume_moves.len() >= MOVES_MAX {
            let problem =
                format!("{MOVES_MAX} moves are in progress; try again when one has finished");
            return Err(volume_error(name, problem));
        }
        let group = self.move_group(name, from);
        self.check_move_target(name, &group, target)?;
        for member in &group {
            self.check_not_moving(member)?;
            self.check_move_source(member, from)?;
        }
        self.check_tasks_may_stop(name, group.iter())?;
        for member in &group {
            if self.volume_node(member).is_none() {
                self.bind(index, at, member, from, BindCause::User, BindProgress::Used);
            }
            // Mark the target's copy as outdated, because it is incomplete until the move finishes.
            self.mark_outdated(index, at, member, [to]);
        }
        let volume_move = VolumeMove {
            id: index,
            attempt: index,
            from,
            to,
            started_at: at,
            stopping_since: None,
            volumes: group.into_iter().map(|member| (member, None)).collect(),
            stopped_serving_task: false,
            return_reason: None,
        };
        self.put_move(index, volume_move);
        Ok(Reply::Written { version: index })
    }

    pub(in crate::apply) fn move_source(&self, name: &str) -> Result<NodeId, Rejected> {
        match (self.volume_node(name), self.volume_holders(name).as_slice()) {
            (Some(node), _) | (None, &[node]) => Ok(node),
            (None, []) => Err(not_found(Kind::Volume, &name)),
            (None, _) => Err(volume_error(
                name,
                format!(
                    "several nodes have a volume of this name, and none is bound. Select one with \
                     `swarmr volume bind {name} NODE`"
                ),
            )),
        }
    }

    /// Returns the volumes that must move together: `name` and, transitively, every volume on
    /// `from` that a slot mounts together with a member of the group.
    pub(in crate::apply) fn move_group(&self, name: &str, from: NodeId) -> BTreeSet<String> {
        let mut group = BTreeSet::from([name.to_owned()]);
        let mut pending = vec![name.to_owned()];
        while let Some(member) = pending.pop() {
            let services = self.services_that_may_mount(&member);
            for mut uses in services.flat_map(|it| self.slot_volumes(it.id, &it.spec)) {
                uses.retain(|used| match used.affinity {
                    Affinity::Bound(node) => {
                        node == from && self.volume_node(&used.name) == Some(from)
                    }
                    Affinity::Binds => self.volume_holders(&used.name) == [from],
                    Affinity::None | Affinity::Preferred => false,
                });
                if uses.iter().any(|used| used.name == member) {
                    let names = uses.into_iter().map(|used| used.name);
                    pending.extend(names.filter(|other| group.insert(other.clone())));
                }
            }
        }
        group
    }

    fn check_tasks_may_stop<'a>(
        &self,
        name: &str,
        group: impl Iterator<Item = &'a String> + Clone,
    ) -> Result<(), Rejected> {
        let one_shot = group
            .clone()
            .flat_map(|member| self.volume_tasks(member))
            .filter(|(task, _)| !task.has_ended())
            .filter_map(|(task, _)| self.service(task.service))
            .find(|service| {
                if self.supports(Feature::ServiceKinds) {
                    self.is_running_once(service)
                } else {
                    level5::is_running_once(self, service)
                }
            });
        if let Some(service) = one_shot {
            let problem = format!(
                "service {} is using it, and would be interrupted and run again. Wait until its deployment has finished",
                service.name()
            );
            return Err(volume_error(name, problem));
        }
        self.check_move_budgets(name, group)
    }

    fn check_move_source(&self, name: &str, from: NodeId) -> Result<(), Rejected> {
        let hostname = self.volume_host(name, from);
        let source = self
            .node(from)
            .filter(|node| node.status.state == NodeState::Ready);
        let problem = match source {
            None => format!(
                "its data is on node {hostname}, which is not ready. Bring the node back, or give up the \
                 data with `swarmr volume release {name}`"
            ),
            Some(node) if !node.description.supports(Feature::VolumeMoves) => {
                format!("the swarmr on node {hostname} is too old to send it; upgrade that node")
            }
            Some(_) if self.is_network_volume(name) => {
                "it is network storage, so its data is not on a node".to_owned()
            }
            Some(_) if self.is_volume_missing(name) => {
                format!("it has disappeared from node {hostname}")
            }
            Some(_) if self.is_binding_stale(name) || self.is_volume_diverged(name) => format!(
                "its copy on node {hostname} may be outdated, because the cluster's state was restored. \
                 Select the copy to use with `swarmr volume bind {name} NODE`"
            ),
            Some(_) => return self.check_not_promoting(name),
        };
        Err(volume_error(name, problem))
    }

    fn check_move_target(
        &self,
        name: &str,
        group: &BTreeSet<String>,
        target: &Node,
    ) -> Result<(), Rejected> {
        let hostname = &target.description.hostname;
        if !target.takes_tasks() {
            let problem =
                format!("node {hostname} takes no tasks; choose a node that is ready and active");
            return Err(volume_error(name, problem));
        }
        if !target.description.supports(Feature::VolumeMoves) {
            let problem = format!(
                "the swarmr on node {hostname} is too old to receive it; upgrade that node"
            );
            return Err(volume_error(name, problem));
        }
        for member in group {
            self.check_users_fit(member, target)?;
            let has_own = target.description.volume(member).is_some()
                && !self.is_outdated_copy(member, target.id);
            let kind = match self.copy_record(member, target.id) {
                Some(CopyRecord::Released) => Some("a released copy"),
                Some(CopyRecord::Restored) => Some("a restored copy"),
                _ if has_own && self.supports(Feature::VolumeRecords) => {
                    Some("other data under this name")
                }
                _ => None,
            };
            if let Some(kind) = kind {
                let problem = format!(
                    "node {hostname} has {kind}, which may hold data that no other copy has. Use it with \
                     `swarmr volume bind {member} {hostname}`, set it aside with `swarmr volume move --force \
                     {member} {hostname}`, or choose another node"
                );
                return Err(volume_error(member, problem));
            }
            if has_own || self.is_volume_mounted_on(member, target.id) {
                let problem = format!(
                    "node {hostname} has other data under this name. Remove it first with \
                     `swarmr volume rm --node {hostname} {member}`"
                );
                return Err(volume_error(member, problem));
            }
        }
        if !self.has_capacity(group, target) {
            let problem = format!(
                "node {hostname} lacks the CPUs, memory or host ports that the volume's tasks reserve"
            );
            return Err(volume_error(name, problem));
        }
        Ok(())
    }

    pub(super) fn has_capacity(&self, group: &BTreeSet<String>, target: &Node) -> bool {
        let tasks = group.iter().flat_map(|member| self.volume_tasks(member));
        let tasks = tasks.filter(|(task, used)| task.is_wanted() && used.bound_node().is_some());
        let tasks: BTreeSet<_> = tasks.map(|(task, _)| task.id).collect();
        let reserved: Vec<&Reserved> = tasks
            .iter()
            .filter_map(|id| Some(&self.task(*id)?.reserved))
            .collect();
        let usage = self.usage(target.id);
        let description = &target.description;
        let fits = |amount: fn(&Reserved) -> i64, used: i64, total: i64| {
            let needed = reserved
                .iter()
                .map(|it| amount(it))
                .fold(0, i64::saturating_add);
            needed == 0 || needed <= total.saturating_sub(used)
        };
        let mut ports = reserved.iter().flat_map(|it| it.host_ports.iter());
        fits(|it| it.nano_cpus, usage.nano_cpus, description.nano_cpus)
            && fits(
                |it| it.memory_bytes,
                usage.memory_bytes,
                description.memory_bytes,
            )
            && !ports.any(|port| usage.has_port(port))
    }

    pub fn check_not_moving(&self, name: &str) -> Result<(), Rejected> {
        let Some(volume_move) = self.volume_move(name) else {
            return Ok(());
        };
        let target = self.volume_host(name, volume_move.to);
        let problem = format!(
            "it is being moved to node {target}. Wait, or run `swarmr volume move --cancel {name}`"
        );
        Err(volume_error(name, problem))
    }

    pub(in crate::apply) fn report_transfer(
        &mut self,
        index: u64,
        at: Timestamp,
        node: NodeId,
        report: TransferReport,
    ) -> Reply {
        let Some(volume_move) = self.move_of_report(node, &report) else {
            return Reply::Done;
        };
        let mut volume_move = VolumeMove::clone(volume_move);
        let is_overdue = volume_move
            .stopping_since
            .is_some_and(|since| at - since > FINAL_PASS_RETRY_TIMEOUT);
        match &report.status {
            TransferStatus::Failed(error) => self.abandon_move(index, at, volume_move.id, error),
            TransferStatus::Retrying(error) if is_overdue => {
                self.abandon_move(index, at, volume_move.id, error);
            }
            _ => {
                volume_move
                    .volumes
                    .insert(report.volume.clone(), Some(report.status));
                let is_done = volume_move
                    .volumes
                    .values()
                    .all(|it| *it == Some(TransferStatus::Done));
                if is_done && let Err(refusal) = self.check_target_still_fits(&volume_move) {
                    self.abandon_move(index, at, volume_move.id, &refusal);
                    return Reply::Done;
                }
                if is_done
                    && report.pass == Pass::Live
                    && let Err(refusal) =
                        self.check_tasks_may_stop(&report.volume, volume_move.volumes.keys())
                {
                    self.abandon_move(index, at, volume_move.id, &refusal.to_string());
                    return Reply::Done;
                }
                match (is_done, report.pass) {
                    (true, Pass::Final) => self.complete_move(index, at, &volume_move),
                    (true, Pass::Live) => {
                        volume_move.stopping_since = Some(at);
                        volume_move.stopped_serving_task = volume_move.volumes.keys().any(|name| {
                            !self
                                .incoming_specs(&volume_move, name, volume_move.to)
                                .is_empty()
                        });
                        volume_move
                            .volumes
                            .values_mut()
                            .for_each(|status| *status = None);
                        self.put_move(index, volume_move);
                    }
                    // A progress report changes nothing for the planner or the agents, so store it
                    // without triggering reconciliation.
                    (false, _) => drop(
                        self.volume_moves
                            .insert(volume_move.id, Arc::new(volume_move)),
                    ),
                }
            }
        }
        Reply::Done
    }

    /// Checks that the target node can still run the services that mount the volumes. The node or
    /// the services may have changed during the copy.
    fn check_target_still_fits(&self, volume_move: &VolumeMove) -> Result<(), String> {
        let target = self
            .node(volume_move.to)
            .filter(|it| it.spec.availability == Availability::Active && !it.goes_down());
        let target = target.ok_or("the target no longer takes tasks")?;
        let mut names = volume_move.volumes.keys();
        names
            .try_for_each(|name| self.check_users_fit(name, target))
            .map_err(|it| it.to_string())
    }

    /// Returns the move that a report belongs to, if the report comes from the move's target node
    /// and is for the current attempt and pass.
    pub fn move_of_report(
        &self,
        node: NodeId,
        report: &TransferReport,
    ) -> Option<&Arc<VolumeMove>> {
        self.volume_move(&report.volume).filter(|volume_move| {
            volume_move.to == node
                && volume_move.attempt == report.id
                && self.move_pass(volume_move) == Some(report.pass)
        })
    }

    fn complete_move(&mut self, index: u64, at: Timestamp, volume_move: &VolumeMove) {
        let keeps_records = self
            .node(volume_move.to)
            .is_some_and(|node| node.description.supports(Feature::VolumeRecords));
        for name in volume_move.volumes.keys() {
            let identity = self.volume_binding(name).and_then(|it| it.identity);
            self.bind(
                index,
                at,
                name,
                volume_move.to,
                BindCause::Move,
                BindProgress::Used,
            );
            self.set_identity(index, at, name, identity.filter(|_| keeps_records));
            self.mark_outdated(index, at, name, [volume_move.from]);
        }
        self.end_move(index, at, volume_move.id, None);
    }

    pub(super) fn abandon_move(&mut self, index: u64, at: Timestamp, id: u64, error: &str) {
        self.end_move(index, at, id, Some(error));
    }

    fn end_move(&mut self, index: u64, at: Timestamp, id: u64, error: Option<&str>) {
        let Some(volume_move) = self.volume_moves.remove(&id) else {
            return;
        };
        let may_return = error.is_none()
            && volume_move.stopped_serving_task
            && volume_move.return_reason.is_none()
            // An operation decides by its own verdict.
            && self.operation_of_move(id).is_none();
        let result = MoveResult {
            id,
            at,
            error: error.map(str::to_owned),
            fallback: may_return.then_some(volume_move.from),
            return_reason: volume_move
                .return_reason
                .clone()
                .filter(|_| error.is_none()),
        };
        for name in volume_move.volumes.keys() {
            self.edit_volume(index, at, name, |volume| {
                volume.last_move = Some(result.clone())
            });
        }
        self.touched.mark_all_assignments(index);
    }

    /// Updates the moves to or from node `id` after that node changed. If it was removed or has
    /// left the cluster, the moves are abandoned. If it is a target and is not ready, stopped tasks
    /// run on the source again, and the move restarts when the target recovers.
    pub(super) fn track_move_nodes(&mut self, index: u64, at: Timestamp, id: NodeId) {
        let moves = self
            .volume_moves()
            .filter(|it| it.from == id || it.to == id);
        for volume_move in moves.cloned().collect::<Vec<_>>() {
            match self.node(id).filter(|node| !node.status.has_left()) {
                None => self.abandon_move(
                    index,
                    at,
                    volume_move.id,
                    "a node of the move left the cluster",
                ),
                Some(node) if id == volume_move.to && node.status.state != NodeState::Ready => {
                    let mut volume_move = Arc::unwrap_or_clone(volume_move);
                    volume_move.attempt = index;
                    volume_move.stopping_since = None;
                    volume_move
                        .volumes
                        .values_mut()
                        .for_each(|status| *status = None);
                    self.put_move(index, volume_move);
                }
                Some(_) => {}
            }
        }
    }

    fn put_move(&mut self, index: u64, volume_move: VolumeMove) {
        for name in volume_move.volumes.keys() {
            self.touch_volume_users(index, name);
        }
        self.volume_moves
            .insert(volume_move.id, Arc::new(volume_move));
        self.touched.mark_all_assignments(index);
    }
}
