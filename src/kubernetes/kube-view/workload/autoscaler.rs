//! The status of HorizontalPodAutoscalers. Resource usage is not in the state: see
//! [`crate::metrics::add_current`].

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_kube_model::k8s;
use swarmr_state::{Document, Service, State};

use crate::delta::{Delta, Key, document_keys};
use crate::json::{self, compact, condition, condition_status, number, stamp};

const SCALABLE: [Kind; 2] = [Kind::Deployment, Kind::StatefulSet];

/// Returns the service that an autoscaler refers to.
pub(crate) fn target<'a>(state: &'a State, autoscaler: &Value) -> Option<&'a Service> {
    let autoscaler = k8s::HorizontalPodAutoscaler::new(autoscaler);
    let target = autoscaler.spec().scale_target_ref();
    let kind = SCALABLE
        .into_iter()
        .find(|it| target.kind() == it.resource().kind_name)?;
    let namespace = autoscaler.metadata().namespace();
    super::find(state, kind, (namespace, target.name()))
}

pub(crate) fn view(state: &State, document: &Document) -> Value {
    let mut object = document.json();
    let service = target(state, &object);
    let spec = k8s::HorizontalPodAutoscaler::new(&object).spec();
    let since = document.meta.created_at;
    let replicas = service.and_then(|it| it.spec.replicas()).unwrap_or(0);
    let conditions = match service {
        None => {
            let why = ("FailedGetScale", "the target does not exist");
            vec![condition("AbleToScale", "False", since, why)]
        }
        Some(service) => {
            let is_active = service.spec.autoscale().is_some();
            let active = if is_active {
                ("ValidMetricFound", "the replica count follows the metrics")
            } else {
                (
                    "ScalingDisabled",
                    "the target is scaled to zero, or none of the metrics can be evaluated for it",
                )
            };
            let is_limited = replicas >= number(spec.max_replicas());
            let limited = if is_limited {
                ("TooManyReplicas", "the replica count is at its maximum")
            } else {
                (
                    "DesiredWithinRange",
                    "the replica count is within its range",
                )
            };
            vec![
                condition(
                    "AbleToScale",
                    "True",
                    since,
                    ("ReadyForNewScale", "the target exists"),
                ),
                condition("ScalingActive", condition_status(is_active), since, active),
                condition(
                    "ScalingLimited",
                    condition_status(is_limited),
                    since,
                    limited,
                ),
            ]
        }
    };
    let last_step = service.and_then(|it| it.scaling.steps.last());
    let status = json!({
        "observedGeneration": k8s::metadata(&object).generation(),
        "currentReplicas": replicas,
        "desiredReplicas": replicas,
        "lastScaleTime": last_step.map(|it| stamp(it.at)),
        "conditions": conditions,
    });
    k8s::HorizontalPodAutoscaler::edit(&mut object)
        .status()
        .set(compact(status, &["desiredReplicas"]));
    // The index at which a target was removed is not recorded.
    let changed = service.map_or(state.touched().assignments(), |it| it.meta.version);
    json::set_version(&mut object, document.meta.version.max(changed));
    object
}

pub(crate) fn affected(delta: &Delta<'_>) -> Vec<Key> {
    let services = delta.services().into_iter();
    let mut namespaces =
        BTreeSet::from_iter(services.map(|(state, it)| state.namespace_of(it.name())));
    for kind in SCALABLE {
        let documents = delta.documents(kind.key()).into_iter();
        namespaces.extend(documents.map(|it| it.1.key.namespace.as_str()));
    }
    let resource = Kind::HorizontalPodAutoscaler.key();
    let keys = namespaces
        .into_iter()
        .map(|it| document_keys(delta.after, resource, Some(it)));
    keys.flatten().collect()
}
