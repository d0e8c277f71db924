//! Invalid autoscaling settings.

use serde_json::{Value, json};

use super::super::refusal::{BadInput, BadRequest, bad_input, command};
use super::bad_service;

fn autoscale(settings: Value, phrases: &'static [&'static str]) -> BadRequest<'static> {
    bad_service("/Swarmr", json!({ "Autoscale": settings }), 400, phrases)
}

pub(super) fn bad_inputs() -> Vec<BadInput<'static>> {
    let no_limit_phrases = &[
        "CpuPercent",
        "60% without a limit or reservation",
        "--limit-cpu",
    ];
    let inverted_bounds_phrases = &["Autoscale.Min", "got 6", "the maximum of 5"];
    let no_target_phrases = &["no target or schedule", "cpu=60%"];
    let cannot_wake_phrases = &["Autoscale.Min", "cannot be woken", "min=1"];
    vec![
        bad_input(
            "a percentage target without a limit",
            command(
                "service create --autoscale max=5,cpu=60% web:1",
                1,
                no_limit_phrases,
            ),
            autoscale(json!({"Max": 5, "CpuPercent": 60}), no_limit_phrases),
        ),
        bad_input(
            "a minimum above the maximum",
            command(
                "service create --autoscale min=6,max=5,requests=9/s web:1",
                1,
                inverted_bounds_phrases,
            ),
            autoscale(
                json!({"Min": 6, "Max": 5, "RequestsPerS": 9}),
                inverted_bounds_phrases,
            ),
        ),
        bad_input(
            "bounds and nothing else",
            command(
                "service create --autoscale max=5 web:1",
                1,
                no_target_phrases,
            ),
            autoscale(json!({"Max": 5}), no_target_phrases),
        ),
        bad_input(
            "a service that scales to zero but cannot be woken",
            command(
                "service create --autoscale min=0,max=5 web:1",
                1,
                cannot_wake_phrases,
            ),
            autoscale(json!({"Min": 0, "Max": 5}), cannot_wake_phrases),
        ),
        bad_input(
            "an unknown setting",
            command(
                "service create --autoscale most=5 web:1",
                2,
                &["most=5", "the keys min, max"],
            ),
            autoscale(
                json!({"Max": 5, "RequestsPerS": 9, "Most": 5}),
                &["Autoscale.Most"],
            ),
        ),
        bad_input(
            "an invalid time",
            command(
                "service create --autoscale-schedule @often web:1",
                2,
                &["@often", "min=10"],
            ),
            autoscale(
                json!({"Max": 5, "Schedules": [{"Cron": "@often", "Min": 2}]}),
                &["Schedules[0].Cron"],
            ),
        ),
    ]
}
