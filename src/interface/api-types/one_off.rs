//! The request for a one-off command.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What to run in a new task of a service. Settings that are absent come from the service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct OneOffCommand {
    /// Replaces the entry point.
    pub command: Vec<String>,
    /// The arguments of the entry point. Required without `Command`.
    pub args: Vec<String>,
    /// Variables as `NAME=VALUE`, which replace those of the same names.
    pub env: Vec<String>,
    pub user: Option<String>,
    pub dir: Option<String>,
    #[serde(rename = "TTY")]
    pub tty: bool,
}
