//! The node and network requirements of a spec's tasks, computed once for a reconciliation that
//! places many.

use super::board::Board;
use crate::spec::{NetworkId, NodeId, ServiceSpec};
use crate::state::State;
use crate::state::claims::{Ask, Claims};
use crate::state::usage::Reserved;

#[derive(Debug)]
pub(super) struct Demand<'a> {
    pub(super) reserved: Reserved,
    pub(super) networks: Vec<NetworkId>,
    pub(super) ask: Ask<'a>,
}

impl<'a> Demand<'a> {
    pub(super) fn of(state: &State, spec: &'a ServiceSpec) -> Self {
        Self {
            reserved: Reserved::of(spec),
            networks: state.networks_of(spec),
            ask: Ask::of(spec),
        }
    }

    /// Returns the generic resources and devices that `apply` will allocate to the task on `node`.
    pub(super) fn claims_on(
        &self,
        state: &State,
        node: NodeId,
        board: &Board<'_>,
    ) -> Option<Box<Claims>> {
        if self.ask.is_empty() {
            return None;
        }
        let description = &state.node(node)?.description;
        let claims = self.ask.claim(description, &board.usage(node).taken).ok()?;
        Some(Box::new(claims))
    }
}
