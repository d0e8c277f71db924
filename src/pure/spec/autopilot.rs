//! Settings for automatic manager selection, and the node labels that influence it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::service::Labels;
use crate::time::Nanos;
use crate::validate::Problem;

/// `Swarmr.Autopilot` in the cluster spec: promotes and demotes managers automatically.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Autopilot {
    /// Desired number of managers: 1, 3, 5 or 7.
    pub managers: u8,
    /// How long a manager may be unreachable before another node replaces it. Defaults to 30 s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replace_after: Option<Nanos>,
}

impl Autopilot {
    /// Allowed manager counts. An even count tolerates no more failures than the odd one below it.
    const COUNTS: [u8; 4] = [1, 3, 5, 7];
    /// Default for `replace_after`. Most hosts finish a reboot within this time.
    const DEFAULT_REPLACE_AFTER: Nanos = Nanos::from_secs(30);
    /// Minimum for `replace_after`. Node failures are not detected any faster.
    const MIN_REPLACE_AFTER: Nanos = Nanos::from_secs(1);
    /// Node label that, with the value [`Self::NEVER`], prevents a node from becoming a manager.
    pub const LABEL: &'static str = "swarmr.manager";
    pub const NEVER: &'static str = "never";
    /// Node label that names the node's zone (failure domain).
    pub const ZONE: &'static str = "zone";

    /// Returns how long a manager may be unreachable before another node replaces it.
    pub fn patience(&self) -> Nanos {
        self.replace_after.unwrap_or(Self::DEFAULT_REPLACE_AFTER)
    }

    /// Returns whether a node with these labels may be a manager.
    pub fn allows(labels: &Labels) -> bool {
        labels.get(Self::LABEL).is_none_or(|it| it != Self::NEVER)
    }

    /// Returns the zone of a node with these labels. All nodes without a zone label share one zone.
    pub fn zone(labels: &Labels) -> &str {
        labels.get(Self::ZONE).map_or("", String::as_str)
    }

    pub fn problems(&self) -> Vec<Problem> {
        let problem = |field: &str, got: String, allowed: &str| Problem {
            field: format!("Swarmr.Autopilot.{field}"),
            got,
            allowed: allowed.to_owned(),
            fix: String::new(),
        };
        let mut found = Vec::new();
        if !Self::COUNTS.contains(&self.managers) {
            let allowed = "expected 1, 3, 5 or 7; omit Autopilot to disable it";
            found.push(problem("Managers", self.managers.to_string(), allowed));
        }
        if let Some(after) = self
            .replace_after
            .filter(|it| *it < Self::MIN_REPLACE_AFTER)
        {
            let allowed = "expected at least 1s";
            found.push(problem("ReplaceAfter", after.to_string(), allowed));
        }
        found
    }
}
