//! The columns of workloads, autoscalers and disruption budgets.

use serde_json::Value;
use swarmr_kube_model::time;
use swarmr_spec::Timestamp;

use super::column::{
    Column, NONE, duration, holds, is_terminating, join, labels, or, scalar, since,
};
use crate::json::{items, lookup, number, selector_text, text};

const TEMPLATE: &str = "spec.template.spec.containers";

pub(super) fn deployment(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        ready(),
        Column::count("Up-to-date", "status.updatedReplicas").of_type("string"),
        Column::count("Available", "status.availableReplicas").of_type("string"),
        Column::age(now),
        containers("Containers", TEMPLATE, "name"),
        containers("Images", TEMPLATE, "image"),
        selects("spec.selector"),
    ]
}

pub(super) fn replica_set(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::count("Desired", "spec.replicas"),
        Column::count("Current", "status.replicas"),
        Column::count("Ready", "status.readyReplicas"),
        Column::age(now),
        containers("Containers", TEMPLATE, "name"),
        containers("Images", TEMPLATE, "image"),
        selects("spec.selector"),
    ]
}

pub(super) fn stateful_set(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        ready(),
        Column::age(now),
        containers("Containers", TEMPLATE, "name"),
        containers("Images", TEMPLATE, "image"),
    ]
}

pub(super) fn daemon_set(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::count("Desired", "status.desiredNumberScheduled"),
        Column::count("Current", "status.currentNumberScheduled"),
        Column::count("Ready", "status.numberReady"),
        Column::count("Up-to-date", "status.updatedNumberScheduled"),
        Column::count("Available", "status.numberAvailable"),
        Column::new("Node Selector", |it| {
            labels(lookup(it, "spec.template.spec.nodeSelector"))
        }),
        Column::age(now),
        containers("Containers", TEMPLATE, "name"),
        containers("Images", TEMPLATE, "image"),
        selects("spec.selector"),
    ]
}

pub(super) fn controller_revision(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::new("Controller", |it| {
            let owner = &it["metadata"]["ownerReferences"][0];
            let kind = text(&owner["kind"]).to_lowercase();
            format!("{kind}.apps/{}", text(&owner["name"]))
        }),
        Column::count("Revision", "revision").of_type("string"),
        Column::age(now),
    ]
}

pub(super) fn job(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::new("Status", |job| {
            let first = |kinds: &[&'static str]| kinds.iter().copied().find(|it| holds(job, it));
            first(&["Complete", "Failed"])
                .or_else(|| is_terminating(job).then_some("Terminating"))
                .or_else(|| first(&["Suspended", "FailureTarget", "SuccessCriteriaMet"]))
                .unwrap_or("Running")
        }),
        Column::new("Completions", |job| {
            let spec = &job["spec"];
            let succeeded = number(&job["status"]["succeeded"]);
            match (spec["completions"].as_u64(), number(&spec["parallelism"])) {
                (Some(completions), _) => format!("{succeeded}/{completions}"),
                (None, parallelism @ 2..) => format!("{succeeded}/1 of {parallelism}"),
                (None, _) => format!("{succeeded}/1"),
            }
        }),
        Column::new("Duration", move |job| {
            let time = |key: &str| time::parse(text(&job["status"][key]));
            let end = time("completionTime").unwrap_or(now);
            time("startTime").map_or_else(String::new, |start| duration(end - start))
        }),
        Column::age(now),
        containers("Containers", TEMPLATE, "name"),
        containers("Images", TEMPLATE, "image"),
        selects("spec.selector"),
    ]
}

pub(super) fn cron_job(now: Timestamp) -> Vec<Column> {
    let template = "spec.jobTemplate.spec.template.spec.containers";
    vec![
        Column::name(),
        Column::field("Schedule", "spec.schedule"),
        Column::field_or("Timezone", "spec.timeZone", NONE),
        Column::new("Suspend", |it| match it["spec"]["suspend"].as_bool() {
            Some(true) => "True",
            Some(false) => "False",
            None => "<unset>",
        })
        .of_type("boolean"),
        Column::new("Active", |it| items(&it["status"]["active"]).len()).of_type("integer"),
        Column::new(
            "Last Schedule",
            move |it| match &it["status"]["lastScheduleTime"] {
                Value::Null => NONE.to_owned(),
                last => since(last, now),
            },
        ),
        Column::age(now),
        containers("Containers", template, "name"),
        containers("Images", template, "image"),
        selects("spec.jobTemplate.spec.selector"),
    ]
}

pub(super) fn autoscaler(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::new("Reference", |it| {
            let target = &it["spec"]["scaleTargetRef"];
            format!("{}/{}", text(&target["kind"]), text(&target["name"]))
        }),
        Column::new("Targets", |it| {
            let metrics = items(&it["spec"]["metrics"]);
            let current = &it["status"]["currentMetrics"];
            let shown = metrics.iter().enumerate().take(2);
            let shown = join(shown.map(|(at, it)| target(it, &current[at])), ", ");
            match metrics.len() {
                0..=2 => or(shown, NONE),
                count => format!("{shown} + {} more...", count - 2),
            }
        }),
        Column::field_or("MinPods", "spec.minReplicas", "<unset>"),
        Column::count("MaxPods", "spec.maxReplicas").of_type("string"),
        Column::count("Replicas", "status.currentReplicas").of_type("string"),
        Column::age(now),
    ]
}

/// Formats the current and the target value of one metric.
fn target(metric: &Value, status: &Value) -> String {
    let source = match text(&metric["type"]) {
        "Resource" => "resource",
        "ContainerResource" => "containerResource",
        "Pods" => "pods",
        "Object" => "object",
        _ => "external",
    };
    let target = &metric[source]["target"];
    let current = &status[source]["current"];
    let (key, unit) = match text(&target["type"]) {
        "Utilization" => ("averageUtilization", "%"),
        "AverageValue" => ("averageValue", ""),
        _ => ("value", ""),
    };
    let current = match &current[key] {
        Value::Null => "<unknown>".to_owned(),
        value => scalar(value) + unit,
    };
    let values = format!("{current}/{}{unit}", scalar(&target[key]));
    match source {
        "resource" | "containerResource" => format!("{}: {values}", text(&metric[source]["name"])),
        "object" | "external" if key == "averageValue" => values + " (avg)",
        _ => values,
    }
}

pub(super) fn budget(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::field_or("Min Available", "spec.minAvailable", "N/A"),
        Column::field_or("Max Unavailable", "spec.maxUnavailable", "N/A"),
        Column::count("Allowed Disruptions", "status.disruptionsAllowed"),
        Column::age(now),
    ]
}

pub(super) fn scale(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::count("Desired", "spec.replicas"),
        Column::count("Available", "status.replicas"),
        Column::age(now),
    ]
}

fn ready() -> Column {
    Column::new("Ready", |it| {
        let ready = number(&it["status"]["readyReplicas"]);
        format!("{ready}/{}", number(&it["spec"]["replicas"]))
    })
}

fn containers(name: &str, path: &'static str, key: &'static str) -> Column {
    Column::new(name, move |it| {
        join(items(lookup(it, path)).iter().map(|it| text(&it[key])), ",")
    })
    .wide()
}

fn selects(path: &'static str) -> Column {
    Column::new("Selector", move |it| {
        or(selector_text(lookup(it, path)), NONE)
    })
    .wide()
}
