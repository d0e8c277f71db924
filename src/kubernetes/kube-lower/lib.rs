//! Translation of Kubernetes objects to native operations.
//!
//! Lowering is level-triggered: a native object is computed from all documents that concern it, so
//! objects may be created in any order. [`fields`] decides which fields are accepted.
//!
//! `lowering` holds the context of one write. The translations are in `pod`, `workload`, `network`
//! and `cluster`. `problems` attributes native errors to Kubernetes fields, and `bootstrap` lists
//! the initial objects.

mod bootstrap;
mod cluster;
pub mod cost;
pub mod fields;
mod json;
mod lowering;
mod network;
mod pod;
mod problems;
#[cfg(test)]
mod tests;
mod workload;

use serde_json::Value;
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, Resource, Status};
use swarmr_spec::ServiceId;
use swarmr_state::{DocumentScope, Op, State};

use crate::cluster::{limit_range, namespace, node, protection, quota, storage};
use crate::lowering::Lowering;
use crate::network::{endpoints, ingress, policy, service};
use crate::workload::{autoscaler, budget, references, swarm, task};

pub use bootstrap::{bootstrap, initial_objects};
pub use cluster::binding::{
    Binding, UsedHostPath, new_bindings, provisionable_claims, used_host_paths,
};
pub use cluster::protection::{outdated_protection, protection_of};
pub use cluster::storage::{NODE_ANNOTATION, storage_of};
pub use network::ingress::broken_ingresses;
pub use network::refresh::{outdated_services, outdated_services_since};
pub use network::service::pending;
pub use workload::claims::{SCALED_WITH, missing_claims, outdated_claims, surplus_claims};
pub use workload::ephemeral::add_ephemeral_containers;
pub use workload::job::job_expiries;
pub use workload::orphans::orphan;

/// The native side of one write.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Lowered {
    pub effects: Vec<Op>,
    /// The documents from which the effects were computed.
    pub guards: Vec<DocumentScope>,
    /// The fields that are stored without effect. They hold as long as the document is unchanged.
    pub warnings: Vec<String>,
    /// Warnings about the cluster's present state, which are shown to the client but not stored.
    pub notices: Vec<String>,
    /// The service of a workload.
    pub service: Option<ServiceId>,
    /// False if the object has no document, such as a workload's pod or a Swarm service.
    pub is_stored: bool,
    /// Whether a placeholder lacks a route because something else holds its host or the proxy's ports.
    pub has_blocked_routes: bool,
}

/// Lowers the creation or update of a valid object in its stored version. `current` is what clients
/// read now. The object may be amended with node ports and the defaults of admission.
pub fn write(
    state: &State,
    resource: &Resource,
    object: &mut Value,
    current: Option<&Value>,
    seed: u128,
) -> Result<Lowered, Status> {
    let mut lowering = Lowering::new(state, resource, object, seed);
    if let Some(current) = current.filter(|_| lowering.is_native_view()) {
        lowering.lowered.is_stored = false;
        match resource.kind {
            Kind::Pod => task::write(&mut lowering, object, current)?,
            _ => swarm::write(&mut lowering, object, current)?,
        }
        return Ok(lowering.lowered);
    }
    admit(&mut lowering, object, current)?;
    let object = &*object;
    let mut lowering = lowering;
    lowering.object = Some(object);
    match resource.kind {
        Kind::Namespace => namespace::write(&mut lowering, object, current)?,
        Kind::Node => node::write(&mut lowering, object, current)?,
        Kind::Service => service::write(&mut lowering, object)?,
        Kind::NetworkPolicy => policy::write(&mut lowering, object)?,
        Kind::LimitRange => limit_range::written(&mut lowering),
        Kind::ServiceAccount => references::on_account_write(&mut lowering)?,
        Kind::PriorityClass => references::on_priority_class_write(&mut lowering)?,
        kind => match workload::kind_of(kind) {
            Some(kind) => workload::write(&mut lowering, kind, object)?,
            None => update_dependents(&mut lowering)?,
        },
    }
    Ok(lowering.lowered)
}

/// Lowers the final removal of an object. Native objects that are already gone are skipped.
pub fn remove(
    state: &State,
    resource: &Resource,
    current: &Value,
    seed: u128,
) -> Result<Lowered, Status> {
    let mut lowering = Lowering::new(state, resource, current, seed);
    let document = lowering.stored();
    lowering.lowered.is_stored = document.is_some();
    lowering.lowered.service = document.and_then(|it| it.content.service);
    match resource.kind {
        Kind::Pod if document.is_none() => task::remove(&mut lowering, current),
        Kind::Job if document.is_none() => workload::job::remove_run(&mut lowering, current)?,
        _ if lowering.is_native_view() => return Err(swarm::not_removable(&lowering, current)),
        Kind::Namespace => namespace::remove(&mut lowering)?,
        Kind::Node => node::remove(&mut lowering),
        Kind::PersistentVolume => storage::remove_volume(&lowering, current)?,
        Kind::Service => service::remove(&mut lowering)?,
        Kind::NetworkPolicy => policy::remove(&mut lowering),
        kind if workload::kind_of(kind).is_some() => workload::remove(&mut lowering),
        _ => update_dependents(&mut lowering)?,
    }
    Ok(lowering.lowered)
}

/// Checks the fields and the namespace's limits, and fills in what depends on the cluster.
fn admit(
    lowering: &mut Lowering<'_>,
    object: &mut Value,
    current: Option<&Value>,
) -> Result<(), Status> {
    let kind = lowering.resource.kind;
    let custom = lowering.resource.custom.as_ref();
    lowering
        .lowered
        .notices
        .extend(custom.and_then(|it| it.deprecation.clone()));
    // The empty status of a new object would count as one that a controller wrote.
    if lowering.resource.shares_status() && current.is_none() {
        k8s::Object::edit(object).status().take();
    }
    if kind == Kind::Ingress {
        ingress::default_class(lowering, object);
    }
    if kind == Kind::Ingress && !ingress::is_served(lowering, object) {
        ingress::report_other_class(lowering, object);
    } else {
        let checked = fields::check(kind, object, current);
        lowering.lowered.warnings = checked.map_err(|errors| lowering.invalid(errors))?;
    }
    match kind {
        Kind::Pod => workload::bare_pod::admit(lowering, object)?,
        Kind::Service => service::assign_node_ports(lowering, object)?,
        Kind::PersistentVolume => {
            storage::admit_volume(lowering, k8s::PersistentVolume::new(object), current)?
        }
        Kind::PersistentVolumeClaim => {
            let claim = k8s::PersistentVolumeClaim::new(object);
            let previous = current.map(k8s::PersistentVolumeClaim::new);
            protection::admit_claim(lowering, claim, previous.unwrap_or_default(), "metadata")?;
            storage::admit_claim(lowering, claim)?
        }
        Kind::StorageClass => protection::admit_class(lowering, k8s::StorageClass::new(object))?,
        _ => {}
    }
    quota::admit(lowering, object)
}

/// Recomputes the native objects to which the written or removed document only contributes.
fn update_dependents(lowering: &mut Lowering<'_>) -> Result<(), Status> {
    match lowering.resource.kind {
        Kind::HorizontalPodAutoscaler => autoscaler::changed(lowering),
        Kind::PodDisruptionBudget => budget::changed(lowering),
        Kind::Endpoints | Kind::EndpointSlice => {
            endpoints::changed(lowering);
            Ok(())
        }
        Kind::Ingress => ingress::changed(lowering),
        Kind::IngressClass => ingress::class_changed(lowering),
        Kind::ResourceQuota => quota::changed(lowering),
        _ => Ok(()),
    }
}
