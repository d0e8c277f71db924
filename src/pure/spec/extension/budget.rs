//! Disruption budgets, which limit how many tasks drains and preemption stop at once.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Amount;

/// `Swarmr.DisruptionBudget`. Exactly one field is set. Percentages are rounded up.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct DisruptionBudget {
    /// How many tasks must stay available.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_available: Option<Amount>,
    /// How many of the desired tasks may be unavailable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_unavailable: Option<Amount>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl DisruptionBudget {
    /// Returns how many tasks must stay available when `desired` should run.
    pub const fn required(&self, desired: u64) -> u64 {
        match (self.min_available, self.max_unavailable) {
            (Some(available), _) => available.round_up(desired),
            (None, Some(unavailable)) => desired.saturating_sub(unavailable.round_up(desired)),
            (None, None) => 0,
        }
    }
}
