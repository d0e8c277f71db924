//! Writes to the views of Swarm services, which can only be scaled.

use serde_json::Value;
use swarmr_kube_model::json::is_zero;
use swarmr_kube_model::k8s::{self, checked};
use swarmr_kube_model::names::SERVICE_ANNOTATION;
use swarmr_kube_model::{Kind, Status, complete};
use swarmr_spec::validate::validate;
use swarmr_spec::{ServiceId, ServiceSpec};
use swarmr_state::Service;

use super::{replicated, update_op};
use crate::json::changes;
use crate::lowering::Lowering;
use crate::problems;

/// The fields of `metadata` that a client can change.
pub(super) const WRITABLE_METADATA: [&str; 4] =
    ["labels", "annotations", "finalizers", "ownerReferences"];

fn service<'a>(lowering: &Lowering<'a>, view: &Value) -> Option<&'a Service> {
    let id: ServiceId = k8s::metadata(view)
        .annotations()
        .get(SERVICE_ANNOTATION)
        .parse()
        .ok()?;
    let service = lowering.state.service(id)?;
    (!service.spec.is_workload()).then_some(&**service)
}

/// Returns the path of the first field that a write to a view changes, apart from those `allowed`.
pub(super) fn first_change(
    kind: Kind,
    object: &Value,
    view: &Value,
    allowed: &[&str],
) -> Option<String> {
    // The object has been completed, so only the completed view is comparable with it.
    let mut view = view.clone();
    complete(kind.resource(), &mut view, None);
    let old = k8s::metadata(&view).json();
    let new = k8s::metadata(object).json();
    let metadata = WRITABLE_METADATA.into_iter();
    let metadata =
        metadata.filter(|it| old[it] != new[it] && !(is_zero(&old[it]) && is_zero(&new[it])));
    let spec = changes(
        k8s::Object::new(&view).spec(),
        k8s::Object::new(object).spec(),
    )
    .into_iter();
    let mut paths = (metadata.map(|it| format!("metadata.{it}")))
        .chain(spec.map(|(it, _)| format!("spec.{it}")));
    paths.find(|it| !allowed.contains(&it.as_str()))
}

pub(crate) fn write(
    lowering: &mut Lowering<'_>,
    object: &Value,
    view: &Value,
) -> Result<(), Status> {
    let service = service(lowering, view);
    let scalable = service.filter(|it| it.spec.replicas().is_some());
    let allowed = Vec::from_iter(scalable.map(|_| "spec.replicas"));
    if let Some(path) = first_change(lowering.resource.kind, object, view, &allowed) {
        let why = match service.map(Service::name) {
            Some(name) => format!(
                "this is the Swarm service {name}, which kubectl can only scale; use docker service update {name}"
            ),
            None => format!("{}; change that instead", origin(view)),
        };
        return Err(lowering.refused(path, why));
    }
    let replicas = k8s::Workload::new(object).spec().replicas();
    let is_scaled = replicas != k8s::Workload::new(view).spec().replicas();
    if let Some((service, replicas)) = scalable.zip(checked(replicas)).filter(|_| is_scaled) {
        let spec = ServiceSpec {
            mode: replicated(replicas),
            ..ServiceSpec::clone(&service.spec)
        };
        let mut problems = validate(&spec);
        problems.retain(|it| it.field.starts_with("Mode"));
        if !problems.is_empty() {
            let errors = problems::by_prefix(&problems, &[("Mode", "spec.replicas")]);
            return Err(lowering.invalid(errors));
        }
        lowering.emit(update_op(service, spec));
    }
    Ok(())
}

pub(crate) fn not_removable(lowering: &Lowering<'_>, view: &Value) -> Status {
    lowering.forbidden(match service(lowering, view).map(Service::name) {
        Some(name) => format!("this is the Swarm service {name}; use docker service rm {name}"),
        None => format!("{}; change or remove that instead", origin(view)),
    })
}

fn origin(view: &Value) -> String {
    let owner = k8s::metadata(view)
        .owner_references()
        .next()
        .unwrap_or_default();
    match owner.kind() {
        "" => "this object is computed from one that was created with swarmr or docker".to_owned(),
        kind => format!("this object is computed from {kind} {}", owner.name()),
    }
}
