//! The body of a request, and what becomes of it where the answer follows from the head alone.
//!
//! HTTP's server closes a connection on which a body is left unread, and does not say so. A client that is still
//! writing then sees a broken pipe instead of its refusal; one that has finished loses its next request.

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

use super::asked::MAX_BYTES;

/// For a body that nobody wants. Its answer waits that long at most.
const DEADLINE: Duration = Duration::from_secs(5);

/// A request's body, which goes back to the server if it is dropped before anybody began to read it.
#[derive(Debug)]
pub(super) struct Upload {
    /// There until this is dropped.
    body: Option<Incoming>,
    /// There until somebody reads, whose own limits hold from then on.
    back: Option<oneshot::Sender<Incoming>>,
}

impl Upload {
    /// The request for its handler, and what the server keeps of it.
    pub(super) fn lend(request: Request<Incoming>) -> (Request<Self>, Unread) {
        let (back, body) = oneshot::channel();
        let is_withheld = request.headers().contains_key(EXPECT);
        let request = request.map(|body| Self {
            back: (!body.is_end_stream()).then_some(back),
            body: Some(body),
        });
        (request, Unread { body, is_withheld })
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        self.back = None;
        match &mut self.body {
            Some(body) => Pin::new(body).poll_frame(context),
            None => Poll::Ready(None),
        }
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
        if let (Some(back), Some(body)) = (self.back.take(), self.body.take()) {
            // Nobody takes it where the answer has left already.
            let _ = back.send(body);
        }
    }
}

/// Where an [`Upload`] comes back to.
#[derive(Debug)]
pub(super) struct Unread {
    body: oneshot::Receiver<Incoming>,
    /// The client waits to be asked for it (RFC 9110, 10.1.1), and reading would ask.
    is_withheld: bool,
}

impl Unread {
    /// Reads what the handler left alone, within limits, or else says in the answer's headers that the connection
    /// ends (RFC 9112, 9.3).
    pub(super) async fn settle(mut self, answer: &mut HeaderMap) {
        let Ok(body) = self.body.try_recv() else {
            return;
        };
        let is_worth_reading = !self.is_withheld && body.size_hint().lower() <= MAX_BYTES as u64;
        let has_ended = is_worth_reading && timeout(DEADLINE, discard(body)).await == Ok(true);
        if !has_ended {
            answer.append(CONNECTION, HeaderValue::from_static("close"));
        }
    }
}

/// Whether the body's end was reached.
async fn discard(body: Incoming) -> bool {
    let mut body = Limited::new(body, MAX_BYTES);
    while let Some(frame) = body.frame().await {
        if frame.is_err() {
            return false;
        }
    }
    true
}
