//! The differences between an object as it is stored and as a response has it.

use serde_json::Value;

use crate::json::object_at;
use crate::{Kind, Resource};

/// Adds the fields that Kubernetes sends as null when they are empty. Clients that read objects as
/// dictionaries rely on their presence.
pub fn add_nulls(resource: &Resource, object: &mut Value) {
    let (parent, names): (_, &[&str]) = match resource.kind {
        Kind::Event if resource.group.is_empty() => {
            (None, &["eventTime", "firstTimestamp", "lastTimestamp"])
        }
        Kind::Event => (
            None,
            &[
                "eventTime",
                "deprecatedFirstTimestamp",
                "deprecatedLastTimestamp",
            ],
        ),
        Kind::Role | Kind::ClusterRole => (None, &["rules"]),
        Kind::EndpointSlice => (None, &["endpoints", "ports"]),
        Kind::LimitRange => (Some("spec"), &["limits"]),
        _ => return,
    };
    let fields = object.as_object_mut().and_then(|it| match parent {
        Some(parent) => object_at(it, parent),
        None => Some(it),
    });
    if let Some(fields) = fields {
        for name in names {
            fields.entry(*name).or_insert(Value::Null);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn empty_fields_that_kubernetes_always_sends_are_null() {
        let mut slice = json!({"ports": [{"port": 80}]});
        add_nulls(Kind::EndpointSlice.resource(), &mut slice);
        assert_eq!(slice, json!({"endpoints": null, "ports": [{"port": 80}]}));
        let mut range = json!({"spec": {}});
        add_nulls(Kind::LimitRange.resource(), &mut range);
        assert_eq!(range, json!({"spec": {"limits": null}}));
    }
}
