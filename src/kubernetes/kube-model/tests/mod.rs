//! Tests of the crate through its public functions.

mod decoding;
mod registry;
pub(crate) mod replay;
mod values;
mod writes;

use serde_json::Value;

use crate::{Registry, Resource};

fn resource_of(registry: &Registry, object: &Value) -> Resource {
    let name = |field: &str| object[field].as_str().unwrap();
    let found = registry.find_kind(name("apiVersion"), name("kind"));
    found.unwrap().clone()
}

/// Returns the paths at which two values differ, with both values.
fn differences(path: &str, ours: &Value, theirs: &Value) -> Vec<String> {
    match (ours, theirs) {
        _ if ours == theirs => Vec::new(),
        (Value::Object(a), Value::Object(b)) => {
            let keys = a.keys().chain(b.keys().filter(|it| !a.contains_key(*it)));
            keys.flat_map(|it| differences(&format!("{path}.{it}"), &ours[it], &theirs[it]))
                .collect()
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => (0..a.len())
            .flat_map(|it| differences(&format!("{path}[{it}]"), &a[it], &b[it]))
            .collect(),
        _ => vec![format!("{path} is {ours}, expected {theirs}")],
    }
}
