//! Global services: one task on every eligible node. On a draining node, that task keeps running
//! until all movable tasks have left, because they may depend on it.

use swarmr_state::objects::drain_blocker::DrainBlocker;
use swarmr_state::objects::task::{DesiredState, Slot, TaskState, Waiting};
use swarmr_state::{Node, State};

use super::reconciler::ServiceReconciler;
use super::{node_loss, replicas, restart, volumes};
use crate::nodes::filters::Requirements;

/// Creates missing tasks and stops those on nodes that are no longer eligible. Returns the
/// remaining slots.
pub(crate) fn settle(reconciler: &mut ServiceReconciler<'_>) -> Vec<Slot> {
    let requirements = Requirements::of(reconciler.state, &reconciler.service.spec);
    let state = reconciler.state;
    let service = reconciler.service;
    let now = reconciler.now;
    let is_suitable = |node: &Node| {
        requirements.is_suitable(node) && volumes::allow_global(state, service, node.id)
    };
    let qualifies = |node: &Node| {
        let stays = !node.is_draining(now) || has_movable_tasks(state, node);
        node.keeps_tasks(now) && is_suitable(node) && stays
    };
    for slot in reconciler.slots() {
        match slot.node().and_then(|node| reconciler.state.node(node)) {
            None => replicas::remove(reconciler, slot),
            Some(node) if qualifies(node) => {}
            Some(node) => {
                let is_outage =
                    node_loss::may_return(node, now) && !node.is_drained() && is_suitable(node);
                // During a node outage, keep a task that has started. It cannot be replaced on
                // another node, so stopping it would gain nothing.
                let mut kept = reconciler.desired_tasks(slot).into_iter().filter(|task| {
                    is_outage
                        && (TaskState::Starting..=TaskState::Running).contains(&task.status.state)
                });
                let kept = kept.next().map(|task| task.id);
                for task in reconciler
                    .desired_tasks(slot)
                    .into_iter()
                    .filter(|it| Some(it.id) != kept)
                {
                    if !task.has_ended() {
                        node_loss::displace(reconciler, &task);
                    }
                    reconciler.set_desired(task.id, DesiredState::Shutdown);
                }
            }
        }
    }
    let version = reconciler.new_slot_version();
    let mut slots = Vec::new();
    for node in reconciler.state.nodes().filter(|node| qualifies(node)) {
        let slot = Slot::Node(node.id);
        // A paused or tainted node keeps its task but gets no new one, unless the service tolerates that.
        let accepts_tasks = node.takes_tasks_with(requirements.tolerates_pause)
            && !requirements.admission.is_repelled_by(node);
        if accepts_tasks && restart::is_vacant(reconciler, slot) {
            restart::fill(reconciler, slot, version);
        }
        if node.is_draining(now) {
            if restart::is_vacant(reconciler, slot) {
                // The service has no task on this draining node, so there is none to keep until the
                // movable tasks have left.
                continue;
            }
            stop_last(reconciler, slot, node);
        }
        slots.push(slot);
    }
    slots
}

/// Returns whether a node has tasks that can also run on other nodes.
fn has_movable_tasks(state: &State, node: &Node) -> bool {
    state
        .tasks_on(node.id)
        .any(|task| !task.has_ended() && task.slot.node().is_none())
}

fn stop_last(reconciler: &mut ServiceReconciler<'_>, slot: Slot, node: &Node) {
    for task in reconciler.desired_tasks(slot) {
        reconciler.hold(task.id, Waiting::Leaving(DrainBlocker::Last));
    }
    if let Some(deadline) = node.drained_by() {
        reconciler.wake(deadline);
    }
}
