//! The columns of workloads, autoscalers and disruption budgets.

use serde_json::Value;
use swarmr_kube_model::k8s::{self, checked};
use swarmr_spec::Timestamp;

use super::column::{Column, NONE, duration, is_condition_true, join, labels, or, scalar, since};
use crate::json::{number, selector_text};

pub(super) fn deployment(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        ready(),
        Column::count("Up-to-date", |it| {
            k8s::Deployment::new(it).status().updated_replicas()
        })
        .of_type("string"),
        Column::count("Available", |it| {
            k8s::Deployment::new(it).status().available_replicas()
        })
        .of_type("string"),
        Column::age(now),
        containers(workload_spec),
        images(workload_spec),
        selector_column(workload_spec),
    ]
}

pub(super) fn replica_set(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::count("Desired", |it| k8s::ReplicaSet::new(it).spec().replicas()),
        Column::count("Current", |it| k8s::ReplicaSet::new(it).status().replicas()),
        Column::count("Ready", |it| {
            k8s::ReplicaSet::new(it).status().ready_replicas()
        }),
        Column::age(now),
        containers(workload_spec),
        images(workload_spec),
        selector_column(workload_spec),
    ]
}

pub(super) fn replication_controller(now: Timestamp) -> Vec<Column> {
    let mut columns = replica_set(now);
    // Its selector is a plain map of labels.
    columns.pop();
    let selector = |it: &_| labels(k8s::ReplicationController::new(it).spec().selector());
    columns.push(Column::new("Selector", selector).wide());
    columns
}

pub(super) fn stateful_set(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        ready(),
        Column::age(now),
        containers(workload_spec),
        images(workload_spec),
    ]
}

pub(super) fn daemon_set(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::count("Desired", |it| {
            k8s::DaemonSet::new(it).status().desired_number_scheduled()
        }),
        Column::count("Current", |it| {
            k8s::DaemonSet::new(it).status().current_number_scheduled()
        }),
        Column::count("Ready", |it| {
            k8s::DaemonSet::new(it).status().number_ready()
        }),
        Column::count("Up-to-date", |it| {
            k8s::DaemonSet::new(it).status().updated_number_scheduled()
        }),
        Column::count("Available", |it| {
            k8s::DaemonSet::new(it).status().number_available()
        }),
        Column::new("Node Selector", |it| {
            labels(workload_spec(it).template().spec().node_selector())
        }),
        Column::age(now),
        containers(workload_spec),
        images(workload_spec),
        selector_column(workload_spec),
    ]
}

pub(super) fn controller_revision(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::new("Controller", |it| {
            let owner = k8s::metadata(it)
                .owner_references()
                .next()
                .unwrap_or_default();
            let kind = owner.kind().to_lowercase();
            format!("{kind}.apps/{}", owner.name())
        }),
        Column::count("Revision", |it| k8s::ControllerRevision::new(it).revision())
            .of_type("string"),
        Column::age(now),
    ]
}

pub(super) fn job(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::new("Status", |job| {
            let first = |kinds: &[&'static str]| {
                kinds.iter().copied().find(|it| is_condition_true(job, it))
            };
            first(&["Complete", "Failed"])
                .or_else(|| k8s::metadata(job).is_deleting().then_some("Terminating"))
                .or_else(|| first(&["Suspended", "FailureTarget", "SuccessCriteriaMet"]))
                .unwrap_or("Running")
        }),
        Column::new("Completions", |job| {
            let spec = k8s::Job::new(job).spec();
            let succeeded = number(k8s::Job::new(job).status().succeeded());
            match (
                checked::<u64>(spec.completions()),
                number(spec.parallelism()),
            ) {
                (Some(completions), _) => format!("{succeeded}/{completions}"),
                (None, parallelism @ 2..) => format!("{succeeded}/1 of {parallelism}"),
                (None, _) => format!("{succeeded}/1"),
            }
        }),
        Column::new("Duration", move |job| {
            let status = k8s::Job::new(job).status();
            let end = status.completion_time().unwrap_or(now);
            scalar(status.start_time().map(|start| duration(end - start)))
        }),
        Column::age(now),
        containers(workload_spec),
        images(workload_spec),
        selector_column(workload_spec),
    ]
}

pub(super) fn cron_job(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::text("Schedule", |it| k8s::CronJob::new(it).spec().schedule()),
        Column::text("Timezone", |it| {
            k8s::CronJob::new(it).spec().time_zone().unwrap_or_default()
        })
        .or(NONE),
        Column::new("Suspend", |it| {
            match k8s::CronJob::new(it).spec().suspend() {
                Some(true) => "True",
                Some(false) => "False",
                None => "<unset>",
            }
        })
        .of_type("boolean"),
        Column::new("Active", |it| k8s::CronJob::new(it).status().active().len())
            .of_type("integer"),
        Column::new("Last Schedule", move |it| {
            match k8s::CronJob::new(it).status().last_schedule_time() {
                None => NONE.to_owned(),
                last => since(last, now),
            }
        }),
        Column::age(now),
        containers(job_spec),
        images(job_spec),
        selector_column(job_spec),
    ]
}

pub(super) fn autoscaler(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::new("Reference", |it| {
            let target = k8s::HorizontalPodAutoscaler::new(it)
                .spec()
                .scale_target_ref();
            format!("{}/{}", target.kind(), target.name())
        }),
        Column::new("Targets", |it| {
            let autoscaler = k8s::HorizontalPodAutoscaler::new(it);
            let metrics = autoscaler.spec().metrics();
            let mut current = autoscaler.status().current_metrics();
            let shown = metrics.clone().take(2);
            let shown = join(
                shown.map(|it| target(it, current.next().unwrap_or_default())),
                ", ",
            );
            match metrics.len() {
                0..=2 => or(shown, NONE),
                count => format!("{shown} + {} more...", count - 2),
            }
        }),
        Column::new("MinPods", |it| {
            scalar(k8s::HorizontalPodAutoscaler::new(it).spec().min_replicas())
        })
        .or("<unset>"),
        Column::count("MaxPods", |it| {
            k8s::HorizontalPodAutoscaler::new(it).spec().max_replicas()
        })
        .of_type("string"),
        Column::count("Replicas", |it| {
            k8s::HorizontalPodAutoscaler::new(it)
                .status()
                .current_replicas()
        })
        .of_type("string"),
        Column::age(now),
    ]
}

/// Formats the current and the target value of one metric.
fn target(metric: k8s::MetricSpec<'_>, status: k8s::MetricStatus<'_>) -> String {
    let (target, current) = match metric.type_() {
        "Resource" => (metric.resource().target(), status.resource().current()),
        "ContainerResource" => (
            metric.container_resource().target(),
            status.container_resource().current(),
        ),
        "Pods" => (metric.pods().target(), status.pods().current()),
        "Object" => (metric.object().target(), status.object().current()),
        _ => (metric.external().target(), status.external().current()),
    };
    let percent = |utilization: Option<i64>| scalar(utilization.map(|it| format!("{it}%")));
    let [current, desired] = match target.type_() {
        "Utilization" => [current.average_utilization(), target.average_utilization()].map(percent),
        "AverageValue" => {
            [current.average_value(), target.average_value()].map(|it| it.as_str().to_owned())
        }
        _ => [current.value(), target.value()].map(|it| it.as_str().to_owned()),
    };
    let values = format!("{}/{desired}", or(current, "<unknown>"));
    match metric.type_() {
        "Resource" => format!("{}: {values}", metric.resource().name()),
        "ContainerResource" => format!("{}: {values}", metric.container_resource().name()),
        "Pods" => values,
        _ if target.type_() == "AverageValue" => values + " (avg)",
        _ => values,
    }
}

pub(super) fn budget(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::new("Min Available", |it| {
            scalar(k8s::PodDisruptionBudget::new(it).spec().min_available())
        })
        .or("N/A"),
        Column::new("Max Unavailable", |it| {
            scalar(k8s::PodDisruptionBudget::new(it).spec().max_unavailable())
        })
        .or("N/A"),
        Column::count("Allowed Disruptions", |it| {
            k8s::PodDisruptionBudget::new(it)
                .status()
                .disruptions_allowed()
        }),
        Column::age(now),
    ]
}

pub(super) fn scale(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::count("Desired", |it| k8s::Scale::new(it).spec().replicas()),
        Column::count("Available", |it| k8s::Scale::new(it).status().replicas()),
        Column::age(now),
    ]
}

fn ready() -> Column {
    Column::new("Ready", |it| {
        let ready = number(k8s::Workload::new(it).status().ready_replicas());
        format!(
            "{ready}/{}",
            number(k8s::Workload::new(it).spec().replicas())
        )
    })
}

/// Finds the spec that has an object's pod template and selector.
type FindSpec = fn(&Value) -> k8s::WorkloadSpec<'_>;

fn workload_spec(workload: &Value) -> k8s::WorkloadSpec<'_> {
    k8s::Workload::new(workload).spec()
}

fn job_spec(cron_job: &Value) -> k8s::WorkloadSpec<'_> {
    workload_spec(k8s::CronJob::new(cron_job).spec().job_template().json())
}

fn containers(spec: FindSpec) -> Column {
    Column::new("Containers", move |it| {
        join(
            spec(it).template().spec().containers().map(|it| it.name()),
            ",",
        )
    })
    .wide()
}

fn images(spec: FindSpec) -> Column {
    Column::new("Images", move |it| {
        join(
            spec(it).template().spec().containers().map(|it| it.image()),
            ",",
        )
    })
    .wide()
}

fn selector_column(spec: FindSpec) -> Column {
    Column::new("Selector", move |it| selector_text(spec(it).selector()))
        .or(NONE)
        .wide()
}
