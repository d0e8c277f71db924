//! The columns of a table, and the formats that their cells share.

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_spec::{Nanos, Timestamp};

use crate::json::number;

pub(super) const NONE: &str = "<none>";

pub(super) struct Column {
    name: String,
    pub(super) kind: String,
    pub(super) format: String,
    pub(super) description: String,
    /// Above 0, the column appears only in wide output.
    pub(super) priority: i64,
    unset: &'static str,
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
            unset: "",
            cell: Box::new(move |object| cell(object).into()),
        }
    }

    pub(super) fn text(name: &str, cell: fn(&Value) -> &str) -> Self {
        Self::new(name, move |it| cell(it).to_owned())
    }

    pub(super) fn count(name: &str, cell: fn(&Value) -> Option<i64>) -> Self {
        Self::new(name, move |it| number(cell(it))).of_type("integer")
    }

    pub(super) fn name() -> Self {
        Self::text("Name", |it| k8s::metadata(it).name()).as_name()
    }

    pub(super) fn age(now: Timestamp) -> Self {
        Self::new("Age", move |it| {
            since(k8s::metadata(it).creation_timestamp(), now)
        })
    }

    /// Sets the text of the cells that are empty.
    pub(super) const fn or(mut self, unset: &'static str) -> Self {
        self.unset = unset;
        self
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
        match (self.cell)(object) {
            cell if cell == "" => self.unset.into(),
            cell => cell,
        }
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

/// Formats a value that may be missing.
pub(super) fn scalar(value: Option<impl ToString>) -> String {
    value.map(|it| it.to_string()).unwrap_or_default()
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

pub(super) fn labels(labels: k8s::Map<'_, &str>) -> String {
    let pairs = labels.iter().map(|(key, value)| format!("{key}={value}"));
    or(join(pairs, ","), NONE)
}

/// Returns the time that has passed since a timestamp.
pub(super) fn since(timestamp: Option<Timestamp>, now: Timestamp) -> String {
    timestamp.map_or_else(|| "<unknown>".to_owned(), |at| duration(now - at))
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

/// Returns the condition of that type in an object's status.
pub(super) fn condition<'a>(object: &'a Value, kind: &str) -> Option<k8s::Condition<'a>> {
    k8s::Object::new(object)
        .status()
        .conditions()
        .find(|it| it.type_() == kind)
}

pub(super) fn is_condition_true(object: &Value, kind: &str) -> bool {
    condition(object, kind).is_some_and(|it| it.status() == "True")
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
