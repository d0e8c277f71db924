//! API types for backups.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use swarmr_spec::NodeId;
pub use swarmr_state::backup::{BackupKey, Contents};

/// Header that carries a backup's encryption key.
pub const BACKUP_KEY_HEADER: &str = "x-swarmr-backup-key";

/// A cluster that was restored from a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Restored {
    /// This node's ID in the restored cluster.
    pub node: NodeId,
    pub contents: Contents,
}
