//! Evicts tasks whose node no longer satisfies their constraints, has a `NoExecute` taint, or has
//! fewer resources than its tasks reserve.

use std::collections::BTreeMap;

use swarmr_spec::Availability;
use swarmr_state::objects::claims::Claims;
use swarmr_state::objects::task::{DesiredState, TaskState};
use swarmr_state::objects::usage::Reserved;
use swarmr_state::{Node, State, Task};

use super::reconciler::ServiceReconciler;
use super::restart;
use crate::nodes::capacity::CapacityTracker;
use crate::nodes::filters::Requirements;

const MISPLACED: &str = "assigned node no longer meets constraints";

/// Rejects misplaced tasks. Their slots are then handled as after any other failure. Paused nodes
/// keep their tasks, and drained or down nodes lose them anyway. A task is checked again only when
/// its node may have changed.
pub(crate) fn reject_misplaced(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
) {
    let placed: Vec<_> = reconciler
        .tasks()
        .filter(|task| task.is_wanted() && task.occupies_node())
        .filter(|task| {
            task.node
                .is_some_and(|node| capacity.may_have_changed(node))
        })
        .cloned()
        .collect();
    if placed.is_empty()
        || !reconciler
            .state
            .running_migrations(reconciler.service)
            .is_empty()
    {
        return;
    }
    let specs = &reconciler.service.specs;
    let requirements: BTreeMap<u64, Requirements<'_>> = specs
        .iter()
        .map(|(version, spec)| (*version, Requirements::of(reconciler.state, spec)))
        .collect();
    for task in placed {
        let Some(node) = task.node.and_then(|node| reconciler.state.node(node)) else {
            continue;
        };
        let requirements = requirements_of(reconciler, &requirements, &task);
        if requirements.is_some_and(|requirements| requirements.admission.is_evicted_by(node)) {
            evict(reconciler, &task);
            continue;
        }
        let settled = node.spec.availability == Availability::Active && !node.is_down();
        let is_exempt = !reconciler.semantics().enforces_constraints_after_placement
            && node.unmet_constraint(reconciler.spec_of(&task)).is_some();
        let requirements = requirements.filter(|_| !is_exempt);
        if settled
            && (requirements.is_some_and(|requirements| !requirements.is_suitable(node))
                || overcommits(reconciler.state, &task, node, capacity))
        {
            if reconciler.is_exclusive(&task) {
                // Its successor must not overlap with it, so the task counts as finished only when
                // its node reports that it has stopped.
                reconciler.set_desired(task.id, DesiredState::Shutdown);
            } else {
                reconciler.end(task.id, TaskState::Rejected, MISPLACED);
            }
            capacity.give_back(node.id, &task);
        }
    }
}

/// Moves a task off a tainted node. That is not a failure of the task, and no budget delays it.
fn evict(reconciler: &mut ServiceReconciler<'_>, task: &Task) {
    if task.slot.run().is_some() {
        // Its run fills the slot again, unless it is over.
        reconciler.set_desired(task.id, DesiredState::Shutdown);
    } else {
        restart::relocate(reconciler, task);
    }
}

/// Returns the requirements that a task's node must keep meeting. Returns `None` for global
/// services, whose tasks on ineligible nodes are stopped instead of rejected.
fn requirements_of<'n, 'a>(
    reconciler: &ServiceReconciler<'_>,
    requirements: &'n BTreeMap<u64, Requirements<'a>>,
    task: &Task,
) -> Option<&'n Requirements<'a>> {
    let version = if reconciler.is_clean(task) {
        reconciler.service.spec_version
    } else {
        task.spec_version
    };
    requirements
        .get(&version)
        .filter(|_| task.slot.node().is_none())
}

fn overcommits(state: &State, task: &Task, node: &Node, capacity: &CapacityTracker<'_>) -> bool {
    let usage = capacity.actual_usage(node.id);
    let has = &node.description;
    let exceeds = |claims: &Claims| usage.taken.exceeds(claims, has);
    // Placements in this pass are left out, because their overlap is not in the state yet.
    let stored = state.usage(node.id);
    let cpus = usage.nano_cpus.min(stored.nano_cpus);
    let memory = usage.memory_bytes.min(stored.memory_bytes);
    let is_short = |amount: fn(&Reserved) -> i64, used: i64, total: i64| {
        amount(&task.reserved) > 0 && used > total && used - overlap(state, node, amount) > total
    };
    task.claims.as_deref().is_some_and(exceeds)
        || is_short(|it| it.nano_cpus, cpus, has.nano_cpus)
        || is_short(|it| it.memory_bytes, memory, has.memory_bytes)
}

/// Returns how much is reserved twice on a node, by tasks that start only after another one there.
fn overlap(state: &State, node: &Node, amount: fn(&Reserved) -> i64) -> i64 {
    let unstarted = state
        .tasks_on(node.id)
        .filter(|it| it.status.state < TaskState::Starting);
    let amounts = unstarted.filter_map(|task| {
        let old = state.task(task.gate.after?)?;
        let shares_node = old.node == task.node && old.occupies_node();
        shares_node.then(|| amount(&task.reserved).min(amount(&old.reserved)))
    });
    amounts.sum()
}
