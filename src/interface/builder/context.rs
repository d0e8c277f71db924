//! The body of a build's request: a line of parameters, and then the context's archive, which
//! managers pass on as it arrives.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::StatusCode;
use hyper::body::Frame;
use swarmr_api_types::build::MAX_CONTEXT_BYTES;
use swarmr_http_server::Body;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::request;
use swarmr_http_server::upload::Upload;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::lines::{Lines, ReadError};

/// How long the sender may pause, so that an abandoned upload does not occupy a builder.
const IDLE_DEADLINE: Duration = Duration::from_secs(120);
/// How long the rest of an upload is discarded after the build has been refused or has failed.
const DISCARD_DEADLINE: Duration = Duration::from_secs(30);

pub struct BuildContext {
    /// `None` once the body has ended.
    upload: Option<Lines>,
    received: u64,
    failure: Arc<OnceLock<ApiError>>,
}

impl BuildContext {
    /// Returns the line of parameters, and the context that follows it.
    pub async fn read(upload: Upload, limit: usize) -> Result<(Bytes, Self), ApiError> {
        let mut lines = Lines::new(upload.map_err(Into::into).boxed_unsync());
        let line = timeout(request::DEADLINE, lines.next_line(limit)).await;
        let context = Self::new(lines);
        match line.map_err(|_| stalled(request::DEADLINE))? {
            Ok(line) => Ok((line.unwrap_or_default(), context)),
            Err(ReadError::TooLong(limit)) => Err(ApiError::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                format!(
                    "the build's parameters, with its secrets, exceed {} MiB",
                    limit >> 20
                ),
            )),
            Err(error) => Err(interrupted(&error)),
        }
    }

    pub(super) fn new(upload: Lines) -> Self {
        Self {
            upload: Some(upload),
            received: 0,
            failure: Arc::default(),
        }
    }

    /// Returns the cell that gets the reason if the upload fails. Its receiver only sees a broken
    /// connection.
    pub fn failure(&self) -> Arc<OnceLock<ApiError>> {
        self.failure.clone()
    }

    pub async fn next_chunk(&mut self) -> Result<Option<Bytes>, ApiError> {
        let Some(upload) = &mut self.upload else {
            return Ok(None);
        };
        let chunk = timeout(IDLE_DEADLINE, upload.next_chunk()).await;
        let chunk = chunk.map_err(|_| stalled(IDLE_DEADLINE))?;
        let Some(chunk) = chunk.map_err(|error| interrupted(&error))? else {
            self.upload = None;
            return Ok(None);
        };
        self.received += chunk.len() as u64;
        if self.received > MAX_CONTEXT_BYTES {
            return Err(ApiError::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                format!(
                    "the build context exceeds {} GiB: exclude files with .dockerignore",
                    MAX_CONTEXT_BYTES >> 30
                ),
            ));
        }
        Ok(Some(chunk))
    }

    /// Returns a body with `prefix` and then the archive. It fails if the upload does, so that no
    /// engine builds a part of a context.
    pub(super) fn into_body(self, prefix: Option<Bytes>) -> Body {
        let archive = stream::try_unfold(self, |mut context| async move {
            match context.next_chunk().await {
                Ok(chunk) => Ok(chunk.map(|chunk| (chunk, context))),
                Err(error) => Err(context.failure.get_or_init(|| error).body.message.clone()),
            }
        });
        let chunks = stream::iter(prefix.map(Ok)).chain(archive);
        let frames = chunks.map(|chunk| chunk.map(Frame::data));
        StreamBody::new(frames).map_err(Into::into).boxed_unsync()
    }
}

impl fmt::Debug for BuildContext {
    /// Leaves out the upload, which may hold secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BuildContext").finish_non_exhaustive()
    }
}

impl Drop for BuildContext {
    /// Closing a connection with unread data resets it, and the sender would lose the response.
    fn drop(&mut self) {
        if let Some(mut upload) = self.upload.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async move {
                let discard = async { while let Ok(Some(_)) = upload.next_chunk().await {} };
                let _ = timeout(DISCARD_DEADLINE, discard).await;
            });
        }
    }
}

fn stalled(limit: Duration) -> ApiError {
    ApiError::new(
        StatusCode::REQUEST_TIMEOUT,
        format!("the build's upload stalled for {} s", limit.as_secs()),
    )
}

fn interrupted(error: &ReadError) -> ApiError {
    ApiError::bad_request(format!("the build's upload was interrupted: {error}"))
}
