//! Compares a response with an engine's, ignoring values that vary between runs.

use serde_json::Value;

/// Keys whose values differ from run to run; their types do not.
const VOLATILE_KEYS: [&str; 22] = [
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
const OPTIONAL_KEYS: [&str; 4] = ["Volumes", "EnableIPv4", "Containers", "encrypted"];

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
pub(super) fn assert_same(got: &mut Value, expected: &mut Value, what: &str) {
    if expected["Endpoint"]["VirtualIPs"].is_null() {
        if let Some(endpoint) = expected.get_mut("Endpoint").and_then(Value::as_object_mut) {
            endpoint.remove("VirtualIPs");
        }
        if expected.get("Endpoint").is_some_and(Value::is_null) {
            expected.as_object_mut().unwrap().remove("Endpoint");
        }
    }
    let mut differences = Vec::new();
    compare(got, expected, "", "", &mut differences);
    assert!(
        differences.is_empty(),
        "{what} differs:\n{}\ngot {got:#}",
        differences.join("\n")
    );
}

fn compare(got: &Value, expected: &Value, path: &str, key: &str, differences: &mut Vec<String>) {
    match (got, expected) {
        (Value::Object(got), Value::Object(expected)) => {
            for (name, expected) in expected {
                match got.get(name) {
                    Some(got) => {
                        compare(got, expected, &format!("{path}.{name}"), name, differences)
                    }
                    None => differences.push(format!("{path}.{name} is missing")),
                }
            }
            for name in got.keys().filter(|name| !expected.contains_key(*name)) {
                if !OPTIONAL_KEYS.contains(&name.as_str()) {
                    differences.push(format!("{path}.{name} is unexpected"));
                }
            }
        }
        (Value::Array(got), Value::Array(expected)) => {
            if got.len() != expected.len() {
                differences.push(format!(
                    "{path} has {} items, not {}",
                    got.len(),
                    expected.len()
                ));
            }
            for (index, (got, expected)) in got.iter().zip(expected).enumerate() {
                compare(got, expected, &format!("{path}[{index}]"), key, differences);
            }
        }
        (got, expected) if VOLATILE_KEYS.contains(&key) => {
            if std::mem::discriminant(got) != std::mem::discriminant(expected) {
                differences.push(format!("{path} is {got}, of another type than {expected}"));
            }
        }
        (got, expected) => {
            if got != expected {
                differences.push(format!("{path} is {got}, not {expected}"));
            }
        }
    }
}
