//! Translation of PodDisruptionBudgets to the budgets of the services that they select.

use serde_json::Value;
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, Status, selector};
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::DisruptionBudget;
use swarmr_spec::selector::LabelSelector;

use super::{SCALABLE, Subject, stored, update};
use crate::json::amount;
use crate::lowering::Lowering;

/// A missing selector matches no pod, and an empty one matches all.
fn selector_of(budget: &Value) -> Option<LabelSelector> {
    let written = k8s::PodDisruptionBudget::new(budget).spec().selector();
    selector::from_json(written.if_set()?).ok()
}

fn selects(selector: &LabelSelector, spec: &ServiceSpec) -> bool {
    selector.matches_labels(&spec.task_template.container_spec.labels)
}

/// Updates the workloads that the written or removed budget selected, or selects now.
pub(crate) fn changed(lowering: &mut Lowering<'_>) -> Result<(), Status> {
    let namespace = lowering.namespace.clone();
    let selectors: Vec<LabelSelector> =
        lowering.versions().iter().filter_map(selector_of).collect();
    for workload in stored(lowering, &SCALABLE, &namespace) {
        if selectors
            .iter()
            .any(|it| selects(it, &workload.service.spec))
        {
            update(lowering, &workload)?;
        }
    }
    Ok(())
}

/// Gives a service the strictest of the budgets that select its pods.
pub(super) fn apply(lowering: &mut Lowering<'_>, subject: &Subject<'_>, spec: &mut ServiceSpec) {
    let labels = &spec.task_template.container_spec.labels;
    let texts: Vec<String> = labels
        .iter()
        .map(|(key, value)| format!(r#""{key}":"{value}""#))
        .collect();
    let objects =
        lowering.objects_where(Kind::PodDisruptionBudget, subject.namespace(), |budget| {
            !budget.mentions(r#""matchLabels":{""#)
                || texts.iter().any(|text| budget.mentions(text))
        });
    let budgets = objects
        .iter()
        .filter(|budget| selector_of(budget).is_some_and(|selector| selects(&selector, spec)))
        .map(k8s::PodDisruptionBudget::new)
        .map(|it| DisruptionBudget {
            min_available: amount(it.spec().min_available()),
            max_unavailable: amount(it.spec().max_unavailable()),
            ..DisruptionBudget::default()
        });
    let replicas = spec.replicas().unwrap_or(0);
    let budgets = budgets.filter(|it| *it != DisruptionBudget::default());
    let strictest = budgets.max_by_key(|it| it.required(replicas));
    spec.swarmr.get_or_insert_default().disruption_budget = strictest;
}
