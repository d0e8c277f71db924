//! Converts `x-swarmr.alerts`.

use swarmr_spec::extension::AlertThresholds;
use swarmr_spec::{Nanos, parse};

use crate::fields::Fields;

pub(super) fn alerts(fields: &mut Fields<'_>) -> Option<AlertThresholds> {
    let mut own = fields.inner("alerts")?;
    let thresholds = AlertThresholds {
        latency: own.parsed("latency", |text| match text {
            "0" => Ok(Nanos::ZERO),
            _ => parse::compose_duration(text),
        }),
        ignore_paths: own.strings("ignore_paths"),
        cpu_percent: own.number("cpu_percent", "a number from 0 to 99"),
        memory_percent: own.number("memory_percent", "a number from 0 to 99"),
    };
    own.end();
    Some(thresholds)
}
