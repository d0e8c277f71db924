//! Named container ports, and references to a port by number or name.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::nullable::nullable;
use crate::parse::{self, ParseError};
use crate::service::Protocol;
use crate::validate::is_dns_label;

/// A port of a task, by number or by name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(
    untagged,
    expecting = "expected a port number up to 65535, or a port name"
)]
pub enum PortRef {
    Number(u16),
    Name(String),
}

impl Default for PortRef {
    fn default() -> Self {
        Self::Number(0)
    }
}

/// A name for a port on which a container listens.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct NamedPort {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub port: u16,
    #[serde(deserialize_with = "nullable")]
    pub protocol: Protocol,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl NamedPort {
    /// Returns whether `name` can name a port. It needs a letter, so that it differs from a number
    /// and from a range.
    pub fn is_name(name: &str) -> bool {
        is_dns_label(name) && name.contains(|char: char| char.is_ascii_lowercase())
    }
}

impl fmt::Display for PortRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Name(name) => name.fmt(f),
        }
    }
}

impl FromStr for PortRef {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        if NamedPort::is_name(text) {
            return Ok(Self::Name(text.to_owned()));
        }
        let allowed = "a number from 1 to 65535, or a port name such as http";
        let number = parse::port_number(text).map(Self::Number);
        number.map_err(|_| ParseError::new("port", text, allowed))
    }
}

impl fmt::Display for NamedPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}{}", self.name, self.port, self.protocol.suffix())
    }
}

impl FromStr for NamedPort {
    type Err = ParseError;

    /// Parses `NAME=PORT[/PROTOCOL]`.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let (name, rest) = text.split_once('=').unwrap_or_default();
        if !Self::is_name(name) {
            let allowed = "NAME=PORT[/udp] with a name of lower-case letters, digits and '-', \
                           such as http=8080";
            return Err(ParseError::new("named port", text, allowed));
        }
        let (port, protocol) = Protocol::split_suffix(rest)?;
        Ok(Self {
            name: name.to_owned(),
            port: parse::port_number(port)?,
            protocol,
            ..Self::default()
        })
    }
}
