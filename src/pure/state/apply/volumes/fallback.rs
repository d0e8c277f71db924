//! Moves a volume back to its previous node if a task that its move stopped does not start again.

use std::sync::Arc;

use swarmr_spec::Timestamp;

use crate::State;
use crate::apply::replay::level5::start_failure;
use crate::objects::task::Task;

impl State {
    /// Starts the reverse move if `task` waited for the last move of its volume, and has now failed to
    /// start. The data is copied back, because the task or another one may have written to it.
    pub(super) fn revert_move_if_start_failed(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        task: &Task,
    ) {
        let Some(last) = self.volume(name).and_then(|it| it.last_move.as_ref()) else {
            return;
        };
        let (Some(fallback), Some(node)) = (last.fallback, self.volume_node(name)) else {
            return;
        };
        let is_successor =
            task.is_wanted() && task.node == Some(node) && task.meta.created_at <= last.at;
        // A move's ID is its log index, so one entry can start only one move.
        if !is_successor
            || self.volume_move(name).is_some()
            || self.volume_moves.contains_key(&index)
        {
            return;
        }
        let (Some(error), Some(service)) = (start_failure(task, at), self.service(task.service))
        else {
            return;
        };
        let reason = format!(
            "service {} did not start on node {} ({error}), so the volume was moved back",
            service.name(),
            self.volume_host(name, node)
        );
        // If the previous node cannot take the volume, for example because it is drained, the task
        // keeps restarting where it is.
        if self.start_move(index, at, name, fallback).is_ok()
            && let Some(volume_move) = self.volume_moves.get_mut(&index)
        {
            Arc::make_mut(volume_move).return_reason = Some(reason);
        }
    }
}
