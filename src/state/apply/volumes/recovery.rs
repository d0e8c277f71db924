//! Bindings after `restore` or `recover`, when the nodes' disks may be ahead of the state.

use swarmr_spec::Timestamp;

use crate::State;
use crate::objects::volume::{BindCause, BindProgress};

impl State {
    /// Marks every binding as restored, and ends the moves in progress. They may have finished in
    /// log entries that are lost, and repeating one would overwrite newer data.
    pub(in crate::apply) fn recover_volumes(&mut self, index: u64, at: Timestamp, recovery: u64) {
        let moves: Vec<u64> = self.volume_moves().map(|moving| moving.id).collect();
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

    /// Moves a restored binding to a newer copy. The bound node must agree that its own copy is
    /// outdated or gone, so that no node can take a volume over by its report alone.
    pub(super) fn bind_newer_copy(&mut self, index: u64, at: Timestamp, name: &str) {
        let Some(node) = self.newer_copy(name) else {
            return;
        };
        let is_given_up = self.is_binding_stale(name) || self.is_volume_missing(name);
        if !is_given_up || self.volume_move(name).is_some() {
            return;
        }
        let previous = self.volume_node(name);
        let previous = previous.filter(|_| !self.is_volume_missing(name));
        self.bind(index, at, name, node, BindCause::Move, BindProgress::Listed);
        self.mark_outdated(index, at, name, previous);
    }
}
