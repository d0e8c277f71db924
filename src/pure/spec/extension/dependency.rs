//! Dependencies that a service waits for before its tasks start.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ServiceSpec;
use crate::nullable::is_default;
use crate::parse::ParseError;

/// One entry of `DependsOn`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Dependency {
    /// The other service's name. It need not exist yet.
    pub service: String,
    pub condition: Condition,
    /// Whether updates also wait for the dependency. Otherwise only the service's initial tasks
    /// wait.
    #[serde(skip_serializing_if = "is_default")]
    pub on_update: bool,
    /// Whether the wait ends if the other service fails or does not exist.
    #[serde(skip_serializing_if = "is_default")]
    pub optional: bool,
    /// Whether a release that replaces the other service's tasks also replaces those of this one.
    #[serde(skip_serializing_if = "is_default")]
    pub restart: bool,
}

impl ServiceSpec {
    pub fn depends_on(&self) -> &[Dependency] {
        self.swarmr.as_ref().map_or(&[], |it| &it.depends_on)
    }
}

/// The state that the other service must reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Condition {
    /// Each of its tasks has started a container.
    #[default]
    Started,
    /// Each of its tasks is running, and is healthy if it has a health check.
    Healthy,
    /// Each of its tasks has completed successfully.
    Completed,
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Started => "started",
            Self::Healthy => "healthy",
            Self::Completed => "completed",
        })
    }
}

impl FromStr for Dependency {
    type Err = ParseError;

    /// Parses `db`, `db:healthy` or `migrate:completed,update`.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let invalid = || {
            ParseError::new(
                "dependency",
                text,
                "SERVICE[:started|healthy|completed][,update], such as db:healthy",
            )
        };
        let (rest, on_update) = match text.split_once(',') {
            None => (text, false),
            Some((rest, "update")) => (rest, true),
            Some(_) => return Err(invalid()),
        };
        let (service, condition) = match rest.split_once(':') {
            None | Some((_, "started")) => (rest, Condition::Started),
            Some((_, "healthy")) => (rest, Condition::Healthy),
            Some((_, "completed")) => (rest, Condition::Completed),
            Some(_) => return Err(invalid()),
        };
        let service = service.split(':').next().unwrap_or_default();
        if service.is_empty() {
            return Err(invalid());
        }
        Ok(Self {
            service: service.to_owned(),
            condition,
            on_update,
            ..Self::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dependency_syntax_is_parsed() {
        let read = |text: &str| text.parse::<Dependency>();
        let expected = |service: &str, condition, on_update| {
            Ok(Dependency {
                service: service.to_owned(),
                condition,
                on_update,
                ..Dependency::default()
            })
        };
        assert_eq!(read("db"), expected("db", Condition::Started, false));
        assert_eq!(
            read("db:healthy"),
            expected("db", Condition::Healthy, false)
        );
        assert_eq!(
            read("job:completed,update"),
            expected("job", Condition::Completed, true)
        );
        assert_eq!(read("db,update"), expected("db", Condition::Started, true));
        for invalid in ["", ":healthy", "db:well", "db,always", "db:"] {
            assert_eq!(read(invalid).unwrap_err().what, "dependency", "{invalid}");
        }
    }
}
