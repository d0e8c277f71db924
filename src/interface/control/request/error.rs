//! The errors of operations that take several steps, such as planning a release or restoring a volume.

use hyper::StatusCode;
use swarmr_api_types::ErrorBody;
use swarmr_protocol::status::{ProposeError, Unavailable};
use swarmr_state::{FindError, Rejected};

use super::WriteError;
use super::caller::Forbidden;
use crate::admission::AdmissionError;
use crate::backups::BackupErrorKind;
use crate::snapshots::SnapshotError;

/// The reason why a request failed. Its text is the complete message for the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    NotFound(String),
    /// The present state prevents it.
    #[error("{0}")]
    Conflict(String),
    #[error("{0}")]
    NodeUnreachable(String),
    /// A node or this manager could not carry it out.
    #[error("{0}")]
    Failed(String),
    #[error("{message}")]
    Backup {
        kind: BackupErrorKind,
        message: String,
    },
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    #[error("{}", .0.with_advice())]
    Write(WriteError),
    /// The response of a check that the front end has supplied, which gets it back unchanged.
    #[error("{}", body.message)]
    FrontEnd {
        status: StatusCode,
        body: Box<ErrorBody>,
    },
}

impl WriteError {
    /// Returns the message, followed by how to learn an outcome that is unknown.
    pub fn with_advice(&self) -> String {
        match self {
            Self::Failed {
                error: ProposeError::Unknown(_),
                operation,
            } => format!("{self}. Run \"swarmr op {operation}\" to check its outcome"),
            _ => self.to_string(),
        }
    }
}

impl From<WriteError> for RequestError {
    fn from(error: WriteError) -> Self {
        Self::Write(error)
    }
}

impl From<Forbidden> for RequestError {
    fn from(error: Forbidden) -> Self {
        Self::Write(error.into())
    }
}

impl From<AdmissionError> for RequestError {
    fn from(error: AdmissionError) -> Self {
        Self::Write(error.into())
    }
}

impl From<Rejected> for RequestError {
    fn from(error: Rejected) -> Self {
        Self::Write(error.into())
    }
}

impl From<SnapshotError> for RequestError {
    fn from(error: SnapshotError) -> Self {
        Self::Conflict(format!("cannot take a snapshot: {error}"))
    }
}

impl From<FindError> for RequestError {
    fn from(error: FindError) -> Self {
        Self::Write(AdmissionError::from(error).into())
    }
}
