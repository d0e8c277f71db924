//! The `scale` subresource.

use serde_json::{Value, json};
use swarmr_kube_model::{Kind, Resource};

use crate::json::{compact, lookup, number, selector_text};

/// Returns the `Scale` of an object, or `None` if its resource has none.
pub fn scale(resource: &Resource, object: &Value) -> Option<Value> {
    let at = |path: &str| lookup(object, path.trim_start_matches('.'));
    let (desired, current, selector) = match resource.kind {
        Kind::Deployment | Kind::StatefulSet | Kind::ReplicaSet => (
            at(".spec.replicas"),
            at(".status.replicas"),
            Some(selector_text(at(".spec.selector")).into()),
        ),
        _ => {
            let paths = resource.custom.as_ref()?.scale.as_ref()?;
            let selector = paths.label_selector.as_deref().map(|it| at(it).clone());
            (
                at(&paths.spec_replicas),
                at(&paths.status_replicas),
                selector,
            )
        }
    };
    let fields = [
        "name",
        "namespace",
        "uid",
        "resourceVersion",
        "creationTimestamp",
    ];
    let metadata = fields.map(|it| (it, object["metadata"][it].clone()));
    let status = json!({"replicas": number(current), "selector": selector});
    Some(json!({
        "apiVersion": "autoscaling/v1",
        "kind": "Scale",
        "metadata": compact(Value::from_iter(metadata), &[]),
        "spec": compact(json!({"replicas": number(desired)}), &[]),
        "status": compact(status, &["replicas"]),
    }))
}
