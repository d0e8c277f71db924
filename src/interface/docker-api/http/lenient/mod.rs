//! Decodes request bodies as Docker's server does: keys are case-insensitive, `null` means absent,
//! and the content type is ignored.

mod keys;
pub(crate) mod shape;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use swarmr_http_server::error::ApiError;

use keys::{canonical, is_map};

pub(crate) use swarmr_http_server::unique::as_sent;
pub(crate) use swarmr_spec::nullable::is_trivial;

/// Enumerations for which Go clients send the empty string when they are not set.
const ENUM_KEYS: [&str; 6] = [
    "Condition",
    "FailureAction",
    "Mode",
    "Order",
    "Protocol",
    "PublishMode",
];

/// Parses a body into normalized JSON, with canonical keys and no `null` in any object.
pub(crate) fn parse(bytes: &[u8]) -> Result<Value, ApiError> {
    match as_sent(bytes)? {
        Value::Object(map) => normalise("", map).map(Value::Object),
        other => Ok(other),
    }
}

/// Deserializes a parsed body. An error includes the path of the invalid field.
pub(crate) fn decode<T: DeserializeOwned>(value: Value) -> Result<T, ApiError> {
    serde_path_to_error::deserialize(value).map_err(|error| {
        let path = error.path().to_string();
        let problem = without_rust_types(&error.into_inner().to_string());
        ApiError::bad_request(if path == "." {
            format!("invalid request: {problem}")
        } else {
            format!("invalid request: {path}: {problem}")
        })
    })
}

/// Rewrites a serde error so that it has no Rust type names.
fn without_rust_types(problem: &str) -> String {
    let Some((got, expected)) = problem.rsplit_once(", expected ") else {
        return problem.to_owned();
    };
    let expected_text = match expected {
        "u8" => "a whole number from 0 to 255",
        "u16" => "a whole number from 0 to 65535",
        "u32" => "a whole number from 0 to 4294967295",
        "u64" => "a whole number of 0 or more",
        "i64" => "a whole number",
        "f32" | "f64" => "a number",
        "a sequence" => "a list",
        "a map" => "an object",
        other if other.starts_with("struct ") => "an object",
        _ => return problem.to_owned(),
    };
    format!("{got}, expected {expected_text}")
}

/// Parses and deserializes a body.
pub(crate) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    decode(parse(bytes)?)
}

fn normalise(parent: &str, map: Map<String, Value>) -> Result<Map<String, Value>, ApiError> {
    let mut normal = Map::new();
    for (key, value) in map.into_iter().filter(|(_, value)| !value.is_null()) {
        let key = canonical(parent, key);
        if value == "" && ENUM_KEYS.contains(&key.as_str()) {
            continue;
        }
        let value = if is_map(&key) && is_string_map(&value) {
            nulls_as_empty(value)
        } else {
            normalise_value(&key, value)?
        };
        if normal.contains_key(&key) {
            return Err(ApiError::bad_request(format!(
                "invalid JSON: duplicate key {key:?} (keys are case-insensitive)"
            )));
        }
        normal.insert(key, value);
    }
    Ok(normal)
}

fn normalise_value(key: &str, value: Value) -> Result<Value, ApiError> {
    Ok(match value {
        Value::Object(map) => Value::Object(normalise(key, map)?),
        Value::Array(items) => {
            let items = items.into_iter().map(|item| normalise_value(key, item));
            Value::Array(items.collect::<Result<_, _>>()?)
        }
        other => other,
    })
}

/// Returns whether `value` is a map of strings. This distinguishes a driver's `Options`, whose keys
/// the user chooses, from other `Options` fields, which are lists or structured objects.
fn is_string_map(value: &Value) -> bool {
    matches!(value, Value::Object(map) if map.values().all(|value| value.is_string() || value.is_null()))
}

/// Replaces `null` values with empty strings, as Go does when it decodes a map of strings.
fn nulls_as_empty(mut value: Value) -> Value {
    let entries = value.as_object_mut().into_iter().flat_map(Map::values_mut);
    entries
        .filter(|it| it.is_null())
        .for_each(|it| *it = Value::from(""));
    value
}

#[cfg(test)]
mod tests {
    use swarmr_spec::ServiceSpec;

    use super::*;

    #[test]
    fn keys_are_read_in_any_case_but_users_own_keys_stay() {
        let body = br#"{"name":"web","LABELS":{"Name":"x","image":"y"},
            "tasktemplate":{"ContainerSpec":{"image":"nginx","healthcheck":{"test":["NONE"]}}}}"#;
        let spec: ServiceSpec = read(body).unwrap();
        assert_eq!(spec.name, "web");
        assert_eq!(spec.labels.get("image").map(String::as_str), Some("y"));
        assert!(spec.labels.contains_key("Name"));
        let container = &spec.task_template.container_spec;
        assert_eq!(container.image, "nginx");
        assert_eq!(container.healthcheck.as_ref().unwrap().test, ["NONE"]);
    }

    #[test]
    fn an_empty_enumeration_has_its_default() {
        let body = |empty: &str| {
            let with = |key: &str| empty.replace("KEY", key);
            let update = format!(
                r#"{{{}{}"Parallelism":2}}"#,
                with("Order"),
                with("FailureAction")
            );
            let port = format!(
                r#"{{{}{}"TargetPort":80}}"#,
                with("Protocol"),
                with("PublishMode")
            );
            let condition = with("Condition");
            let mode = with("Mode");
            let body = format!(
                r#"{{"UpdateConfig":{update},"RollbackConfig":{update},"EndpointSpec":{{{mode}"Ports":[{port}]}},
                "TaskTemplate":{{"RestartPolicy":{{{condition}"Delay":1}}}},"Labels":{{"Order":""}}}}"#
            );
            read::<ServiceSpec>(body.as_bytes()).unwrap()
        };
        assert_eq!(body(r#""KEY":"","#), body(""));
        assert_eq!(body("").labels["Order"], "");
    }

    #[test]
    fn null_is_absent_everywhere() {
        let body = br#"{"Name":"web","Labels":null,"Mode":{"Replicated":{"Replicas":null}},
            "TaskTemplate":{"ContainerSpec":{"Image":"a","Mounts":null,"Privileges":{"CredentialSpec":null}},
            "Resources":null,"Networks":null},"EndpointSpec":null}"#;
        let spec: ServiceSpec = read(body).unwrap();
        assert_eq!(spec.replicas(), Some(1));
        assert_eq!(spec.endpoint_spec, None);
        let other = &spec.task_template.container_spec.other;
        assert!(other.values().all(is_trivial));
    }

    #[test]
    fn errors_include_their_location() {
        let error = read::<ServiceSpec>(br#"{"EndpointSpec":{"Ports":[{"TargetPort":70000}]}}"#);
        let message = error.unwrap_err().body.message;
        assert!(
            message.contains("EndpointSpec.Ports[0].TargetPort"),
            "{message}"
        );
        for (body, expected_text) in [
            (
                r#"{"Mode":{"Replicated":{"Replicas":"three"}}}"#,
                "expected a whole number of 0 or more",
            ),
            (r#"{"Name":"a","Name":"b"}"#, "duplicate key \"Name\""),
            (r#"{"Name":"a","name":"b"}"#, "duplicate key \"Name\""),
            (r#"{"TaskTemplate":[1]}"#, "expected an object"),
        ] {
            let message = read::<ServiceSpec>(body.as_bytes())
                .unwrap_err()
                .body
                .message;
            assert!(message.contains(expected_text), "{body}: {message}");
        }
        let error = read::<ServiceSpec>(b"").unwrap_err().body.message;
        assert!(error.contains("has no body"), "{error}");
        let error = read::<ServiceSpec>(b"[]").unwrap_err().body.message;
        assert!(error.contains("expected an object"), "{error}");
        let error = read::<ServiceSpec>(b"{").unwrap_err().body.message;
        assert!(error.contains("EOF while parsing"), "{error}");
    }
}
