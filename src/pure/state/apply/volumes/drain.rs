//! Takes an operation from one move of its [`Drain`] to the next, and drains the nodes after the last.

use std::collections::BTreeSet;

use swarmr_spec::{Availability, NodeId, Timestamp};

use super::volume_error;
use crate::State;
use crate::apply::Applied;
use crate::command::Reply;
use crate::objects::rejected::Rejected;
use crate::objects::volume::{
    Drain, Members, OperationPhase, OperationSpec, VolumeOperation, Work,
};

impl State {
    /// The work of `spec` names no volume yet. Repeating the request replies with the one in progress.
    pub(super) fn request_drain(
        &mut self,
        index: u64,
        at: Timestamp,
        spec: OperationSpec,
    ) -> Applied {
        let overlapping = self.active_operations().find_map(|it| {
            let (theirs, ours) = (it.spec.drain.as_ref()?, spec.drain.as_ref()?);
            let is_same = theirs.nodes == ours.nodes && theirs.limit == ours.limit;
            (!theirs.nodes.is_disjoint(&ours.nodes)).then_some((it.id, is_same))
        });
        match overlapping {
            Some((version, true)) => return Ok(Reply::Written { version }),
            Some((id, false)) => {
                let problem = format!(
                    "another drain is moving the node's volumes. Wait, or run `swarmr operation cancel {id}`"
                );
                return Err(Rejected::Conflict { problem });
            }
            None => {}
        }
        let mut operation = self.new_operation(index, at, spec, Members::default());
        operation.phase = OperationPhase::Ended;
        self.continue_drain(index, at, &mut operation);
        let version = operation.id;
        self.put_operation(index, operation);
        Ok(Reply::Written { version })
    }

    /// Does nothing unless a move of a drain has just succeeded.
    pub(super) fn continue_drain(
        &mut self,
        index: u64,
        at: Timestamp,
        operation: &mut VolumeOperation,
    ) {
        let has_succeeded = operation.has_ended() && operation.error.is_none();
        let Some(drain) = operation.spec.drain.as_mut().filter(|_| has_succeeded) else {
            return;
        };
        if operation.is_cancelled {
            operation.error = Some("the drain was cancelled".to_owned());
            return;
        }
        while !drain.queue.is_empty() {
            let next = drain.queue.remove(0);
            // It may have moved together with an earlier one.
            let from = self
                .volume_node(&next.volume)
                .filter(|it| drain.nodes.contains(it));
            let (Some(from), Some(to)) = (from, next.targets.first().copied()) else {
                continue;
            };
            let volumes = self.named_group(next.volume, from);
            drain.targets = next.targets;
            operation.spec.work = Work::Move { volumes, from, to };
            operation.spec.stacks = next.stacks;
            operation.phase = OperationPhase::Waiting;
            operation.since = at;
            operation.members = Members::default();
            operation.move_id = None;
            return;
        }
        if let Err(rejected) = self.drain_nodes(index, at, drain) {
            operation.error = Some(format!("the volumes have moved, but {rejected}"));
        }
    }

    /// Returns the volumes that move together, with `name` first.
    fn named_group(&self, name: String, from: NodeId) -> Vec<String> {
        let mut others = self.move_group(&name, from);
        others.remove(&name);
        std::iter::once(name).chain(others).collect()
    }

    fn drain_nodes(&mut self, index: u64, at: Timestamp, drain: &Drain) -> Result<(), Rejected> {
        for id in &drain.nodes {
            if let Some(node) = self.node(*id) {
                let (version, mut spec) = (node.meta.version, node.spec.clone());
                spec.availability = Availability::Drain;
                self.update_node(index, at, *id, version, spec, drain.limit)?;
            }
        }
        Ok(())
    }

    pub(super) fn begin_queued_move(
        &mut self,
        index: u64,
        at: Timestamp,
        operation: &mut VolumeOperation,
    ) {
        // A move's ID is its log index, so one entry can start only one move. The planner asks again.
        if self.volume_moves.contains_key(&index) {
            return;
        }
        let (Some(drain), Work::Move { volumes, from, .. }) =
            (&operation.spec.drain, &operation.spec.work)
        else {
            return;
        };
        let (name, from) = (volumes.first().cloned().unwrap_or_default(), *from);
        if self.volume_node(&name) != Some(from) {
            return self.finish_work(index, at, operation, None);
        }
        let started = self.queued_target(&name, drain).and_then(|to| {
            let volumes = self.named_group(name.clone(), from);
            let work = Work::Move { volumes, from, to };
            if self.sharing_volumes(&work).any(|it| it.id != operation.id) {
                return Err(volume_error(&name, "another operation is using it"));
            }
            self.start_move(index, at, &name, to).map(|_| work)
        });
        match started {
            Ok(work) => {
                operation.spec.work = work;
                operation.move_id = Some(index);
                operation.phase = OperationPhase::Preparing;
            }
            Err(rejected) => self.finish_work(index, at, operation, Some(rejected.to_string())),
        }
    }

    /// Chooses only now, because the earlier moves have changed the nodes' load.
    fn queued_target(&self, name: &str, drain: &Drain) -> Result<NodeId, Rejected> {
        self.check_not_moving(name)?;
        let drains = self
            .active_operations()
            .filter_map(|it| it.spec.drain.as_ref());
        let leaving: BTreeSet<NodeId> = drains.flat_map(|it| it.nodes.iter().copied()).collect();
        let mut eligible = self.move_targets(name)?.into_iter();
        let target = eligible.find(|it| drain.targets.contains(it) && !leaving.contains(it));
        target.ok_or_else(|| volume_error(name, "the nodes that were chosen can no longer take it"))
    }
}
