//! Pods that outlive their workload. Their service stays, and the next workload of the same kind and
//! name takes it over.

use std::sync::Arc;

use swarmr_spec::ServiceSpec;
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_state::{Op, Service, ServiceFeature};

use super::update_op;
use crate::lowering::Lowering;

/// Returns the operation that detaches a service from its workload.
pub fn orphan(service: &Service) -> Op {
    let mut spec = ServiceSpec::clone(&service.spec);
    let extension = spec.swarmr.get_or_insert_default();
    extension.autoscale = None;
    if let Some(workload) = &mut extension.kubernetes {
        workload.orphaned = true;
    }
    update_op(service, spec)
}

/// Returns the service that a new workload adopts. A new Job has its own work to do, and adopts none.
pub(super) fn adoptable<'a>(
    lowering: &Lowering<'a>,
    kind: WorkloadKind,
) -> Option<&'a Arc<Service>> {
    let state = lowering.state;
    let mut orphaned = state.services_with(ServiceFeature::Orphaned);
    orphaned.find(|service| {
        let workload = service.spec.workload();
        workload.is_some_and(|workload| workload.kind == kind && workload.name == lowering.name)
            && state.namespace_of(service.name()) == lowering.namespace
            && !service.spec.mode.is_job()
    })
}
