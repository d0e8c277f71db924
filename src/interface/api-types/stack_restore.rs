//! The snapshots of a stack, and their restore: `/swarmr/v1/stacks/NAME/snapshots` and
//! `/swarmr/v1/stacks/NAME/restore`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_spec::nullable::is_default;
pub use swarmr_state::objects::stack_snapshot::SnapshotCause;

/// A stack's volumes at one instant.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
#[schemars(rename = "StackSnapshot")]
pub struct Snapshot {
    #[serde(rename = "ID")]
    pub id: String,
    pub time: Timestamp,
    /// Why the nodes keep it. A backup has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<SnapshotCause>,
    /// The release that served, if the stack's history has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<u64>,
    /// Whether it was taken after a release's job had started and before a release succeeded, so that its data
    /// may be half migrated. It is never restored by default.
    #[serde(skip_serializing_if = "is_default")]
    pub mid_release: bool,
    /// The destination of a backup.
    #[serde(skip_serializing_if = "is_default")]
    pub destination: String,
    pub volumes: Vec<String>,
    /// Why it cannot be restored now.
    #[serde(skip_serializing_if = "is_default")]
    pub problem: String,
}

impl Snapshot {
    pub const fn cause_in_words(&self) -> &'static str {
        match self.cause {
            Some(SnapshotCause::BeforeRelease) => "before a release",
            Some(SnapshotCause::Replaced) => "replaced by a restore",
            Some(SnapshotCause::Requested) => "requested",
            Some(SnapshotCause::Copied) => "for a copy",
            None => "backup",
        }
    }
}

/// Replaces the data of a stack. With `Rollback`, the data is that from before the last release, and no
/// field may be set. With `Stack`, it is that of `SourceStack`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct RestoreOptions {
    /// Restores the newest snapshot that is not after this time: a Unix timestamp, an RFC 3339 time, or a
    /// duration before now such as 48h. By default, the newest.
    #[serde(skip_serializing_if = "is_default")]
    pub time: String,
    /// The ID of the snapshot, or its beginning, instead of `Time`.
    #[serde(rename = "ID", skip_serializing_if = "is_default")]
    pub id: String,
    /// Chooses only among the snapshots in this destination.
    #[serde(skip_serializing_if = "is_default")]
    pub destination: String,
    /// By default the snapshot's release, unless that cannot be deployed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<RestoredCode>,
    /// The stack whose present data a deployment copies.
    #[serde(skip_serializing_if = "is_default")]
    pub source_stack: String,
    /// Allows a copy that no job with `Swarmr.OnCopy` prepares.
    #[serde(skip_serializing_if = "is_default")]
    pub unprepared: bool,
}

/// What runs on the restored data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum RestoredCode {
    /// The release that served when the snapshot was taken. No migration runs.
    Snapshot,
    /// The present release, after its migrations.
    Current,
}

/// What a restore would do to the data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RestorePlan {
    /// A copy has none yet, because it takes one when it begins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<Snapshot>,
    pub volumes: Vec<RestoredVolume>,
    /// What the user must confirm.
    pub losses: Vec<String>,
}

/// One volume whose content a restore replaces.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RestoredVolume {
    pub name: String,
    pub node: String,
    /// The volume whose data it gets.
    pub source: String,
}
