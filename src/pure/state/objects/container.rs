//! Container IDs, as assigned by the engine.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Length in bytes of an engine's container ID.
const LENGTH: usize = 32;

/// An engine's container ID. The usual 64 hex digits are stored as bytes, which takes a third of
/// the memory of the text. IDs in any other format are stored as text.
#[derive(Clone, PartialEq, Eq)]
pub struct ContainerId(Kind);

#[derive(Clone, PartialEq, Eq)]
enum Kind {
    Digest([u8; LENGTH]),
    Other(Box<str>),
}

impl ContainerId {
    fn digest(text: &str) -> Option<[u8; LENGTH]> {
        let mut bytes = [0; LENGTH];
        hex::decode_to_slice(text, &mut bytes).ok()?;
        // An ID with upper-case digits would not round-trip.
        (!text.bytes().any(|digit| digit.is_ascii_uppercase())).then_some(bytes)
    }

    /// Returns whether the ID's text form starts with `start`.
    pub fn starts_with(&self, start: &str) -> bool {
        match &self.0 {
            Kind::Digest(bytes) => {
                let mut digits = [0; 2 * LENGTH];
                hex::encode_to_slice(bytes, &mut digits).is_ok()
                    && digits.starts_with(start.as_bytes())
            }
            Kind::Other(text) => text.starts_with(start),
        }
    }
}

impl From<&str> for ContainerId {
    fn from(text: &str) -> Self {
        Self(Self::digest(text).map_or_else(|| Kind::Other(text.into()), Kind::Digest))
    }
}

impl Default for ContainerId {
    fn default() -> Self {
        Self::from("")
    }
}

impl fmt::Display for ContainerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Kind::Digest(bytes) => f.write_str(&hex::encode(bytes)),
            Kind::Other(text) => f.write_str(text),
        }
    }
}

impl fmt::Debug for ContainerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for ContainerId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ContainerId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Ok(Self::from(text.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_id_round_trips() {
        let hex_id = "4a9f".repeat(16);
        for text in [
            hex_id.as_str(),
            &hex_id.to_uppercase(),
            &hex_id[1..],
            &"g".repeat(64),
            &"é".repeat(32),
            "",
        ] {
            let id = ContainerId::from(text);
            assert_eq!(id.to_string(), text);
            let json = serde_json::to_string(&id).unwrap();
            assert_eq!(json, serde_json::to_string(text).unwrap());
            assert_eq!(serde_json::from_str::<ContainerId>(&json).unwrap(), id);
        }
        assert_ne!(ContainerId::from(hex_id.as_str()), ContainerId::default());
    }

    #[test]
    fn container_id_matches_by_prefix() {
        let hex_id = ContainerId::from("4a9f".repeat(16).as_str());
        for start in ["", "4", "4a9f4", &"4a9f".repeat(16)] {
            assert!(hex_id.starts_with(start), "{start}");
        }
        for other in ["a", "4A", "4a9g", &"4a9f".repeat(17)] {
            assert!(!hex_id.starts_with(other), "{other}");
        }
        assert!(ContainerId::from("short").starts_with("sh"));
    }
}
