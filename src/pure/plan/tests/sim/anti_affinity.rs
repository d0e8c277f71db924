//! Required anti-affinity is never violated by placing a task.

use swarmr_plan::Plan;
use swarmr_spec::extension::Strength;
use swarmr_state::{Change, Command, Op, Service, State, Task};

/// Asserts that no task that a plan places shares its node with a task that violates either one's
/// anti-affinity. It checks the state after the whole plan, because a task is created together with
/// its node, and a task that makes way for it may be stopped later in the plan.
pub(crate) fn assert_anti_affinity(state: &State, plan: &Plan) {
    if state.services_keeping_apart().next().is_none() {
        return;
    }
    let mut state = state.clone();
    let at = state.clock();
    let op = Op::Plan(plan.changes.clone());
    state.apply(state.index() + 1, Command::new(at, op));
    let placed = plan.changes.iter().filter_map(|change| match change {
        Change::Assign { task, .. } => Some(*task),
        Change::CreateTask(new) | Change::ReplaceTask { new, .. } => Some(new.id),
        _ => None,
    });
    for task in placed.filter_map(|task| state.task(task)) {
        let Some(node) = task.node else { continue };
        for other in state.tasks_on(node) {
            let counts = other.id != task.id && other.is_wanted() && !other.has_ended();
            let own = other.service == task.service;
            if counts && !(own && has_successor(&state, other)) {
                assert!(
                    !has_anti_affinity(&state, task, other)
                        && !has_anti_affinity(&state, other, task),
                    "{task:#?} was put beside {other:#?}"
                );
            }
        }
    }
}

/// Returns whether the task's slot has a newer task, which will replace it.
fn has_successor(state: &State, task: &Task) -> bool {
    state.tasks_of(task.service).any(|newer| {
        newer.slot == task.slot
            && newer.meta.created_at > task.meta.created_at
            && newer.is_wanted()
            && !newer.has_ended()
    })
}

/// Returns whether one task's service has a required per-host anti-affinity to the other's.
fn has_anti_affinity(state: &State, one: &Task, other: &Task) -> bool {
    let (Some(one), Some(other)) = (state.service(one.service), state.service(other.service))
    else {
        return false;
    };
    if state.namespace_of(one.name()) != state.namespace_of(other.name()) {
        return false;
    }
    let rules = |service: &Service| {
        let extension = service.spec.extension();
        extension.anti_affinities
    };
    rules(one).iter().any(|rule| {
        rule.topology == "node.hostname"
            && rule.strength == Strength::Required
            && rule.selects(&other.spec.labels)
    })
}
