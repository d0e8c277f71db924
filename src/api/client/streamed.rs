//! Answers that are read piece by piece.

use std::path::PathBuf;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::HeaderMap;
use hyper::body::Incoming;

use super::ClientError;

/// An answer that goes on: its body is read piece by piece.
#[derive(Debug)]
pub struct Streamed {
    pub(super) socket: PathBuf,
    pub(super) headers: HeaderMap,
    pub(super) body: Incoming,
}

impl Streamed {
    /// What the other side says the body is.
    pub fn content_type(&self) -> &str {
        self.header("content-type").unwrap_or_default()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The next piece; `None` at the end. Waits as long as it takes, for a stream may be quiet.
    pub async fn next(&mut self) -> Result<Option<Bytes>, ClientError> {
        loop {
            let Some(frame) = self.body.frame().await else {
                return Ok(None);
            };
            let frame = frame.map_err(|error| ClientError::Broken {
                socket: self.socket.clone(),
                may_have_happened: false,
                source: std::io::Error::other(error),
            })?;
            if let Ok(data) = frame.into_data() {
                return Ok(Some(data));
            }
        }
    }
}
