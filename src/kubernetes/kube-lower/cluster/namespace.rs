//! Translation of Namespaces. The native namespace holds the labels.

use serde_json::Value;
use swarmr_kube_model::Status;
use swarmr_kube_model::k8s;
use swarmr_spec::namespace::{DEFAULT, NamespaceSpec};
use swarmr_spec::validate::validate_namespace;
use swarmr_state::Op;

use crate::json::changes;
use crate::lowering::Lowering;
use crate::pod::standards::{LABEL_PREFIX, Level};
use crate::{problems, workload};

/// The label that holds a namespace's name. It is computed, not stored natively.
pub(crate) const KUBERNETES_NAME_LABEL: &str = "kubernetes.io/metadata.name";
pub(crate) const SYSTEM_NAMESPACES: [&str; 3] = ["kube-system", "kube-public", "kube-node-lease"];

pub(crate) fn write(
    lowering: &mut Lowering<'_>,
    object: &Value,
    view: Option<&Value>,
) -> Result<(), Status> {
    let existing = lowering.state.namespace(&lowering.name);
    let mut spec = existing.map(|it| it.spec.clone()).unwrap_or_default();
    spec.name.clone_from(&lowering.name);
    let before = Level::of(&spec.labels, "enforce");
    // Only the differences are applied, because the view omits labels that Kubernetes cannot have.
    let shown = view.map(k8s::metadata).unwrap_or_default().labels();
    for (key, value) in changes(shown.json(), k8s::metadata(object).labels().json()) {
        match value.filter(|_| key != KUBERNETES_NAME_LABEL) {
            Some(value) => spec.labels.insert(key.to_owned(), value.to_owned()),
            None => spec.labels.remove(key),
        };
    }
    let level = Level::of(&spec.labels, "enforce");
    if level > before {
        check_workloads(lowering, level)?;
    }
    put(lowering, spec, "metadata.labels")
}

/// Workloads replace their pods without another write, so a violating one would escape the level.
fn check_workloads(lowering: &mut Lowering<'_>, level: Level) -> Result<(), Status> {
    let name = lowering.name.clone();
    for workload in workload::all_in(lowering, &name) {
        let templates = [workload.template(), workload.running_template()];
        let mut templates = templates.iter().map(k8s::PodTemplateSpec::new);
        let violation = templates.find_map(|it| level.violation(it.metadata(), it.spec()));
        if let Some(violation) = violation {
            return Err(lowering.refused(
                format!("metadata.labels[{LABEL_PREFIX}enforce]"),
                format!(
                    "{} violates {violation}; change or delete it first",
                    workload.title()
                ),
            ));
        }
    }
    Ok(())
}

/// Creates or updates a namespace, unless it already has this spec. Errors are attributed to `field`.
pub(super) fn put(
    lowering: &mut Lowering<'_>,
    spec: NamespaceSpec,
    field: &str,
) -> Result<(), Status> {
    let existing = lowering.state.namespace(&spec.name);
    if existing.is_some_and(|it| it.spec == spec) {
        return Ok(());
    }
    let problems = validate_namespace(&spec);
    if !problems.is_empty() {
        let paths = [("Name", "metadata.name"), ("", field)];
        return Err(lowering.invalid(problems::by_prefix(&problems, &paths)));
    }
    lowering.emit(Op::WriteNamespace {
        version: existing.map(|it| it.meta.version),
        spec: Box::new(spec),
    });
    Ok(())
}

pub(crate) fn remove(lowering: &mut Lowering<'_>) -> Result<(), Status> {
    let name = lowering.name.clone();
    if name == DEFAULT || SYSTEM_NAMESPACES.contains(&name.as_str()) {
        return Err(lowering.forbidden("this namespace may not be deleted"));
    }
    if lowering.state.namespace(&name).is_some() {
        lowering.emit(Op::RemoveNamespace { name });
    }
    Ok(())
}
