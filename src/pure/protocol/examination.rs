//! The drift report, which compares a node's networking with its desired state.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;

/// The differences that a node found between its network configuration and the desired state, and
/// those that remain.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
#[schemars(rename = "Examination")]
pub struct DriftReport {
    /// Differences from the desired state at the start of the check.
    pub found: Vec<Drift>,
    /// Differences that remain at the end of the check.
    pub remaining: Vec<Drift>,
    /// Recent automatic repairs, oldest first.
    pub mended: Vec<Repair>,
    /// Errors that prevented parts of the check.
    pub problems: Vec<String>,
    /// How the node encrypts networks: `by the kernel` or `in user space`. Empty if no network is
    /// encrypted.
    pub encryption: String,
}

/// One difference from the desired state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Drift {
    /// `overlay`, `tunnel`, `rules`, `firewall`, `host-firewall`, `port`, `data-plane`,
    /// `engine-network`, `container`, `host-network` or `probe`.
    pub part: String,
    /// The action that repairs it.
    pub what: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
#[schemars(rename = "Mended")]
pub struct Repair {
    pub at: Timestamp,
    #[serde(flatten)]
    pub drift: Drift,
}
