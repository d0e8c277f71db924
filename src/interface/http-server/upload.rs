//! Request bodies, and draining them when the response depends only on the headers.
//!
//! The HTTP server silently closes a connection with an unread body. A client that is still writing
//! then sees a broken pipe instead of the error, and one that has finished loses its next request.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Limited};
use hyper::Request;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{CONNECTION, EXPECT, HeaderMap, HeaderValue};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::connections::Slot;
use crate::request::MAX_BYTES;

/// Deadline for draining an unread body, and so the longest delay of the response.
const DEADLINE: Duration = Duration::from_secs(5);

/// A request body that is handed back to the server for draining if the handler drops it without
/// reading any of it.
#[derive(Debug)]
pub struct Upload {
    /// `Some` until this is dropped.
    body: Option<Incoming>,
    /// The channel that hands the body back. Cleared on the first read, after which the handler's
    /// own limits apply.
    return_sender: Option<oneshot::Sender<Incoming>>,
    slot: Option<Slot>,
}

impl Upload {
    /// Returns the request for its handler, and the server's handle for an unread body.
    pub fn lend(request: Request<Incoming>) -> (Request<Self>, Unread) {
        let (return_sender, body) = oneshot::channel();
        let expects_continue = request.headers().contains_key(EXPECT);
        let slot = request.extensions().get::<Slot>().cloned();
        let request = request.map(|body| Self {
            return_sender: (!body.is_end_stream()).then_some(return_sender),
            body: Some(body),
            slot: slot.clone(),
        });
        (
            request,
            Unread {
                body,
                expects_continue,
                slot,
            },
        )
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        self.return_sender = None;
        let frame = match &mut self.body {
            Some(body) => Pin::new(body).poll_frame(context),
            None => Poll::Ready(None),
        };
        if let Some(slot) = &self.slot {
            slot.set_awaits_body(frame.is_pending());
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map(Body::size_hint).unwrap_or_default()
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if let (Some(return_sender), Some(body)) = (self.return_sender.take(), self.body.take()) {
            // The receiver is gone if the response has already been sent.
            let _ = return_sender.send(body);
        }
    }
}

/// Receives an [`Upload`] that was dropped unread.
#[derive(Debug)]
pub struct Unread {
    body: oneshot::Receiver<Incoming>,
    /// Whether the client is waiting for `100 Continue` (RFC 9110, 10.1.1). Reading the body would
    /// send that response.
    expects_continue: bool,
    slot: Option<Slot>,
}

impl Unread {
    /// Drains a body that the handler did not read, within limits. If that fails, adds `Connection:
    /// close` to the response's headers (RFC 9112, 9.3).
    pub async fn settle(mut self, response_headers: &mut HeaderMap) {
        let Ok(body) = self.body.try_recv() else {
            return;
        };
        if let Some(slot) = &self.slot {
            slot.set_awaits_body(true);
        }
        let should_drain = !self.expects_continue && body.size_hint().lower() <= MAX_BYTES as u64;
        let has_ended = should_drain && timeout(DEADLINE, discard(body)).await == Ok(true);
        if !has_ended {
            response_headers.append(CONNECTION, HeaderValue::from_static("close"));
        }
    }
}

/// Discards a body and returns whether its end was reached.
async fn discard(body: Incoming) -> bool {
    let mut body = Limited::new(body, MAX_BYTES);
    while let Some(frame) = body.frame().await {
        if frame.is_err() {
            return false;
        }
    }
    true
}
