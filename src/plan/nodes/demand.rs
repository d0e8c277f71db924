//! The resources and networks that each task of a spec needs. They are computed once per
//! reconciliation, which may place many tasks.

use swarmr_spec::{NetworkId, NodeId, ServiceSpec};
use swarmr_state::State;
use swarmr_state::objects::claims::{Claims, ResourceRequest};
use swarmr_state::objects::usage::Reserved;

use super::capacity::CapacityTracker;

#[derive(Debug)]
pub(crate) struct Demand<'a> {
    pub(crate) reserved: Reserved,
    pub(crate) networks: Vec<NetworkId>,
    pub(crate) request: ResourceRequest<'a>,
}

impl<'a> Demand<'a> {
    pub(crate) fn of(state: &State, spec: &'a ServiceSpec) -> Self {
        Self {
            reserved: Reserved::of(spec),
            networks: state.networks_of(spec),
            request: ResourceRequest::of(spec),
        }
    }

    /// Returns the generic resources and devices that `apply` will allocate to the task on `node`.
    pub(crate) fn claims_on(
        &self,
        state: &State,
        node: NodeId,
        capacity: &CapacityTracker<'_>,
    ) -> Option<Box<Claims>> {
        if self.request.is_empty() {
            return None;
        }
        let description = &state.node(node)?.description;
        let claims = self
            .request
            .claim(description, &capacity.usage(node).taken)
            .ok()?;
        Some(Box::new(claims))
    }
}
