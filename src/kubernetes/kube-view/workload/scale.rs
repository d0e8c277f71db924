//! The `scale` subresource.

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, Resource};

use crate::json::{compact, lookup, number, selector_text, stamp};

/// Returns the `Scale` of an object, or `None` if its resource has none.
pub fn scale(resource: &Resource, object: &Value) -> Option<Value> {
    let workload = k8s::Workload::new(object);
    let (desired, current, selector) = match resource.kind {
        Kind::Deployment | Kind::StatefulSet | Kind::ReplicaSet => (
            workload.spec().replicas(),
            workload.status().replicas(),
            Some(selector_text(workload.spec().selector()).into()),
        ),
        Kind::ReplicationController => {
            let labels = k8s::ReplicationController::new(object).spec().selector();
            let selector = json!({"matchLabels": labels.json()});
            (
                workload.spec().replicas(),
                workload.status().replicas(),
                Some(selector_text(k8s::LabelSelector::new(&selector)).into()),
            )
        }
        _ => {
            let at = |path: &str| lookup(object, path.trim_start_matches('.'));
            let paths = resource.custom.as_ref()?.scale.as_ref()?;
            let selector = paths.label_selector.as_deref().map(|it| at(it).clone());
            (
                at(&paths.spec_replicas).as_i64(),
                at(&paths.status_replicas).as_i64(),
                selector,
            )
        }
    };
    let metadata = workload.metadata();
    let metadata = json!({
        "name": metadata.name(),
        "namespace": metadata.namespace(),
        "uid": metadata.uid(),
        "resourceVersion": metadata.resource_version(),
        "creationTimestamp": metadata.creation_timestamp().map(stamp),
    });
    let status = json!({"replicas": number(current), "selector": selector});
    Some(json!({
        "apiVersion": "autoscaling/v1",
        "kind": "Scale",
        "metadata": compact(metadata, &[]),
        "spec": compact(json!({"replicas": number(desired)}), &[]),
        "status": compact(status, &["replicas"]),
    }))
}
