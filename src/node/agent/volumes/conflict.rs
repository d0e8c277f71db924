//! The reasons for which an operation must not touch a volume's data.

use std::io;
use std::path::PathBuf;

use swarmr_protocol::volume::ArchiveError;
use swarmr_runtime::RuntimeError;

#[derive(Debug, thiserror::Error)]
pub(super) enum Conflict {
    #[error("volume {0} is being moved; wait, or run `swarmr volume move --cancel {0}`")]
    Moving(String),
    #[error("a restore or an earlier transfer is still writing to volume {0}")]
    BeingWritten(String),
    #[error("a backup is reading volume {0}; wait until it has finished")]
    BeingRead(String),
    #[error("another backup has paused containers on this node; try again when it is done")]
    Paused,
    #[error("the running container {container} mounts volume {volume}; stop it")]
    Mounted { volume: String, container: String },
    #[error(
        "container {container} mounts volume {volume} and is not a task; run `docker stop \
         {container}` on its node"
    )]
    Standalone { volume: String, container: String },
    /// The engine cannot list the containers that use the volume.
    #[error("{0}")]
    UnknownUsers(#[from] RuntimeError),
    #[error(
        "volume {0} has mount options, so its data is not in the engine's directory; copy the \
         device or path that it mounts with other tools"
    )]
    MountOptions(String),
    #[error("volume {volume} uses the driver {driver}; only local volumes are supported")]
    Driver { volume: String, driver: String },
    #[error(
        "the daemon cannot reach {path}, where the engine keeps volume {volume}: {error}. Run \
         swarmr as root, in the engine's mount namespace, and without systemd settings that hide \
         that path"
    )]
    Unreachable {
        volume: String,
        path: PathBuf,
        error: io::Error,
    },
}

impl From<Conflict> for ArchiveError {
    fn from(conflict: Conflict) -> Self {
        Self::Conflict(conflict.to_string())
    }
}

impl From<Conflict> for RuntimeError {
    fn from(conflict: Conflict) -> Self {
        Self::Refused(conflict.to_string())
    }
}
