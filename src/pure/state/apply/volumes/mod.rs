//! Volume bindings, which tie a volume name to the node that has its data. They are created when
//! tasks are placed, and updated as nodes report their volumes.

mod advice;
mod budgets;
mod drain;
mod failover;
mod fallback;
mod moves;
mod operation;
mod recovery;
mod shared;
mod specs;
mod unprepared;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use swarmr_spec::{NodeId, ServiceId, TaskId, Timestamp};

use super::{Applied, not_found};
use crate::command::Reply;
use crate::objects::meta::Meta;
use crate::objects::node::Node;
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::task::{Task, TaskState};
use crate::objects::volume::{
    Affinity, BindCause, BindProgress, Binding, CopyRecord, NodeVolume, Volume, VolumeAction,
};
use crate::{Feature, State};

impl State {
    pub(super) fn change_volume(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        action: VolumeAction,
    ) -> Applied {
        if matches!(
            action,
            VolumeAction::Bind { .. }
                | VolumeAction::Restore { .. }
                | VolumeAction::Undelete { .. }
        ) {
            self.check_volume_quota(name)?;
        }
        match action {
            VolumeAction::Bind { node } => self.bind_by_user(index, at, name, node),
            VolumeAction::Release => self.release_volume(index, at, name),
            VolumeAction::Move { to } => self.start_move(index, at, name, to),
            VolumeAction::Remove { node } => self.check_removal(name, node).map(|()| Reply::Done),
            VolumeAction::Backup { .. } => self.check_volume_prepared(name).map(|()| Reply::Done),
            VolumeAction::Purge => Ok(Reply::Done),
            VolumeAction::Restore { node } | VolumeAction::Undelete { node } => {
                self.check_not_moving(name)?;
                if self.volume_node(name) == Some(node) {
                    // The promotion may have failed for good. Its replica then goes to the trash.
                    if !self.supports(Feature::AbandonedPromotions) {
                        self.check_not_promoting(name)?;
                    }
                    if matches!(action, VolumeAction::Restore { .. }) {
                        self.check_replicas_renewable(name, node)?;
                        // The request may yet fail, so later levels leave this to `ContentReplaced`.
                        if !self.supports(Feature::RestoreRecords) {
                            self.supersede_replicas(index, at, name);
                        }
                    }
                }
                Ok(Reply::Done)
            }
            VolumeAction::CancelMove => {
                let volume_move = self.volume_move(name).map(|volume_move| volume_move.id);
                let id = volume_move.ok_or_else(|| volume_error(name, "it is not being moved"))?;
                self.abandon_move(index, at, id, "the move was cancelled");
                Ok(Reply::Written { version: index })
            }
        }
    }

    fn check_removal(&self, name: &str, only: Option<NodeId>) -> Result<(), Rejected> {
        self.check_not_moving(name)?;
        self.check_unused(name, only)?;
        let is_selected = |node: NodeId| only.is_none_or(|only| only == node);
        let bound = self.volume_node(name);
        if !self.volume_copies(name).any(is_selected) {
            return Err(match bound.filter(|node| is_selected(*node)) {
                Some(_) => volume_error(
                    name,
                    format!(
                        "no node has its data; `swarmr volume release {name}` removes its binding"
                    ),
                ),
                None => not_found(Kind::Volume, &name),
            });
        }
        Ok(())
    }

    fn check_unused(&self, name: &str, only: Option<NodeId>) -> Result<(), Rejected> {
        let user = self.volume_users(name).into_iter().find(|(service, used)| {
            let mut live = self.tasks_of(service.id).filter(|task| task.is_wanted());
            match (only, used.bound_node()) {
                (None, _) => true,
                (Some(only), Some(bound)) => only == bound,
                (Some(only), None) => live.any(|task| task.node == Some(only)),
            }
        });
        let Some((service, _)) = user else {
            return Ok(());
        };
        let outdated = self.volume_copies(name).find(|node| {
            let record = self.copy_record(name, *node);
            self.is_outdated_copy(name, *node) && record.is_none_or(CopyRecord::is_disposable)
        });
        let alternative = outdated.map_or_else(String::new, |node| {
            format!(
                ", or remove only the outdated copy with --node {}",
                self.volume_host(name, node)
            )
        });
        let problem = format!(
            "it is in use by service {}; remove the service first{alternative}",
            service.name()
        );
        Err(volume_error(name, problem))
    }

    fn bind_by_user(&mut self, index: u64, at: Timestamp, name: &str, node: NodeId) -> Applied {
        let known = self
            .node(node)
            .ok_or_else(|| not_found(Kind::Node, &node))?;
        self.check_not_moving(name)?;
        if self.volume_node(name) == Some(node) {
            self.check_not_promoting(name)?;
            self.check_replicas_renewable(name, node)?;
        } else {
            self.check_users_fit(name, known)?;
            if self.copy_record(name, node) == Some(CopyRecord::Partial) {
                let hostname = &known.description.hostname;
                let problem = format!(
                    "the copy on node {hostname} is incomplete, because a move did not finish. Run \
                     `swarmr volume move {name} {hostname}` to complete it"
                );
                return Err(volume_error(name, problem));
            }
        }
        let previous = self.volume_node(name).filter(|previous| *previous != node);
        self.bind(index, at, name, node, BindCause::User, BindProgress::Used);
        self.mark_outdated(index, at, name, previous);
        Ok(Reply::Written { version: index })
    }

    fn release_volume(&mut self, index: u64, at: Timestamp, name: &str) -> Applied {
        let volume = self.volume(name);
        // If the volume is not bound yet, release the copies on all nodes that have one, because
        // new tasks wait for those nodes too.
        let mut nodes: BTreeSet<NodeId> = match self.volume_node(name) {
            Some(node) => [node].into(),
            None => self.volume_holders(name).into_iter().collect(),
        };
        nodes.extend(volume.iter().flat_map(|it| it.separate.values().flatten()));
        if nodes.is_empty() && volume.is_none() {
            return Err(not_found(Kind::Volume, &name));
        }
        let is_in_use = |node: &NodeId| {
            let stays = self.node(*node).is_some_and(|it| it.takes_tasks());
            // A task may be waiting on the node for a volume that has disappeared, or was never promoted.
            let is_missing = self.supports(Feature::MissingVolumeRelease)
                && self.volume_node(name) == Some(*node)
                && (self.is_volume_missing(name)
                    || (self.supports(Feature::AbandonedPromotions)
                        && self.is_being_promoted(name)));
            stays && !is_missing && self.is_volume_mounted_on(name, *node)
        };
        let (used, lost): (Vec<NodeId>, Vec<NodeId>) = nodes.into_iter().partition(is_in_use);
        if let Some(node) = used.first().filter(|_| lost.is_empty()) {
            let hostname = self.volume_host(name, *node);
            return Err(volume_error(
                name,
                format!(
                    "a task uses it on node {hostname}, so its data is not lost. Use `swarmr volume move`, \
                     or unbind the service with `swarmr service update --volume-pin {name}=false SERVICE`"
                ),
            ));
        }
        if let Some(id) = self.volume_move(name).map(|volume_move| volume_move.id) {
            self.abandon_move(index, at, id, "the volume was released");
        }
        self.edit_volume(index, at, name, |volume| {
            volume.binding.take_if(|it| lost.contains(&it.node));
            // A service that has its own copy under this name keeps its entry, so that it restarts
            // with a new empty volume instead of with another service's data.
            for node in volume.separate.values_mut() {
                node.take_if(|node| lost.contains(node));
            }
        });
        self.mark_outdated(index, at, name, lost);
        self.forget_unprepared_if_gone(name);
        Ok(Reply::Written { version: index })
    }

    /// Binds the unbound volumes that a placed task mounts to the task's node. Returns whether the
    /// task had any such volumes.
    pub(super) fn bind_task_volumes(
        &mut self,
        index: u64,
        at: Timestamp,
        task: TaskId,
        cause: BindCause,
    ) -> bool {
        let Some((task, node)) = self.task(task).and_then(|it| Some((it.clone(), it.node?))) else {
            return false;
        };
        let mut uses = self.task_volumes(&task);
        uses.retain(|used| used.affinity == Affinity::Binds);
        let service = self.service(task.service).map(|it| it.name().to_owned());
        let Some(service) = service.filter(|_| !uses.is_empty()) else {
            return false;
        };
        for used in uses {
            let name = used.name.as_str();
            if self
                .volume(name)
                .is_some_and(|it| it.separate.contains_key(&service))
            {
                self.edit_volume(index, at, name, |volume| {
                    volume.separate.insert(service.clone(), Some(node));
                    volume.outdated.remove(&node);
                });
            } else if self.volume_node(name).is_none() {
                let separate = self.separate_users(name, task.service, node, cause);
                self.bind(index, at, name, node, cause, progress_of(&task));
                self.edit_volume(index, at, name, |volume| volume.separate.extend(separate));
            }
        }
        true
    }

    /// Binds the volumes of existing services when the cluster reaches format level 3, which
    /// introduces bindings.
    pub(super) fn bind_existing_volumes(&mut self, index: u64, at: Timestamp) {
        let mut tasks: Vec<&Arc<Task>> = self
            .services()
            .filter(|service| service.spec.has_named_volumes())
            .flat_map(|service| self.tasks_of(service.id))
            .filter(|task| task.node.is_some())
            .filter(|task| task.is_wanted() || task.running_since.is_some())
            .collect();
        // The first task in this order binds the volume. Prefer a running task, which has the
        // current data, and otherwise the task that ran most recently.
        tasks.sort_by_key(|task| {
            std::cmp::Reverse((task.is_serving(), task.running_since, task.id))
        });
        let tasks: Vec<TaskId> = tasks.into_iter().map(|task| task.id).collect();
        for task in tasks {
            self.bind_task_volumes(index, at, task, BindCause::Upgrade);
        }
    }

    /// Returns the services other than `binder` that keep their own data in a volume of this name
    /// on a node other than `node`. They are exempt from the new binding, because following it
    /// would move their tasks away from that data.
    fn separate_users(
        &self,
        name: &str,
        binder: ServiceId,
        node: NodeId,
        cause: BindCause,
    ) -> BTreeMap<String, Option<NodeId>> {
        let mut separate = BTreeMap::new();
        let others = self
            .services_that_may_mount(name)
            .filter(|it| it.id != binder);
        let tasks =
            others.flat_map(|it| self.tasks_mounting(it, name).map(move |found| (it, found)));
        for (service, (task, used)) in tasks {
            let is_upgrade = cause == BindCause::Upgrade;
            // During a cluster upgrade, a global service keeps its own copies even if it mounts
            // them read-only. Binding it would stop its tasks on all other nodes, and an upgrade
            // must not stop tasks.
            let keeps_copy = used.writable || (is_upgrade && service.spec.is_global());
            let is_current = task.is_wanted() || service.stopped;
            let other_node = task
                .node
                .filter(|it| *it != node && !self.is_outdated_copy(name, *it));
            if used.is_local()
                && keeps_copy
                && is_current
                && task.running_since.is_some()
                && other_node.is_some()
            {
                // No node is recorded yet. If the service has only one copy, its own task binds
                // that copy later.
                separate.insert(service.name().to_owned(), None);
            }
        }
        separate
    }

    /// Updates the bindings of a task's volumes after the task has changed or was deleted.
    pub(super) fn track_task_volumes(&mut self, index: u64, at: Timestamp, task: &Task) {
        let Some(node) = task.node.filter(|_| !self.volumes.is_empty()) else {
            return;
        };
        for used in self.task_volumes(task) {
            self.revert_move_if_start_failed(index, at, &used.name, task);
            let binding = self.volume_binding(&used.name);
            if !binding.is_some_and(|it| it.node == node && it.progress == BindProgress::Reserved) {
                continue;
            }
            if progress_of(task) > BindProgress::Reserved {
                self.set_progress(index, at, &used.name, BindProgress::Used);
            } else if task.has_ended() && !self.is_volume_mounted_on(&used.name, node) {
                self.edit_volume(index, at, &used.name, |volume| volume.binding = None);
            }
        }
    }

    /// Updates the bindings, and the index of which nodes have a copy of each volume, after a node
    /// has changed or was removed.
    pub(super) fn track_node_volumes(&mut self, index: u64, id: NodeId, before: Option<&Node>) {
        let at = self.clock;
        let after = self.node(id).cloned();
        let old = reported_volumes(before);
        let new = reported_volumes(after.as_deref());
        if old != new {
            self.index_copies(id, old, new);
        }
        if !self.supports(Feature::VolumeBindings) {
            return;
        }
        self.track_deleted_copies(before, after.as_deref());
        if old != new {
            let old: BTreeSet<_> = old.iter().collect();
            let new: BTreeSet<_> = new.iter().collect();
            for added in new.difference(&old) {
                self.copy_appeared(index, at, added, id);
            }
            let is_gone = |name| {
                after
                    .as_ref()
                    .is_some_and(|it| it.description.lacks_volume(name))
            };
            for removed in old.difference(&new).filter(|it| is_gone(it.name.as_str())) {
                self.copy_disappeared(index, at, &removed.name, id);
            }
            for changed in old.symmetric_difference(&new) {
                self.bind_newer_copy(index, at, &changed.name);
                self.forget_unprepared_if_gone(&changed.name);
            }
        }
        self.track_retired_replicas(index, before, after.as_deref());
        if after.is_none() {
            let outdated = self.volumes().filter(|it| it.outdated.contains(&id));
            let names: Vec<String> = outdated.map(|it| it.name.clone()).collect();
            for name in names {
                self.edit_volume(index, at, &name, |volume| {
                    volume.outdated.remove(&id);
                });
            }
        }
        self.track_move_nodes(index, at, id);
    }

    fn copy_appeared(&mut self, index: u64, at: Timestamp, copy: &NodeVolume, node: NodeId) {
        if self.volume_node(&copy.name) == Some(node) {
            if self.track_promotion(index, at, &copy.name, copy.record) {
                return;
            }
            self.set_progress(index, at, &copy.name, BindProgress::Listed);
        }
        self.track_record(index, at, copy, node);
        // A task may have bound the volume before the node reported that it is network storage.
        // Such a volume needs no binding, unless a service still follows it.
        if copy.shared
            && self.volume_node(&copy.name) == Some(node)
            && self.specs_following_volume(&copy.name).is_empty()
        {
            self.edit_volume(index, at, &copy.name, |volume| volume.binding = None);
        }
        self.touch_volume_users(index, &copy.name);
    }

    fn copy_disappeared(&mut self, index: u64, at: Timestamp, name: &str, node: NodeId) {
        // If a service mounts the volume or a claim owns it, its disappearance may mean that a disk was lost or
        // is not mounted. Keep the binding in that case, so that the service does not start on an
        // empty volume.
        let mut users = self.volume_users(name).into_iter();
        let is_lost =
            users.any(|(_, used)| used.bound_node() == Some(node)) || self.is_claimed(name);
        // A promotion begins by removing the node's old copy.
        let is_promoting = self.is_being_promoted(name);
        self.edit_volume(index, at, name, |volume| {
            volume.outdated.remove(&node);
            if !is_lost && !is_promoting {
                volume.binding.take_if(|binding| binding.node == node);
                volume.separate.retain(|_, bound| *bound != Some(node));
            }
        });
    }

    /// Forgets the outdated copies of a removed claim's volume if no node lists any. Nothing else
    /// would remove that record, and it would keep the namespace from being removed.
    pub(super) fn forget_unlisted_copies(&mut self, index: u64, at: Timestamp, name: &str) {
        if self.volume(name).is_some() && self.volume_copies(name).next().is_none() {
            self.edit_volume(index, at, name, |volume| volume.outdated.clear());
        }
    }

    pub(crate) fn rebuild_volume_index(&mut self) {
        self.volume_copies = OrdMap::new();
        for node in self.nodes.clone().values() {
            self.index_copies(node.id, &[], reported_volumes(Some(node)));
        }
    }

    fn index_copies(&mut self, node: NodeId, old: &[NodeVolume], new: &[NodeVolume]) {
        for volume in old {
            if let Some(copies) = self.volume_copies.get_mut(&volume.name) {
                copies.remove(&node);
                if copies.is_empty() {
                    self.volume_copies.remove(&volume.name);
                }
            }
        }
        for volume in new {
            let copies = self.volume_copies.entry(volume.name.clone()).or_default();
            copies.insert(node, volume.shared);
        }
    }

    fn bind(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        node: NodeId,
        cause: BindCause,
        progress: BindProgress,
    ) {
        let is_listed = self.volume_copies(name).any(|holder| holder == node);
        let binding = Binding {
            node,
            hostname: self.volume_host(name, node),
            cause,
            since: index,
            created_at: self.supports(Feature::LaterReplicas).then_some(at),
            progress: if is_listed {
                BindProgress::Listed
            } else {
                progress
            },
            recovery: None,
            identity: None,
            promoted_snapshot: None,
            is_confirmed: false,
        };
        self.edit_volume(index, at, name, |volume| {
            volume.outdated.remove(&node);
            volume.separate.retain(|_, bound| *bound != Some(node));
            volume.binding = Some(binding);
        });
    }

    fn set_progress(&mut self, index: u64, at: Timestamp, name: &str, progress: BindProgress) {
        self.edit_volume(index, at, name, |volume| {
            if let Some(binding) = &mut volume.binding {
                binding.progress = progress;
            }
        });
    }

    fn set_identity(&mut self, index: u64, at: Timestamp, name: &str, identity: Option<u64>) {
        self.edit_volume(index, at, name, |volume| {
            if let Some(binding) = &mut volume.binding {
                binding.identity = identity;
            }
        });
    }

    fn mark_outdated(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        nodes: impl IntoIterator<Item = NodeId>,
    ) {
        let nodes = nodes.into_iter().filter(|it| self.nodes.contains_key(it));
        let nodes: Vec<NodeId> = nodes.collect();
        self.edit_volume(index, at, name, |volume| volume.outdated.extend(nodes));
    }

    /// Applies `edit` to a volume's record, creating the record if needed. The record is deleted if
    /// it then has no binding, no outdated copy and no service bound to a separate copy.
    fn edit_volume(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        edit: impl FnOnce(&mut Volume),
    ) {
        let known = self.volumes.remove(name).map(Arc::unwrap_or_clone);
        let mut volume = known.unwrap_or_else(|| Volume {
            name: name.to_owned(),
            meta: Meta::new(index, at),
            binding: None,
            outdated: BTreeSet::new(),
            separate: BTreeMap::new(),
            last_move: None,
        });
        let before = volume.binding.clone();
        edit(&mut volume);
        volume.meta.write(index, at);
        let has_separate = volume.separate.values().any(Option::is_some);
        if volume.binding.is_some() || has_separate || !volume.outdated.is_empty() {
            self.volumes.insert(name.to_owned(), Arc::new(volume));
        }
        self.track_binding(index, at, name, before.as_ref());
        self.touch_volume_users(index, name);
        self.touched.mark_all_assignments(index);
    }

    pub(super) fn touch_volume_users(&mut self, index: u64, name: &str) {
        let users = self.services_that_may_mount(name).map(|service| service.id);
        for service in users.collect::<Vec<_>>() {
            self.touched.service(service, index);
        }
    }
}

fn reported_volumes(node: Option<&Node>) -> &[NodeVolume] {
    let volumes = node.and_then(|node| node.description.volumes.as_deref());
    volumes.unwrap_or_default()
}

/// Returns `Used` if the task may have written to its volumes, and `Reserved` otherwise. An
/// orphaned task counts as `Used`, because it may have run without its node reporting it.
fn progress_of(task: &Task) -> BindProgress {
    let state = task.status.state;
    let has_started = (TaskState::Starting..=TaskState::Complete).contains(&state)
        || matches!(state, TaskState::Failed | TaskState::Orphaned)
        || (state == TaskState::Shutdown && task.status.container.is_some())
        || task.running_since.is_some();
    if has_started {
        BindProgress::Used
    } else {
        BindProgress::Reserved
    }
}

pub(super) fn volume_error(name: &str, problem: impl Into<String>) -> Rejected {
    Rejected::Volume {
        name: name.to_owned(),
        problem: problem.into(),
    }
}
