//! Replicated services: maintains the desired number of slots, each with a task.

use std::collections::BTreeMap;

use swarmr_spec::NodeId;
use swarmr_state::objects::task::{DesiredState, Gate, Slot, TaskState};

use super::reconciler::ServiceReconciler;
use super::{restart, volumes};

/// Maximum number of slots that one reconciliation creates. Later passes create the rest.
const SLOTS_AT_ONCE: u64 = 10_000;

/// Creates missing tasks and removes surplus slots. Returns the remaining slots, in order.
pub(crate) fn settle(desk: &mut ServiceReconciler<'_>) -> Vec<Slot> {
    let replicas = desk.service.spec.replicas().unwrap_or(0);
    let slots = desk.slots();
    let mut held: Vec<Slot> = slots
        .iter()
        .copied()
        .filter(|slot| !desk.is_restless(*slot) || !restart::is_vacant(desk, *slot))
        .collect();
    let count = held.len() as u64;
    if count < replicas {
        held.extend(add(desk, &held, replicas - count));
    } else if count > replicas {
        // `replicas` is less than the number of slots, so it fits in a usize.
        keep_best(
            desk,
            &mut held,
            usize::try_from(replicas).unwrap_or(usize::MAX),
        );
    }
    held.sort();
    for slot in slots {
        if held.binary_search(&slot).is_err() {
            remove(desk, slot);
        }
    }
    held
}

/// Fills the lowest free slot numbers, after the vacant slots that have a bound volume.
fn add(desk: &mut ServiceReconciler<'_>, held: &[Slot], missing: u64) -> Vec<Slot> {
    let mut bound = if volumes::are_mounted(desk) {
        desk.slots()
    } else {
        Vec::new()
    };
    bound.retain(|slot| {
        let mut kept = desk
            .in_slot(*slot)
            .filter(|task| task.desired != DesiredState::Remove);
        kept.any(|task| volumes::is_bound(desk, task))
    });
    let others = (1..)
        .map(Slot::Replica)
        .filter(|slot| bound.binary_search(slot).is_err());
    let free: Vec<Slot> = (bound.iter().copied().chain(others))
        .filter(|slot| held.binary_search(slot).is_err())
        .take(usize::try_from(missing.min(SLOTS_AT_ONCE)).unwrap_or(0))
        .collect();
    let version = desk.newcomer_version();
    desk.reserve(free.len());
    for slot in &free {
        let given_up = desk
            .in_slot(*slot)
            .all(|task| task.desired == DesiredState::Remove);
        let must_wait = desk.service.spec.is_strict_single()
            || desk
                .in_slot(*slot)
                .any(|task| volumes::holding(desk, task).is_some());
        if given_up && !must_wait {
            desk.create(*slot, version, Gate::default());
        } else {
            restart::fill(desk, *slot, version);
        }
    }
    free
}

/// Keeps `count` slots. It first drops those that are not running, then those on the nodes with the
/// most tasks, then the highest numbers, so that the nodes stay balanced. Slots with bound volumes
/// are dropped by number alone, highest first, so that a redeployed service finds the volumes of
/// the slots that were kept.
fn keep_best(desk: &ServiceReconciler<'_>, held: &mut Vec<Slot>, count: usize) {
    let is_bound = |slot: &Slot| {
        desk.wanted(*slot)
            .iter()
            .any(|task| volumes::is_bound(desk, task))
    };
    if volumes::are_mounted(desk) && held.iter().any(is_bound) {
        return held.truncate(count);
    }
    let mut ranked: Vec<(bool, Slot, Option<NodeId>)> = held
        .iter()
        .map(|slot| {
            let wanted = desk.wanted(*slot);
            let idle = !wanted
                .iter()
                .any(|task| task.status.state == TaskState::Running && !desk.is_lost(task));
            let node = match wanted.as_slice() {
                [task] if !desk.is_leaving(task) && !desk.is_lost(task) => task.node,
                // The slot is being replaced or moved, or has ended. It counts for no node and is
                // dropped first.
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
    // The sort is stable, so among the n-th tasks of the nodes, running ones with low numbers stay
    // in front.
    numbered.sort_by_key(|(nth, _)| *nth);
    *held = numbered
        .into_iter()
        .take(count)
        .map(|(_, slot)| slot)
        .collect();
}

/// Removes a slot, including its task history.
pub(crate) fn remove(desk: &mut ServiceReconciler<'_>, slot: Slot) {
    let tasks: Vec<_> = desk.in_slot(slot).map(|task| task.id).collect();
    for task in tasks {
        desk.set_desired(task, DesiredState::Remove);
    }
}
