//! Keeps the manual's tables of Compose keys equal to the code.

use std::collections::BTreeMap;

use swarmr_spec::extension::Extension;
use test_support::manual::Page;

use super::{ignored, pod, service};

/// Fields of `Extension` that a Compose file sets through other keys, or not at all.
const API_ONLY: &[&str] = &[
    "container",
    "containers",
    "depends_on",
    "device_requests",
    "devices",
    "disruption_budget",
    "host_config",
    "kubernetes",
    "one_off",
    "ports",
    "task_volumes",
];

fn ignored_rows() -> Vec<String> {
    let row = |place: &str, keys: &[&str], reason: &str| {
        format!("| {place} | `{}` | {reason} |", keys.join("`, `"))
    };
    let harmless = "they change nothing in a cluster";
    let mut rows = vec![row("A service", &service::HARMLESS_KEYS, harmless)];
    for &(place, keys) in ignored::ALL {
        let mut by_reason = BTreeMap::<&str, Vec<&str>>::new();
        for &(key, reason) in keys {
            by_reason.entry(reason).or_default().push(key);
        }
        for (reason, keys) in by_reason {
            rows.push(row(place, &keys, reason));
        }
    }
    rows
}

fn snake_case(field: &str) -> String {
    let mut key = String::new();
    for letter in field.chars() {
        if letter.is_ascii_uppercase() && !key.is_empty() {
            key.push('_');
        }
        key.push(letter.to_ascii_lowercase());
    }
    key
}

#[test]
fn compose_keys_are_current() {
    let schema = schemars::schema_for!(Extension);
    let fields = schema.as_value()["properties"].as_object().unwrap();
    let mut keys: Vec<String> = fields.keys().map(|field| snake_case(field)).collect();
    keys.extend(pod::KEYS.map(String::from));
    keys.retain(|key| !API_ONLY.contains(&key.as_str()));
    let header = "| In | Keys | Reason or remedy |\n|---|---|---|\n";
    Page::open("stacks.md")
        .assert_lists("| Key under `x-swarmr` |", keys.iter().map(String::as_str))
        .rows(header, &ignored_rows())
        .assert_current();
}
