//! The stages of a node's upgrade that the audit log records: each runs a new program as root.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpgradeStage {
    /// The node runs the program once, to see that it works.
    Check,
    Switch,
    Rollback,
}

impl UpgradeStage {
    /// Returns the action in the audit log. It is hashed, so it cannot be reworded.
    pub const fn action(self) -> &'static str {
        match self {
            Self::Check => "upgrade check",
            Self::Switch => "upgrade",
            Self::Rollback => "upgrade --rollback",
        }
    }
}
