//! Moves a volume back to its previous node if a task that its move stopped does not start again.

use std::sync::Arc;

use swarmr_spec::{Nanos, Timestamp};

use crate::State;
use crate::objects::task::{Task, TaskState};

/// A task that fails within this time after its start counts as not having started.
const START_FAILURE_WINDOW: Nanos = Nanos::from_secs(5);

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

/// Returns why a task has failed to start, if it has.
fn start_failure(task: &Task, now: Timestamp) -> Option<&str> {
    if task
        .running_since
        .is_some_and(|since| now - since > START_FAILURE_WINDOW)
    {
        return None;
    }
    if matches!(task.status.state, TaskState::Failed | TaskState::Rejected) {
        return Some(&task.status.err);
    }
    // The containers of a pod are retried in place, so its task does not fail.
    let containers = &task.detail().filter(|detail| !detail.ready)?.containers;
    let failed = containers
        .iter()
        .find(|it| it.restarts > 0 || it.code.contains("Err") || it.code.ends_with("BackOff"))?;
    Some(&failed.reason)
}
