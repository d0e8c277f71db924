//! Ordered services, whose slots have stable names and volumes.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::container::Mount;
use crate::nullable::{is_default, nullable};
use crate::parse::ParseError;
use crate::validate::is_name_char;

/// `Swarmr.Ordered`: slots start upwards, and are updated and removed downwards.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Ordered {
    /// Starts and removes slots without waiting for each other. Updates stay ordered.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub parallel_start: bool,
    /// Slots up to this number keep the old spec during an update.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub partition: u64,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// A named volume for each slot: `NAME:TARGET`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlotVolume {
    pub name: String,
    pub target: String,
}

impl SlotVolume {
    /// Returns the mount of the volumes `SERVICE-NAME-SLOT`.
    pub fn mount(&self, service_name: &str) -> Mount {
        Mount {
            kind: Some("volume".to_owned()),
            source: format!("{service_name}-{}-{{{{.Task.Slot}}}}", self.name),
            target: self.target.clone(),
            ..Mount::default()
        }
    }
}

impl fmt::Display for SlotVolume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.name, self.target)
    }
}

impl FromStr for SlotVolume {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let (name, target) = text.split_once(':').unwrap_or_default();
        if name.is_empty() || !name.chars().all(is_name_char) || !target.starts_with('/') {
            let allowed = "NAME:TARGET with an absolute target, such as data:/var/lib/db";
            return Err(ParseError::new("slot volume", text, allowed));
        }
        Ok(Self {
            name: name.to_owned(),
            target: target.to_owned(),
        })
    }
}
