//! The stages of a build that the audit log records.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum BuildStage {
    Started,
    Finished,
    Failed,
    /// The client has disconnected.
    Cancelled,
}

impl BuildStage {
    /// The start of each action, which the action of the stage's event follows.
    pub const ACTION_PREFIX: &str = "build ";

    /// Returns the action in the audit log. It is hashed, so it cannot be reworded.
    pub const fn action(self) -> &'static str {
        match self {
            Self::Started => "build start",
            Self::Finished => "build finish",
            Self::Failed => "build fail",
            Self::Cancelled => "build cancel",
        }
    }
}
