//! Streaming responses.

use std::path::PathBuf;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::HeaderMap;
use hyper::body::Incoming;

use crate::ClientError;

/// A response whose body is read in chunks.
#[derive(Debug)]
pub struct Streamed {
    pub socket: PathBuf,
    pub headers: HeaderMap,
    pub body: Incoming,
}

impl Streamed {
    /// Returns the `Content-Type` header, or an empty string.
    pub fn content_type(&self) -> &str {
        self.header("content-type").unwrap_or_default()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns the next chunk, or `None` at the end. There is no timeout, because a stream may be
    /// idle.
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
