//! Schedules pending tasks onto nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarmr_spec::by_id::ById;
use swarmr_spec::{Nanos, NodeId};
use swarmr_state::Task;
use swarmr_state::objects::task::{NodeRejection, Slot, Waiting};

use super::affinity::Affinity;
use super::candidates::CandidateSet;
use super::surge;
use crate::nodes::capacity::CapacityTracker;
use crate::nodes::filters::Needs;
use crate::nodes::spread::Tally;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::volumes;

/// Period for which a failure counts towards `FAILURES`.
const FAILURES_WITHIN: Nanos = Nanos::from_secs(5 * 60);

/// Assigns nodes to the service's pending tasks, or records why there is none.
pub(crate) fn place(desk: &mut ServiceReconciler<'_>, board: &mut CapacityTracker<'_>) {
    let mut groups: BTreeMap<u64, Vec<Arc<Task>>> = BTreeMap::new();
    let mut fixed = Vec::new();
    for task in desk.tasks().filter(|task| task.is_unplaced()) {
        match task.slot.node() {
            None => groups
                .entry(task.spec_version)
                .or_default()
                .push(task.clone()),
            Some(node) => fixed.push((node, task.clone())),
        }
    }
    for (node, task) in fixed {
        place_on(desk, board, &task, node);
    }
    for mut tasks in groups.into_values() {
        tasks.sort_by_key(|task| (task.slot, task.id));
        let tasks = volumes::place(desk, board, tasks);
        place_group(desk, board, &tasks);
    }
}

/// Places a task that is tied to one node.
fn place_on(
    desk: &mut ServiceReconciler<'_>,
    board: &mut CapacityTracker<'_>,
    task: &Task,
    node: NodeId,
) {
    let spec = desk.placing_spec_of(task);
    let (needs, neighbours) = (Needs::of(desk.state, spec), Affinity::of(desk, board, spec));
    let own = own_beside(desk, task, node);
    let rejection = match desk.state.node(node) {
        Some(node) => needs
            .reject(node, board.usage(node.id), own)
            .or_else(|| neighbours.reject(node)),
        None => Some(NodeRejection::NotAvailable),
    };
    let demand = desk.demand(task.spec_version);
    let networks = &demand.networks;
    if let Some(rejection) = rejection {
        let waiting = Waiting::NoSuitableNode(vec![(rejection, 1)]);
        let waiting = surge::make(desk, board, (&needs, &neighbours), task, waiting);
        desk.hold(task.id, waiting);
    } else if let Some(network) = board.exhausted_for(networks, node) {
        desk.hold(task.id, Waiting::AddressesExhausted(network));
    } else {
        desk.assign(task.id, node, board);
    }
}

/// Places tasks of one spec, each on the best node given the earlier placements.
fn place_group(
    desk: &mut ServiceReconciler<'_>,
    board: &mut CapacityTracker<'_>,
    tasks: &[Arc<Task>],
) {
    let Some(first) = tasks.first() else { return };
    let spec = desk.placing_spec_of(first);
    let demand = desk.demand(first.spec_version);
    let mut field = CandidateSet::new(desk, board, spec, first.spec_version);
    for task in tasks {
        match field.choose(board, &demand.networks) {
            Ok((candidate, node, rank)) => {
                desk.assign(task.id, node, board);
                field.placed(board, candidate, rank);
            }
            Err(waiting) => {
                let filters = (&field.needs, &field.neighbours);
                let waiting = surge::make(desk, board, filters, task, waiting);
                desk.hold(task.id, waiting);
            }
        }
    }
    field.close(board);
}

/// Returns the best node for a task of this spec that is moving off another node, or why there is
/// none.
pub(crate) fn node_for(
    desk: &ServiceReconciler<'_>,
    board: &mut CapacityTracker<'_>,
    spec_version: u64,
) -> Result<NodeId, Waiting> {
    let spec = desk.service.spec_at(spec_version);
    let spec = spec.unwrap_or(&desk.service.spec);
    let networks = desk.state.networks_of(spec);
    let mut field = CandidateSet::new(desk, board, spec, spec_version);
    let found = field.choose(board, &networks).map(|(_, node, _)| node);
    field.close(board);
    found
}

/// Returns whether the `CapacityTracker` counts a task as active: either it was active in the state and this
/// reconciliation has not ended it, or this reconciliation placed it.
pub(crate) fn is_counted(task: &Task, before: Option<&Arc<Task>>) -> bool {
    match before.filter(|was| was.node.is_some()) {
        Some(was) => was.is_wanted() && !was.has_ended() && !task.has_ended(),
        None => true,
    }
}

/// Returns whether the slot already has a newer task, as in a start-first replacement.
pub(crate) fn is_on_its_way_out(desk: &ServiceReconciler<'_>, task: &Task) -> bool {
    // One that is alone in its slot has no newer one.
    desk.is_restless(task.slot)
        && desk
            .in_slot(task.slot)
            .rev()
            .take_while(|newer| newer.id != task.id)
            .any(|newer| newer.is_wanted() && !newer.has_ended())
}

/// Returns the service's task counts by node, and the list of those nodes.
pub(crate) fn tallies(
    desk: &ServiceReconciler<'_>,
    spec_version: u64,
) -> (ById<NodeId, Tally>, Vec<NodeId>) {
    let (mut tallies, mut on) = (ById::<NodeId, Tally>::default(), Vec::new());
    for (task, before) in desk.tasks_before() {
        if let Some(node) = task.node {
            let new = || {
                on.push(node);
                Tally::default()
            };
            let tally = tallies.get_or_insert_with(node, new);
            tally.count(desk, (task, before), spec_version);
        }
    }
    (tallies, on)
}

/// Counts the tasks that apply to the per-node limit on the node of a global slot. Concurrent runs
/// of a job share that limit.
fn own_beside(desk: &ServiceReconciler<'_>, placed: &Task, node: NodeId) -> u64 {
    let runs = desk.job.iter().flat_map(|job| job.live_runs());
    let of_runs = runs.map(|run| Slot::RunOnNode {
        run: run.number,
        node,
    });
    let slots = of_runs
        .filter(|slot| *slot != placed.slot)
        .chain([placed.slot]);
    let there = slots
        .flat_map(|slot| desk.in_slot(slot))
        .filter(|task| task.node == Some(node));
    there.filter(|task| holds_place(desk, task)).count() as u64
}

/// Whether a task counts against the limit per node.
pub(crate) fn holds_place(desk: &ServiceReconciler<'_>, task: &Task) -> bool {
    task.is_wanted() && !task.has_ended() && !is_on_its_way_out(desk, task)
}

/// The service's tasks that count against the limit per node, by node.
pub(crate) fn own_by_node(desk: &ServiceReconciler<'_>) -> BTreeMap<NodeId, u64> {
    let mut own: BTreeMap<NodeId, u64> = BTreeMap::new();
    for task in desk.tasks() {
        if let Some(node) = task.node {
            *own.entry(node).or_default() += u64::from(holds_place(desk, task));
        }
    }
    own
}

/// The service's tasks on a node that count against the limit per node.
pub(crate) fn own_on(desk: &ServiceReconciler<'_>, node: NodeId) -> u64 {
    let there = desk.tasks().filter(|task| task.node == Some(node));
    there.filter(|task| holds_place(desk, task)).count() as u64
}

impl Tally {
    fn count(
        &mut self,
        desk: &ServiceReconciler<'_>,
        (task, before): (&Task, Option<&Arc<Task>>),
        spec_version: u64,
    ) {
        self.counted += u64::from(is_counted(task, before));
        self.own += u64::from(holds_place(desk, task));
        if task.has_failed()
            && task.spec_version == spec_version
            && desk.now - task.status.applied_at <= FAILURES_WITHIN
        {
            self.failures += 1;
        }
    }
}
