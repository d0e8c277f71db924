//! What can be wrong with how a service scales by itself.

use super::extension::check_known;
use super::{Findings, MAX_REPLICAS, quoted};
use crate::extension::{Autoscale, Bounds, Measure, ScheduledBounds};
use crate::network::is_nodes_own;
use crate::schedule::{Clock, ClockError};
use crate::service::{Protocol, PublishMode};
use crate::{Mode, ServiceSpec};

const FIELD: &str = "Swarmr.Autoscale";
/// Of a reservation more than all may be used.
const MOST_PERCENT: u64 = 1_000;

pub(super) fn check_autoscale(spec: &ServiceSpec, autoscale: &Autoscale, found: &mut Findings) {
    check_known(FIELD, &autoscale.other, found);
    if !matches!(spec.mode, Mode::Replicated(_)) {
        found.add(
            FIELD,
            "a service that is not replicated".to_owned(),
            "only replicated services scale by themselves: a global one has a task on each node, a job as many as it is to complete",
            "remove the setting",
        );
        return;
    }
    check_bounds(autoscale, found);
    check_targets(spec, autoscale, found);
    if let Some(length) = autoscale.scale_down_after {
        found.length(format!("{FIELD}.ScaleDownAfter"), length);
    }
    if autoscale.sleeps() && !can_be_woken(spec) {
        found.add(
            format!("{FIELD}.Min"),
            "0 for a service that nobody could wake".to_owned(),
            "without a task it is woken by a TCP connection to its own address or to its port in the mesh",
            "attach it to an overlay network or publish a TCP port, both with the endpoint mode vip, or give min=1",
        );
    }
}

fn check_bounds(autoscale: &Autoscale, found: &mut Findings) {
    let usual = Bounds {
        min: autoscale.min.unwrap_or(1),
        max: autoscale.max,
    };
    check_pair(FIELD, usual, found);
    for (place, schedule) in autoscale.schedules.iter().enumerate() {
        let at = format!("{FIELD}.Schedules[{place}]");
        if schedule.min.or(schedule.max).is_none() {
            found.add(
                &*at,
                "a time that changes nothing".to_owned(),
                "from a time on there are other bounds",
                "give min, max or both",
            );
        }
        let bounds = Bounds {
            min: schedule.min.unwrap_or(usual.min),
            max: schedule.max.unwrap_or(usual.max),
        };
        if bounds != usual {
            check_pair(&at, bounds, found);
        }
        check_clock(&at, schedule, found);
    }
}

fn check_pair(at: &str, bounds: Bounds, found: &mut Findings) {
    if bounds.max == 0 || bounds.max > MAX_REPLICAS {
        found.add(
            format!("{at}.Max"),
            bounds.max.to_string(),
            &format!("1 to {MAX_REPLICAS} tasks at most"),
            "say how many there may be, such as max=10",
        );
    } else if bounds.min > bounds.max {
        found.add(
            format!("{at}.Min"),
            bounds.min.to_string(),
            &format!(
                "no more than the most that there may be, which is {}",
                bounds.max
            ),
            "lower min, or raise max",
        );
    }
}

fn check_clock(at: &str, schedule: &ScheduledBounds, found: &mut Findings) {
    let Err(error) = Clock::new(&schedule.cron, &schedule.time_zone) else {
        return;
    };
    let (name, got) = match error {
        ClockError::Cron(_) => ("Cron", &schedule.cron),
        ClockError::Zone(_) => ("TimeZone", &schedule.time_zone),
    };
    let fix = "write it as \"0 8 * * mon-fri min=10 zone=Europe/Rome\"";
    found.add(format!("{at}.{name}"), quoted(got), &error.to_string(), fix);
}

fn check_targets(spec: &ServiceSpec, autoscale: &Autoscale, found: &mut Findings) {
    let targets = autoscale.targets();
    if targets.is_empty() && autoscale.schedules.is_empty() && !autoscale.sleeps() {
        found.add(
            FIELD,
            "nothing to go by".to_owned(),
            "something has to say how many tasks are needed",
            "give a target such as cpu=60% or requests=100/s, or a schedule",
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
                let allowed = "a target is a number above 0";
                found.add(at, target.to_string(), allowed, "give such as 100");
            }
        } else if !(1.0..=MOST_PERCENT as f64).contains(&target) {
            let allowed = format!("1 to {MOST_PERCENT} percent");
            found.add(at, target.to_string(), &allowed, "give such as 60%");
        } else if spec.share_of(measure).is_none() {
            found.add(
                at,
                format!("{target} % of nothing"),
                "a share of the limit, or else of the reservation, and there is neither",
                &format!("say what a task may use, with {flags}"),
            );
        }
    }
    for metric in autoscale.metrics.iter().filter(|it| it.name.is_empty()) {
        let got = format!("a target of {} without a name", metric.target);
        found.add(
            format!("{FIELD}.Metrics"),
            got,
            "a figure has a name",
            "give such as metric=queue:30",
        );
    }
    let endpoint = autoscale.metrics_from.as_ref();
    if !autoscale.metrics.is_empty() && endpoint.is_none() {
        found.add(
            format!("{FIELD}.MetricsFrom"),
            "metrics that come from nowhere".to_owned(),
            "tasks tell their figures in Prometheus' format",
            "say where, such as metrics=:9090/metrics",
        );
    }
    if let Some(endpoint) = endpoint
        && (endpoint.port == 0 || !endpoint.path().starts_with('/'))
    {
        found.add(
            format!("{FIELD}.MetricsFrom"),
            quoted(&format!(":{}{}", endpoint.port, endpoint.path())),
            "a port of the container and a path that begins with /",
            "give such as metrics=:9090/metrics",
        );
    }
}

/// Whether anybody could make a connection that wakes it.
fn can_be_woken(spec: &ServiceSpec) -> bool {
    let is_in_mesh = spec
        .ports()
        .iter()
        .any(|port| port.publish_mode == PublishMode::Ingress && port.protocol == Protocol::Tcp);
    let has_network = spec.networks().iter().any(|it| !is_nodes_own(&it.target));
    spec.wants_vip() && (is_in_mesh || has_network)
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
            (json!({"CpuPercent": 60}), "Max: got 0: 1 to 100000"),
            (json!({"Max": 5}), "got nothing to go by"),
            (json!({"Min": 6, "Max": 5, "CpuPercent": 60}), "Min: got 6"),
            (
                json!({"Max": 5, "CpuPercent": 0}),
                "CpuPercent: got 0: 1 to 1000",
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
                "give min, max or both",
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
            let said = problems(&autoscale, json!({}));
            let fits = said.len() == 1 && said[0].contains(part);
            assert!(fits, "{autoscale}: {said:?}");
        }
    }

    #[test]
    fn only_what_somebody_can_wake_may_sleep() {
        let sleepy = json!({"Min": 0, "Max": 5});
        let port = |protocol: &str, mode: &str| {
            json!({"EndpointSpec": {"Mode": mode, "Ports": [
                {"Protocol": protocol, "TargetPort": 80, "PublishedPort": 80, "PublishMode": "ingress"}
            ]}})
        };
        assert_eq!(problems(&sleepy, port("tcp", "vip")), [""; 0]);
        for deaf in [json!({}), port("udp", "vip")] {
            let said = problems(&sleepy, deaf);
            assert!(
                said.len() == 1 && said[0].contains("give min=1"),
                "{said:?}"
            );
        }
    }

    #[test]
    fn only_replicated_services_scale() {
        let said = problems(
            &json!({"Max": 5, "CpuPercent": 60}),
            json!({"Mode": {"Global": {}}}),
        );
        assert!(
            said.len() == 1 && said[0].contains("not replicated"),
            "{said:?}"
        );
    }
}
