//! API types for `swarmr upgrade`, which are also the messages between nodes.

pub use swarmr_protocol::upgrade::{
    ARTIFACT_BYTES_MAX, ArtifactFormat, CHUNK_BYTES, DaemonHealth, NodeInstallation,
    PreparedProgram, UpgradeArtifact, UpgradeOrder, UpgradePhase, UpgradeProgress, UpgradeReport,
    UpgradeStep, is_busy,
};
