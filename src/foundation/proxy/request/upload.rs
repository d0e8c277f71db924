//! A request's body on its way to a backend.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::refusal::Refusal;

/// The default is no body.
#[derive(Default)]
pub(crate) struct Upload(Option<Box<Stream>>);

struct Stream {
    body: Incoming,
    /// How many more bytes the route allows.
    remaining_bytes: u64,
    progress: Arc<Progress>,
}

/// Lets the request follow its body, which the backend's connection owns.
pub(super) struct Progress(Mutex<Status>);

#[derive(Clone, Copy)]
pub(super) struct Status {
    /// When the last frame passed.
    pub(super) at: Instant,
    pub(super) waits_for_client: bool,
    pub(super) is_complete: bool,
    failure: Option<Refusal>,
}

impl Progress {
    pub(super) fn get(&self) -> Status {
        *self.0.lock()
    }

    pub(super) fn failure(&self) -> Option<Refusal> {
        self.get().failure
    }
}

impl Upload {
    pub(super) fn new(body: Incoming, max_bytes: Option<u64>) -> Result<Self, Refusal> {
        if body.is_end_stream() {
            return Ok(Self(None));
        }
        let remaining_bytes = max_bytes.unwrap_or(u64::MAX);
        if body.size_hint().lower() > remaining_bytes {
            return Err(Refusal::BODY_TOO_LARGE);
        }
        let status = Status {
            at: Instant::now(),
            waits_for_client: false,
            is_complete: false,
            failure: None,
        };
        Ok(Self(Some(Box::new(Stream {
            body,
            remaining_bytes,
            progress: Arc::new(Progress(Mutex::new(status))),
        }))))
    }

    /// `None` if there is no body.
    pub(super) fn progress(&self) -> Option<Arc<Progress>> {
        self.0.as_ref().map(|stream| Arc::clone(&stream.progress))
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let Some(stream) = self.0.as_deref_mut() else {
            return Poll::Ready(None);
        };
        let polled = Pin::new(&mut stream.body).poll_frame(cx);
        let mut status = stream.progress.0.lock();
        status.waits_for_client = polled.is_pending();
        let Poll::Ready(frame) = polled else {
            return Poll::Pending;
        };
        status.at = Instant::now();
        status.failure = Some(match frame {
            None => {
                status.is_complete = true;
                return Poll::Ready(None);
            }
            Some(Ok(frame)) => {
                let size = frame.data_ref().map_or(0, |data| data.len() as u64);
                if let Some(rest) = stream.remaining_bytes.checked_sub(size) {
                    stream.remaining_bytes = rest;
                    status.is_complete = frame.is_trailers() || stream.body.is_end_stream();
                    return Poll::Ready(Some(Ok(frame)));
                }
                Refusal::BODY_TOO_LARGE
            }
            Some(Err(_)) => Refusal::BROKEN_BODY,
        });
        // An error aborts the request, so the backend cannot take a part of the body for all of it.
        Poll::Ready(Some(Err(io::ErrorKind::InvalidData.into())))
    }

    fn is_end_stream(&self) -> bool {
        let stream = self.0.as_ref();
        stream.is_none_or(|stream| stream.body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        let stream = self.0.as_ref();
        stream.map_or(SizeHint::with_exact(0), |stream| stream.body.size_hint())
    }
}
