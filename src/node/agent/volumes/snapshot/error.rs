//! The reasons for which a snapshot fails. Users read them in alerts, so each says what to do.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use swarmr_runtime::RuntimeError;

use crate::volumes::Conflict;
use crate::volumes::records::CopyError;

#[derive(Debug, thiserror::Error)]
pub(in crate::volumes) enum SnapshotError {
    #[error(
        "volume {0} is empty, which may mean that its data was lost, so earlier copies are not \
         replaced; if it is meant to be empty, create any file in it, or turn its policy off"
    )]
    Empty(String),
    #[error(
        "the disk of volume {volume} has no room for a snapshot: it needs {} MiB, and {} MiB are \
         free. Free some space{}",
        .needed.div_ceil(1 << 20),
        .free >> 20,
        or_use_reflinks(*.has_reflinks)
    )]
    NoRoom {
        volume: String,
        needed: u64,
        free: u64,
        has_reflinks: bool,
    },
    #[error(
        "the snapshot needs a pause of more than {max_pause:?}, so it was abandoned. Raise \
         max-pause{}",
        or_use_reflinks(*.has_reflinks)
    )]
    PauseTooLong {
        max_pause: Duration,
        has_reflinks: bool,
    },
    #[error("cannot pause the containers for a snapshot: {0}")]
    Pause(String),
    #[error("container {0} started or resumed during the snapshot; the next one will include it")]
    NotPaused(String),
    #[error(
        "volume {volume} changed while its containers were paused ({detail}); stop whatever else \
         writes to it"
    )]
    OtherWriter { volume: String, detail: String },
    #[error(
        "the snapshot command failed in container {container}: {reason}. Correct it with `swarmr \
         service update --snapshot-command`"
    )]
    Command { container: String, reason: String },
    #[error("cannot take a snapshot of volume {volume}: {error}")]
    Copy {
        volume: String,
        error: swarmr_volume::Error,
    },
    #[error("cannot use {} for a snapshot: {error}", path.display())]
    File { path: PathBuf, error: io::Error },
    #[error("the snapshot was interrupted, because the daemon is stopping")]
    Interrupted,
    #[error(transparent)]
    Conflict(#[from] Conflict),
    #[error(transparent)]
    Unusable(#[from] CopyError),
    #[error(transparent)]
    Engine(#[from] RuntimeError),
}

const fn or_use_reflinks(has_reflinks: bool) -> &'static str {
    if has_reflinks {
        ""
    } else {
        ", or keep the volume on XFS or Btrfs, where a snapshot copies no data"
    }
}

impl SnapshotError {
    /// Describes the error for a snapshot that no policy controls.
    pub(in crate::volumes) fn without_policy_advice(&self) -> String {
        match self {
            Self::Empty(_) => "it was emptied meanwhile".to_owned(),
            Self::PauseTooLong { max_pause, .. } => {
                format!("it needs a pause of more than {max_pause:?}")
            }
            _ => self.to_string(),
        }
    }

    pub(in crate::volumes) fn is_disk_full(&self) -> bool {
        match self {
            Self::NoRoom { .. } => true,
            Self::Copy {
                error: swarmr_volume::Error::File { reason, .. },
                ..
            } => matches!(
                reason.kind(),
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
            ),
            _ => false,
        }
    }
}
