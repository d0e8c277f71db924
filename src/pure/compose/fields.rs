//! Reads a map key by key, and reports the remaining keys as unknown.

use std::fmt::Display;
use std::str::FromStr;

use swarmr_spec::parse;
use swarmr_spec::service::Labels;

use crate::finding::Findings;
use crate::node::{Entry, Node, Place, Value, path};

/// The keys of one map that have not been consumed yet.
#[derive(Debug)]
pub(crate) struct Fields<'a> {
    node: Node,
    /// The key path of the map, such as `services.web`.
    at: String,
    /// The keys requested so far, which are the valid keys of this map.
    known: Vec<&'static str>,
    findings: &'a Findings,
}

impl<'a> Fields<'a> {
    pub(crate) fn new(node: Node, at: impl Into<String>, findings: &'a Findings) -> Self {
        let at = at.into();
        if !matches!(node.value, Value::Map(_) | Value::Null) {
            findings.error(
                &node.place,
                &at,
                format!("expected a map, got {}", node.kind()),
            );
        }
        Self {
            node,
            at,
            known: Vec::new(),
            findings,
        }
    }

    pub(crate) const fn place(&self) -> &Place {
        &self.node.place
    }

    pub(crate) fn at(&self) -> &str {
        &self.at
    }

    pub(crate) fn error(&self, message: impl Into<String>) {
        self.findings.error(self.place(), &self.at, message);
    }

    pub(crate) fn warn(&self, message: impl Into<String>) {
        self.findings.warn(self.place(), &self.at, message);
    }

    /// See [`Findings::warn_of_kind`].
    pub(crate) fn warn_of_kind(&self, kind: &str, message: impl Into<String>) {
        self.findings
            .warn_of_kind(self.place(), &self.at, kind, None, message);
    }

    fn invalid_value(&self, key: &str, node: &Node, allowed: impl Display) {
        let message = format!("expected {allowed}, got {}", node.kind());
        self.findings
            .error(&node.place, &path(&self.at, key), message);
    }

    /// Returns a key's value without consuming it.
    pub(crate) fn peek(&self, key: &str) -> Option<&Node> {
        self.node.get(key)
    }

    /// Consumes a key. Returns `None` if it is absent or null.
    pub(crate) fn take(&mut self, key: &'static str) -> Option<Node> {
        self.known.push(key);
        self.node.take(key).filter(|node| node.value != Value::Null)
    }

    pub(crate) fn text(&mut self, key: &'static str) -> Option<String> {
        let node = self.take(key)?;
        if let Value::Text { text, .. } = node.value {
            return Some(text);
        }
        self.invalid_value(key, &node, "a string");
        None
    }

    /// Consumes a string and parses it with `parse`.
    pub(crate) fn parsed<T, E: Display>(
        &mut self,
        key: &'static str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Option<T> {
        let node = self.take(key)?;
        let Some(text) = node.as_text() else {
            self.invalid_value(key, &node, "a single value");
            return None;
        };
        match parse(text) {
            Ok(value) => Some(value),
            Err(error) => {
                let error = error.to_string();
                self.findings
                    .error(&node.place, &path(&self.at, key), error);
                None
            }
        }
    }

    pub(crate) fn boolean(&mut self, key: &'static str) -> Option<bool> {
        self.parsed(key, |text| {
            boolean(text).ok_or_else(|| format!("expected true or false, got {text:?}"))
        })
    }

    pub(crate) fn number<T: FromStr>(&mut self, key: &'static str, allowed: &str) -> Option<T> {
        self.amount(key, |text| {
            text.parse()
                .map_err(|_| format!("expected {allowed}, got {text:?}"))
        })
    }

    /// Like [`Self::parsed`], but first converts a number in any YAML notation to decimal.
    pub(crate) fn amount<T, E: Display>(
        &mut self,
        key: &'static str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Option<T> {
        let number = self.peek(key).and_then(|node| match &node.value {
            Value::Text {
                text,
                quoted: false,
            } => decimal(text),
            _ => None,
        });
        self.parsed(key, |text| parse(number.as_deref().unwrap_or(text)))
    }

    /// Treats an empty string as an absent key. An unset variable often expands to one.
    pub(crate) fn unless_empty(&mut self, key: &str) -> &mut Self {
        if self.peek(key).and_then(Node::as_text) == Some("") {
            self.node.take(key);
        }
        self
    }

    pub(crate) fn duration(&mut self, key: &'static str) -> Option<swarmr_spec::Nanos> {
        self.parsed(key, parse::compose_duration)
    }

    /// Consumes an enum value. `words` maps each keyword to its value.
    pub(crate) fn word<T: Copy>(&mut self, key: &'static str, words: &[(&str, T)]) -> Option<T> {
        self.unless_empty(key).parsed(key, |text| {
            let found = words.iter().find(|(word, _)| *word == text);
            found.map(|(_, value)| *value).ok_or_else(|| {
                let words: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
                format!("expected {}, got {text:?}", words.join(", "))
            })
        })
    }

    /// Consumes a list of strings.
    pub(crate) fn strings(&mut self, key: &'static str) -> Vec<String> {
        self.parsed_each(key, |text| Ok::<_, String>(text.to_owned()))
    }

    /// Consumes a list of strings and parses each with `parse`.
    pub(crate) fn parsed_each<T, E: Display>(
        &mut self,
        key: &'static str,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Vec<T> {
        let mut all = Vec::new();
        for item in self.list(key) {
            let Some(text) = item.as_text() else {
                self.invalid_value(key, &item, "a string");
                continue;
            };
            match parse(text) {
                Ok(value) => all.push(value),
                Err(error) => {
                    let error = error.to_string();
                    self.findings
                        .error(&item.place, &path(&self.at, key), error);
                }
            }
        }
        all
    }

    /// The items of a list.
    pub(crate) fn list(&mut self, key: &'static str) -> Vec<Node> {
        match self.take(key) {
            None => Vec::new(),
            Some(Node {
                value: Value::List(items),
                ..
            }) => items,
            Some(node) => {
                self.invalid_value(key, &node, "a list");
                Vec::new()
            }
        }
    }

    /// The items of a list of maps.
    pub(crate) fn maps(&mut self, key: &'static str) -> Vec<Self> {
        let at = path(&self.at, key);
        let items = self.list(key);
        let findings = self.findings;
        let number = |(number, item)| Self::new(item, format!("{at}[{number}]"), findings);
        items.into_iter().enumerate().map(number).collect()
    }

    /// The entries of a map with user-defined keys.
    pub(crate) fn named(&mut self, key: &'static str) -> Vec<(String, Self)> {
        let at = path(&self.at, key);
        let Some(node) = self.take(key) else {
            return Vec::new();
        };
        let Value::Map(entries) = node.value else {
            self.invalid_value(key, &node, "a map");
            return Vec::new();
        };
        let inner = entries.into_iter().map(|entry| {
            let fields = Self::new(entry.node, path(&at, &entry.key), self.findings);
            (entry.key, fields)
        });
        inner.collect()
    }

    /// A nested map.
    pub(crate) fn inner(&mut self, key: &'static str) -> Option<Self> {
        let at = path(&self.at, key);
        let findings = self.findings;
        self.take(key).map(|node| Self::new(node, at, findings))
    }

    /// Removes the given `keys` from the nested map `key`, and returns them as a map of their own.
    pub(crate) fn split_off(&mut self, key: &str, keys: &[&str]) -> Self {
        let place = self.peek(key).map_or(self.place(), |it| &it.place).clone();
        let entries = self.node.get_mut(key).and_then(Node::as_map_mut);
        let taken = entries.map(|all| {
            all.extract_if(.., |it| keys.contains(&it.key.as_str()))
                .collect()
        });
        let node = Node::new(&place, Value::Map(taken.unwrap_or_default()));
        Self::new(node, path(&self.at, key), self.findings)
    }

    /// Adds items to the list `key`, which is created if it is absent.
    pub(crate) fn append(&mut self, key: &'static str, items: Vec<Node>) {
        if items.is_empty() {
            return;
        }
        let mut all = self.list(key);
        // The key stays unconsumed.
        self.known.pop();
        all.extend(items);
        let list = Node::new(self.place(), Value::List(all));
        if let Some(entries) = self.node.as_map_mut() {
            entries.push(Entry::new(key, list));
        }
    }

    /// Name-value pairs. A name without a value gets the empty string.
    pub(crate) fn pairs(&mut self, key: &'static str) -> Labels {
        let mut pairs = Labels::new();
        for (name, value) in self.pairs_or_names(key) {
            pairs.insert(name, value.unwrap_or_default());
        }
        pairs
    }

    /// Names with optional values.
    pub(crate) fn pairs_or_names(&mut self, key: &'static str) -> Vec<(String, Option<String>)> {
        let Some(node) = self.take(key) else {
            return Vec::new();
        };
        let Value::Map(entries) = node.value else {
            self.invalid_value(key, &node, "a map, or a list of NAME=VALUE");
            return Vec::new();
        };
        let mut pairs = Vec::new();
        for entry in entries {
            match entry.node.value {
                Value::Null => pairs.push((entry.key, None)),
                Value::Text { text, .. } => pairs.push((entry.key, Some(text))),
                _ => self.invalid_value(&path(key, &entry.key), &entry.node, "a string"),
            }
        }
        pairs
    }

    /// Warns about ignored keys, each with its reason.
    pub(crate) fn warn_ignored(&mut self, keys: &[(&'static str, &str)]) {
        for (key, reason) in keys {
            if let Some(node) = self.take(key) {
                let message = format!("ignored: {reason}");
                let at = path(&self.at, key);
                let kind = format!("{key}: {message}");
                self.findings
                    .warn_of_kind(&node.place, &at, &kind, None, message);
            }
        }
    }

    /// Warns of unknown keys, in the few maps where Compose ignores them.
    pub(crate) fn finish_with_warnings(self) {
        for entry in self.node.as_map().into_iter().flatten() {
            if !entry.key.starts_with("x-") {
                let message = format!(
                    "unknown key is ignored: expected one of {}",
                    self.known.join(", ")
                );
                self.findings
                    .warn(&entry.place, &path(&self.at, &entry.key), message);
            }
        }
    }

    /// Reports the remaining keys as errors.
    pub(crate) fn end(self) {
        let Value::Map(entries) = self.node.value else {
            return;
        };
        for entry in entries {
            // An unknown key is an error even if its value is null.
            if entry.key.starts_with("x-") || self.known.contains(&entry.key.as_str()) {
                continue;
            }
            let near = self
                .known
                .iter()
                .min_by_key(|known| distance(known, &entry.key));
            let near = near.filter(|near| distance(near, &entry.key) <= 2);
            let place = &entry.place;
            let at = path(&self.at, &entry.key);
            match near {
                Some(near) => {
                    let message = format!("unknown key; did you mean {near}?");
                    self.findings.error(place, &at, message);
                }
                None => self.findings.unknown_key(place, &at, self.known.clone()),
            }
        }
    }
}

/// Parses a YAML 1.1 boolean. Compose also accepts these words in quotes.
pub(crate) fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "y" | "on" => Some(true),
        "false" | "no" | "n" | "off" => Some(false),
        _ => None,
    }
}

/// Converts a YAML number such as `0x10`, `010`, `1_000` or `1e3` to decimal notation.
fn decimal(text: &str) -> Option<String> {
    let digits = text.replace('_', "");
    let prefixes = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8), ("", 10)];
    let integer = prefixes
        .into_iter()
        .find_map(|(prefix, radix)| i128::from_str_radix(digits.strip_prefix(prefix)?, radix).ok());
    let float = || digits.parse::<f64>().ok().filter(|it| it.abs() < 1e19);
    integer
        .map(|it| it.to_string())
        .or_else(|| float().map(|it| it.to_string()))
}

/// Levenshtein distance.
fn distance(left: &str, right: &str) -> usize {
    // Words whose lengths differ by more than two are not typos of each other.
    if left.len().abs_diff(right.len()) > 2 {
        return usize::MAX;
    }
    let right: Vec<char> = right.chars().collect();
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (number, char) in left.chars().enumerate() {
        let mut before = row[0];
        row[0] = number + 1;
        for (place, other) in right.iter().enumerate() {
            let replaced = before + usize::from(char != *other);
            before = row[place + 1];
            row[place + 1] = replaced.min(before + 1).min(row[place] + 1);
        }
    }
    row[right.len()]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::yaml::read;

    #[test]
    fn unknown_fields_are_errors_with_suggestions() {
        let findings = Findings::default();
        let node = read(
            "f",
            b"image: a\nimagge: b\nx-y: 1\ncolour: red\ntty: maybe\n",
        )
        .unwrap();
        let mut fields = Fields::new(node, "services.web", &findings);
        assert_eq!(fields.text("image").as_deref(), Some("a"));
        assert_eq!(fields.boolean("tty"), None);
        fields.end();
        let messages: Vec<String> = findings
            .into_sorted()
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(
            messages,
            [
                "f:2: services.web.imagge: unknown key; did you mean image?",
                "f:4: services.web.colour: unknown key: expected one of image, tty",
                "f:5: services.web.tty: expected true or false, got \"maybe\""
            ]
        );
    }

    #[test]
    fn typos_have_a_small_edit_distance() {
        assert_eq!(distance("enviroment", "environment"), 1);
        assert_eq!(distance("ports", "prots"), 2);
        assert_eq!(distance("", "ab"), 2);
        assert_eq!(distance("a", "abcd"), usize::MAX);
    }
}
