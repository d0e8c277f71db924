//! Conversion between the version that a client uses and the one that is stored.

use serde_json::{Value, json};

use crate::json::{Object, Path, entries, field, is_zero, items, lookup, object_at, set, text};
use crate::prune::Pruner;
use crate::{Kind, Resource, complete, custom, decode, prune};

/// The names in `events.k8s.io/v1`, each with its name in the core group.
const EVENT_FIELDS: [(&str, &str); 7] = [
    ("regarding", "involvedObject"),
    ("note", "message"),
    ("reportingController", "reportingComponent"),
    ("deprecatedSource", "source"),
    ("deprecatedFirstTimestamp", "firstTimestamp"),
    ("deprecatedLastTimestamp", "lastTimestamp"),
    ("deprecatedCount", "count"),
];

/// `autoscaling/v1` carries what it has no fields for in annotations with this prefix.
const ANNOTATION: &str = "autoscaling.alpha.kubernetes.io/";

/// For each source of a metric, its fields in `autoscaling/v2` and in the annotations of v1.
/// `*` is `target` in a spec and `current` in a status.
const METRIC_FIELDS: [(&str, &str, &str); 19] = [
    ("resource", "name", "name"),
    ("resource", "*.averageUtilization", "*AverageUtilization"),
    ("resource", "*.averageValue", "*AverageValue"),
    ("containerResource", "name", "name"),
    ("containerResource", "container", "container"),
    (
        "containerResource",
        "*.averageUtilization",
        "*AverageUtilization",
    ),
    ("containerResource", "*.averageValue", "*AverageValue"),
    ("pods", "metric.name", "metricName"),
    ("pods", "metric.selector", "selector"),
    ("pods", "*.averageValue", "*AverageValue"),
    ("object", "describedObject", "target"),
    ("object", "metric.name", "metricName"),
    ("object", "metric.selector", "selector"),
    ("object", "*.value", "*Value"),
    ("object", "*.averageValue", "averageValue"),
    ("external", "metric.name", "metricName"),
    ("external", "metric.selector", "metricSelector"),
    ("external", "*.value", "*Value"),
    ("external", "*.averageValue", "*AverageValue"),
];

/// Converts an object of the version of `resource` to the stored version.
pub fn to_storage(resource: &Resource, object: &mut Value) {
    let Some(fields) = object.as_object_mut() else {
        return;
    };
    if let Some(custom) = &resource.custom {
        return set(fields, "apiVersion", custom.stored_api_version.as_str());
    }
    if is_stored_version(resource) {
        return;
    }
    if resource.kind == Kind::Event {
        rename(fields, EVENT_FIELDS);
    } else {
        autoscaler_to_v2(fields);
    }
    complete(resource.kind.resource(), object, None);
}

/// Converts a stored object to the version of `resource`.
pub fn from_storage(resource: &Resource, object: &mut Value) {
    if let Some(custom) = &resource.custom {
        // The schema may have changed since the object was written. Only metadata can fail to be
        // pruned, and that was checked then.
        let root = &Path::Root;
        let _ = custom::prune(&mut Pruner::default(), &custom.openapi, object, root, true);
        return complete(resource, object, None);
    }
    let (Some(fields), false) = (object.as_object_mut(), is_stored_version(resource)) else {
        return;
    };
    if resource.kind == Kind::Event {
        rename(fields, EVENT_FIELDS.map(|(new, core)| (core, new)));
    } else {
        autoscaler_to_v1(fields);
    }
    complete(resource, object, None);
}

fn is_stored_version(resource: &Resource) -> bool {
    let stored = resource.kind.resource();
    resource.version == stored.version && resource.group == stored.group
}

fn rename(object: &mut Object, names: [(&str, &str); 7]) {
    for (from, to) in names {
        if let Some(value) = object.remove(from) {
            set(object, to, value);
        }
    }
}

fn take(object: &mut Object, parent: &str, name: &str) -> Value {
    let parent = object.get_mut(parent).and_then(Value::as_object_mut);
    parent.and_then(|it| it.remove(name)).unwrap_or_default()
}

/// Sets the value at a dotted path, unless it is null.
fn put(object: &mut Object, path: &str, value: &Value) {
    let parent = match path.rsplit_once('.') {
        _ if value.is_null() => None,
        Some((parent, name)) => object_at(object, parent).map(|it| (it, name)),
        None => Some((object, path)),
    };
    if let Some((parent, name)) = parent {
        set(parent, name, value.clone());
    }
}

fn convert_metric(metric: &Value, side: &str, is_to_v1: bool) -> Value {
    let mut converted = Object::new();
    put(&mut converted, "type", &metric["type"]);
    for (source, v2, v1) in METRIC_FIELDS {
        let [v2, v1] = [v2, v1].map(|it| format!("{source}.{}", it.replace('*', side)));
        let (from, to) = if is_to_v1 { (v2, v1) } else { (v1, v2) };
        put(&mut converted, &to, lookup(metric, &from));
    }
    let targets = converted.values_mut().filter_map(|it| it.get_mut("target"));
    for target in targets.filter(|_| !is_to_v1) {
        target["type"] = match (&target["averageUtilization"], &target["averageValue"]) {
            (Value::Null, Value::Null) => "Value".into(),
            (Value::Null, _) => "AverageValue".into(),
            _ => "Utilization".into(),
        };
    }
    converted.into()
}

/// Changes the case of the first letter of every key. The annotation with the behavior has Go's
/// field names.
fn map_key_initials(value: &Value, change: fn(&mut str)) -> Value {
    match value {
        Value::Array(items) => items
            .iter()
            .map(|it| map_key_initials(it, change))
            .collect(),
        Value::Object(_) => entries(value)
            .map(|(key, value)| {
                let mut key = key.clone();
                if let Some(initial) = key.get_mut(..1) {
                    change(initial);
                }
                (key, map_key_initials(value, change))
            })
            .collect(),
        _ => value.clone(),
    }
}

fn cpu_utilization<'a>(metric: &'a Value, side: &str) -> Option<&'a Value> {
    let resource = metric.get("resource").filter(|it| it["name"] == "cpu")?;
    resource[side].get("averageUtilization")
}

fn autoscaler_to_v1(object: &mut Object) {
    let metrics = take(object, "spec", "metrics");
    let measured = take(object, "status", "currentMetrics");
    for (path, metrics, side) in [
        ("spec.targetCPUUtilizationPercentage", &metrics, "target"),
        (
            "status.currentCPUUtilizationPercentage",
            &measured,
            "current",
        ),
    ] {
        let percentage = items(metrics)
            .iter()
            .find_map(|it| cpu_utilization(it, side));
        put(object, path, percentage.unwrap_or(&Value::Null));
    }
    let others = (items(&metrics).iter()).filter(|it| cpu_utilization(it, "target").is_none());
    let measured = items(&measured).iter();
    let behavior = take(object, "spec", "behavior");
    let annotations: [(&str, Value); 4] = [
        (
            "metrics",
            others
                .map(|it| convert_metric(it, "target", true))
                .collect(),
        ),
        (
            "current-metrics",
            measured
                .map(|it| convert_metric(it, "current", true))
                .collect(),
        ),
        (
            "behavior",
            map_key_initials(&behavior, str::make_ascii_uppercase),
        ),
        ("conditions", take(object, "status", "conditions")),
    ];
    for (name, value) in annotations {
        if !is_zero(&value)
            && let Some(annotations) = object_at(object, "metadata.annotations")
        {
            set(
                annotations,
                &format!("{ANNOTATION}{name}"),
                value.to_string(),
            );
        }
    }
}

fn autoscaler_to_v2(object: &mut Object) {
    let mut annotations = take(object, "metadata", "annotations");
    let mut annotation = |name: &str| {
        let key = format!("{ANNOTATION}{name}");
        let json = annotations.as_object_mut().and_then(|it| it.remove(&key));
        let decoded = decode::body("", text(&json.unwrap_or_default()).as_bytes());
        decoded.map(|it| it.value).unwrap_or_default()
    };
    let [metrics, measured, behavior, conditions] =
        ["metrics", "current-metrics", "behavior", "conditions"].map(&mut annotation);
    put(object, "metadata.annotations", &annotations);
    let converted = |metrics: &Value, side: &str| {
        Vec::from_iter(
            items(metrics)
                .iter()
                .map(|it| convert_metric(it, side, false)),
        )
    };
    let mut carried = json!({
        "spec": {
            "metrics": converted(&metrics, "target"),
            "behavior": map_key_initials(&behavior, str::make_ascii_lowercase),
        },
        "status": {"currentMetrics": converted(&measured, "current"), "conditions": conditions},
    });
    // As in Kubernetes, annotations that cannot be read have no effect.
    if prune(Kind::HorizontalPodAutoscaler.resource(), &mut carried).is_ok() {
        for path in [
            "spec.metrics",
            "spec.behavior",
            "status.currentMetrics",
            "status.conditions",
        ] {
            put(object, path, lookup(&carried, path));
        }
    }
    take(object, "status", "currentCPUUtilizationPercentage");
    let percentage = take(object, "spec", "targetCPUUtilizationPercentage");
    if !percentage.is_null() {
        let mut metrics = items(&field(object, "spec")["metrics"]).to_vec();
        let target = json!({"type": "Utilization", "averageUtilization": percentage});
        metrics.push(json!({"type": "Resource", "resource": {"name": "cpu", "target": target}}));
        put(object, "spec.metrics", &metrics.into());
    }
}
