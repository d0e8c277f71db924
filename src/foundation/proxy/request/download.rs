//! A response's body on its way to the client.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::Instant;

use super::Exchange;
use super::compress::Compressed;
use super::upload::Progress;
use crate::backend::{BackendConnection, Lease};

pub(super) type Polled = Poll<Option<io::Result<Frame<Bytes>>>>;

/// The prefixes of the media types of responses that may never end.
const STREAM_TYPES: [&str; 8] = [
    "text/event-stream",
    "multipart/x-mixed-replace",
    "application/x-ndjson",
    "application/jsonl",
    "application/json-seq",
    "application/stream+json",
    "application/grpc",
    "application/connect+",
];

fn is_stream(headers: &HeaderMap, body: &Incoming) -> bool {
    body.size_hint().exact().is_none()
        && headers.get(CONTENT_TYPE).is_some_and(|value| {
            STREAM_TYPES.iter().any(|prefix| {
                let start = value.as_bytes().get(..prefix.len());
                start.is_some_and(|it| it.eq_ignore_ascii_case(prefix.as_bytes()))
            })
        })
}

/// A backend's response body. Dropping it returns the connection to the pool.
pub(super) struct Download {
    body: Incoming,
    /// `None` only while it is dropped.
    link: Option<BackendConnection>,
    lease: Lease,
    upload: Option<Arc<Progress>>,
    idle_timeout: Option<Duration>,
    idle_since: Option<Instant>,
    /// Ends a stream whose task must stop before its successor can serve anyone else.
    cutoff: Option<Pin<Box<dyn Future<Output = ()> + Send + Sync>>>,
}

impl Download {
    pub(super) fn new(
        headers: &HeaderMap,
        body: Incoming,
        link: BackendConnection,
        lease: Lease,
        upload: Option<Arc<Progress>>,
        idle_timeout: Option<Duration>,
    ) -> Self {
        Self {
            cutoff: is_stream(headers, &body).then(|| Box::pin(lease.service_down().fuse()) as _),
            body,
            link: Some(link),
            lease,
            upload,
            idle_timeout,
            idle_since: None,
        }
    }

    pub(super) fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }

    pub(super) fn poll_frame(&mut self, cx: &mut Context<'_>) -> Polled {
        let Some(link) = &mut self.link else {
            return Poll::Ready(None);
        };
        if let Some(cutoff) = &mut self.cutoff
            && cutoff.poll_unpin(cx).is_ready()
        {
            // A regular end would tell the client that it has received everything.
            return Poll::Ready(Some(Err(io::ErrorKind::ConnectionAborted.into())));
        }
        if let Poll::Ready(frame) = link.poll_frame(&mut self.body, cx) {
            self.idle_since = None;
            return Poll::Ready(frame.map(|frame| frame.map_err(io::Error::other)));
        }
        let Some(limit) = self.idle_timeout else {
            return Poll::Pending;
        };
        // A stream is silent only if it is silent in both directions.
        let mut since = *self.idle_since.get_or_insert_with(Instant::now);
        if let Some(upload) = &self.upload {
            since = since.max(upload.get().at);
        }
        if link.timer().has_passed(since + limit, cx) {
            return Poll::Ready(Some(Err(io::ErrorKind::TimedOut.into())));
        }
        Poll::Pending
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        if let Some(link) = self.link.take() {
            self.lease.release(link);
        }
    }
}

pub(super) enum Source {
    Text(Bytes),
    Backend(Download),
    Compressed(Box<Compressed>),
}

pub(crate) struct ResponseBody {
    source: Source,
    /// The exchange ends with the body, unless it goes on in a tunnel.
    exchange: Option<Exchange>,
}

impl ResponseBody {
    pub(super) fn new(source: Source, mut exchange: Exchange) -> Self {
        exchange.set_sending(true);
        Self {
            source,
            exchange: Some(exchange),
        }
    }

    pub(super) fn empty() -> Self {
        Self {
            source: Source::Text(Bytes::new()),
            exchange: None,
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let polled = match &mut self.source {
            Source::Text(text) if text.is_empty() => Poll::Ready(None),
            Source::Text(text) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(text))))),
            Source::Backend(download) => download.poll_frame(cx),
            Source::Compressed(compressed) => compressed.poll_frame(cx),
        };
        if let Some(exchange) = &mut self.exchange {
            exchange.set_sending(polled.is_ready());
            if let (Some(entry), Poll::Ready(Some(Ok(frame)))) = (&mut exchange.log, &polled) {
                entry.bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
            }
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Text(text) => text.is_empty(),
            Source::Backend(download) => download.body.is_end_stream(),
            Source::Compressed(_) => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Text(text) => SizeHint::with_exact(text.len() as u64),
            Source::Backend(download) => download.size_hint(),
            Source::Compressed(_) => SizeHint::default(),
        }
    }
}
