//! What fails first: services all of whose tasks are on one node stand still when that is lost, until they run
//! elsewhere. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::spec::{Mode, NodeId};
use crate::state::{Node, Service, State};

/// A node, and what runs nowhere else.
#[derive(Debug)]
pub(super) struct WeakPoint<'a> {
    pub(super) node: &'a Arc<Node>,
    pub(super) services: Vec<&'a Arc<Service>>,
}

/// The nodes that would take most with them first.
pub(super) fn weak_points(state: &State) -> Vec<WeakPoint<'_>> {
    // One node is all there is: nobody need be told.
    if state.nodes().len() < 2 {
        return Vec::new();
    }
    let mut found: BTreeMap<NodeId, Vec<&Arc<Service>>> = BTreeMap::new();
    for service in state.services() {
        if let Some(node) = only_node(state, service) {
            found.entry(node).or_default().push(service);
        }
    }
    let mut found: Vec<WeakPoint<'_>> = found
        .into_iter()
        .filter_map(|(node, services)| {
            let node = state.node(node)?;
            Some(WeakPoint { node, services })
        })
        .collect();
    found.sort_by_key(|point| std::cmp::Reverse(point.services.len()));
    found
}

/// Where a service runs, if that is one node and could be another.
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
