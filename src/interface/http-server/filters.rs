//! The `filters` parameter of list requests: a JSON map from keys to values, in either of the two
//! encodings that Docker clients use.

use std::collections::BTreeMap;

use serde_json::Value;
use swarmr_spec::service::Labels;

use crate::error::ApiError;

/// The filters of one request. An object must match every key, with at least one of that key's
/// values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filters(BTreeMap<String, Vec<String>>);

impl Filters {
    /// Parses filters like [`read`](Self::read), and rejects keys that are not in `allowed`.
    pub fn parse(text: Option<&str>, allowed: &[&str]) -> Result<Self, ApiError> {
        let filters = Self::read(text)?;
        match filters
            .0
            .keys()
            .find(|key| !allowed.contains(&key.as_str()))
        {
            Some(key) => Err(ApiError::bad_request(format!(
                "invalid filter '{key}': expected one of {}",
                allowed.join(", ")
            ))),
            None => Ok(filters),
        }
    }

    /// Parses `{"key": {"value": true}}` or `{"key": ["value"]}`. A missing or empty parameter
    /// means no filters.
    pub fn read(text: Option<&str>) -> Result<Self, ApiError> {
        let text = text.unwrap_or_default().trim();
        if text.is_empty() || text == "null" {
            return Ok(Self::default());
        }
        let invalid = || {
            ApiError::bad_request(format!(
                "invalid filters: got {text}, expected a JSON object such as {{\"name\":[\"web\"]}}"
            ))
        };
        let Ok(Value::Object(map)) = serde_json::from_str(text) else {
            return Err(invalid());
        };
        let mut filters = BTreeMap::new();
        for (key, value) in map {
            filters.insert(key, values(value).ok_or_else(invalid)?);
        }
        Ok(Self(filters))
    }

    /// Returns the values of a key, or an empty slice if the key is absent.
    pub fn values(&self, key: &str) -> &[String] {
        self.0.get(key).map_or(&[], Vec::as_slice)
    }

    pub fn has(&self, key: &str) -> bool {
        !self.values(key).is_empty()
    }

    /// Returns whether the key is absent or one of its values satisfies `fits`.
    pub fn fits(&self, key: &str, fits: impl Fn(&str) -> bool) -> bool {
        let values = self.values(key);
        values.is_empty() || values.iter().any(|value| fits(value))
    }

    /// Returns whether the key is absent or one of its values is a prefix of `text`.
    pub fn matches_prefix(&self, key: &str, text: &str) -> bool {
        self.fits(key, |value| text.starts_with(value))
    }

    /// Returns whether the key is absent or one of its values is a substring of `text`. `^` and `$`
    /// anchor the value, as in `^web$`.
    pub fn matches_substring(&self, key: &str, text: &str) -> bool {
        self.fits(key, |value| {
            let (part, is_anchored) = match value.strip_prefix('^') {
                Some(part) => (part, true),
                None => (value, false),
            };
            match (is_anchored, part.strip_suffix('$')) {
                (true, Some(whole)) => text == whole,
                (true, None) => text.starts_with(part),
                (false, Some(end)) => text.ends_with(end),
                (false, None) => text.contains(part),
            }
        })
    }

    /// Returns whether `labels` match all of the key's values, each of the form `name` or
    /// `name=value`.
    pub fn matches_labels(&self, key: &str, labels: &Labels) -> bool {
        self.values(key)
            .iter()
            .all(|label_filter| has_label(labels, label_filter))
    }

    /// Like `matches_labels`, but for swarm objects, where Docker treats `name=` as `name`.
    pub fn matches_swarm_labels(&self, key: &str, labels: &Labels) -> bool {
        self.values(key).iter().all(|label_filter| {
            let name = label_filter
                .strip_suffix('=')
                .filter(|name| !name.contains('='));
            has_label(labels, name.unwrap_or(label_filter))
        })
    }

    /// Like [`check_allowed_values`](Self::check_allowed_values), but it accepts any case and drops empty values, as
    /// Docker does for enumerations.
    pub fn read_enum(&mut self, key: &str, allowed: &[&str]) -> Result<(), ApiError> {
        if let Some(values) = self.0.get_mut(key) {
            values.retain(|value| !value.is_empty());
            values
                .iter_mut()
                .for_each(|value| value.make_ascii_lowercase());
        }
        self.check_allowed_values(key, allowed)
    }

    /// Checks that every value of the key is one of `allowed`.
    pub fn check_allowed_values(&self, key: &str, allowed: &[&str]) -> Result<(), ApiError> {
        match self
            .values(key)
            .iter()
            .find(|value| !allowed.contains(&value.as_str()))
        {
            Some(value) => Err(ApiError::bad_request(format!(
                "invalid filter '{key}={value}': expected one of {}",
                allowed.join(", ")
            ))),
            None => Ok(()),
        }
    }

    /// Parses a boolean filter. Returns `None` if the key is absent.
    pub fn flag(&self, key: &str) -> Result<Option<bool>, ApiError> {
        match self.values(key) {
            [] => Ok(None),
            [value] if matches!(value.as_str(), "1" | "true" | "True") => Ok(Some(true)),
            [value] if matches!(value.as_str(), "0" | "false" | "False") => Ok(Some(false)),
            values => Err(ApiError::bad_request(format!(
                "invalid filter '{key}={}': expected true or false",
                values.join(",")
            ))),
        }
    }

    /// Removes a key and returns its values.
    pub fn take(&mut self, key: &str) -> Vec<String> {
        self.0.remove(key).unwrap_or_default()
    }

    /// Adds a value to a key.
    pub fn add(&mut self, key: &str, value: &str) {
        self.0
            .entry(key.to_owned())
            .or_default()
            .push(value.to_owned());
    }

    /// Serializes the filters as JSON, in the encoding that every engine accepts.
    pub fn to_json(&self) -> String {
        let map: BTreeMap<&str, BTreeMap<&str, bool>> = self
            .0
            .iter()
            .map(|(key, values)| {
                let values = values.iter().map(|value| (value.as_str(), true)).collect();
                (key.as_str(), values)
            })
            .collect();
        serde_json::to_string(&map).unwrap_or_default()
    }
}

/// Returns whether `labels` contain `label_filter`, which is `name` or `name=value`.
pub fn has_label(labels: &Labels, label_filter: &str) -> bool {
    match label_filter.split_once('=') {
        Some((name, value)) => labels.get(name).is_some_and(|has| has == value),
        None => labels.contains_key(label_filter),
    }
}

fn values(value: Value) -> Option<Vec<String>> {
    match value {
        Value::Null => Some(Vec::new()),
        Value::String(text) => Some(vec![text]),
        Value::Bool(flag) => Some(vec![flag.to_string()]),
        Value::Object(map) => Some(map.into_iter().map(|(value, _)| value).collect()),
        Value::Array(items) => items
            .into_iter()
            .map(|item| match item {
                Value::String(text) => Some(text),
                Value::Bool(flag) => Some(flag.to_string()),
                Value::Number(number) => Some(number.to_string()),
                _ => None,
            })
            .collect(),
        Value::Number(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_filters_read_the_same() {
        let allowed = ["name", "label"];
        let map = Filters::parse(Some(r#"{"name":{"a":true,"b":true}}"#), &allowed).unwrap();
        let list = Filters::parse(Some(r#"{"name":["a","b"]}"#), &allowed).unwrap();
        assert_eq!(map, list);
        assert!(map.fits("name", |name| name == "b"));
        assert!(!map.fits("name", |name| name == "c"));
        assert!(map.fits("label", |_| false));
        assert_eq!(Filters::parse(Some(&map.to_json()), &allowed).unwrap(), map);
    }

    #[test]
    fn empty_input_is_no_filter_and_unknown_keys_are_refused() {
        for text in [None, Some(""), Some("{}"), Some("null")] {
            assert_eq!(Filters::parse(text, &[]).unwrap(), Filters::default());
        }
        let error = Filters::parse(Some(r#"{"bad":["x"]}"#), &["id"]).unwrap_err();
        assert!(error.body.message.starts_with("invalid filter 'bad'"));
        let error = Filters::parse(Some("[1]"), &["id"])
            .unwrap_err()
            .body
            .message;
        assert!(error.contains("expected a JSON object"), "{error}");
        let error = Filters::parse(Some("{"), &["id"]).unwrap_err().body.message;
        assert!(error.contains("expected a JSON object"), "{error}");
    }

    #[test]
    fn name_filters_support_anchors() {
        let fits = |value: &str, text: &str| {
            let filters = format!(r#"{{"name":["{value}"]}}"#);
            let filters = Filters::parse(Some(&filters), &["name"]).unwrap();
            filters.matches_substring("name", text)
        };
        for (value, matching, other) in [
            ("we", "a-web", "wb"),
            ("^web", "web-1", "a-web"),
            ("web$", "a-web", "web-1"),
            ("^web$", "web", "web-1"),
        ] {
            assert!(fits(value, matching), "{value} and {matching}");
            assert!(!fits(value, other), "{value} and {other}");
        }
    }

    #[test]
    fn label_filter_requires_all_labels() {
        let labels: Labels = [("a".to_owned(), "1".to_owned())].into();
        let fits = |text: &str| {
            Filters::parse(Some(text), &["label"])
                .unwrap()
                .matches_labels("label", &labels)
        };
        assert!(fits(r#"{"label":["a"]}"#));
        assert!(fits(r#"{"label":["a=1"]}"#));
        assert!(!fits(r#"{"label":["a=2"]}"#));
        assert!(!fits(r#"{"label":["a","b"]}"#));
    }
}
