//! API types for `network doctor`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use swarmr_protocol::examination::DriftReport;

/// The result for one node. `Error` is set if the node could not be examined.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeReport {
    pub node: String,
    pub hostname: String,
    #[serde(flatten)]
    pub examination: DriftReport,
    pub error: String,
}
