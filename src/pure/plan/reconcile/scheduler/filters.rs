//! The scheduler's filters for one spec, for placements that examine single nodes instead of the
//! cached ranking.

use std::collections::BTreeMap;

use swarmr_spec::{NodeId, ServiceSpec};
use swarmr_state::objects::task::NodeRejection;
use swarmr_state::{Node, State, Usage};

use super::affinity::Affinity;
use super::place::own_by_node;
use crate::nodes::capacity::CapacityTracker;
use crate::nodes::filters::Requirements;
use crate::reconcile::reconciler::ServiceReconciler;

pub(crate) struct Filters<'a> {
    pub(crate) needs: Requirements<'a>,
    pub(crate) affinity: Affinity<'a>,
    /// The number of the service's tasks on each node.
    own: BTreeMap<NodeId, u64>,
}

impl<'a> Filters<'a> {
    pub(crate) fn new(
        reconciler: &ServiceReconciler<'a>,
        capacity: &CapacityTracker<'_>,
        spec: &'a ServiceSpec,
    ) -> Self {
        Self {
            needs: Requirements::of(reconciler.state, spec),
            affinity: Affinity::of(reconciler, capacity, spec),
            own: own_by_node(reconciler),
        }
    }

    pub(crate) fn replicas_on(&self, node: NodeId) -> u64 {
        self.own.get(&node).copied().unwrap_or(0)
    }

    pub(crate) fn placed(&mut self, state: &'a State, node: NodeId) {
        *self.own.entry(node).or_default() += 1;
        if let Some(node) = state.node(node) {
            self.affinity.placed(node);
        }
    }

    pub(crate) fn reject(
        &self,
        state: &State,
        capacity: &CapacityTracker<'_>,
        id: NodeId,
    ) -> Option<NodeRejection> {
        match state.node(id) {
            Some(node) => self.reject_with(node, capacity.usage(id)),
            None => Some(NodeRejection::NotAvailable),
        }
    }

    /// Returns why a node would not be eligible with this usage.
    pub(crate) fn reject_with(&self, node: &Node, usage: &Usage) -> Option<NodeRejection> {
        let rejection = self.needs.reject(node, usage, self.replicas_on(node.id));
        rejection.or_else(|| self.affinity.reject(node))
    }
}
