//! Invalid and out-of-range numbers, sizes and durations.

use serde_json::{Value, json};

use super::super::refusal::{BadInput, BadRequest, bad_input, command};
use super::bad_service;

fn replicas(number: Value, phrases: &'static [&'static str]) -> BadRequest<'static> {
    bad_service(
        "/Mode/Replicated",
        json!({"Replicas": number}),
        400,
        phrases,
    )
}

fn limit(name: &str, amount: Value, phrases: &'static [&'static str]) -> BadRequest<'static> {
    let pointer = format!("/TaskTemplate/Resources/Limits/{name}");
    bad_service(&pointer, amount, 400, phrases)
}

pub(super) fn bad_inputs() -> Vec<BadInput<'static>> {
    vec![
        bad_input(
            "a billion replicas",
            command(
                "service create --replicas 1000000000 web:1",
                1,
                &["Replicas", "at most 100000"],
            ),
            replicas(json!(1_000_000_000), &["Replicas", "at most 100000"]),
        ),
        bad_input(
            "half a replica",
            command(
                "service create --replicas 3.5 web:1",
                2,
                &["--replicas", "3.5", "whole number"],
            ),
            replicas(json!(3.5), &["Replicas", "3.5", "whole number"]),
        ),
        bad_input(
            "a number in words",
            command(
                "service create --replicas three web:1",
                2,
                &["--replicas", "three", "whole number"],
            ),
            replicas(json!("three"), &["Replicas", "three", "whole number"]),
        ),
        bad_input(
            "an empty number",
            command("service create --replicas= web:1", 2, &["--replicas"]),
            replicas(json!(""), &["Replicas", "whole number"]),
        ),
        bad_input(
            "more replicas than 64 bits hold",
            command(
                "service create --replicas 18446744073709551616 web:1",
                2,
                &["18446744073709551616", "whole number"],
            ),
            replicas(
                json!(18_446_744_073_709_551_616.0),
                &["Replicas", "whole number"],
            ),
        ),
        bad_input(
            "a memory size that overflows",
            command(
                "service create --limit-memory 8192p web:1",
                2,
                &["8192p", "8191p"],
            ),
            limit(
                "MemoryBytes",
                json!(1_u64 << 63),
                &["MemoryBytes", "whole number"],
            ),
        ),
        bad_input(
            "a duration without a unit",
            command(
                "service create --update-delay 5 web:1",
                2,
                &["--update-delay", "unit", "10s"],
            ),
            bad_service(
                "/UpdateConfig/Delay",
                json!("5"),
                400,
                &["UpdateConfig.Delay", "whole number"],
            ),
        ),
        bad_input(
            "a duration in years",
            command(
                "service create --update-delay 1y web:1",
                2,
                &["1y", "ns, us, ms, s, m or h"],
            ),
            None,
        ),
        bad_input(
            "a duration that overflows",
            command(
                "service create --update-delay 9999999999h web:1",
                2,
                &["9999999999h", "at most 2562047h"],
            ),
            None,
        ),
    ]
}
