//! Access to the engine's JSON bodies by path. The engine matches keys without regard to case.

use serde_json::{Map, Value};

pub fn field<'a>(value: &'a Value, key: &str) -> Option<&'a Value> {
    let mut fields = value.as_object()?.iter();
    fields.find_map(|(name, value)| name.eq_ignore_ascii_case(key).then_some(value))
}

pub fn at<'a>(value: &'a Value, path: &[&str]) -> Option<&'a Value> {
    path.iter().try_fold(value, |value, key| field(value, key))
}

pub fn text<'a>(value: &'a Value, path: &[&str]) -> &'a str {
    at(value, path).and_then(Value::as_str).unwrap_or_default()
}

/// The value at `path`, which is created if it is missing.
pub fn entry<'a>(value: &'a mut Value, path: &[&str]) -> &'a mut Value {
    path.iter().fold(value, |value, key| {
        let fields = object(value);
        let known = fields.keys().find(|name| name.eq_ignore_ascii_case(key));
        let key = known.cloned().unwrap_or_else(|| (*key).to_owned());
        fields.entry(key).or_insert(Value::Null)
    })
}

/// `value` as an object; `null` becomes an empty one.
pub fn object(value: &mut Value) -> &mut Map<String, Value> {
    match value {
        Value::Object(fields) => fields,
        other => {
            *other = Value::Object(Map::new());
            object(other)
        }
    }
}

/// The elements of the array at `path`; none if there is no array.
pub fn items<'a>(value: &'a Value, path: &[&str]) -> &'a [Value] {
    at(value, path)
        .and_then(Value::as_array)
        .map_or(&[], Vec::as_slice)
}

/// Whether the value at `path` differs from its type's zero value, which Go clients send for "unset".
pub fn is_set(value: &Value, path: &[&str]) -> bool {
    match at(value, path) {
        None | Some(Value::Null) => false,
        Some(Value::Bool(flag)) => *flag,
        Some(Value::Number(number)) => number.as_f64() != Some(0.0),
        Some(Value::String(text)) => !text.is_empty(),
        Some(Value::Array(items)) => !items.is_empty(),
        Some(Value::Object(fields)) => !fields.is_empty(),
    }
}
