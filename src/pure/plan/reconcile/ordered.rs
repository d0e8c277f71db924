//! Ordered services: their slots are exactly 1 to n, start upwards and are removed downwards.
//! `rollout::strategy` has the order of their updates.
//!
//! Only the first task of a slot waits for the lower slots. Its successors do not, because members
//! that need a quorum to become ready could otherwise never recover from a common failure.

use swarmr_state::Task;
use swarmr_state::objects::task::{DesiredState, Slot, TaskState, Waiting};

use super::reconciler::ServiceReconciler;
use super::replicas::SLOTS_AT_ONCE;
use super::restart;

pub(crate) fn is_ordered(reconciler: &ServiceReconciler<'_>) -> bool {
    reconciler.service.spec.ordered().is_some()
}

/// Returns whether the first task of a slot must wait until the lower slots are ready.
pub(crate) fn starts_in_turn(reconciler: &ServiceReconciler<'_>, slot: Slot) -> bool {
    let ordered = reconciler.service.spec.ordered();
    ordered.is_some_and(|ordered| !ordered.parallel_start) && slot > Slot::Replica(1)
}

/// Returns whether the partition keeps a slot at its old spec.
pub(crate) fn is_partitioned(reconciler: &ServiceReconciler<'_>, slot: Slot) -> bool {
    let ordered = reconciler.service.spec.ordered();
    ordered.is_some_and(|ordered| slot <= Slot::Replica(ordered.partition))
}

/// Returns whether a slot of an ordered service is to be removed.
pub(crate) fn is_surplus(reconciler: &ServiceReconciler<'_>, slot: Slot) -> bool {
    is_ordered(reconciler) && slot > Slot::Replica(reconciler.service.spec.replicas().unwrap_or(0))
}

/// Fills the vacant slots and removes the surplus ones. Returns the slots that stay, in order.
pub(crate) fn settle(reconciler: &mut ServiceReconciler<'_>) -> Vec<Slot> {
    let mut surplus = reconciler.slots();
    surplus.retain(|slot| is_surplus(reconciler, *slot));
    if let Some(unready) = first_unready(reconciler).filter(|_| !surplus.is_empty()) {
        surplus.retain(|slot| !hold_member(reconciler, *slot, unready));
    }
    stop_downwards(reconciler, &surplus, DesiredState::Remove);

    let new = reconciler.new_slot_version();
    let old = reconciler.commonest_outdated_version();
    let mut slots = Vec::new();
    let mut filled = 0;
    for slot in (1..=reconciler.service.spec.replicas().unwrap_or(0)).map(Slot::Replica) {
        if restart::is_vacant(reconciler, slot) {
            if filled == SLOTS_AT_ONCE {
                break;
            }
            let version = old.filter(|_| is_partitioned(reconciler, slot));
            restart::fill(reconciler, slot, version.unwrap_or(new));
            filled += 1;
        }
        slots.push(slot);
    }
    slots
}

/// Returns the lowest slot that stays but is not ready. Removing a healthy member meanwhile could cost
/// the service its majority.
fn first_unready(reconciler: &ServiceReconciler<'_>) -> Option<Slot> {
    reconciler
        .service
        .spec
        .ordered()
        .filter(|it| !it.parallel_start)?;
    reconciler.slots().into_iter().find(|slot| {
        !is_surplus(reconciler, *slot)
            && reconciler.in_slot(*slot).any(|task| task.is_wanted())
            && !reconciler.is_slot_available(*slot)
    })
}

/// Keeps a surplus slot's task while `unready` is not ready, and returns whether the slot has one that
/// serves and may stay on its node.
fn hold_member(reconciler: &mut ServiceReconciler<'_>, slot: Slot, unready: Slot) -> bool {
    let member = reconciler.in_slot(slot).find(|task| {
        reconciler.is_available(task)
            && !reconciler.is_leaving(task)
            && !restart::has_lost_node(reconciler, task)
    });
    let Some(id) = member.map(|task| task.id) else {
        return false;
    };
    reconciler.hold(id, Waiting::Ordered(unready));
    true
}

/// Stops the tasks of `slots`, which must be in ascending order, each once those of the higher
/// slots are gone. Tasks that have not started or whose node is lost neither wait nor hold up
/// others.
pub(crate) fn stop_downwards(
    reconciler: &mut ServiceReconciler<'_>,
    slots: &[Slot],
    desired: DesiredState,
) {
    let mut stopping = None;
    for slot in slots.iter().rev().copied() {
        let has_started = reconciler.in_slot(slot).any(|task| {
            task.is_wanted() && task.status.state >= TaskState::Starting && exists(reconciler, task)
        });
        let tasks: Vec<_> = reconciler.in_slot(slot).map(|task| task.id).collect();
        for task in tasks {
            match stopping.filter(|_| has_started) {
                Some(higher) => reconciler.hold(task, Waiting::Ordered(higher)),
                None => reconciler.set_desired(task, desired),
            }
        }
        if stopping.is_none() && has_container(reconciler, slot) {
            stopping = Some(slot);
        }
    }
}

/// Returns whether a slot has a task that may have a container on a node that responds.
pub(crate) fn has_container(reconciler: &ServiceReconciler<'_>, slot: Slot) -> bool {
    reconciler.in_slot(slot).any(|it| exists(reconciler, it))
}

fn exists(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    task.occupies_node() && !reconciler.is_lost(task)
}

/// Holds the first tasks of the slots above the lowest one that is not ready. They are not placed
/// either, so that they cannot take the room or the quota that a lower slot needs.
pub(crate) fn hold_back(reconciler: &mut ServiceReconciler<'_>, slots: &[Slot]) {
    let last = slots.last();
    if !last.is_some_and(|last| starts_in_turn(reconciler, *last)) {
        return;
    }
    let mut slots = slots.iter().copied();
    let Some(lowest) = slots.find(|slot| !reconciler.is_slot_available(*slot)) else {
        return;
    };
    for slot in slots {
        for task in reconciler.desired_tasks(slot) {
            if task.waits_for_dependencies() {
                reconciler.hold(task.id, Waiting::Ordered(lowest));
            }
        }
    }
}
