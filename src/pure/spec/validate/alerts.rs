//! Validates a service's thresholds for alerts.

use super::{Findings, quoted};
use crate::extension::AlertThresholds;
use crate::{Nanos, ServiceSpec};

const FIELD: &str = "Swarmr.Alerts";
/// Nodes keep no longer paths.
const PATH_BYTES_MAX: usize = 100;

pub(super) fn check_alerts(spec: &ServiceSpec, findings: &mut Findings) {
    let Some(alerts) = spec.alert_thresholds() else {
        return;
    };
    let latencies = AlertThresholds::LATENCIES_MS.map(|it| Nanos::from_millis(it.into()));
    if let Some(latency) = alerts.latency
        && latency != Nanos::ZERO
        && !latencies.contains(&latency)
    {
        findings.add(
            format!("{FIELD}.Latency"),
            latency.to_string(),
            "expected 10ms, 25ms, 50ms, 100ms, 250ms, 500ms, 1s, 2.5s, 5s, 10s or 30s",
            "use the nearest of these, or 0 for no alert",
        );
    }
    for (name, percent) in [
        ("CpuPercent", alerts.cpu_percent),
        ("MemoryPercent", alerts.memory_percent),
    ] {
        if let Some(percent) = percent.filter(|it| *it > 99) {
            findings.add(
                format!("{FIELD}.{name}"),
                percent.to_string(),
                "expected at most 99, because a container stays below its limit",
                "use a lower share, or 0 for no alert",
            );
        }
    }
    let most = AlertThresholds::IGNORED_PATHS_MAX;
    if alerts.ignore_paths.len() > most {
        findings.add(
            format!("{FIELD}.IgnorePaths"),
            format!("{} paths", alerts.ignore_paths.len()),
            &format!("expected at most {most}"),
            "use their common prefixes",
        );
    }
    for (index, path) in alerts.ignore_paths.iter().enumerate().take(most) {
        if !path.starts_with('/') || path.len() > PATH_BYTES_MAX || path.contains('?') {
            findings.add(
                format!("{FIELD}.IgnorePaths[{index}]"),
                quoted(path),
                &format!("expected a path of at most {PATH_BYTES_MAX} bytes, without a query"),
                "write it as swarmr route stats shows it, without the method: /poll",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn thresholds_that_cannot_be_applied_are_refused() {
        for (alerts, field) in [
            (json!({"Latency": 2_500_000_000_i64, "CpuPercent": 0}), None),
            (json!({"Latency": 0, "IgnorePaths": ["/poll"]}), None),
            (json!({"Latency": 2_000_000_000}), Some("Latency")),
            (json!({"MemoryPercent": 100}), Some("MemoryPercent")),
            (json!({"IgnorePaths": ["poll"]}), Some("IgnorePaths[0]")),
            (json!({"IgnorePaths": vec!["/a"; 21]}), Some("IgnorePaths")),
        ] {
            let spec = serde_json::from_value(json!({"Swarmr": {"Alerts": alerts}})).unwrap();
            let mut findings = Findings::default();
            check_alerts(&spec, &mut findings);
            let found = findings.problems.first().map(|it| it.field.clone());
            assert_eq!(found, field.map(|it| format!("{FIELD}.{it}")));
        }
    }
}
