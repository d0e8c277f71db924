//! Preemption: stops tasks of lower priorities to make room for a task that fits nowhere.
//!
//! It terminates because a victim's priority is strictly lower than its preemptor's, and because
//! the freed room is kept for the preemptor (see `nodes::capacity`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarmr_spec::extension::Strength;
use swarmr_spec::{NodeId, ServiceSpec};
use swarmr_state::objects::task::Waiting;
use swarmr_state::objects::volume::VolumeProblem;
use swarmr_state::{Change, Node, Service, Task, Usage};

use super::filters::Filters;
use super::victims::{Selection, Victims};
use super::{place, quota};
use crate::nodes::capacity::CapacityTracker;
use crate::nodes::capacity::nominated_node;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::volumes;

/// The nodes on which a task could run if they had room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    Any,
    Only(NodeId),
}

impl Scope {
    /// Returns `None` unless placement has failed because no node passed the filters.
    fn of(reconciler: &ServiceReconciler<'_>, task: &Task) -> Option<Self> {
        match reconciler.hold_of(task.id).filter(|_| task.is_unplaced())? {
            Waiting::NoSuitableNode(_) => Some(task.slot.node().map_or(Self::Any, Self::Only)),
            Waiting::Volume(wait) if matches!(wait.problem, VolumeProblem::Rejected(_)) => {
                Some(Self::Only(wait.node))
            }
            _ => None,
        }
    }

    fn contains(self, node: NodeId) -> bool {
        self == Self::Any || self == Self::Only(node)
    }
}

/// Returns whether a service may preempt and has a task that needs it.
pub(super) fn is_wanted(reconciler: &ServiceReconciler<'_>) -> bool {
    let spec = &reconciler.service.spec;
    spec.priority() > reconciler.state.lowest_priority()
        && spec.preempts()
        && reconciler
            .tasks()
            .any(|task| Scope::of(reconciler, task).is_some())
}

/// Places the tasks that have preempted others earlier. Those that do not fit yet keep their node,
/// as long as they will fit there once its stopping tasks are gone.
pub(super) fn resume(reconciler: &mut ServiceReconciler<'_>, capacity: &mut CapacityTracker<'_>) {
    capacity.withdraw(reconciler.service.id);
    let mut tasks = place::pending(reconciler);
    tasks.retain(|task| nominated_node(task).is_some());
    place::place_tasks(reconciler, capacity, tasks.clone(), &mut { usize::MAX });
    let state = reconciler.state;
    let mut by_version = BTreeMap::new();
    for task in tasks {
        let scope = Scope::of(reconciler, &task);
        let node = nominated_node(&task).filter(|node| scope.is_some_and(|it| it.contains(*node)));
        let Some(node) = node.and_then(|node| state.node(node)) else {
            continue;
        };
        let filters = by_version
            .entry(task.spec_version)
            .or_insert_with(|| filters_for(reconciler, capacity, &task));
        let usage = capacity.future_usage(node.id);
        if filters.reject_with(node, &usage).is_none()
            && quota::exceeded(reconciler, capacity, task.spec_version).is_none()
        {
            filters.placed(state, node.id);
            nominate(reconciler, capacity, &task, node.id);
        }
    }
}

/// Makes room for at most `remaining` tasks that fit nowhere, and decrements it for each.
pub(super) fn preempt(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    victims: &mut Victims<'_>,
    remaining: &mut usize,
) {
    let mut tasks: Vec<(Arc<Task>, Scope)> = reconciler
        .tasks()
        .filter_map(|task| Some((task.clone(), Scope::of(reconciler, task)?)))
        .collect();
    tasks.sort_by_key(|(task, _)| task.slot);
    let mut infeasible = BTreeSet::new();
    for (task, scope) in tasks {
        if *remaining == 0 || victims.is_exhausted() {
            return;
        }
        let kind = (task.spec_version, scope);
        if infeasible.contains(&kind) {
            continue;
        }
        let best = best_selection(reconciler, capacity, victims, &task, scope);
        let Some(best) = best.filter(Selection::displaces_lower_priorities) else {
            infeasible.insert(kind);
            continue;
        };
        let by = reconciler.service.id;
        let preempt = |victim: &&Task| Change::Preempt {
            task: victim.id,
            by,
        };
        let changes: Vec<Change> = best.tasks.iter().map(preempt).collect();
        capacity.note_stops(&changes);
        for change in changes {
            reconciler.note(change);
        }
        victims.spend(&best);
        nominate(reconciler, capacity, &task, best.node);
        *remaining -= 1;
    }
}

/// Returns the least disruptive way to make a task fit.
fn best_selection<'v>(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    victims: &mut Victims<'v>,
    task: &Task,
    scope: Scope,
) -> Option<Selection<'v>> {
    if quota::exceeded(reconciler, capacity, task.spec_version).is_some() {
        return None;
    }
    let state = reconciler.state;
    let spec = reconciler.placing_spec_of(task);
    let demand = reconciler.demand(task.spec_version);
    let filters = filters_for(reconciler, capacity, task);
    let avoided = match scope {
        Scope::Any => volumes::avoided_nodes(state, &volumes::of(reconciler, task)),
        Scope::Only(_) => BTreeSet::new(),
    };
    let nodes: Vec<&Arc<Node>> = match scope {
        Scope::Any => state.nodes().collect(),
        Scope::Only(node) => state.node(node).into_iter().collect(),
    };
    let selections = nodes.into_iter().filter_map(|node| {
        let fits = |usage: &Usage| filters.reject_with(node, usage).is_none();
        let is_possible = !avoided.contains(&node.id)
            && capacity.exhausted_for(&demand.networks, node.id).is_none()
            && fits(&Usage::default());
        let is_needed = |other: &Service| depends_on_service(spec, other);
        is_possible.then(|| victims.select(capacity, node, &fits, &is_needed))?
    });
    selections.min_by_key(Selection::cost)
}

/// Returns whether tasks of `spec` could not be placed or started without the tasks of `other`.
fn depends_on_service(spec: &ServiceSpec, other: &Service) -> bool {
    spec.swarmr.as_ref().is_some_and(|extension| {
        let mut rules = extension.affinities.iter();
        let mut dependencies = extension.depends_on.iter();
        rules.any(|rule| rule.strength == Strength::Required && rule.selects(&other.spec.labels))
            || dependencies.any(|dependency| dependency.service == other.name())
    })
}

/// Returns the filters for a task, with the service's nominated tasks counted as placed.
fn filters_for<'a>(
    reconciler: &ServiceReconciler<'a>,
    capacity: &CapacityTracker<'_>,
    task: &Task,
) -> Filters<'a> {
    let mut filters = Filters::new(reconciler, capacity, reconciler.placing_spec_of(task));
    for node in capacity.nominated(reconciler.service.id) {
        filters.placed(reconciler.state, node);
    }
    filters
}

fn nominate(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    task: &Task,
    node: NodeId,
) {
    let demand = reconciler.demand(task.spec_version);
    capacity.nominate(reconciler.service, &demand, node);
    reconciler.replace_hold(task.id, Waiting::Preempting { node });
}
