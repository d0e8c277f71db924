//! Replicated services: maintains the desired number of slots, each with a task.

use std::collections::BTreeMap;

use swarmr_spec::NodeId;
use swarmr_state::objects::task::{DesiredState, Gate, Slot};

use super::reconciler::ServiceReconciler;
use super::rollout::flight;
use super::{restart, volumes};

/// Maximum number of slots that one reconciliation creates. Later passes create the rest.
pub(crate) const SLOTS_AT_ONCE: u64 = 10_000;

/// Creates missing tasks and removes surplus slots. Returns the remaining slots, in order.
pub(crate) fn settle(reconciler: &mut ServiceReconciler<'_>) -> Vec<Slot> {
    let replicas = reconciler.service.spec.replicas().unwrap_or(0);
    let slots = reconciler.slots();
    let mut occupied: Vec<Slot> = slots
        .iter()
        .copied()
        .filter(|slot| !reconciler.is_unsettled(*slot) || !restart::is_vacant(reconciler, *slot))
        .collect();
    let count = occupied.len() as u64;
    if count < replicas {
        occupied.extend(add(reconciler, &occupied, replicas - count));
    } else if count > replicas {
        // `replicas` is less than the number of slots, so it fits in a usize.
        keep_best(
            reconciler,
            &mut occupied,
            usize::try_from(replicas).unwrap_or(usize::MAX),
        );
    }
    occupied.sort();
    let mut kept = occupied.iter().peekable();
    for slot in slots {
        while kept.next_if(|it| **it < slot).is_some() {}
        if kept.peek() != Some(&&slot) {
            remove(reconciler, slot);
        }
    }
    occupied
}

/// Creates tasks in `missing` free slots and returns those slots. Vacant slots that have a bound
/// volume or whose task was preempted are filled first, then the lowest free numbers.
fn add(reconciler: &mut ServiceReconciler<'_>, occupied: &[Slot], missing: u64) -> Vec<Slot> {
    let keeps_slots = reconciler.semantics().successor_keeps_slot;
    let mut bound =
        if keeps_slots || volumes::are_mounted(reconciler) || reconciler.state.has_priorities() {
            reconciler.slots()
        } else {
            Vec::new()
        };
    bound.retain(|slot| {
        let mut kept = reconciler
            .in_slot(*slot)
            .filter(|task| task.desired != DesiredState::Remove);
        keeps_slots
            || kept.any(|task| volumes::is_bound(reconciler, task))
            || restart::preempted(reconciler, *slot).is_some()
    });
    let others = (1..)
        .map(Slot::Replica)
        .filter(|slot| bound.binary_search(slot).is_err());
    let free: Vec<Slot> = (bound.iter().copied().chain(others))
        .filter(|slot| occupied.binary_search(slot).is_err())
        .take(usize::try_from(missing.min(SLOTS_AT_ONCE)).unwrap_or(0))
        .collect();
    let version = reconciler.new_slot_version();
    reconciler.reserve(free.len());
    for slot in &free {
        let is_removed = reconciler
            .in_slot(*slot)
            .all(|task| task.desired == DesiredState::Remove);
        let must_wait = reconciler.service.spec.is_strict_single()
            || reconciler
                .in_slot(*slot)
                .any(|task| volumes::pinning_volume(reconciler, task).is_some());
        if is_removed && !must_wait && !keeps_slots {
            reconciler.create(*slot, version, Gate::default());
        } else {
            restart::fill(reconciler, *slot, version);
        }
    }
    free
}

/// Keeps `count` slots. It drops slots from the nodes with the most tasks, so that the nodes stay
/// balanced. Among those, it first drops slots that are not running, then the highest numbers.
/// Slots with bound volumes are dropped by number alone, highest first, so that a redeployed
/// service finds the volumes of the slots that were kept.
fn keep_best(reconciler: &ServiceReconciler<'_>, occupied: &mut Vec<Slot>, count: usize) {
    let is_bound = |slot: &Slot| {
        reconciler
            .desired_tasks(*slot)
            .iter()
            .any(|task| volumes::is_bound(reconciler, task))
    };
    if volumes::are_mounted(reconciler) && occupied.iter().any(is_bound) {
        return occupied.truncate(count);
    }
    let mut ranked: Vec<(bool, Slot, Option<NodeId>)> = occupied
        .iter()
        .map(|slot| {
            let desired_tasks = reconciler.desired_tasks(*slot);
            let idle = !reconciler.is_slot_available(*slot);
            let node = match desired_tasks.as_slice() {
                [task]
                    if !reconciler.is_leaving(task)
                        && !reconciler.is_lost(task)
                        && !flight::is_unready(task) =>
                {
                    task.node
                }
                // The slot is being replaced or moved, is not ready, or has ended. It counts for no
                // node and is dropped first.
                _ => None,
            };
            (idle, *slot, node)
        })
        .collect();
    ranked.sort();
    let mut on_node: BTreeMap<NodeId, u64> = BTreeMap::new();
    let mut numbered: Vec<(u64, Slot)> = ranked
        .into_iter()
        .map(|(_, slot, node)| {
            let nth = node.map_or(u64::MAX, |node| {
                let nth = on_node.entry(node).or_default();
                *nth += 1;
                *nth
            });
            (nth, slot)
        })
        .collect();
    // `nth` is a slot's position among the slots on its node. The sort is stable, so among slots
    // with the same position, running ones with low numbers stay in front.
    numbered.sort_by_key(|(nth, _)| *nth);
    *occupied = numbered
        .into_iter()
        .take(count)
        .map(|(_, slot)| slot)
        .collect();
}

/// Removes a slot, including its task history.
pub(crate) fn remove(reconciler: &mut ServiceReconciler<'_>, slot: Slot) {
    let tasks: Vec<_> = reconciler.in_slot(slot).map(|task| task.id).collect();
    for task in tasks {
        reconciler.set_desired(task, DesiredState::Remove);
    }
}
