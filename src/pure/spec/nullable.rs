//! Serde helpers for fields that Docker's clients send as `null`. A `null` list, map or object is
//! equivalent to an absent one.

use serde::{Deserialize, Deserializer};

/// For `#[serde(deserialize_with)]`: `null` reads as the default.
pub fn nullable<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Ok(Option::<T>::deserialize(deserializer)?.unwrap_or_default())
}

/// Returns whether a value is empty or zero, which is what clients send for unset settings.
pub fn is_trivial(value: &serde_json::Value) -> bool {
    use serde_json::Value;
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(map) => map.values().all(is_trivial),
    }
}

/// For `#[serde(skip_serializing_if)]`: leaves out what Go's `omitempty` leaves out.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
