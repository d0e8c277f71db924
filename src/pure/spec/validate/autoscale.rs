//! Validates autoscaling settings.

use super::extension::check_unknown_fields;
use super::{Findings, MAX_REPLICAS, quoted};
use crate::extension::{Autoscale, Bounds, Measure, ScheduledBounds};
use crate::network::is_nodes_own;
use crate::schedule::{Clock, ClockError};
use crate::service::{Protocol, PublishMode};
use crate::{Mode, ServiceSpec};

const FIELD: &str = "Swarmr.Autoscale";
/// Maximum CPU or memory target, in percent. It is above 100 because a task's usage may exceed its
/// reservation.
const MAX_PERCENT: u64 = 1_000;

pub(super) fn check_autoscale(spec: &ServiceSpec, autoscale: &Autoscale, findings: &mut Findings) {
    check_unknown_fields(FIELD, &autoscale.other, findings);
    if !matches!(spec.mode, Mode::Replicated(_)) {
        findings.add(
            FIELD,
            "a service that is not replicated".to_owned(),
            "only replicated services can autoscale: a global service has one task per node, and a job has a \
             fixed number of completions",
            "remove the setting",
        );
        return;
    }
    check_bounds(autoscale, findings);
    check_targets(spec, autoscale, findings);
    if let Some(duration) = autoscale.scale_down_after {
        findings.non_negative_duration(format!("{FIELD}.ScaleDownAfter"), duration);
    }
    if autoscale.pauses() {
        check_pausing(autoscale, findings);
    }
    if autoscale.sleeps() && !can_be_woken(spec) {
        findings.add(
            format!("{FIELD}.Min"),
            "0 for a service that cannot be woken".to_owned(),
            "a service at zero replicas is woken by a routed request, or a TCP connection to its virtual IP or routing mesh port",
            "use endpoint mode vip with an overlay network or a published TCP port, add a route, or set min=1",
        );
    }
}

fn check_pausing(autoscale: &Autoscale, findings: &mut Findings) {
    if !autoscale.sleeps() {
        findings.add(
            format!("{FIELD}.Idle"),
            "pause without a minimum of 0".to_owned(),
            "a task is paused only while the minimum is 0",
            "set min=0 or idle=stop",
        );
    }
    if !autoscale.metrics.is_empty() {
        findings.add(
            format!("{FIELD}.Idle"),
            "pause with a metric target".to_owned(),
            "a task without connections is paused even if its metric shows work",
            "set metric=off or idle=stop",
        );
    }
}

fn check_bounds(autoscale: &Autoscale, findings: &mut Findings) {
    let base_bounds = Bounds {
        min: autoscale.min.unwrap_or(1),
        max: autoscale.max,
    };
    check_pair(FIELD, base_bounds, findings);
    for (index, schedule) in autoscale.schedules.iter().enumerate() {
        let at = format!("{FIELD}.Schedules[{index}]");
        if schedule.min.or(schedule.max).is_none() {
            findings.add(
                &*at,
                "a schedule without bounds".to_owned(),
                "a schedule must change the replica bounds",
                "set min, max or both",
            );
        }
        let bounds = Bounds {
            min: schedule.min.unwrap_or(base_bounds.min),
            max: schedule.max.unwrap_or(base_bounds.max),
        };
        if bounds != base_bounds {
            check_pair(&at, bounds, findings);
        }
        check_scheduled_bounds(&at, schedule, findings);
    }
}

fn check_pair(at: &str, bounds: Bounds, findings: &mut Findings) {
    if bounds.max == 0 || bounds.max > MAX_REPLICAS {
        findings.add(
            format!("{at}.Max"),
            bounds.max.to_string(),
            &format!("expected 1 to {MAX_REPLICAS} replicas"),
            "set the maximum, such as max=10",
        );
    } else if bounds.min > bounds.max {
        findings.add(
            format!("{at}.Min"),
            bounds.min.to_string(),
            &format!("must not exceed the maximum of {}", bounds.max),
            "lower min, or raise max",
        );
    }
}

fn check_scheduled_bounds(at: &str, schedule: &ScheduledBounds, findings: &mut Findings) {
    let Err(error) = Clock::new(&schedule.cron, &schedule.time_zone) else {
        return;
    };
    let (name, got) = match error {
        ClockError::Cron(_) => ("Cron", &schedule.cron),
        ClockError::Zone(_) => ("TimeZone", &schedule.time_zone),
    };
    let fix = "use a schedule such as \"0 8 * * mon-fri min=10 zone=Europe/Rome\"";
    findings.add(format!("{at}.{name}"), quoted(got), &error.to_string(), fix);
}

fn check_targets(spec: &ServiceSpec, autoscale: &Autoscale, findings: &mut Findings) {
    let targets = autoscale.targets();
    if targets.is_empty() && autoscale.schedules.is_empty() && !autoscale.sleeps() {
        findings.add(
            FIELD,
            "no target or schedule".to_owned(),
            "autoscaling needs one to compute the replica count",
            "set a target such as cpu=60% or requests=100/s, or a schedule",
        );
    }
    for (measure, target) in targets {
        let (name, flags) = match measure {
            Measure::Cpu => ("CpuPercent", "--limit-cpu or --reserve-cpu"),
            Measure::Memory => ("MemoryPercent", "--limit-memory or --reserve-memory"),
            Measure::Requests => ("RequestsPerS", ""),
            Measure::Metric(_) => ("Metrics", ""),
        };
        let at = format!("{FIELD}.{name}");
        if flags.is_empty() {
            if !(target.is_finite() && target > 0.0) {
                let allowed = "the target must be greater than 0";
                findings.add(at, target.to_string(), allowed, "use a value such as 100");
            }
        } else if findings.is_workload && target >= 1.0 {
            // As in Kubernetes, a target has no effect while the pods request nothing.
        } else if !(1.0..=MAX_PERCENT as f64).contains(&target) {
            let allowed = format!("expected 1 to {MAX_PERCENT} percent");
            findings.add(at, target.to_string(), &allowed, "use a value such as 60%");
        } else if spec.share_of(measure).is_none() {
            findings.add(
                at,
                format!("{target}% without a limit or reservation"),
                "the target is a percentage of the limit, or else of the reservation",
                &format!("set {flags}"),
            );
        }
    }
    for metric in autoscale.metrics.iter().filter(|it| it.name.is_empty()) {
        let got = format!("a target of {} without a name", metric.target);
        findings.add(
            format!("{FIELD}.Metrics"),
            got,
            "a metric name is required",
            "use a value such as metric=queue:30",
        );
    }
    let endpoint = autoscale.metrics_from.as_ref();
    if !autoscale.metrics.is_empty() && endpoint.is_none() {
        findings.add(
            format!("{FIELD}.MetricsFrom"),
            "metric targets without an endpoint".to_owned(),
            "custom metrics are scraped from each task's Prometheus endpoint",
            "set the endpoint, such as metrics=:9090/metrics",
        );
    }
    if let Some(endpoint) = endpoint
        && (endpoint.port == 0 || !endpoint.path().starts_with('/'))
    {
        findings.add(
            format!("{FIELD}.MetricsFrom"),
            quoted(&format!(":{}{}", endpoint.port, endpoint.path())),
            "expected a container port and a path that starts with /",
            "use a value such as metrics=:9090/metrics",
        );
    }
}

/// Whether a client could open a connection that wakes the service.
fn can_be_woken(spec: &ServiceSpec) -> bool {
    let is_in_mesh = spec
        .ports()
        .iter()
        .any(|port| port.publish_mode == PublishMode::Ingress && port.protocol == Protocol::Tcp);
    let has_network = spec.networks().iter().any(|it| !is_nodes_own(&it.target));
    spec.has_routes() || (spec.wants_vip() && (is_in_mesh || has_network))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::validate::validate;

    fn problems(autoscale: &Value, more: Value) -> Vec<String> {
        let mut spec = json!({
            "Name": "web",
            "TaskTemplate": {
                "ContainerSpec": {"Image": "web:1"},
                "Resources": {"Reservations": {"NanoCPUs": 500_000_000}}
            },
            "Swarmr": {"Autoscale": autoscale},
        });
        let more = more.as_object().cloned().unwrap_or_default();
        spec.as_object_mut().unwrap().extend(more);
        let spec: ServiceSpec = serde_json::from_value(spec).unwrap();
        let problems = validate(&spec).into_iter();
        problems.map(|problem| problem.to_string()).collect()
    }

    #[test]
    fn each_setting_is_checked() {
        let whole = json!({"Min": 2, "Max": 20, "CpuPercent": 60, "RequestsPerS": 100.0,
            "Metrics": [{"Name": "queue", "Target": 30}], "MetricsFrom": {"Port": 9090},
            "Schedules": [{"Cron": "0 8 * * 1-5", "Min": 10}]});
        assert_eq!(problems(&whole, json!({})), [""; 0]);
        for (autoscale, part) in [
            (
                json!({"CpuPercent": 60}),
                "Max: got 0: expected 1 to 100000",
            ),
            (json!({"Max": 5}), "got no target or schedule"),
            (json!({"Min": 6, "Max": 5, "CpuPercent": 60}), "Min: got 6"),
            (
                json!({"Max": 5, "CpuPercent": 0}),
                "CpuPercent: got 0: expected 1 to 1000",
            ),
            (
                json!({"Max": 5, "CpuPercent": 60, "Idle": "pause"}),
                "set min=0 or idle=stop",
            ),
            (json!({"Max": 5, "MemoryPercent": 60}), "--limit-memory"),
            (json!({"Max": 5, "RequestsPerS": 0}), "RequestsPerS: got 0"),
            (
                json!({"Max": 5, "Metrics": [{"Name": "queue", "Target": 3}]}),
                "metrics=:9090/metrics",
            ),
            (
                json!({"Max": 5, "CpuPercent": 60, "MetricsFrom": {"Port": 0}}),
                "MetricsFrom: got \":0/metrics\"",
            ),
            (
                json!({"Max": 5, "CpuPercent": 60, "ScaleDownAfter": -1}),
                "ScaleDownAfter: got -1 ns",
            ),
            (
                json!({"Max": 5, "Schedules": [{"Cron": "0 8 * * 1-5"}]}),
                "set min, max or both",
            ),
            (
                json!({"Max": 5, "Schedules": [{"Cron": "@daily", "Min": 9}]}),
                "Schedules[0].Min: got 9",
            ),
            (
                json!({"Max": 5, "Schedules": [{"Cron": "8", "Min": 2}]}),
                "Schedules[0].Cron",
            ),
            (
                json!({"Max": 5, "Schedules": [{"Cron": "@daily", "TimeZone": "Rome", "Min": 2}]}),
                "Schedules[0].TimeZone",
            ),
            (
                json!({"Max": 5, "CpuPercent": 60, "Often": 1}),
                "Swarmr.Autoscale.Often",
            ),
        ] {
            let messages = problems(&autoscale, json!({}));
            let is_valid = messages.len() == 1 && messages[0].contains(part);
            assert!(is_valid, "{autoscale}: {messages:?}");
        }
    }

    #[test]
    fn only_wakeable_services_may_scale_to_zero() {
        let scale_to_zero = json!({"Min": 0, "Max": 5});
        let port = |protocol: &str, mode: &str| {
            json!({"EndpointSpec": {"Mode": mode, "Ports": [
                {"Protocol": protocol, "TargetPort": 80, "PublishedPort": 80, "PublishMode": "ingress"}
            ]}})
        };
        assert_eq!(problems(&scale_to_zero, port("tcp", "vip")), [""; 0]);
        for unwakeable in [json!({}), port("udp", "vip")] {
            let messages = problems(&scale_to_zero, unwakeable);
            assert!(
                messages.len() == 1 && messages[0].contains("set min=1"),
                "{messages:?}"
            );
        }
    }

    #[test]
    fn only_replicated_services_scale() {
        let messages = problems(
            &json!({"Max": 5, "CpuPercent": 60}),
            json!({"Mode": {"Global": {}}}),
        );
        assert!(
            messages.len() == 1 && messages[0].contains("not replicated"),
            "{messages:?}"
        );
    }
}
