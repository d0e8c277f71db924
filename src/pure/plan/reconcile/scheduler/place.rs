//! Schedules pending tasks onto nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarmr_spec::by_id::ById;
use swarmr_spec::{Nanos, NodeId, TaskId};
use swarmr_state::Task;
use swarmr_state::objects::task::{NodeRejection, Slot, TaskState, Waiting};

use super::affinity::Affinity;
use super::candidates::CandidateSet;
use super::{quota, surge};
use crate::nodes::capacity::CapacityTracker;
use crate::nodes::filters::Requirements;
use crate::nodes::spread::Tally;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::{node_loss, volumes};

/// How long a task's failure counts towards the `FAILURES` threshold, at which its node is ranked
/// lower.
const FAILURES_WITHIN: Nanos = Nanos::from_secs(5 * 60);

/// Assigns nodes to the service's pending tasks, or records why a task cannot be placed.
pub(crate) fn place(reconciler: &mut ServiceReconciler<'_>, capacity: &mut CapacityTracker<'_>) {
    place_up_to(reconciler, capacity, &mut { usize::MAX });
}

/// Like [`place`], but stops once it has placed `remaining` tasks, and decrements that for each. The
/// next call continues with the remaining tasks.
pub(super) fn place_up_to(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    remaining: &mut usize,
) {
    let tasks = pending(reconciler);
    place_tasks(reconciler, capacity, tasks, remaining);
}

/// Returns the tasks that need a node and have not been found to wait for anything.
pub(crate) fn pending(reconciler: &ServiceReconciler<'_>) -> Vec<Arc<Task>> {
    let unplaced = reconciler.tasks().filter(|task| task.is_unplaced());
    let pending = unplaced.filter(|task| reconciler.hold_of(task.id).is_none());
    pending.cloned().collect()
}

pub(super) fn place_tasks(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    tasks: Vec<Arc<Task>>,
    remaining: &mut usize,
) {
    let mut groups: BTreeMap<u64, Vec<Arc<Task>>> = BTreeMap::new();
    let mut fixed = Vec::new();
    for task in tasks {
        match task.slot.node() {
            None => groups.entry(task.spec_version).or_default().push(task),
            Some(node) => fixed.push((node, task)),
        }
    }
    for (node, task) in fixed {
        if *remaining > 0 && place_on(reconciler, capacity, &task, node) {
            *remaining -= 1;
        }
    }
    for mut tasks in groups.into_values() {
        tasks.sort_by_key(|task| (task.slot, task.id));
        let tasks = volumes::place(reconciler, capacity, tasks, remaining);
        place_group(reconciler, capacity, tasks, remaining);
    }
}

/// Assigns a task to an eligible node if its namespace's quota allows it, and returns whether it
/// did. Otherwise records what the task waits for.
pub(crate) fn assign_within_quota(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    (id, spec_version): (TaskId, u64),
    node: NodeId,
) -> bool {
    let Some(waiting) = quota::exceeded(reconciler, capacity, spec_version) else {
        reconciler.assign(id, node, capacity);
        return true;
    };
    if let Some(task) = reconciler.task(id).cloned() {
        let waiting = surge::fall_back_for_quota(reconciler, capacity, &task, waiting);
        reconciler.hold(id, waiting);
    }
    false
}

/// Places a task behind its slot's old one, or records why no node is eligible for it. An exhausted quota is the better reason, because
/// more nodes would not help.
fn hold_unplaceable(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    filters: (&Requirements<'_>, &Affinity<'_>),
    task: &Task,
    waiting: Waiting,
) {
    let waiting = match surge::fall_back(reconciler, capacity, filters, task, waiting) {
        Ok(node) => return reconciler.assign(task.id, node, capacity),
        Err(waiting @ Waiting::NoSuitableNode(_)) => {
            quota::exceeded(reconciler, capacity, task.spec_version).unwrap_or(waiting)
        }
        Err(waiting) => waiting,
    };
    reconciler.hold(task.id, waiting);
}

/// Places a task that is tied to one node, and returns whether it could.
fn place_on(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    task: &Task,
    node: NodeId,
) -> bool {
    let spec = reconciler.placing_spec_of(task);
    let requirements = Requirements::of(reconciler.state, spec);
    let affinity = Affinity::of(reconciler, capacity, spec);
    let own = other_replicas_on(reconciler, task, node);
    let rejection = match reconciler.state.node(node) {
        Some(node) => requirements
            .reject(node, capacity.usage(node.id), own)
            .or_else(|| affinity.reject(node)),
        None => Some(NodeRejection::NotAvailable),
    };
    let demand = reconciler.demand(task.spec_version);
    let networks = &demand.networks;
    if let Some(rejection) = rejection {
        let waiting = Waiting::NoSuitableNode(vec![(rejection, 1)]);
        hold_unplaceable(
            reconciler,
            capacity,
            (&requirements, &affinity),
            task,
            waiting,
        );
        false
    } else if let Some(network) = capacity.exhausted_for(networks, node) {
        reconciler.hold(task.id, Waiting::AddressesExhausted(network));
        false
    } else {
        assign_within_quota(reconciler, capacity, (task.id, task.spec_version), node)
    }
}

/// A pending task, and what the earlier tasks of its slot mean for its placement.
struct Attempt {
    task: TaskId,
    /// The nodes that have rejected the slot's last tasks, earliest first.
    rejected_by: Vec<NodeId>,
    /// Set while the node of the previous task may only be restarting its engine.
    engine_restart: Option<Waiting>,
}

impl Attempt {
    fn of(reconciler: &ServiceReconciler<'_>, task: &Task) -> Self {
        let mut attempt = Self {
            task: task.id,
            rejected_by: Vec::new(),
            engine_restart: None,
        };
        if task.restarts.count == 0 {
            return attempt;
        }
        let earlier = || {
            let newest_first = reconciler.in_slot(task.slot).rev();
            newest_first.filter(|other| other.id != task.id)
        };
        let rejected = earlier().take_while(|it| it.status.state == TaskState::Rejected);
        attempt.rejected_by = rejected.filter_map(|it| it.node).collect();
        attempt.rejected_by.reverse();
        let previous = earlier().next().filter(|it| it.has_ended());
        let node = previous.and_then(|it| reconciler.state.node(it.node?));
        attempt.engine_restart = node.and_then(|it| node_loss::engine_restart(it, reconciler.now));
        attempt
    }
}

/// Places tasks of one spec, each on the best node given the earlier placements.
fn place_group(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    tasks: Vec<Arc<Task>>,
    remaining: &mut usize,
) {
    let Some(first) = tasks.first().filter(|_| *remaining > 0) else {
        return;
    };
    let spec = reconciler.placing_spec_of(first);
    let version = first.spec_version;
    let demand = reconciler.demand(version);
    let mut candidates = CandidateSet::new(reconciler, capacity, spec, version);
    candidates.reserve(tasks.len().min(*remaining));
    // Assigning a task would copy it while another reference to it exists.
    let attempts = tasks.into_iter().map(|task| Attempt::of(reconciler, &task));
    let attempts: Vec<Attempt> = attempts.collect();
    // The node that was chosen for a task that the quota then refused.
    let mut unused = None;
    for attempt in attempts {
        let id = attempt.task;
        if *remaining == 0 {
            break;
        }
        if let Some(waiting) = attempt.engine_restart {
            if let Some(task) = reconciler.task(id).cloned() {
                node_loss::keep(reconciler, &task, waiting);
            }
            continue;
        }
        let choose = || candidates.choose(capacity, &demand.networks, &attempt.rejected_by);
        match unused.take().map_or_else(choose, Ok) {
            Ok(chosen) => {
                if assign_within_quota(reconciler, capacity, (id, version), chosen.node) {
                    candidates.placed(capacity, chosen.candidate, chosen.rank);
                    *remaining -= 1;
                } else {
                    unused = Some(chosen);
                }
            }
            Err(waiting) => {
                if let Some(task) = reconciler.task(id).cloned() {
                    let filters = (&candidates.needs, &candidates.affinity);
                    hold_unplaceable(reconciler, capacity, filters, &task, waiting);
                }
            }
        }
    }
    candidates.close(capacity);
}

/// Returns the best node for a task of this spec that is moving off another node, or why there is
/// none.
pub(crate) fn node_for(
    reconciler: &ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    spec_version: u64,
) -> Result<NodeId, Waiting> {
    let spec = reconciler.service.spec_at(spec_version);
    let spec = spec.unwrap_or(&reconciler.service.spec);
    let networks = reconciler.state.networks_of(spec);
    let mut candidates = CandidateSet::new(reconciler, capacity, spec, spec_version);
    let found = candidates
        .choose(capacity, &networks, &[])
        .map(|choice| choice.node);
    candidates.close(capacity);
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
pub(crate) fn is_being_replaced(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    // A settled slot has only one task, so only unsettled slots need the search.
    reconciler.is_unsettled(task.slot)
        && reconciler
            .in_slot(task.slot)
            .rev()
            .take_while(|newer| newer.id != task.id)
            .any(|newer| newer.is_wanted() && !newer.has_ended())
}

/// Returns the service's task counts by node, and the list of those nodes.
pub(crate) fn tallies(
    reconciler: &ServiceReconciler<'_>,
    spec_version: u64,
) -> (ById<NodeId, Tally>, Vec<NodeId>) {
    let mut tallies = ById::<NodeId, Tally>::default();
    let mut nodes = Vec::new();
    for (task, before) in reconciler.tasks_before() {
        if let Some(node) = task.node {
            let new = || {
                nodes.push(node);
                Tally::default()
            };
            let tally = tallies.get_or_insert_with(node, new);
            tally.count(reconciler, task, before, spec_version);
        }
    }
    (tallies, nodes)
}

/// Counts the service's tasks on `node` for the max-replicas-per-node limit, when a task of a
/// global service or job is placed there. Concurrent runs of a job share that limit.
fn other_replicas_on(reconciler: &ServiceReconciler<'_>, placed: &Task, node: NodeId) -> u64 {
    let runs = reconciler.job.iter().flat_map(|job| job.live_runs());
    let of_runs = runs.map(|run| Slot::RunOnNode {
        run: run.number,
        node,
    });
    let slots = of_runs
        .filter(|slot| *slot != placed.slot)
        .chain([placed.slot]);
    let on_node = slots
        .flat_map(|slot| reconciler.in_slot(slot))
        .filter(|task| task.node == Some(node));
    on_node
        .filter(|task| counts_toward_limit(reconciler, task))
        .count() as u64
}

/// Returns whether a task counts towards the max-replicas-per-node limit.
pub(crate) fn counts_toward_limit(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    task.is_wanted() && !task.has_ended() && !is_being_replaced(reconciler, task)
}

/// Returns, for each node, the number of the service's tasks that count towards the
/// max-replicas-per-node limit.
pub(crate) fn own_by_node(reconciler: &ServiceReconciler<'_>) -> BTreeMap<NodeId, u64> {
    let mut own: BTreeMap<NodeId, u64> = BTreeMap::new();
    for task in reconciler.tasks() {
        if let Some(node) = task.node {
            *own.entry(node).or_default() += u64::from(counts_toward_limit(reconciler, task));
        }
    }
    own
}

/// Returns the number of the service's tasks on `node` that count towards the max-replicas-per-node
/// limit.
pub(crate) fn replicas_on(reconciler: &ServiceReconciler<'_>, node: NodeId) -> u64 {
    let on_node = reconciler.tasks().filter(|task| task.node == Some(node));
    on_node
        .filter(|task| counts_toward_limit(reconciler, task))
        .count() as u64
}

impl Tally {
    fn count(
        &mut self,
        reconciler: &ServiceReconciler<'_>,
        task: &Task,
        before: Option<&Arc<Task>>,
        spec_version: u64,
    ) {
        self.counted += u64::from(is_counted(task, before));
        self.own += u64::from(counts_toward_limit(reconciler, task));
        if task.has_failed()
            && task.spec_version == spec_version
            && reconciler.now - task.status.applied_at <= FAILURES_WITHIN
        {
            self.failures += 1;
        }
    }
}
