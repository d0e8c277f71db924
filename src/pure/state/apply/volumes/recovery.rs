//! How bindings follow the nodes' records, above all after `restore` or `recover`, when the disks may
//! be ahead of the state.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::{NodeId, Timestamp};

use crate::objects::node::Node;
use crate::objects::volume::{
    Affinity, BindCause, BindProgress, CopyRecord, NodeVolume, VolumeProblem, VolumeUse, VolumeWait,
};
use crate::{Feature, State};

impl State {
    /// Marks every binding as restored, and ends the moves in progress. They may have finished in
    /// log entries that are lost, and repeating one would overwrite newer data.
    pub(in crate::apply) fn recover_volumes(&mut self, index: u64, at: Timestamp, recovery: u64) {
        self.recovered_at = Some(at);
        let moves: Vec<u64> = self
            .volume_moves()
            .map(|volume_move| volume_move.id)
            .collect();
        for id in moves {
            self.abandon_move(index, at, id, "the cluster's state was restored");
        }
        let names: Vec<String> = self.volumes().map(|volume| volume.name.clone()).collect();
        for name in names {
            self.edit_volume(index, at, &name, |volume| {
                if let Some(binding) = &mut volume.binding {
                    binding.recovery = Some(recovery);
                }
            });
        }
    }

    /// Marks the nodes whose lists of volumes may be as old as the state.
    pub(in crate::apply) fn await_volume_reports(&mut self, recovering: Option<NodeId>) {
        let ids: Vec<NodeId> = self.nodes().map(|node| node.id).collect();
        for id in ids {
            if let Some(node) = self.nodes.get_mut(&id).map(Arc::make_mut) {
                let is_current = Some(id) == recovering && node.description.volumes.is_some();
                // Older releases never list their volumes.
                node.has_unreported_volumes =
                    !is_current && node.description.supports(Feature::VolumeBindings);
            }
        }
    }

    /// Returns the wait of a task that would get an empty volume, although a node that has not reported
    /// since a restore or a recovery may have the data.
    pub fn unreported_volume(&self, used: &VolumeUse) -> Option<VolumeWait> {
        self.recovered_at?;
        let name = used.name.as_str();
        // Neither a PersistentVolume nor a name that depends on the node can turn up elsewhere.
        if used.nodes.is_some() || name.contains("{{") {
            return None;
        }
        let awaited = self.nodes().find(|node| {
            node.has_unreported_volumes
                && !node.status.has_left()
                && !self.is_outdated_copy(name, node.id)
        })?;
        let mut holders = self.volume_holders(name);
        holders.retain(|id| self.node(*id).is_some_and(|it| !it.has_unreported_volumes));
        let is_located = match used.affinity {
            Affinity::None => true,
            Affinity::Preferred => !holders.is_empty(),
            // A copy that was never bound may be an empty one that a global service has just created.
            Affinity::Binds => holders
                .iter()
                .any(|id| self.copy_record(name, *id).is_some()),
            // The node itself refuses to create a volume that it has listed, or has to promote.
            Affinity::Bound(_) => self.volume_binding(name).is_none_or(|it| {
                it.recovery.is_none()
                    || it.progress == BindProgress::Listed
                    || it.promoted_snapshot.is_some()
            }),
        };
        (!is_located).then(|| self.volume_wait(name, awaited.id, VolumeProblem::Unreported))
    }

    /// Returns when the cluster was last restored or recovered.
    pub const fn recovered_at(&self) -> Option<Timestamp> {
        self.recovered_at
    }

    /// Returns whether the cluster was restored or recovered after `time`. A deletion that was requested
    /// then may have finished in lost log entries, and its volume may hold new data.
    pub fn was_recovered_since(&self, time: Timestamp) -> bool {
        self.recovered_at.is_some_and(|recovered| recovered >= time)
    }

    /// Takes over what a node's record of its copy shows, and the state may not know.
    pub(super) fn track_record(
        &mut self,
        index: u64,
        at: Timestamp,
        copy: &NodeVolume,
        node: NodeId,
    ) {
        let name = copy.name.as_str();
        let Some(binding) = self.volume_binding(name).filter(|it| it.node == node) else {
            let is_in_use = self
                .volume(name)
                .is_some_and(|volume| volume.separate.values().any(|bound| *bound == Some(node)));
            if !is_in_use && copy.record.is_some_and(CopyRecord::is_outdated) {
                self.mark_outdated(index, at, name, [node]);
            }
            return;
        };
        // An older record may be that of data which has been replaced since.
        let is_current = matches!(copy.record, Some(CopyRecord::Current { bound_at }) if bound_at >= binding.since);
        if binding.identity.is_none() && is_current {
            self.set_identity(index, at, name, copy.identity);
        } else if self.is_volume_recreated(name) {
            self.copy_disappeared(index, at, name, node);
        }
        self.confirm_binding(index, at, name);
    }

    /// Records that the bound node's copy has a record of its binding, if it has.
    pub(in crate::apply) fn confirm_binding(&mut self, index: u64, at: Timestamp, name: &str) {
        let is_new = self.volume_binding(name).is_some_and(|binding| {
            let record = self.copy_record(name, binding.node);
            !binding.is_confirmed
                && record.is_some_and(|it| it.is_since(binding.since) && it.is_usable_with(binding))
        });
        if is_new && self.supports(Feature::ConfirmedBindings) {
            self.edit_volume(index, at, name, |volume| {
                if let Some(binding) = &mut volume.binding {
                    binding.is_confirmed = true;
                }
            });
        }
    }

    /// Reconsiders the tasks and snapshots of restored volumes whose [`Self::later_replica`] may have changed.
    pub(super) fn track_retired_replicas(
        &mut self,
        index: u64,
        before: Option<&Node>,
        after: Option<&Node>,
    ) {
        let [old, new] = [before, after]
            .map(|node| node.map_or(&[][..], |node| &node.description.deleted_volumes.retained));
        if self.recovered_at.is_none() || old == new {
            return;
        }
        let replicas = old.iter().chain(new).filter(|it| it.bound_at.is_some());
        for name in BTreeSet::from_iter(replicas.map(|it| it.name.as_str())) {
            self.touch_volume_users(index, name);
            self.touched.mark_all_assignments(index);
        }
    }

    /// Moves a restored binding to a newer copy. The bound node must agree that its own copy is
    /// outdated or gone, so that no node can take a volume over by its report alone.
    pub(super) fn bind_newer_copy(&mut self, index: u64, at: Timestamp, name: &str) {
        let Some(node) = self.newer_copy(name) else {
            return;
        };
        if let Some(id) = self.volume_move(name).map(|volume_move| volume_move.id) {
            self.abandon_move(index, at, id, "another node has a newer copy");
        }
        if !self.is_binding_stale(name) && !self.is_volume_missing(name) {
            return;
        }
        let previous = self.volume_node(name);
        let previous = previous.filter(|_| !self.is_volume_missing(name));
        self.bind(index, at, name, node, BindCause::Move, BindProgress::Listed);
        self.mark_outdated(index, at, name, previous);
    }
}
