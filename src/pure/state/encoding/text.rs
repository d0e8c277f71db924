//! Compact storage for short strings that are almost always one of a few known values.

use std::fmt;
use std::ops::Deref;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The status messages of healthy tasks. They are interned, so that tasks, of which there may be a
/// million, do not each allocate a copy.
const INTERNED: &[&str] = &[
    "",
    "pending task scheduling",
    "scheduler assigned task to node",
    "assigned",
    "accepted",
    "preparing",
    "ready",
    "starting",
    "started",
    "finished",
    "shutdown",
    "shut down before it was placed",
    "node removed",
];

/// A string that occupies two words, and allocates only if it is not one of the known values.
#[derive(Clone, PartialEq, Eq)]
pub struct Text(Repr);

#[derive(Clone, PartialEq, Eq)]
enum Repr {
    /// An index into `INTERNED`.
    Interned(u8),
    Other(Box<str>),
}

impl Text {
    pub fn as_str(&self) -> &str {
        match &self.0 {
            Repr::Interned(index) => INTERNED
                .get(usize::from(*index))
                .copied()
                .unwrap_or_default(),
            Repr::Other(text) => text,
        }
    }

    fn interned(text: &str) -> Option<Self> {
        let index = INTERNED.iter().position(|interned| *interned == text)?;
        Some(Self(Repr::Interned(u8::try_from(index).ok()?)))
    }
}

impl Default for Text {
    fn default() -> Self {
        Self(Repr::Interned(0))
    }
}

impl From<&str> for Text {
    fn from(text: &str) -> Self {
        Self::interned(text).unwrap_or_else(|| Self(Repr::Other(text.into())))
    }
}

impl From<String> for Text {
    fn from(text: String) -> Self {
        Self::interned(&text).unwrap_or_else(|| Self(Repr::Other(text.into())))
    }
}

impl Deref for Text {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl PartialEq<str> for Text {
    fn eq(&self, other: &str) -> bool {
        self.as_str() == other
    }
}

impl PartialEq<&str> for Text {
    fn eq(&self, other: &&str) -> bool {
        self.as_str() == *other
    }
}

impl PartialEq<String> for Text {
    fn eq(&self, other: &String) -> bool {
        self.as_str() == other
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self)
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_round_trips() {
        for text in INTERNED.iter().copied().chain(["exit 1", "a rare one"]) {
            let kept = Text::from(text);
            assert_eq!(kept, text);
            assert_eq!(kept, Text::from(text.to_owned()));
            let json = serde_json::to_string(&kept).unwrap();
            assert_eq!(json, serde_json::to_string(text).unwrap());
            assert_eq!(serde_json::from_str::<Text>(&json).unwrap(), kept);
        }
        assert_eq!(Text::default(), "");
        assert_ne!(Text::from("started"), Text::from("starting"));
        assert_eq!(size_of::<Text>(), 16);
    }
}
