//! Normalizes values that may be written as a list, a map or a string.

use std::collections::BTreeSet;

use swarmr_spec::parse;

use crate::finding::Findings;
use crate::node::{Entry, Node, Place, Value};

/// Converts `[A=1, B]` to `{A: 1, B: null}`. All non-null values become strings.
pub(super) fn pairs_to_map(node: &mut Node, at: &str, findings: &Findings) {
    match &mut node.value {
        Value::Map(entries) => {
            for entry in entries {
                if let Value::Text { quoted, .. } = &mut entry.node.value {
                    *quoted = true;
                }
            }
        }
        Value::List(items) => {
            let mut entries: Vec<Entry> = Vec::new();
            for item in items {
                let Some(text) = item.as_text() else {
                    let message = format!("expected NAME=VALUE, got {}", item.kind());
                    findings.error(&item.place, at, message);
                    continue;
                };
                let (key, value) = match text.split_once('=') {
                    Some((key, value)) => (key, Node::text(&item.place, value)),
                    None => (text, Node::new(&item.place, Value::Null)),
                };
                entries.push(Entry::new(key, value));
            }
            // The last entry wins, as in an environment.
            let mut seen = BTreeSet::new();
            entries.reverse();
            entries.retain(|entry| seen.insert(entry.key.clone()));
            entries.reverse();
            node.value = Value::Map(entries);
        }
        Value::Null => {}
        Value::Text { .. } => {
            report_wrong_type(node, at, "a map, or a list of NAME=VALUE", findings)
        }
    }
}

/// Converts `[a, b]` to `{a: null, b: null}`.
pub(super) fn names_to_map(node: &mut Node, at: &str, findings: &Findings) {
    list_to_map(node, at, findings, |place| Node::new(place, Value::Null));
}

/// Converts `[a, b]` to `{a: …, b: …}`, calling `value` for each value.
pub(super) fn list_to_map(
    node: &mut Node,
    at: &str,
    findings: &Findings,
    value: fn(&Place) -> Node,
) {
    match &mut node.value {
        Value::Map(_) | Value::Null => {}
        Value::List(items) => {
            let mut entries: Vec<Entry> = Vec::new();
            let mut seen = BTreeSet::new();
            for item in items {
                match item.as_text() {
                    Some(name) if !seen.insert(name) => {}
                    Some(name) => entries.push(Entry::new(name, value(&item.place))),
                    None => {
                        let message = format!("expected a name, got {}", item.kind());
                        findings.error(&item.place, at, message);
                    }
                }
            }
            node.value = Value::Map(entries);
        }
        Value::Text { .. } => report_wrong_type(node, at, "a list of names, or a map", findings),
    }
}

/// Converts the scalar `a` to the list `[a]`.
pub(crate) fn one_to_list(node: &mut Node) {
    if node.as_text().is_some() {
        let one = node.clone();
        node.value = Value::List(vec![one]);
    }
}

/// Splits a command string into words, as a shell does.
pub(super) fn words_to_list(node: &mut Node, at: &str, findings: &Findings) {
    let Some(text) = node.as_text() else { return };
    match parse::words(text) {
        Ok(words) => {
            let words = words.into_iter().map(|word| Node::text(&node.place, word));
            node.value = Value::List(words.collect());
        }
        Err(error) => findings.error(&node.place, at, error.to_string()),
    }
}

/// Converts `{db: 10.0.0.5}` or `[db=10.0.0.5]` to `[db:10.0.0.5]`.
pub(super) fn hosts_to_list(node: &mut Node) {
    let mut lines = Vec::new();
    match &node.value {
        Value::Map(entries) => {
            for entry in entries {
                let addresses = match &entry.node.value {
                    Value::List(addresses) => addresses.as_slice(),
                    _ => std::slice::from_ref(&entry.node),
                };
                for address in addresses {
                    let address = address.as_text().unwrap_or_default();
                    lines.push(Node::text(&entry.place, format!("{}:{address}", entry.key)));
                }
            }
        }
        Value::List(items) => {
            for item in items {
                let text = item.as_text().unwrap_or_default();
                let text = match text.split_once('=') {
                    Some((name, address)) => format!("{name}:{address}"),
                    None => text.to_owned(),
                };
                lines.push(Node::text(&item.place, text));
            }
        }
        Value::Null | Value::Text { .. } => return,
    }
    node.value = Value::List(lines);
}

fn report_wrong_type(node: &mut Node, at: &str, allowed: &str, findings: &Findings) {
    findings.error(
        &node.place,
        at,
        format!("expected {allowed}, got {}", node.kind()),
    );
    node.value = Value::Null;
}
