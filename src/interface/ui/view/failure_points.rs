//! Single points of failure: a service whose tasks are all on one node is unavailable when that
//! node fails. Performs no I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarmr_spec::{Mode, NodeId};
use swarmr_state::{Node, Service, State};

/// A node and the services that run only on it.
#[derive(Debug)]
pub(super) struct FailurePoint<'a> {
    pub(super) node: &'a Arc<Node>,
    /// Those that are rescheduled if the node fails.
    pub(super) movable: Vec<&'a Service>,
    /// Those that wait for the node, because it holds their volumes.
    pub(super) bound: Vec<&'a Service>,
}

/// Returns the single points of failure, those with the most services first.
pub(super) fn failure_points(state: &State) -> Vec<FailurePoint<'_>> {
    // In a single-node cluster the only node is obviously a single point of failure, so do not
    // report it.
    if state.nodes().len() < 2 {
        return Vec::new();
    }
    let mut found: BTreeMap<NodeId, Vec<&Service>> = BTreeMap::new();
    for service in state.services() {
        if let Some(node) = only_node(state, service) {
            found.entry(node).or_default().push(service);
        }
    }
    let mut found: Vec<FailurePoint<'_>> = found
        .into_iter()
        .filter_map(|(node, services)| {
            let node = state.node(node)?;
            let (bound, movable) = services.into_iter().partition(|it| is_bound(state, it));
            Some(FailurePoint {
                node,
                movable,
                bound,
            })
        })
        .collect();
    found.sort_by_key(|point| std::cmp::Reverse(point.movable.len() + point.bound.len()));
    found
}

/// Returns whether all serving tasks of a service use a volume that is bound to their node.
fn is_bound(state: &State, service: &Service) -> bool {
    let tasks = state.tasks_of(service.id);
    tasks.filter(|task| state.is_serving(task)).all(|task| {
        let volumes = state.task_volumes(task);
        volumes.iter().any(|it| it.bound_node().is_some())
    })
}

/// Returns the node of a replicated service whose serving tasks are all on that one node.
fn only_node(state: &State, service: &Service) -> Option<NodeId> {
    if !matches!(service.spec.mode, Mode::Replicated(_)) {
        return None;
    }
    let mut nodes = state
        .tasks_of(service.id)
        .filter(|task| state.is_serving(task))
        .filter_map(|task| task.node);
    let first = nodes.next()?;
    nodes.all(|node| node == first).then_some(first)
}
