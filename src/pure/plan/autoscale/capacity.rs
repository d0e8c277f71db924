//! Limits scaling to the replicas that can be scheduled, because a pending task serves no clients.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::{TaskId, Timestamp};
use swarmr_state::command::ServiceScaling;
use swarmr_state::objects::task::Waiting;
use swarmr_state::{Change, Command, Op, Service, State};

use crate::nodes::capacity::CapacityTracker;
use crate::reconcile;

/// Returns how many of `replicas` could be placed, and why the next one could not. It runs the
/// planner on a copy of the state.
pub(super) fn placeable(
    state: &State,
    service: &Service,
    replicas: u64,
    now: Timestamp,
) -> (u64, String) {
    let mut copy = state.clone();
    let scaled = ServiceScaling {
        service: service.id,
        seen: service.scaling.written,
        peaks: Vec::new(),
        scale: Some((replicas, String::new())),
    };
    let scaled = Command::new(state.to_steady_time(now), Op::ScaleServices(vec![scaled]));
    copy.apply(state.index() + 1, scaled);
    let waiting = copy.tasks_of(service.id).filter(|it| it.is_unplaced());
    let mut unplaced: BTreeSet<TaskId> = waiting.map(|task| task.id).collect();
    let now = now.max(copy.clock());
    let mut why = String::new();
    let mut reasons: BTreeMap<TaskId, Waiting> = copy
        .tasks_of(service.id)
        .filter_map(|task| Some((task.id, Waiting::clone(task.waiting.as_ref()?))))
        .collect();
    for change in reconcile(&copy, service.id, now, &mut CapacityTracker::new(&copy)).changes {
        match change {
            Change::CreateTask(new) | Change::ReplaceTask { new, .. } if new.node.is_none() => {
                unplaced.insert(new.id);
            }
            Change::Assign { task, .. } => {
                unplaced.remove(&task);
            }
            Change::SetWaiting {
                task,
                waiting: Some(reason),
            } => {
                if is_about_capacity(&reason) {
                    why = reason.to_string();
                }
                reasons.insert(task, *reason);
            }
            _ => {}
        }
    }
    // A preempting task is about to be placed. So is one that waits for its turn, unless it waits
    // for a slot that cannot be placed.
    unplaced.retain(|task| !matches!(reasons.get(task), Some(Waiting::Preempting { .. })));
    if unplaced
        .iter()
        .all(|task| matches!(reasons.get(task), Some(Waiting::Ordered(_))))
    {
        unplaced.clear();
    }
    (replicas.saturating_sub(unplaced.len() as u64), why)
}

const fn is_about_capacity(reason: &Waiting) -> bool {
    matches!(
        reason,
        Waiting::NoSuitableNode(_) | Waiting::AddressesExhausted(_) | Waiting::Quota(_)
    )
}
