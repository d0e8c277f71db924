//! The errors of a manager's operations on a destination.

use swarmr_protocol::status::Unavailable;
use swarmr_restic::ErrorKind;
use swarmr_spec::Timestamp;

use super::ImageError;

/// Its text is a complete message, and never holds a credential.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    #[error(transparent)]
    Restic(#[from] swarmr_restic::Error),
    #[error(
        "{0}; check the location, and that a path is mounted on every manager. If the repository was \
         deleted, `swarmr backup destination update NAME --password-file FILE` creates it again"
    )]
    NoRepository(swarmr_restic::Error),
    #[error("the backup was stored, but swarmr {0}")]
    Maintenance(swarmr_restic::Error),
    #[error("the state was stored, but not all of its built images: {0}")]
    Images(ImageError),
    #[error("the destination has no backup of a cluster's state")]
    NoBackup,
    #[error("the destination has no backup from {at} or earlier; its oldest is from {oldest}")]
    NoEarlierBackup { at: Timestamp, oldest: Timestamp },
    /// A request matches no backup.
    #[error("{0}")]
    NoMatch(String),
    /// A request could mean several backups.
    #[error("{0}")]
    Ambiguous(String),
    #[error("cannot read the cluster's state: {0}")]
    State(#[from] Unavailable),
    #[error("cannot write the backup of the cluster's state: {0}")]
    Write(std::io::Error),
    #[error("cannot read the backup of the cluster's state: {0}")]
    Read(std::io::Error),
    #[error("too many requests are using backup destinations; retry later")]
    Busy,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupErrorKind {
    /// The location or a credential is wrong.
    Invalid,
    NotFound,
    /// The same request may succeed later.
    Unavailable,
    Failed,
}

impl BackupError {
    pub const fn kind(&self) -> BackupErrorKind {
        match self {
            Self::Restic(error) | Self::Maintenance(error) => match error.kind() {
                ErrorKind::Invalid
                | ErrorKind::WrongPassword
                | ErrorKind::Denied
                | ErrorKind::Untrusted => BackupErrorKind::Invalid,
                ErrorKind::NoRepository => BackupErrorKind::NotFound,
                ErrorKind::NotInstalled
                | ErrorKind::Unreachable
                | ErrorKind::Locked
                | ErrorKind::Full
                | ErrorKind::Cancelled => BackupErrorKind::Unavailable,
                ErrorKind::Incomplete | ErrorKind::Damaged | ErrorKind::Other => {
                    BackupErrorKind::Failed
                }
            },
            Self::Ambiguous(_) => BackupErrorKind::Invalid,
            Self::NoMatch(_)
            | Self::NoRepository(_)
            | Self::NoBackup
            | Self::NoEarlierBackup { .. } => BackupErrorKind::NotFound,
            Self::State(_) | Self::Busy => BackupErrorKind::Unavailable,
            Self::Images(_) | Self::Write(_) | Self::Read(_) => BackupErrorKind::Failed,
        }
    }

    pub(super) const fn restic_kind(&self) -> Option<ErrorKind> {
        match self {
            Self::Restic(error)
            | Self::Maintenance(error)
            | Self::Images(ImageError::Restic(error)) => Some(error.kind()),
            _ => None,
        }
    }
}
