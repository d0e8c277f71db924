//! Placement of tasks that mount named volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarmr_spec::extension::ReplaceAfter;
use swarmr_spec::{NodeId, TaskId};
use swarmr_state::objects::task::{DesiredState, NodeRejection, Replacement, TaskState, Waiting};
use swarmr_state::objects::volume::{Affinity as VolumeAffinity, VolumeProblem, VolumeUse};
use swarmr_state::{State, Task};

use crate::nodes::capacity::CapacityTracker;
use crate::reconcile::node_loss;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::scheduler::filters::Filters;
use crate::reconcile::scheduler::{place as general, surge};

/// A volume that restricts a task's placement: the task must run on one of `nodes`, which have the
/// volume. `nodes` is never empty.
#[derive(Debug)]
struct RequiredNodes {
    volume: String,
    nodes: Vec<NodeId>,
}

/// Places the tasks whose volumes determine their node, or records what they wait for. Returns the
/// remaining tasks, which can go anywhere. All `tasks` have the same spec. It places at most
/// `remaining` tasks, and decrements that for each.
pub(crate) fn place(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    tasks: Vec<Arc<Task>>,
    remaining: &mut usize,
) -> Vec<Arc<Task>> {
    let Some(first) = tasks
        .first()
        .filter(|it| reconciler.spec_of(it).has_named_volumes())
    else {
        return tasks;
    };
    let mut filters = Filters::new(reconciler, capacity, reconciler.placing_spec_of(first));
    let demand = reconciler.demand(first.spec_version);
    let mut unrestricted = Vec::new();
    for task in tasks {
        if *remaining == 0 {
            break;
        }
        match choose(reconciler, capacity, &filters, &task) {
            Ok(None) => unrestricted.push(task),
            Ok(Some(node)) => match capacity.exhausted_for(&demand.networks, node) {
                Some(network) => reconciler.hold(task.id, Waiting::AddressesExhausted(network)),
                None => {
                    let placed = (task.id, task.spec_version);
                    if general::assign_within_quota(reconciler, capacity, placed, node) {
                        filters.placed(reconciler.state, node);
                        *remaining -= 1;
                    }
                }
            },
            Err(waiting) => reconciler.hold(task.id, waiting),
        }
    }
    unrestricted
}

/// Returns the node that a task's volumes select for its replacement during a drain, or `None` if
/// any node will do.
pub(crate) fn preferred_node(
    reconciler: &ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    task: &Task,
) -> Result<Option<NodeId>, Waiting> {
    let uses = super::of(reconciler, task);
    if uses.is_empty() {
        return Ok(None);
    }
    let filters = Filters::new(reconciler, capacity, reconciler.placing_spec_of(task));
    let pinning = super::pinning_volume(reconciler, task).zip(task.node);
    let required = match pinning {
        Some((volume, node)) => Some(RequiredNodes {
            volume,
            nodes: vec![node],
        }),
        None => required(reconciler.state, &uses)?,
    };
    match required {
        Some(required) => filters
            .best_among(reconciler.state, capacity, &required)
            .map(Some),
        None => Ok(filters.unused_node_with_copy(reconciler.state, capacity, &uses)),
    }
}

/// Returns the nodes that a task without a required node must avoid, because they have an old copy
/// of one of its unbound volumes.
pub(crate) fn avoided_nodes(state: &State, uses: &[VolumeUse]) -> BTreeSet<NodeId> {
    other_copies(state, uses).into_keys().collect()
}

/// Returns the nodes with a copy of an unbound volume, each with the name of such a volume.
fn other_copies<'u>(state: &State, uses: &'u [VolumeUse]) -> BTreeMap<NodeId, &'u str> {
    uses.iter()
        .filter(|used| used.affinity == VolumeAffinity::Binds)
        .flat_map(|used| {
            let copies = state.volume_copies(&used.name);
            copies.map(|node| (node, used.name.as_str()))
        })
        .collect()
}

fn choose(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    filters: &Filters<'_>,
    task: &Task,
) -> Result<Option<NodeId>, Waiting> {
    let state = reconciler.state;
    let uses = super::of(reconciler, task);
    let required = required(state, &uses)?;
    if let Some(wait) = uses.iter().find_map(|used| state.unreported_volume(used)) {
        return Err(Waiting::Volume(Box::new(wait)));
    }
    if let Some(required) = required {
        let node = filters
            .best_among(state, capacity, &required)
            .or_else(|waiting| {
                let mut nodes = required.nodes.iter();
                let predecessor = nodes.find_map(|node| {
                    wait_for_predecessor(reconciler, capacity, filters, task, *node)
                });
                predecessor.unwrap_or(Err(waiting))
            })?;
        return match departed_writer(state, &uses, node) {
            Some(writer) => Err(Waiting::Predecessor(writer)),
            None => Ok(Some(node)),
        };
    }
    if let Some(node) = previous_node(reconciler, task, &uses) {
        if filters.reject(state, capacity, node).is_none() {
            return Ok(Some(node));
        }
        if let Some(waiting) = wait_for_brief_outage(reconciler, node) {
            return Err(waiting);
        }
        if let Some(outcome) = wait_for_predecessor(reconciler, capacity, filters, task, node) {
            return outcome.map(Some);
        }
    }
    match filters.without_other_copy(state, capacity, &uses)? {
        None => Ok(filters.unused_node_with_copy(state, capacity, &uses)),
        node => Ok(node),
    }
}

/// Returns the nodes whose copy an unbound volume may be bound to. After a restore, those that were
/// bound in lost log entries exclude the others.
fn bindable_copies(state: &State, name: &str) -> Vec<NodeId> {
    let mut holders = state.volume_holders(name);
    let was_bound = |node: &NodeId| state.copy_record(name, *node).is_some();
    if state.recovered_at().is_some() && holders.iter().any(was_bound) {
        holders.retain(was_bound);
    }
    holders
}

/// Returns the nodes to which a task's volumes restrict it, or why it cannot run anywhere now.
fn required(state: &State, uses: &[VolumeUse]) -> Result<Option<RequiredNodes>, Waiting> {
    let wait = |name: &str, node, problem| {
        Waiting::Volume(Box::new(state.volume_wait(name, node, problem)))
    };
    let mut required: Option<RequiredNodes> = None;
    for used in uses {
        let name = used.name.as_str();
        if let Some(volume_move) = state
            .volume_move(name)
            .filter(|it| it.stopping_since.is_some())
        {
            let to = state.volume_host(name, volume_move.to);
            return Err(wait(name, volume_move.from, VolumeProblem::Moving { to }));
        }
        if let Some(node) = used.bound_node().filter(|_| used.nodes.is_none())
            && state.volume_node(name) == Some(node)
            && let Some(problem) = state.bound_copy_problem(name)
        {
            return Err(wait(name, node, problem));
        }
        let nodes = match (used.affinity, &used.nodes) {
            (_, Some(nodes)) if nodes.is_empty() => {
                return Err(wait(name, NodeId::from_bits(0), VolumeProblem::NoNode));
            }
            (_, Some(nodes)) => nodes.clone(),
            (VolumeAffinity::Bound(node), None) => vec![node],
            // An unbound volume restricts the task to the nodes that have a usable copy. If the
            // name is already bound, this service keeps its data separately, and the existing
            // copies belong to other services.
            (VolumeAffinity::Binds, None) if state.volume_node(name).is_none() => {
                bindable_copies(state, name)
            }
            (VolumeAffinity::Binds | VolumeAffinity::Preferred | VolumeAffinity::None, None) => {
                continue;
            }
        };
        match (&mut required, nodes.first().copied()) {
            (_, None) => {}
            (None, Some(_)) => {
                required = Some(RequiredNodes {
                    volume: used.name.clone(),
                    nodes,
                })
            }
            (Some(known), Some(_)) if known.nodes.iter().any(|node| nodes.contains(node)) => {
                known.nodes.retain(|node| nodes.contains(node));
            }
            (Some(known), Some(node)) => {
                let problem = VolumeProblem::Conflict {
                    volume: known.volume.clone(),
                    hostname: state.volume_host(&known.volume, known.nodes[0]),
                };
                return Err(wait(name, node, problem));
            }
        }
    }
    Ok(required)
}

/// Returns a task of a removed service or slot that still writes to one of the volumes on `node`.
/// This happens when a stack is removed and immediately deployed again.
fn departed_writer(state: &State, uses: &[VolumeUse], node: NodeId) -> Option<TaskId> {
    let stopping = state
        .tasks_on(node)
        .filter(|task| !task.is_wanted() && !task.has_ended());
    let mut departed = stopping.filter(|task| task.desired == DesiredState::Remove);
    let writer = departed.find(|task| {
        let mut written = state
            .task_volumes(task)
            .into_iter()
            .filter(|it| it.writable);
        written.any(|it| {
            uses.iter()
                .any(|used| used.is_local() && used.name == it.name)
        })
    });
    writer.map(|task| task.id)
}

/// Returns the node on which the slot last had a container with one of these local volumes.
fn previous_node(
    reconciler: &ServiceReconciler<'_>,
    task: &Task,
    uses: &[VolumeUse],
) -> Option<NodeId> {
    let mut earlier = reconciler
        .in_slot(task.slot)
        .rev()
        .filter(|other| other.id != task.id);
    let last = earlier
        .find(|other| other.running_since.is_some() || other.status.state == TaskState::Complete)?;
    let node = last.node?;
    let previous_uses = super::of(reconciler, last);
    let is_kept = |used: &VolumeUse| {
        used.is_local()
            && previous_uses.iter().any(|it| it.name == used.name)
            && !reconciler.state.is_outdated_copy(&used.name, node)
    };
    uses.iter().any(is_kept).then_some(node)
}

/// Makes a task wait if `node`, which has its slot's copy of a volume, has only just gone down. A
/// brief outage then does not separate the replica from its data.
fn wait_for_brief_outage(reconciler: &mut ServiceReconciler<'_>, node: NodeId) -> Option<Waiting> {
    let node = reconciler
        .state
        .node(node)
        .filter(|node| node_loss::may_return(node, reconciler.now))?;
    let until = match reconciler.service.spec.replace_after() {
        Some(ReplaceAfter::Silence(silence)) => node.silent_since() + silence,
        Some(ReplaceAfter::Never) | None => node.silent_since() + ReplaceAfter::CAUTIOUS,
    };
    if until <= reconciler.now || node.is_drained() {
        return None;
    }
    reconciler.wake(until);
    Some(Waiting::NodeDown(Replacement::At(until)))
}

/// Makes a task wait for its slot's old task, if the old task is the only reason why the new one
/// does not fit on `node`. It is placed already if it can be prepared meanwhile.
fn wait_for_predecessor(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    filters: &Filters<'_>,
    task: &Task,
    node: NodeId,
) -> Option<Result<NodeId, Waiting>> {
    let mut slot = reconciler.in_slot(task.slot);
    if !slot.any(|old| old.node == Some(node) && old.occupies_node()) {
        return None;
    }
    drop(slot);
    let needs = (&filters.needs, &filters.affinity);
    let no_node = Waiting::NoSuitableNode(Vec::new());
    let outcome = surge::fall_back(reconciler, capacity, needs, task, no_node);
    matches!(outcome, Ok(_) | Err(Waiting::Predecessor(_))).then_some(outcome)
}

impl Filters<'_> {
    fn best(
        &self,
        state: &State,
        capacity: &CapacityTracker<'_>,
        nodes: impl Iterator<Item = NodeId>,
    ) -> Option<NodeId> {
        let eligible = nodes.filter(|node| self.reject(state, capacity, *node).is_none());
        eligible.min_by_key(|node| {
            let penalty = state.node(*node).map(|it| self.needs.admission.penalty(it));
            (
                penalty,
                self.replicas_on(*node),
                capacity.usage(*node).active,
            )
        })
    }

    fn best_among(
        &self,
        state: &State,
        capacity: &CapacityTracker<'_>,
        required: &RequiredNodes,
    ) -> Result<NodeId, Waiting> {
        self.best(state, capacity, required.nodes.iter().copied())
            .ok_or_else(|| {
                let node = required.nodes[0];
                let problem = state.volume_node_problem(node).unwrap_or_else(|| {
                    let rejection = self.reject(state, capacity, node);
                    VolumeProblem::Rejected(rejection.unwrap_or(NodeRejection::NotAvailable))
                });
                Waiting::Volume(Box::new(state.volume_wait(&required.volume, node, problem)))
            })
    }

    /// Returns the best eligible node that has a copy of one of the volumes and runs no other
    /// replica of the service.
    fn unused_node_with_copy(
        &self,
        state: &State,
        capacity: &CapacityTracker<'_>,
        uses: &[VolumeUse],
    ) -> Option<NodeId> {
        let preferred = uses
            .iter()
            .filter(|used| used.affinity == VolumeAffinity::Preferred);
        let holders = preferred.flat_map(|used| state.volume_holders(&used.name));
        self.best(
            state,
            capacity,
            holders.filter(|node| self.replicas_on(*node) == 0),
        )
    }

    /// Returns the best eligible node that has no copy of the task's unbound volumes. After a
    /// binding was released, a task must start on an empty volume, never on an old or incomplete
    /// copy or on another service's. Returns `None` if there is no copy to avoid, or no eligible
    /// node at all.
    fn without_other_copy(
        &self,
        state: &State,
        capacity: &CapacityTracker<'_>,
        uses: &[VolumeUse],
    ) -> Result<Option<NodeId>, Waiting> {
        let avoided = other_copies(state, uses);
        if avoided.is_empty() {
            return Ok(None);
        }
        let others = state
            .nodes()
            .map(|node| node.id)
            .filter(|node| !avoided.contains_key(node));
        if let Some(node) = self.best(state, capacity, others) {
            return Ok(Some(node));
        }
        let mut avoided = avoided.into_iter();
        match avoided.find(|(node, _)| self.reject(state, capacity, *node).is_none()) {
            Some((node, name)) => Err(Waiting::Volume(Box::new(state.volume_wait(
                name,
                node,
                VolumeProblem::Outdated,
            )))),
            None => Ok(None),
        }
    }
}
