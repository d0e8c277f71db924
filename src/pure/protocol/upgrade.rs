//! The steps by which a client replaces one node's program. The same types travel through the API,
//! between nodes and over SSH.

use std::fmt;

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Digest;

/// Maximum size of an artifact, and of the program in it.
pub const ARTIFACT_BYTES_MAX: u64 = 1 << 30;
/// The size of the parts in which an artifact is sent.
pub const CHUNK_BYTES: usize = 1 << 20;

/// Part of a node's error while it switches programs.
pub const UPGRADE_IN_PROGRESS: &str = "another upgrade is in progress";
/// Part of a node's error while it receives the same artifact from elsewhere.
pub const TRANSFER_IN_PROGRESS: &str = "another client is sending";

/// Returns whether a node's error ends by itself. Errors travel as text, also from the release that is
/// being replaced, so these words are part of the protocol.
pub fn is_busy(error: &str) -> bool {
    error.contains(UPGRADE_IN_PROGRESS) || error.contains(TRANSFER_IN_PROGRESS)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ArtifactFormat {
    Program,
    /// A tar file, compressed with gzip.
    Archive,
    Deb,
    Rpm,
}

impl ArtifactFormat {
    pub const fn is_package(self) -> bool {
        matches!(self, Self::Deb | Self::Rpm)
    }
}

impl fmt::Display for ArtifactFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Program => "program",
            Self::Archive => "archive",
            Self::Deb => "Debian package",
            Self::Rpm => "RPM package",
        })
    }
}

/// A file that is or contains swarmr's program.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct UpgradeArtifact {
    #[schemars(with = "String")]
    pub digest: Digest,
    pub format: ArtifactFormat,
}

/// A part of an artifact. The parts are sent in order.
#[derive(Clone, Serialize, Deserialize)]
pub struct ArtifactChunk {
    /// The digest of the whole artifact.
    pub digest: Digest,
    pub offset: u64,
    pub bytes: Bytes,
    pub is_last: bool,
}

impl fmt::Debug for ArtifactChunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ArtifactChunk")
            .field("digest", &self.digest)
            .field("offset", &self.offset)
            .finish_non_exhaustive()
    }
}

/// One step of a node's upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "Step")]
pub enum UpgradeStep {
    /// Describes the node's installation.
    Inspect,
    /// Checks that the artifact's program runs on the node. Replaces nothing.
    Prepare(UpgradeArtifact),
    /// Starts the switch to another program, which then proceeds without the client.
    Start(UpgradeOrder),
    /// Returns the progress of the latest switch.
    Progress,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct UpgradeOrder {
    /// Chosen by the client, to tell this switch from earlier ones. Repeating it starts nothing.
    pub attempt: u32,
    pub artifact: UpgradeArtifact,
    /// A rollback cannot be rolled back.
    pub is_rollback: bool,
    /// How long the new daemon may take to become healthy.
    pub timeout_seconds: u32,
}

/// The result of a step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum UpgradeReport {
    Installation(NodeInstallation),
    /// The artifact must be uploaded first.
    ArtifactMissing,
    Prepared(PreparedProgram),
    /// `None` if the node has never begun a switch.
    Progress(Option<UpgradeProgress>),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct NodeInstallation {
    /// The format of the package that owns the program, if one does.
    pub package: Option<ArtifactFormat>,
    /// The format level of the node's state directory.
    pub level: u32,
    /// What a rollback would install.
    pub previous: Option<UpgradeArtifact>,
    /// What `Previous` was before a later upgrade was prepared, until that one starts on the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub superseded: Option<UpgradeArtifact>,
    /// The file by which the host refuses upgrades through the cluster, if it exists.
    pub opt_out_file: Option<String>,
    pub progress: Option<UpgradeProgress>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct PreparedProgram {
    /// The output of its `--version`.
    pub version: String,
    /// The newest format level that it supports. `None` if it predates `swarmr upgrade`.
    pub level: Option<u32>,
    /// Whether the node has it installed and runs it.
    pub is_current: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct UpgradeProgress {
    pub attempt: u32,
    pub phase: UpgradePhase,
    /// What the switch is waiting for, why it failed, or a warning.
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum UpgradePhase {
    Running,
    Done,
    /// The switch failed, and the node runs its old program.
    Reverted,
    /// The switch failed, and the node needs attention.
    Failed,
    /// The process that performed the switch has died, for example in a reboot.
    Interrupted,
}

/// Whether a daemon that has just started does its work.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct DaemonHealth {
    /// What the daemon is still waiting for. Empty once it has started completely.
    pub waiting_for: String,
    /// The node's current network problems.
    pub problems: Vec<String>,
}
