//! Validation of HorizontalPodAutoscalers.

use super::cursor::Cursor;
use super::names;
use crate::json::entries;
use crate::quantity::Quantity;

/// Each type of metric with the field that describes it.
const SOURCES: [(&str, &str); 5] = [
    ("ContainerResource", "containerResource"),
    ("External", "external"),
    ("Object", "object"),
    ("Pods", "pods"),
    ("Resource", "resource"),
];

pub(super) fn spec(spec: Cursor<'_, '_>) {
    let least = spec.get("minReplicas");
    let most = spec.get("maxReplicas");
    least.at_least(1, "must be greater than or equal to 1");
    most.at_least(1, "must be greater than 0");
    let why = "must be greater than or equal to `minReplicas`";
    most.at_least(least.integer().unwrap_or(1), why);
    reference(spec.get("scaleTargetRef"));
    spec.get("metrics").items().for_each(metric);
    if least.value == 0
        && !(spec.get("metrics").items()).any(|it| it.has("object") || it.has("external"))
    {
        spec.get("metrics").forbidden(
            "must specify at least one Object or External metric to support scaling to zero \
             replicas",
        );
    }
    for name in ["behavior.scaleUp", "behavior.scaleDown"] {
        spec.optional(name).into_iter().for_each(rules);
    }
}

fn reference(reference: Cursor<'_, '_>) {
    reference.get("kind").check_required(names::path_segment);
    reference.get("name").check_required(names::path_segment);
}

fn metric(metric: Cursor<'_, '_>) {
    let kind = metric.get("type");
    kind.require_with("must specify a metric source type");
    kind.one_of(&SOURCES.map(|(kind, _)| kind));
    for (name, field) in SOURCES {
        let source = metric.get(field);
        if kind.value != name {
            if entries(metric.value).count() > 2 {
                source.forbid("must populate the given metric source only");
            }
        } else if source.require_with("must populate information for the given metric source") {
            metric_source(name, source);
        }
    }
}

fn metric_source(kind: &str, source: Cursor<'_, '_>) {
    let target = source.get("target");
    let is_resource = kind.ends_with("Resource");
    if is_resource {
        source
            .get("name")
            .require_with("must specify a resource name");
    } else {
        source
            .get("metric.name")
            .require_with("must specify a metric name");
    }
    match kind {
        "ContainerResource" => {
            source
                .get("container")
                .require_with("must specify a container");
        }
        "Object" => reference(source.get("describedObject")),
        _ => {}
    }
    let target_type = target.get("type");
    target_type.require_with("must specify a metric target type");
    if !matches!(target_type.text(), "Utilization" | "Value" | "AverageValue") {
        target_type.invalid("must be either Utilization, Value, or AverageValue");
    }
    let average = target.get("averageValue");
    let utilization = target.get("averageUtilization");
    for amount in [target.get("value"), average] {
        if amount
            .quantity()
            .is_some_and(|it| it <= Quantity::default())
        {
            amount.invalid("must be positive");
        }
    }
    utilization.at_least(1, "must be greater than 0");
    match (average.is_set(), utilization.is_set()) {
        (false, false) if is_resource => {
            utilization.required("must set either a target raw value or a target utilization");
        }
        (true, true) if is_resource => {
            average.forbidden("may not set both a target raw value and a target utilization");
        }
        (false, _) if kind == "Pods" => {
            average.required("must specify a positive target averageValue")
        }
        (false, _) if !is_resource && !target.has("value") => {
            average.required("must set either a target value or averageValue");
        }
        _ => {}
    }
}

fn rules(rules: Cursor<'_, '_>) {
    let at_most = |at: Cursor<'_, '_>, most: i64| {
        if at.integer() > Some(most) {
            at.invalid(&format!("must be less than or equal to {most}"));
        }
    };
    let window = rules.get("stabilizationWindowSeconds");
    window.at_least(0, "must be greater than or equal to zero");
    at_most(window, 3600);
    rules
        .get("selectPolicy")
        .one_of(&["Disabled", "Max", "Min"]);
    for policy in rules.get("policies").items() {
        policy.get("type").one_of(&["Percent", "Pods"]);
        policy.get("value").at_least(1, "must be greater than zero");
        policy
            .get("periodSeconds")
            .at_least(1, "must be greater than zero");
        at_most(policy.get("periodSeconds"), 1800);
    }
}
