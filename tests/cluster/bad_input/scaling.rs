//! Invalid autoscaling settings.

use serde_json::{Value, json};

use super::super::refusal::{BadRequest, Mistake, command, mistake};
use super::bad_service;

fn autoscale(settings: Value, phrases: &'static [&'static str]) -> BadRequest<'static> {
    bad_service("/Swarmr", json!({ "Autoscale": settings }), 400, phrases)
}

pub(super) fn mistakes() -> Vec<Mistake<'static>> {
    let of_nothing = &[
        "CpuPercent",
        "60% without a limit or reservation",
        "--limit-cpu",
    ];
    let turned = &["Autoscale.Min", "got 6", "the maximum of 5"];
    let aimless = &["no target or schedule", "cpu=60%"];
    let deaf = &["Autoscale.Min", "cannot be woken", "min=1"];
    vec![
        mistake(
            "a percentage target without a limit",
            command(
                "service create --autoscale max=5,cpu=60% web:1",
                1,
                of_nothing,
            ),
            autoscale(json!({"Max": 5, "CpuPercent": 60}), of_nothing),
        ),
        mistake(
            "a minimum above the maximum",
            command(
                "service create --autoscale min=6,max=5,requests=9/s web:1",
                1,
                turned,
            ),
            autoscale(json!({"Min": 6, "Max": 5, "RequestsPerS": 9}), turned),
        ),
        mistake(
            "bounds and nothing else",
            command("service create --autoscale max=5 web:1", 1, aimless),
            autoscale(json!({"Max": 5}), aimless),
        ),
        mistake(
            "a service that scales to zero but cannot be woken",
            command("service create --autoscale min=0,max=5 web:1", 1, deaf),
            autoscale(json!({"Min": 0, "Max": 5}), deaf),
        ),
        mistake(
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
        mistake(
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
