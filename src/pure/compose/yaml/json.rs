//! YAML text for a JSON value.

use serde_json::Value as Json;

use crate::node::{Entry, Node, Place, Value};

/// Serializes a JSON value as YAML in block style.
pub fn to_yaml(value: &Json) -> String {
    let place = Place {
        file: "".into(),
        line: 1,
    };
    super::write(&node(value, &place))
}

fn node(value: &Json, place: &Place) -> Node {
    let value = match value {
        Json::Null => Value::Null,
        Json::Bool(_) | Json::Number(_) => return Node::plain(place, value.to_string()),
        Json::String(text) => return Node::text(place, text),
        Json::Array(items) => Value::List(items.iter().map(|it| node(it, place)).collect()),
        Json::Object(fields) => {
            let entries = fields.iter().map(|(key, value)| Entry {
                key: key.clone(),
                place: place.clone(),
                node: node(value, place),
            });
            Value::Map(entries.collect())
        }
    };
    Node::new(place, value)
}
