//! The time for which a node may be unreachable before a service's tasks on it are replaced.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::Nanos;
use crate::parse::{self, ParseError};

/// `--replace-after`. In JSON it is a number of nanoseconds, or `"never"`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReplaceAfter {
    Never,
    #[serde(untagged)]
    Silence(Nanos),
}

impl ReplaceAfter {
    /// The longer default timeout, used for services where running a task twice at the same time is
    /// costly.
    pub const CAUTIOUS: Nanos = Nanos::from_secs(15);
}

impl FromStr for ReplaceAfter {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        match (text, parse::duration(text)) {
            ("never", _) => Ok(Self::Never),
            (_, Ok(silence)) if silence >= Nanos::ZERO => Ok(Self::Silence(silence)),
            _ => Err(ParseError::new(
                "replace-after",
                text,
                "a duration such as 30s, or never",
            )),
        }
    }
}

impl fmt::Display for ReplaceAfter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Never => f.write_str("never"),
            Self::Silence(silence) => silence.fmt(f),
        }
    }
}

impl JsonSchema for ReplaceAfter {
    fn schema_name() -> Cow<'static, str> {
        "ReplaceAfter".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"anyOf": [
            {"type": "integer", "format": "int64", "description": "Nanoseconds."},
            {"type": "string", "enum": ["never"]},
        ]})
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn replace_after_round_trips_in_every_format() {
        for (text, json) in [("never", "\"never\""), ("30s", "30000000000")] {
            let value: ReplaceAfter = text.parse().unwrap();
            assert_eq!(value.to_string(), text);
            assert_eq!(serde_json::to_string(&value).unwrap(), json);
            assert_eq!(serde_json::from_str::<ReplaceAfter>(json).unwrap(), value);
            let stored = rmp_serde::to_vec_named(&value).unwrap();
            assert_eq!(
                rmp_serde::from_slice::<ReplaceAfter>(&stored).unwrap(),
                value
            );
        }
        assert_eq!(
            "-1s".parse::<ReplaceAfter>().unwrap_err().what,
            "replace-after"
        );
        assert_eq!(
            "soon".parse::<ReplaceAfter>().unwrap_err().what,
            "replace-after"
        );
    }
}
