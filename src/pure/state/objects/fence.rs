//! Fencing for strict services (`--strict-single`), which never run two tasks of a slot at once,
//! under any failure.
//!
//! A node that has had no response from a leader for [`PATIENCE`] stops its strict tasks itself,
//! and kills any that remain [`STOP_GRACE`] later. The node measures this from the time at which it
//! sent its last acknowledged message, and a leader does not respond to a node that it has declared
//! down. Once a leader has seen a node down for [`FENCED_AFTER`], no strict task can be running on
//! that node, so the leader can replace them.

use swarmr_spec::Nanos;

use super::node::Node;
use super::task::{Task, TaskState};
use crate::State;

/// How long a node keeps strict tasks running without a response from a leader. This is longer than
/// a daemon restart or a leader election takes.
pub const PATIENCE: Nanos = Nanos::from_secs(10);
/// Time between the stop signal and the kill.
const STOP_GRACE: Nanos = Nanos::from_secs(3);
/// Time from the last contact with a leader until all strict tasks are gone.
pub const ENDED_AFTER: Nanos = Nanos(PATIENCE.0 + STOP_GRACE.0);
/// Safety margin for clock drift and scheduling delays.
const MARGIN: Nanos = Nanos::from_secs(2);
/// How long a node must be down before it counts as fenced.
pub const FENCED_AFTER: Nanos = Nanos(ENDED_AFTER.0 + MARGIN.0);
/// How long after a node has reported an outage its engine may still be restarting.
pub const ENGINE_RESTARTS_WITHIN: Nanos = Nanos::from_secs(20);

impl State {
    /// Returns whether a task is strict, according to the spec that it was created from.
    pub fn is_strict(&self, task: &Task) -> bool {
        let service = self.services.get(&task.service);
        let service = service.or_else(|| self.departed.get(&task.service));
        let spec = service.and_then(|service| service.spec_at(task.spec_version));
        spec.is_some_and(|spec| spec.is_strict_single())
    }

    /// Returns whether a task must be assumed to be running even if its node is down. This holds
    /// for an unfinished strict task whose node has not been fenced.
    pub fn may_run_unseen(&self, task: &Task) -> bool {
        let node = task.node.and_then(|node| self.node(node));
        !task.has_ended()
            && node.is_some_and(|node| !node.status.fenced && !has_died_with_engine(task, node))
            && self.is_strict(task)
    }
}

/// Returns whether a node has seen a task's container exit while its engine was down. A pod is
/// excluded, because its containers may be restarted in place when the engine returns.
fn has_died_with_engine(task: &Task, node: &Node) -> bool {
    node.responds()
        && node.has_lost(task.id)
        && task.status.state == TaskState::Running
        && task.detail().is_none()
}
