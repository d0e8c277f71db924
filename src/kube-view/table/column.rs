//! The columns of a table, and the formats that their cells share.

use serde_json::{Value, json};
use swarmr_kube_model::time;
use swarmr_spec::{Nanos, Timestamp};

use crate::json::{entries, items, lookup, number, text};

pub(super) const NONE: &str = "<none>";

pub(super) struct Column {
    name: String,
    pub(super) kind: String,
    pub(super) format: String,
    pub(super) description: String,
    /// Above 0, the column appears only in wide output.
    pub(super) priority: i64,
    cell: Box<dyn Fn(&Value) -> Value>,
}

impl Column {
    pub(super) fn new<T: Into<Value>>(name: &str, cell: impl Fn(&Value) -> T + 'static) -> Self {
        Self {
            name: name.to_owned(),
            kind: "string".to_owned(),
            format: String::new(),
            description: String::new(),
            priority: 0,
            cell: Box::new(move |object| cell(object).into()),
        }
    }

    /// A column of the value at a dotted path, as text.
    pub(super) fn field(name: &str, path: &'static str) -> Self {
        Self::field_or(name, path, "")
    }

    pub(super) fn field_or(name: &str, path: &'static str, unset: &'static str) -> Self {
        Self::new(name, move |it| or(scalar(lookup(it, path)), unset))
    }

    pub(super) fn count(name: &str, path: &'static str) -> Self {
        Self::new(name, move |it| number(lookup(it, path))).of_type("integer")
    }

    pub(super) fn name() -> Self {
        Self::field("Name", "metadata.name").as_name()
    }

    pub(super) fn age(now: Timestamp) -> Self {
        Self::new("Age", move |it| {
            since(&it["metadata"]["creationTimestamp"], now)
        })
    }

    /// Marks the column that kubectl prefixes with the kind.
    #[expect(clippy::wrong_self_convention, reason = "a builder")]
    pub(super) fn as_name(mut self) -> Self {
        "name".clone_into(&mut self.format);
        self
    }

    pub(super) fn of_type(mut self, kind: &str) -> Self {
        kind.clone_into(&mut self.kind);
        self
    }

    pub(super) const fn wide(mut self) -> Self {
        self.priority = 1;
        self
    }

    pub(super) fn cell(&self, object: &Value) -> Value {
        (self.cell)(object)
    }

    pub(super) fn definition(&self) -> Value {
        json!({
            "name": self.name,
            "type": self.kind,
            "format": self.format,
            "description": self.description,
            "priority": self.priority,
        })
    }
}

/// Formats a string, a number or a boolean. A missing value is empty.
pub(super) fn scalar(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

pub(super) fn or(text: impl Into<String>, unset: &str) -> String {
    let text = text.into();
    if text.is_empty() { unset.into() } else { text }
}

pub(super) fn join(parts: impl IntoIterator<Item = impl Into<String>>, separator: &str) -> String {
    let parts: Vec<String> = parts.into_iter().map(Into::into).collect();
    parts.join(separator)
}

/// Joins the first three parts, and counts the rest.
pub(super) fn first_three(parts: impl IntoIterator<Item = impl Into<String>>) -> String {
    let mut parts = parts.into_iter();
    let first = join(parts.by_ref().take(3), ",");
    match parts.count() {
        0 => first,
        more => format!("{first} + {more} more..."),
    }
}

pub(super) fn labels(labels: &Value) -> String {
    let pairs = entries(labels).map(|(key, value)| format!("{key}={}", text(value)));
    or(join(pairs, ","), NONE)
}

/// Returns the time that has passed since a timestamp.
pub(super) fn since(timestamp: &Value, now: Timestamp) -> String {
    match text(timestamp) {
        "" => "<unknown>".to_owned(),
        text => time::parse(text).map_or_else(|| "<invalid>".into(), |at| duration(now - at)),
    }
}

/// Formats a duration with two or three significant digits, as kubectl does.
pub(super) fn duration(length: Nanos) -> String {
    let seconds = length.0 / 1_000_000_000;
    let minutes = seconds / 60;
    let hours = seconds / 3600;
    let days = seconds / 86_400;
    let pair = |major: i64, unit: char, minor: i64, minor_unit: char| match minor {
        0 => format!("{major}{unit}"),
        _ => format!("{major}{unit}{minor}{minor_unit}"),
    };
    match seconds {
        ..-1 => "<invalid>".to_owned(),
        -1..120 => format!("{}s", seconds.max(0)),
        _ if minutes < 10 => pair(minutes, 'm', seconds % 60, 's'),
        _ if hours < 3 => format!("{minutes}m"),
        _ if hours < 8 => pair(hours, 'h', minutes % 60, 'm'),
        _ if days < 2 => format!("{hours}h"),
        _ if days < 8 => pair(days, 'd', hours % 24, 'h'),
        _ if days < 2 * 365 => format!("{days}d"),
        _ if days < 8 * 365 => pair(days / 365, 'y', days % 365, 'd'),
        _ => format!("{}y", days / 365),
    }
}

/// Returns the condition of that type in an object's status, or null.
pub(super) fn condition<'a>(object: &'a Value, kind: &str) -> &'a Value {
    let mut conditions = items(&object["status"]["conditions"]).iter();
    let found = conditions.find(|it| it["type"] == kind);
    found.unwrap_or(&Value::Null)
}

pub(super) fn holds(object: &Value, kind: &str) -> bool {
    condition(object, kind)["status"] == "True"
}

pub(super) fn is_terminating(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_lose_precision_as_they_grow() {
        let minute = 60;
        let hour = 3600;
        let day = 86_400;
        for (seconds, expected) in [
            (-2, "<invalid>"),
            (-1, "0s"),
            (119, "119s"),
            (120, "2m"),
            (9 * minute + 59, "9m59s"),
            (179 * minute + 5, "179m"),
            (3 * hour + minute, "3h1m"),
            (47 * hour + minute, "47h"),
            (2 * day + hour, "2d1h"),
            (729 * day + hour, "729d"),
            (731 * day, "2y1d"),
            (8 * 365 * day + day, "8y"),
        ] {
            assert_eq!(duration(Nanos::from_secs(seconds)), expected);
        }
    }
}
