//! Placement of tasks that mount named volumes.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarmr_spec::extension::ReplaceAfter;
use swarmr_spec::{NodeId, ServiceSpec, TaskId};
use swarmr_state::objects::task::{DesiredState, NodeRejection, Replacement, TaskState, Waiting};
use swarmr_state::objects::volume::{Affinity, VolumeProblem, VolumeUse};
use swarmr_state::{ClusterVersion, State, Task};

use crate::nodes::capacity::CapacityTracker;
use crate::nodes::filters::Needs;
use crate::reconcile::node_loss;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::scheduler::affinity::Affinity as Neighbours;
use crate::reconcile::scheduler::{place as general, surge};

/// The nodes that have a volume which a task must not leave behind. Never empty.
#[derive(Debug)]
struct Required {
    volume: String,
    nodes: Vec<NodeId>,
}

/// The filters of one spec, with what the service has on each node.
struct Filters<'a> {
    needs: Needs<'a>,
    neighbours: Neighbours<'a>,
    own: BTreeMap<NodeId, u64>,
}

/// Places those of one spec's tasks whose volumes determine their node, or records what they wait
/// for. Returns the others, which can go anywhere.
pub(crate) fn place(
    desk: &mut ServiceReconciler<'_>,
    board: &mut CapacityTracker<'_>,
    tasks: Vec<Arc<Task>>,
) -> Vec<Arc<Task>> {
    let Some(first) = tasks
        .first()
        .filter(|it| desk.spec_of(it).has_named_volumes())
    else {
        return tasks;
    };
    let mut filters = Filters::new(desk, board, desk.placing_spec_of(first));
    let demand = desk.demand(first.spec_version);
    let mut unrestricted = Vec::new();
    for task in tasks {
        match choose(desk, board, &filters, &task) {
            Ok(None) => unrestricted.push(task),
            Ok(Some(node)) => match board.exhausted_for(&demand.networks, node) {
                Some(network) => desk.hold(task.id, Waiting::AddressesExhausted(network)),
                None => {
                    desk.assign(task.id, node, board);
                    filters.placed(desk.state, node);
                }
            },
            Err(waiting) => desk.hold(task.id, waiting),
        }
    }
    unrestricted
}

/// The node for the replacement of a task that leaves a drained node; `None` if any will do.
pub(crate) fn preferred_node(
    desk: &ServiceReconciler<'_>,
    board: &CapacityTracker<'_>,
    task: &Task,
) -> Result<Option<NodeId>, Waiting> {
    let uses = super::of(desk, task);
    if uses.is_empty() {
        return Ok(None);
    }
    let filters = Filters::new(desk, board, desk.placing_spec_of(task));
    let held = super::holding(desk, task).zip(task.node);
    let required = match held {
        Some((volume, node)) => Some(Required {
            volume,
            nodes: vec![node],
        }),
        None => required(desk.state, &uses)?,
    };
    match required {
        Some(required) => filters.among(desk.state, board, &required).map(Some),
        None => Ok(filters.free_holder(desk.state, board, &uses)),
    }
}

fn choose(
    desk: &mut ServiceReconciler<'_>,
    board: &CapacityTracker<'_>,
    filters: &Filters<'_>,
    task: &Task,
) -> Result<Option<NodeId>, Waiting> {
    let (state, uses) = (desk.state, super::of(desk, task));
    if let Some(required) = required(state, &uses)? {
        let node = filters.among(state, board, &required).map_err(|waiting| {
            let mut nodes = required.nodes.iter();
            let predecessor = nodes.find_map(|node| make_room(desk, board, filters, task, *node));
            predecessor.unwrap_or(waiting)
        })?;
        return match departed_writer(state, &uses, node) {
            Some(writer) => Err(Waiting::Predecessor(writer)),
            None => Ok(Some(node)),
        };
    }
    if let Some(node) = previous_node(desk, task, &uses) {
        if filters.reject(state, board, node).is_none() {
            return Ok(Some(node));
        }
        let waiting =
            brief_outage(desk, node).or_else(|| make_room(desk, board, filters, task, node));
        if let Some(waiting) = waiting {
            return Err(waiting);
        }
    }
    match filters.without_other_copy(state, board, &uses)? {
        None => Ok(filters.free_holder(state, board, &uses)),
        node => Ok(node),
    }
}

/// The nodes to which a task's volumes restrict it, or why it cannot run anywhere now.
fn required(state: &State, uses: &[VolumeUse]) -> Result<Option<Required>, Waiting> {
    let wait = |name: &str, node, problem| {
        Waiting::Volume(Box::new(state.volume_wait(name, node, problem)))
    };
    let mut required: Option<Required> = None;
    for used in uses {
        let name = used.name.as_str();
        if let Some(moving) = state
            .volume_move(name)
            .filter(|it| it.stopping_since.is_some())
        {
            let to = state.volume_host(name, moving.to);
            return Err(wait(name, moving.from, VolumeProblem::Moving { to }));
        }
        let nodes = match used.affinity {
            Affinity::Bound(node)
                if state.volume_node(name) == Some(node) && state.is_volume_missing(name) =>
            {
                return Err(wait(name, node, VolumeProblem::Missing));
            }
            Affinity::Bound(node) => vec![node],
            // The copies belong to other services if this one keeps its data separately.
            Affinity::Binds if state.volume_node(name).is_none() => state.volume_holders(name),
            Affinity::Binds | Affinity::Preferred | Affinity::None => continue,
        };
        match (&mut required, nodes.first().copied()) {
            (_, None) => {}
            (None, Some(_)) => {
                required = Some(Required {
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

/// A task of a removed service or slot that still writes to one of the volumes on that node, as happens when a
/// stack is removed and deployed again at once.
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

/// The node on which the slot last had a container with one of these local volumes.
fn previous_node(desk: &ServiceReconciler<'_>, task: &Task, uses: &[VolumeUse]) -> Option<NodeId> {
    let mut earlier = desk
        .in_slot(task.slot)
        .rev()
        .filter(|other| other.id != task.id);
    let last = earlier
        .find(|other| other.running_since.is_some() || other.status.state == TaskState::Complete)?;
    let node = last.node?;
    let had = super::of(desk, last);
    let is_kept = |used: &VolumeUse| {
        used.is_local()
            && had.iter().any(|it| it.name == used.name)
            && !desk.state.is_outdated_copy(&used.name, node)
    };
    uses.iter().any(is_kept).then_some(node)
}

/// Keeps a replica from abandoning its copy while that node has only just gone down.
fn brief_outage(desk: &mut ServiceReconciler<'_>, node: NodeId) -> Option<Waiting> {
    let node = desk
        .state
        .node(node)
        .filter(|node| node_loss::may_return(node, desk.now))?;
    let until = match desk.service.spec.replace_after() {
        Some(ReplaceAfter::Silence(silence)) => node.silent_since() + silence,
        Some(ReplaceAfter::Never) | None => node.silent_since() + ReplaceAfter::CAUTIOUS,
    };
    if until <= desk.now || node.is_drained() || desk.state.level() < ClusterVersion::THIRD {
        return None;
    }
    desk.wake(until);
    Some(Waiting::NodeDown(Replacement::At(until)))
}

/// Waits for the slot's old task if that is what keeps the new one off a node.
fn make_room(
    desk: &mut ServiceReconciler<'_>,
    board: &CapacityTracker<'_>,
    filters: &Filters<'_>,
    task: &Task,
    node: NodeId,
) -> Option<Waiting> {
    let mut slot = desk.in_slot(task.slot);
    if !slot.any(|old| old.node == Some(node) && old.occupies_node()) {
        return None;
    }
    drop(slot);
    let (needs, no_node) = (
        (&filters.needs, &filters.neighbours),
        Waiting::NoSuitableNode(Vec::new()),
    );
    let waiting = surge::make(desk, board, needs, task, no_node);
    matches!(waiting, Waiting::Predecessor(_)).then_some(waiting)
}

impl<'a> Filters<'a> {
    fn new(
        desk: &ServiceReconciler<'a>,
        board: &CapacityTracker<'_>,
        spec: &'a ServiceSpec,
    ) -> Self {
        Self {
            needs: Needs::of(desk.state, spec),
            neighbours: Neighbours::of(desk, board, spec),
            own: general::own_by_node(desk),
        }
    }

    fn own_on(&self, node: NodeId) -> u64 {
        self.own.get(&node).copied().unwrap_or(0)
    }

    fn placed(&mut self, state: &'a State, node: NodeId) {
        *self.own.entry(node).or_default() += 1;
        if let Some(node) = state.node(node) {
            self.neighbours.placed(node);
        }
    }

    fn reject(
        &self,
        state: &State,
        board: &CapacityTracker<'_>,
        id: NodeId,
    ) -> Option<NodeRejection> {
        let Some(node) = state.node(id) else {
            return Some(NodeRejection::NotAvailable);
        };
        let rejection = self.needs.reject(node, board.usage(id), self.own_on(id));
        rejection.or_else(|| self.neighbours.reject(node))
    }

    fn best(
        &self,
        state: &State,
        board: &CapacityTracker<'_>,
        nodes: impl Iterator<Item = NodeId>,
    ) -> Option<NodeId> {
        let eligible = nodes.filter(|node| self.reject(state, board, *node).is_none());
        eligible.min_by_key(|node| (self.own_on(*node), board.usage(*node).active))
    }

    fn among(
        &self,
        state: &State,
        board: &CapacityTracker<'_>,
        required: &Required,
    ) -> Result<NodeId, Waiting> {
        self.best(state, board, required.nodes.iter().copied())
            .ok_or_else(|| {
                let node = required.nodes[0];
                let problem = state.volume_node_problem(node).unwrap_or_else(|| {
                    let rejection = self.reject(state, board, node);
                    VolumeProblem::Rejected(rejection.unwrap_or(NodeRejection::NotAvailable))
                });
                Waiting::Volume(Box::new(state.volume_wait(&required.volume, node, problem)))
            })
    }

    /// A node with a copy that no other replica uses.
    fn free_holder(
        &self,
        state: &State,
        board: &CapacityTracker<'_>,
        uses: &[VolumeUse],
    ) -> Option<NodeId> {
        let preferred = uses
            .iter()
            .filter(|used| used.affinity == Affinity::Preferred);
        let holders = preferred.flat_map(|used| state.volume_holders(&used.name));
        self.best(state, board, holders.filter(|node| self.own_on(*node) == 0))
    }

    /// After a release, a task starts on an empty volume, never on an old or incomplete copy, or on another
    /// service's. `None` if there is no such copy to avoid, or no eligible node at all.
    fn without_other_copy(
        &self,
        state: &State,
        board: &CapacityTracker<'_>,
        uses: &[VolumeUse],
    ) -> Result<Option<NodeId>, Waiting> {
        let unbound = uses.iter().filter(|used| used.affinity == Affinity::Binds);
        let avoided: BTreeMap<NodeId, &str> = unbound
            .flat_map(|used| {
                state
                    .volume_copies(&used.name)
                    .map(|node| (node, used.name.as_str()))
            })
            .collect();
        if avoided.is_empty() {
            return Ok(None);
        }
        let others = state
            .nodes()
            .map(|node| node.id)
            .filter(|node| !avoided.contains_key(node));
        if let Some(node) = self.best(state, board, others) {
            return Ok(Some(node));
        }
        let mut avoided = avoided.into_iter();
        match avoided.find(|(node, _)| self.reject(state, board, *node).is_none()) {
            Some((node, name)) => Err(Waiting::Volume(Box::new(state.volume_wait(
                name,
                node,
                VolumeProblem::Outdated,
            )))),
            None => Ok(None),
        }
    }
}
