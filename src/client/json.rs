//! Decodes JSON responses, including those that nest deeper than `serde_json` allows.
//!
//! A stored spec can be as deep as `serde_json`'s limit, and a response wraps it in further levels.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Error, Value};

/// How many levels a response may have beyond `serde_json`'s limit. Each uses stack space.
const EXTRA_LEVELS: usize = 16;

pub(crate) fn from_slice<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    match serde_json::from_slice(bytes) {
        Err(error) if is_too_deep(&error) => {
            T::deserialize(value(serde_json::from_slice(bytes)?, EXTRA_LEVELS)?)
        }
        decoded => decoded,
    }
}

/// Parses `raw`. If it is too deep, splits off its outermost level, up to `levels` times.
fn value(raw: &RawValue, levels: usize) -> Result<Value, Error> {
    let text = raw.get();
    match serde_json::from_str(text) {
        Err(error) if is_too_deep(&error) && levels > 0 => {}
        parsed => return parsed,
    }
    if text.starts_with('[') {
        let items = serde_json::from_str::<Vec<&RawValue>>(text)?.into_iter();
        return items.map(|item| value(item, levels - 1)).collect();
    }
    let fields = serde_json::from_str::<BTreeMap<String, &RawValue>>(text)?.into_iter();
    let fields = fields.map(|(key, field)| Ok((key, value(field, levels - 1)?)));
    fields.collect::<Result<_, Error>>().map(Value::Object)
}

fn is_too_deep(error: &Error) -> bool {
    error.is_syntax() && error.to_string().starts_with("recursion limit exceeded")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nested(levels: usize) -> String {
        let open = r#"[{"a":"#.repeat(levels / 2);
        let close = "}]".repeat(levels / 2);
        format!("{open}1{close}")
    }

    #[test]
    fn a_response_may_be_deeper_than_any_request() {
        let deep = nested(134);
        assert!(serde_json::from_str::<Value>(&deep).is_err());
        let decoded: Value = from_slice(deep.as_bytes()).unwrap();
        assert_eq!(decoded.to_string(), deep);
        let endless = from_slice::<Value>(nested(100_000).as_bytes()).unwrap_err();
        assert!(is_too_deep(&endless), "{endless}");
    }
}
