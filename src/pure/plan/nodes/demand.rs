//! The resources and networks that each task of a spec needs. They are computed once per
//! reconciliation, which may place many tasks.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarmr_spec::{NetworkId, NodeId, ServiceSpec};
use swarmr_state::objects::claims::{Claims, ResourceRequest};
use swarmr_state::objects::usage::Reserved;
use swarmr_state::{NamespaceUsage, Service, State, Usage};

#[derive(Debug)]
pub(crate) struct Demand<'a> {
    pub(crate) reserved: Reserved,
    pub(crate) networks: Vec<NetworkId>,
    pub(crate) request: ResourceRequest<'a>,
    /// `None` in a cluster without namespaces.
    pub(crate) charge: Option<Charge>,
}

/// What a task counts against its namespace's quota and share.
#[derive(Debug, Clone)]
pub(crate) struct Charge {
    pub(crate) namespace: String,
    pub(crate) usage: NamespaceUsage,
}

impl<'a> Demand<'a> {
    pub(crate) fn of(state: &State, spec: &'a ServiceSpec) -> Self {
        Self {
            reserved: Reserved::of(spec),
            networks: state.networks_of(spec),
            request: ResourceRequest::of(spec),
            charge: state.has_namespaces().then(|| Charge {
                namespace: state.namespace_of(&spec.name).to_owned(),
                usage: NamespaceUsage::of_task(spec),
            }),
        }
    }

    /// Returns the generic resources and devices that `apply` will allocate to the task on `node`.
    pub(crate) fn claims_on(
        &self,
        state: &State,
        node: NodeId,
        usage: &Usage,
    ) -> Option<Box<Claims>> {
        if self.request.is_empty() {
            return None;
        }
        let description = &state.node(node)?.description;
        let claims = self.request.claim(description, &usage.taken).ok()?;
        Some(Box::new(claims))
    }
}

/// The demands of a service's spec versions, each computed on first use.
#[derive(Debug)]
pub(crate) struct Demands<'a> {
    state: &'a State,
    service: &'a Service,
    by_version: BTreeMap<u64, Arc<Demand<'a>>>,
}

impl<'a> Demands<'a> {
    pub(crate) const fn new(state: &'a State, service: &'a Service) -> Self {
        Self {
            state,
            service,
            by_version: BTreeMap::new(),
        }
    }

    pub(crate) fn of(&mut self, version: u64) -> &Arc<Demand<'a>> {
        let state = self.state;
        let service = self.service;
        self.by_version.entry(version).or_insert_with(|| {
            let spec = service.spec_at(version).unwrap_or(&service.spec);
            Arc::new(Demand::of(state, spec))
        })
    }
}
