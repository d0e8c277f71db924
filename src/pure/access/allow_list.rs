//! Allow-list filtering of JSON request bodies. The container engine matches keys
//! case-insensitively and takes the last duplicate, so an unrecognized key could override one that
//! was checked. Unrecognized keys must therefore never reach the engine.

use serde_json::{Map, Value};
use swarmr_spec::nullable::is_trivial;

use crate::Denied;

/// Checks each key of an object and collects the reasons for denial. `check` returns `None` for an
/// unknown key, or else the verdict on its value. An unknown key is removed if it has a zero value
/// (null, false, 0 or empty), and denied otherwise.
pub(crate) fn check_keys(
    object: &mut Map<String, Value>,
    prefix: &str,
    reasons: &mut Vec<String>,
    mut check: impl FnMut(&str, &mut Value) -> Option<Verdict>,
) {
    object.retain(|key, value| match check(key, value) {
        Some(Ok(())) => true,
        Some(Err(reason)) => {
            reasons.push(format!("{prefix}{key}: {reason}"));
            true
        }
        None if is_trivial(value) => false,
        None => {
            reasons.push(format!("{prefix}{key} is not on the allow list"));
            true
        }
    });
}

/// Applies `check_keys` to a nested object.
pub(crate) fn check_nested(
    value: &mut Value,
    check: impl FnMut(&str, &mut Value) -> Option<Verdict>,
) -> Verdict {
    let Some(fields) = value.as_object_mut() else {
        return require_trivial(value, "expected an object");
    };
    let mut reasons = Vec::new();
    check_keys(fields, "", &mut reasons, check);
    if reasons.is_empty() {
        Ok(())
    } else {
        Err(reasons.join(", "))
    }
}

/// The result of authorizing a value for an operator. The error is the reason why the value
/// requires the admin role.
pub(crate) type Verdict = Result<(), String>;

/// The reasons for denying a spec, each with its place.
#[derive(Default)]
pub(crate) struct Reasons(Vec<String>);

impl Reasons {
    pub(crate) fn record(&mut self, location: &str, verdict: Verdict) {
        if let Err(reason) = verdict {
            self.0.push(format!("{location}: {reason}"));
        }
    }

    /// Adds the reasons for a part of the spec.
    pub(crate) fn nest(&mut self, part: &str, reasons: Self) {
        for reason in reasons.0 {
            self.record(part, Err(reason));
        }
    }

    /// Returns one denial with all the reasons, or `Ok` if there are none.
    pub(crate) fn into_result(self) -> Result<(), Denied> {
        if self.0.is_empty() {
            Ok(())
        } else {
            Err(Denied::admin_required(self.0.join("; ")))
        }
    }
}

/// Denies anything but a zero value.
pub(crate) fn require_trivial(value: &Value, reason: &str) -> Verdict {
    if is_trivial(value) {
        Ok(())
    } else {
        Err(reason.to_owned())
    }
}

/// Denies anything but a zero value or one of the `allowed` strings.
pub(crate) fn one_of(value: &Value, allowed: &[&str], reason: &str) -> Verdict {
    match value.as_str() {
        Some(text) if allowed.contains(&text) => Ok(()),
        _ => require_trivial(value, reason),
    }
}

/// Returns the strings of a list, or a single string, which engines also accept. Other values are
/// returned as JSON text.
pub(crate) fn texts(value: &Value) -> Vec<String> {
    let text = |item: &Value| {
        let text = item.as_str().map(str::to_owned);
        text.unwrap_or_else(|| item.to_string())
    };
    match value {
        Value::Array(items) => items.iter().map(text).collect(),
        value if is_trivial(value) => Vec::new(),
        value => vec![text(value)],
    }
}
