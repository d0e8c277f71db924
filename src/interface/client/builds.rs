//! Starts a build, and reads its events.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use hyper::Method;
use swarmr_api_types::build::{BUILDS_PATH, BuildEvent, BuildRequest};
use tokio::sync::Notify;

use crate::error::decode;
use crate::{Client, ClientError, Streamed};

/// Deadline for the upload to advance or the next event to arrive. The daemon sends heartbeats.
const SILENCE_DEADLINE: Duration = Duration::from_secs(120);
const MAX_EVENT_BYTES: usize = 4 << 20;

/// A running build. Dropping it cancels the build.
#[derive(Debug)]
pub struct BuildEvents {
    client: Client,
    response: Streamed,
    uploaded: Arc<Notify>,
    buffer: BytesMut,
}

impl Client {
    /// Starts a build. `archive` is the context, which is uploaded while the events are read.
    pub async fn build(
        &self,
        request: &BuildRequest,
        archive: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<BuildEvents, ClientError> {
        let line = request.to_line();
        let line = line.map_err(|error| self.broken(false, error.into()))?;
        let uploaded = Arc::new(Notify::new());
        let progress = uploaded.clone();
        let body = stream::iter([Ok(Bytes::from(line))])
            .chain(archive)
            .inspect_ok(move |_| progress.notify_one());
        let sending = self.send_tar(Method::POST, BUILDS_PATH, body);
        Ok(BuildEvents {
            client: self.clone(),
            response: unless_silent(sending, &uploaded).await?,
            uploaded,
            buffer: BytesMut::new(),
        })
    }
}

impl BuildEvents {
    /// Returns the next event, or `None` at the end of the response.
    pub async fn next(&mut self) -> Result<Option<BuildEvent>, ClientError> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                return decode(BUILDS_PATH, &self.buffer.split_to(end + 1)).map(Some);
            }
            if self.buffer.len() > MAX_EVENT_BYTES {
                let error = io::Error::other("an event of the build is too long");
                return Err(self.client.broken(false, error));
            }
            match unless_silent(self.response.next(), &self.uploaded).await? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk),
                None => return Ok(None),
            }
        }
    }
}

/// Waits for `work`, with a deadline that restarts whenever the upload advances.
async fn unless_silent<T>(
    work: impl Future<Output = Result<T, ClientError>>,
    uploaded: &Notify,
) -> Result<T, ClientError> {
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            result = &mut work => return result,
            () = uploaded.notified() => {}
            () = tokio::time::sleep(SILENCE_DEADLINE) => {
                return Err(ClientError::TimedOut {
                    after: SILENCE_DEADLINE,
                    may_have_happened: false,
                });
            }
        }
    }
}
