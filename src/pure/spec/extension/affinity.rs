//! Affinity and anti-affinity rules, and placement strategies.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::nullable::{is_default, nullable};
use crate::selector::Requirement;
use crate::service::Labels;

/// Places tasks near to, or apart from, the tasks of the services that have these labels.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct AffinityRule {
    /// Service labels to match. A service must have all of them.
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
    /// Further conditions that a service's labels must satisfy.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub match_expressions: Vec<Requirement>,
    /// The topology key. Nodes that have the same value for it count as near each other.
    #[serde(deserialize_with = "nullable")]
    pub topology: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub strength: Strength,
}

#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Strength {
    /// Tasks are placed only on nodes that satisfy the rule.
    #[default]
    Required,
    /// Nodes that satisfy the rule are preferred.
    Preferred,
}

impl AffinityRule {
    /// Returns whether the rule matches a service with these labels.
    pub fn selects(&self, labels: &Labels) -> bool {
        let value_of = |key: &str| labels.get(key).map(String::as_str);
        let mut own = self.labels.iter();
        let mut expressions = self.match_expressions.iter();
        own.all(|(key, value)| value_of(key) == Some(value.as_str()))
            && expressions.all(|it| it.holds(value_of(&it.key)))
    }
}

impl fmt::Display for AffinityRule {
    /// Formats the rule in command-line syntax, and its expressions as in a selector.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (key, value) in &self.labels {
            write!(f, "{key}={value},")?;
        }
        for expression in &self.match_expressions {
            write!(f, "{expression},")?;
        }
        write!(f, "topology={}", self.topology)?;
        match self.strength {
            Strength::Required => Ok(()),
            Strength::Preferred => f.write_str(",preferred"),
        }
    }
}

/// How the scheduler chooses among the eligible nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Strategy {
    /// Prefers the node with the fewest tasks of the service, then the fewest tasks overall, then
    /// the most unreserved resources.
    #[default]
    Spread,
    /// Prefers the node with the least unreserved resources.
    Binpack,
}
