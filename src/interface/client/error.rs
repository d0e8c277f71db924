//! Errors of the API client.

use std::path::PathBuf;
use std::time::Duration;

use hyper::StatusCode;
use serde::de::DeserializeOwned;
use swarmr_api_types::{ErrorBody, ErrorCode};

/// The reason why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The socket does not exist, or no process listens on it.
    #[error("nothing is listening on {}", socket.display())]
    NotRunning { socket: PathBuf },
    /// This user may not use the socket.
    #[error("permission denied on {}", socket.display())]
    NoPermission { socket: PathBuf },
    /// The connection broke before the response was complete.
    #[error("the connection to {} failed", socket.display())]
    Broken {
        socket: PathBuf,
        /// Whether the request may have taken effect.
        may_have_happened: bool,
        #[source]
        source: std::io::Error,
    },
    #[error("no response within {} s", after.as_secs_f32())]
    TimedOut {
        after: Duration,
        may_have_happened: bool,
    },
    /// The outcome of a write is unknown. Managers can look it up by `operation`.
    #[error("the outcome of the change is unknown")]
    Unknown {
        operation: String,
        #[source]
        source: Box<Self>,
    },
    /// The server responded with an error status.
    #[error("{message}")]
    Refused {
        status: StatusCode,
        code: Option<ErrorCode>,
        message: String,
    },
    /// The response cannot be decoded by this version.
    #[error("cannot decode the response to {request}")]
    Undecodable {
        request: String,
        #[source]
        source: serde_json::Error,
    },
}

impl ClientError {
    /// Returns whether a concurrent write changed the object after it was read.
    pub fn is_stale(&self) -> bool {
        let stale = Some(ErrorCode::Stale);
        matches!(self, Self::Refused { code, .. } if *code == stale)
    }

    /// Returns whether the write may have taken effect despite the error.
    pub(crate) fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Broken {
                may_have_happened, ..
            }
            | Self::TimedOut {
                may_have_happened, ..
            } => *may_have_happened,
            Self::Refused { code, .. } => *code == Some(ErrorCode::OutcomeUnknown),
            Self::Unknown { .. } => true,
            Self::NotRunning { .. } | Self::NoPermission { .. } | Self::Undecodable { .. } => false,
        }
    }

    /// Returns whether the error is the managers' definitive rejection of a write.
    pub(crate) fn is_definitive(&self) -> bool {
        let unavailable = StatusCode::SERVICE_UNAVAILABLE;
        matches!(self, Self::Refused { status, .. } if *status != unavailable)
            && !self.is_outcome_unknown()
    }
}

pub(crate) fn decode<T: DeserializeOwned>(request: &str, body: &[u8]) -> Result<T, ClientError> {
    crate::json::from_slice(body).map_err(|source| ClientError::Undecodable {
        request: request.to_owned(),
        source,
    })
}

/// Builds the error for a failure status, from Docker's `{"message": …}` or else the raw body.
pub(crate) fn error_from_response(status: StatusCode, body: &[u8]) -> ClientError {
    let error = serde_json::from_slice(body).unwrap_or_else(|_| ErrorBody {
        message: String::from_utf8_lossy(body).trim().to_owned(),
        ..ErrorBody::default()
    });
    let message = if error.message.is_empty() {
        format!("the daemon returned {status} without an error message")
    } else {
        error.message
    };
    ClientError::Refused {
        status,
        code: error.code,
        message,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejection_keeps_its_message() {
        let status = StatusCode::NOT_FOUND;
        let message = |body: &[u8]| error_from_response(status, body).to_string();
        assert_eq!(
            message(br#"{"message":"service x not found"}"#),
            "service x not found"
        );
        assert_eq!(message(b"plain\n"), "plain");
        assert_eq!(
            message(b""),
            "the daemon returned 404 Not Found without an error message"
        );
        let coded = error_from_response(status, br#"{"message":"m","code":"no-quorum"}"#);
        assert!(matches!(
            coded,
            ClientError::Refused {
                code: Some(ErrorCode::NoQuorum),
                ..
            }
        ));
    }
}
