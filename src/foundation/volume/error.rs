//! The errors of this crate, and which of them a retry can fix.

use std::fmt::Display;
use std::io;

use rustix::io::Errno;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot {action} {path}: {reason}")]
    File {
        action: &'static str,
        path: String,
        reason: io::Error,
    },
    /// The connection failed, or the caller cancelled.
    #[error("{0}")]
    Stream(io::Error),
    /// The stream or archive is malformed.
    #[error("{0}")]
    Invalid(String),
    /// The tree exceeds a limit, or the destination cannot store it.
    #[error("{0}")]
    Unsupported(String),
    /// The copy differs from the source. Another round repairs it.
    #[error("the volume's copy failed verification: {0}")]
    Mismatch(String),
    /// The source node of a transfer reported an error.
    #[error("{message}")]
    Peer { message: String, is_permanent: bool },
}

impl Error {
    /// Whether a retry would fail in the same way.
    pub fn is_permanent(&self) -> bool {
        match self {
            Self::File { reason, .. } => !matches!(
                Errno::from_io_error(reason),
                Some(Errno::AGAIN | Errno::INTR | Errno::MFILE | Errno::NFILE | Errno::NOMEM)
            ),
            Self::Invalid(_) | Self::Unsupported(_) => true,
            Self::Stream(_) | Self::Mismatch(_) => false,
            Self::Peer { is_permanent, .. } => *is_permanent,
        }
    }
}

/// Adds the action and the path to a failed system call.
pub(crate) trait Context<T> {
    fn context(self, action: &'static str, path: impl Display) -> Result<T>;
}

impl<T, E: Into<io::Error>> Context<T> for std::result::Result<T, E> {
    fn context(self, action: &'static str, path: impl Display) -> Result<T> {
        self.map_err(|reason| Error::File {
            action,
            path: path.to_string(),
            reason: reason.into(),
        })
    }
}
