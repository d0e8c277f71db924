//! Global services: one task on every eligible node. On a draining node, that task keeps running
//! until all movable tasks have left, because they may depend on it.

use swarmr_state::objects::drain_blocker::DrainBlocker;
use swarmr_state::objects::task::{DesiredState, Slot, TaskState, Waiting};
use swarmr_state::{Node, State};

use super::reconciler::ServiceReconciler;
use super::{node_loss, replicas, restart, volumes};
use crate::nodes::filters::Needs;

/// Creates missing tasks and stops those on nodes that are no longer eligible. Returns the
/// remaining slots.
pub(crate) fn settle(desk: &mut ServiceReconciler<'_>) -> Vec<Slot> {
    let needs = Needs::of(desk.state, &desk.service.spec);
    let (state, service, now) = (desk.state, desk.service, desk.now);
    let suits = |node: &Node| needs.suits(node) && volumes::allow_global(state, service, node.id);
    let qualifies = |node: &Node| {
        let stays = !node.is_draining(now) || has_movable_tasks(state, node);
        node.keeps_tasks(now) && suits(node) && stays
    };
    for slot in desk.slots() {
        match slot.node().and_then(|node| desk.state.node(node)) {
            None => replicas::remove(desk, slot),
            Some(node) if qualifies(node) => {}
            Some(node) => {
                let is_outage =
                    node_loss::may_return(node, now) && !node.is_drained() && suits(node);
                // No other node can take its place, so stopping it would gain nothing.
                let mut kept = desk.wanted(slot).into_iter().filter(|task| {
                    is_outage
                        && (TaskState::Starting..=TaskState::Running).contains(&task.status.state)
                });
                let kept = kept.next().map(|task| task.id);
                for task in desk
                    .wanted(slot)
                    .into_iter()
                    .filter(|it| Some(it.id) != kept)
                {
                    if !task.has_ended() {
                        node_loss::displace(desk, &task);
                    }
                    desk.set_desired(task.id, DesiredState::Shutdown);
                }
            }
        }
    }
    let version = desk.newcomer_version();
    let mut slots = Vec::new();
    for node in desk.state.nodes().filter(|node| qualifies(node)) {
        let slot = Slot::Node(node.id);
        // A paused node keeps its task but gets no new one.
        if node.takes_tasks() && restart::is_vacant(desk, slot) {
            restart::fill(desk, slot, version);
        }
        if node.is_draining(now) {
            if restart::is_vacant(desk, slot) {
                // The service has no task here, so it need not wait for the others to leave.
                continue;
            }
            stay_till_last(desk, slot, node);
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

fn stay_till_last(desk: &mut ServiceReconciler<'_>, slot: Slot, node: &Node) {
    for task in desk.wanted(slot) {
        desk.hold(task.id, Waiting::Leaving(DrainBlocker::Last));
    }
    if let Some(deadline) = node.drained_by() {
        desk.wake(deadline);
    }
}
