//! A generic MessagePack value, for comparing two encodings.

use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer, Error, MapAccess, SeqAccess, Visitor};

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Tree {
    Null,
    Bool(bool),
    Number(i128),
    Float(f64),
    Text(String),
    Bytes(Vec<u8>),
    List(Vec<Self>),
    Map(Vec<(Self, Self)>),
}

impl Tree {
    /// Returns the path of the first field in which this value carries information that differs
    /// from `other`.
    pub(crate) fn first_difference(&self, other: &Self) -> Option<String> {
        let within = |name: &str, location: String| {
            if location.is_empty() {
                name.to_owned()
            } else {
                format!("{name}.{location}")
            }
        };
        match (self, other) {
            (Self::Map(entries), Self::Map(known)) => {
                let find = |entries: &[(Self, Self)], key: &Self| {
                    let mut entries = entries.iter();
                    entries
                        .find(|(name, _)| name == key)
                        .map(|(_, value)| value.clone())
                };
                let more = entries
                    .iter()
                    .find_map(|(key, value)| match find(known, key) {
                        Some(known) => Some(within(&key.name(), value.first_difference(&known)?)),
                        None => (!value.is_empty_or_zero()).then(|| key.name()),
                    });
                let mut gone = known.iter().filter(|(key, _)| find(entries, key).is_none());
                more.or_else(|| gone.next().map(|(key, _)| key.name()))
            }
            (Self::List(values), Self::List(known)) if values.len() == known.len() => {
                let mut pairs = values.iter().zip(known).enumerate();
                pairs.find_map(|(at, (value, known))| {
                    Some(within(&at.to_string(), value.first_difference(known)?))
                })
            }
            _ => (self != other).then(String::new),
        }
    }

    /// Returns whether this is an empty or zero value, which a reader can ignore without loss.
    fn is_empty_or_zero(&self) -> bool {
        match self {
            Self::Null | Self::Bool(false) | Self::Number(0) => true,
            Self::Bool(true) | Self::Number(_) | Self::Float(_) => false,
            Self::Text(text) => text.is_empty(),
            Self::Bytes(bytes) => bytes.is_empty(),
            Self::List(values) => values.is_empty(),
            Self::Map(entries) => entries.iter().all(|(_, value)| value.is_empty_or_zero()),
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Text(text) => text.clone(),
            other => format!("{other:?}"),
        }
    }
}

impl<'de> Deserialize<'de> for Tree {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TreeVisitor)
    }
}

struct TreeVisitor;

impl<'de> Visitor<'de> for TreeVisitor {
    type Value = Tree;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("anything")
    }

    fn visit_unit<E: Error>(self) -> Result<Tree, E> {
        Ok(Tree::Null)
    }

    fn visit_none<E: Error>(self) -> Result<Tree, E> {
        Ok(Tree::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Tree, D::Error> {
        Tree::deserialize(deserializer)
    }

    fn visit_bool<E: Error>(self, truth: bool) -> Result<Tree, E> {
        Ok(Tree::Bool(truth))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Tree, E> {
        Ok(Tree::Number(number.into()))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Tree, E> {
        Ok(Tree::Number(number.into()))
    }

    fn visit_f64<E: Error>(self, fraction: f64) -> Result<Tree, E> {
        Ok(Tree::Float(fraction))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Tree, E> {
        Ok(Tree::Text(text.to_owned()))
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Tree, E> {
        Ok(Tree::Bytes(bytes.to_vec()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut values: A) -> Result<Tree, A::Error> {
        let mut list = Vec::new();
        while let Some(value) = values.next_element()? {
            list.push(value);
        }
        Ok(Tree::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Tree, A::Error> {
        let mut map = Vec::new();
        while let Some(entry) = entries.next_entry()? {
            map.push(entry);
        }
        Ok(Tree::Map(map))
    }
}
