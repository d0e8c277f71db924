//! Backups and restores of volumes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::NodeId;

/// The content type of a volume's backup.
pub const ARCHIVE_TYPE: &str = "application/x-tar";
/// Response header in which a manager of 0.3.0, which takes no snapshot, warns that a volume is in use.
pub const WARNING_HEADER: &str = "x-swarmr-warning";

/// The node on which a volume was restored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeRestored {
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    pub hostname: String,
    pub warnings: Vec<String>,
    /// The operation that now starts the services. From format level 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<u64>,
}
