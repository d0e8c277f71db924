//! YAML values with their source locations.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// A line of a file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The path as the user gave it.
    pub file: Arc<str>,
    /// The line number, starting at 1.
    pub line: usize,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.line)
    }
}

/// One value of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub place: Place,
    pub value: Value,
    /// The merge behaviour that a `!reset` or `!override` tag selects.
    pub merging: Merging,
}

/// Scalars keep their source text. The consumer knows the expected type, and `010` or `1.0` in an
/// environment variable stays unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    Null,
    Text {
        text: String,
        /// Whether the syntax forces it to be a string.
        quoted: bool,
    },
    List(Vec<Node>),
    Map(Vec<Entry>),
}

/// A key with its value. A map has each key once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub key: String,
    pub place: Place,
    pub node: Node,
}

/// How a value is merged with the one from an earlier file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Merging {
    #[default]
    Usual,
    /// Removes the earlier value.
    Reset,
    /// Replaces the earlier value entirely.
    Override,
}

impl Node {
    pub fn new(place: &Place, value: Value) -> Self {
        Self {
            place: place.clone(),
            value,
            merging: Merging::Usual,
        }
    }

    /// Creates a quoted string.
    pub fn text(place: &Place, text: impl Into<String>) -> Self {
        let text = text.into();
        Self::new(place, Value::Text { text, quoted: true })
    }

    /// Creates a number or a boolean.
    pub fn plain(place: &Place, text: impl Into<String>) -> Self {
        let text = text.into();
        let quoted = false;
        Self::new(place, Value::Text { text, quoted })
    }

    pub fn as_text(&self) -> Option<&str> {
        match &self.value {
            Value::Text { text, .. } => Some(text),
            _ => None,
        }
    }

    pub const fn as_map(&self) -> Option<&Vec<Entry>> {
        match &self.value {
            Value::Map(entries) => Some(entries),
            _ => None,
        }
    }

    pub const fn as_map_mut(&mut self) -> Option<&mut Vec<Entry>> {
        match &mut self.value {
            Value::Map(entries) => Some(entries),
            _ => None,
        }
    }

    /// The value of a key, if this is a map that has it.
    pub fn get(&self, key: &str) -> Option<&Self> {
        let entries = self.as_map()?;
        let entry = entries.iter().find(|entry| entry.key == key)?;
        Some(&entry.node)
    }

    /// Returns the values of a map, for looking up many keys. [`Self::get`] scans it for each.
    pub fn by_key(&self) -> BTreeMap<&str, &Self> {
        let entries = self.as_map().into_iter().flatten();
        entries.map(|it| (it.key.as_str(), &it.node)).collect()
    }

    pub fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        let entries = self.as_map_mut()?;
        let entry = entries.iter_mut().find(|entry| entry.key == key)?;
        Some(&mut entry.node)
    }

    /// Removes a key, if this is a map that has it.
    pub fn take(&mut self, key: &str) -> Option<Self> {
        let entries = self.as_map_mut()?;
        let place = entries.iter().position(|entry| entry.key == key)?;
        Some(entries.remove(place).node)
    }

    /// Returns the approximate size of the value in a YAML file, in bytes.
    pub fn size(&self) -> usize {
        const SYNTAX: usize = 8;
        SYNTAX
            + match &self.value {
                Value::Null => 0,
                Value::Text { text, .. } => text.len(),
                Value::List(items) => items.iter().map(Self::size).sum(),
                Value::Map(entries) => entries.iter().map(|it| it.key.len() + it.node.size()).sum(),
            }
    }

    /// Returns whether any string in this value contains a dollar sign.
    pub fn has_dollar(&self) -> bool {
        match &self.value {
            Value::Null => false,
            Value::Text { text, .. } => text.contains('$'),
            Value::List(items) => items.iter().any(Self::has_dollar),
            Value::Map(entries) => entries.iter().any(|it| it.node.has_dollar()),
        }
    }

    /// Describes the value for messages.
    pub fn kind(&self) -> String {
        match &self.value {
            Value::Null => "nothing".to_owned(),
            Value::Text { text, .. } => format!("{text:?}"),
            Value::List(_) => "a list".to_owned(),
            Value::Map(_) => "a map".to_owned(),
        }
    }
}

impl Entry {
    /// Creates an entry at the location of its value.
    pub fn new(key: impl Into<String>, node: Node) -> Self {
        Self {
            key: key.into(),
            place: node.place.clone(),
            node,
        }
    }
}

/// Returns whether a top-level key is an extension that swarmr does not read. Such keys usually hold
/// YAML anchors.
pub(crate) fn is_foreign_extension(key: &str) -> bool {
    key.starts_with("x-") && key != "x-swarmr"
}

/// Joins a key path and a key: `services.web` and `image` give `services.web.image`.
pub(crate) fn path(parent: &str, key: &str) -> String {
    if parent.is_empty() {
        key.to_owned()
    } else {
        format!("{parent}.{key}")
    }
}
