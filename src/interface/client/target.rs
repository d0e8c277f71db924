//! Builds request targets: paths and queries.

use swarmr_api_types::uri::encode;

/// Builds a percent-encoded request target from path segments and query parameters.
pub fn target(path: &[&str], query: &[(&str, &str)]) -> String {
    let mut target = String::new();
    for part in path {
        target.push('/');
        target.push_str(&encode(part));
    }
    push_query(query, &mut target);
    target
}

/// Appends parameters to a target, which may already have some.
pub(crate) fn push_query(query: &[(&str, &str)], target: &mut String) {
    for (key, value) in query {
        target.push(if target.contains('?') { '&' } else { '?' });
        target.push_str(&encode(key));
        target.push('=');
        target.push_str(&encode(value));
    }
}

/// Encodes keys and values as the API's `filters` parameter. Returns `None` if there are none.
pub fn filters(pairs: &[(String, String)]) -> Option<String> {
    if pairs.is_empty() {
        return None;
    }
    let mut all = serde_json::Map::new();
    for (key, value) in pairs {
        let values = all.entry(key).or_insert_with(|| serde_json::json!({}));
        if let Some(values) = values.as_object_mut() {
            values.insert(value.clone(), true.into());
        }
    }
    Some(serde_json::Value::Object(all).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_are_gathered_by_key() {
        let pairs = [("name", "web"), ("name", "db"), ("label", "a=b")];
        let written = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        assert_eq!(
            filters(&written).unwrap(),
            r#"{"label":{"a=b":true},"name":{"db":true,"web":true}}"#
        );
        assert_eq!(filters(&[]), None);
    }

    #[test]
    fn targets_are_percent_encoded() {
        assert_eq!(target(&["services", "web"], &[]), "/services/web");
        assert_eq!(
            target(
                &["services", "a/b c"],
                &[("filters", r#"{"x":1}"#), ("force", "1")]
            ),
            "/services/a%2Fb%20c?filters=%7B%22x%22%3A1%7D&force=1"
        );
    }
}
