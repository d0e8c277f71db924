//! Compares a response with an engine's, ignoring values that vary between runs.

use serde_json::Value;

/// Keys whose values differ from run to run; their types do not.
const OF_THE_RUN: [&str; 22] = [
    "ID",
    "Id",
    "Index",
    "CreatedAt",
    "UpdatedAt",
    "Created",
    "Timestamp",
    "StartedAt",
    "NetworkID",
    "ServiceID",
    "NodeID",
    "Target",
    "ContainerID",
    "PID",
    "ExitCode",
    "Slot",
    "DesiredState",
    "LastExecution",
    "Worker",
    "Manager",
    "time",
    "timeNano",
];
/// Fields that only some engines report, and the option with which swarmr reports encryption.
const MAY_BE_MORE: [&str; 4] = ["Volumes", "EnableIPv4", "Containers", "encrypted"];

/// Indexing with a new key leaves a null behind.
pub(super) fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.retain(|_, value| !value.is_null());
            map.values_mut().for_each(drop_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(drop_nulls),
        _ => {}
    }
}

#[track_caller]
pub(super) fn assert_same(got: &mut Value, wanted: &mut Value, what: &str) {
    if wanted["Endpoint"]["VirtualIPs"].is_null() {
        if let Some(endpoint) = wanted.get_mut("Endpoint").and_then(Value::as_object_mut) {
            endpoint.remove("VirtualIPs");
        }
        if wanted.get("Endpoint").is_some_and(Value::is_null) {
            wanted.as_object_mut().unwrap().remove("Endpoint");
        }
    }
    let mut differences = Vec::new();
    compare(got, wanted, "", "", &mut differences);
    assert!(
        differences.is_empty(),
        "{what} differs:\n{}\ngot {got:#}",
        differences.join("\n")
    );
}

fn compare(got: &Value, wanted: &Value, path: &str, key: &str, differences: &mut Vec<String>) {
    match (got, wanted) {
        (Value::Object(got), Value::Object(wanted)) => {
            for (name, wanted) in wanted {
                match got.get(name) {
                    Some(got) => compare(got, wanted, &format!("{path}.{name}"), name, differences),
                    None => differences.push(format!("{path}.{name} is missing")),
                }
            }
            for name in got.keys().filter(|name| !wanted.contains_key(*name)) {
                if !MAY_BE_MORE.contains(&name.as_str()) {
                    differences.push(format!("{path}.{name} is unexpected"));
                }
            }
        }
        (Value::Array(got), Value::Array(wanted)) => {
            if got.len() != wanted.len() {
                differences.push(format!(
                    "{path} has {} items, not {}",
                    got.len(),
                    wanted.len()
                ));
            }
            for (place, (got, wanted)) in got.iter().zip(wanted).enumerate() {
                compare(got, wanted, &format!("{path}[{place}]"), key, differences);
            }
        }
        (got, wanted) if OF_THE_RUN.contains(&key) => {
            if std::mem::discriminant(got) != std::mem::discriminant(wanted) {
                differences.push(format!("{path} is {got}, of another type than {wanted}"));
            }
        }
        (got, wanted) => {
            if got != wanted {
                differences.push(format!("{path} is {got}, not {wanted}"));
            }
        }
    }
}
