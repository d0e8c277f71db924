//! Tracks what an HTTP connection is doing: its requests, responses and writes.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{Phase, Slot};
use crate::Body;
use crate::error::ApiError;
use crate::half_close::{HalfCloseStream, InFlight};
use crate::request::discard_body;

/// Time allowed for in-flight requests to finish when the server shuts down.
const DRAIN_DEADLINE: Duration = Duration::from_secs(5);

type BodyError = <Body as hyper::body::Body>::Error;

impl Slot {
    /// Serves a connection until it closes. `idle` is its idle timeout, and `refuse` renders the
    /// error of a limit.
    pub async fn serve_connection<F: Future<Output = Response<Body>> + Send + 'static>(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        (idle, shutdown): (Duration, CancellationToken),
        refuse: fn(ApiError) -> Response<Body>,
        handler: impl FnOnce(Request<Incoming>) -> F + Clone + Send + 'static,
    ) {
        let in_flight = InFlight::default();
        let stream = HalfCloseStream::new(self.track(stream), in_flight.clone());
        let slot = self.clone();
        let service = service_fn(move |request| {
            let response = slot.clone().serve(request, refuse, handler.clone());
            let response = in_flight.clone().during(response);
            async move { Ok::<_, !>(response.await) }
        });
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(idle)
            .serve_connection(TokioIo::new(stream), service)
            .with_upgrades();
        let mut connection = std::pin::pin!(connection);
        let ended = tokio::select! {
            ended = connection.as_mut() => ended,
            () = self.expired() => return tracing::debug!("closed a connection at the limit"),
            () = shutdown.cancelled() => {
                connection.as_mut().graceful_shutdown();
                timeout(DRAIN_DEADLINE, connection).await.unwrap_or(Ok(()))
            }
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "client connection closed");
        }
    }

    /// Wraps the connection's stream, which then holds the slot even after an upgrade.
    pub fn track<S>(&self, stream: S) -> TrackedStream<S> {
        let slot = self.clone();
        TrackedStream { stream, slot }
    }

    /// Passes a request to `handler`, with this slot among its extensions. On an evicted
    /// connection, responds with the reason instead.
    pub async fn serve<F: Future<Output = Response<Body>>>(
        self,
        mut request: Request<Incoming>,
        refuse: fn(ApiError) -> Response<Body>,
        handler: impl FnOnce(Request<Incoming>) -> F,
    ) -> Response<Body> {
        if let Err(refusal) = self.begin(Phase::Request) {
            let mut response = refuse(refusal);
            // Boxed, because every request copies this future several times.
            Box::pin(discard_body(request, response.headers_mut())).await;
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
            return response;
        }
        request.extensions_mut().insert(self.clone());
        let response = handler(request).await;
        // An upgraded connection never becomes idle again.
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            return response;
        }
        let slot = self;
        let error = None;
        response.map(|body| TrackedBody { body, slot, error }.boxed_unsync())
    }
}

/// A response body whose end makes its connection idle.
struct TrackedBody {
    body: Body,
    slot: Slot,
    /// The body's error, held back until the preceding data is flushed. The HTTP server would
    /// discard that data, which may explain the error.
    error: Option<BodyError>,
}

impl hyper::body::Body for TrackedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        if self.error.is_none() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Err(error)) => self.error = Some(error),
                frame => return Poll::Ready(frame),
            }
            self.slot.activity().awaits_flush = true;
        }
        // The server flushes whenever the body is pending, and `poll_flush` then wakes this task.
        if self.slot.activity().awaits_flush {
            return Poll::Pending;
        }
        Poll::Ready(self.error.take().map(Err))
    }

    fn is_end_stream(&self) -> bool {
        self.error.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for TrackedBody {
    fn drop(&mut self) {
        self.slot.activity().enter(Phase::Idle);
    }
}

#[derive(Debug)]
pub struct TrackedStream<S> {
    stream: S,
    slot: Slot,
}

impl<S> TrackedStream<S> {
    fn track_write<T>(&self, written: Poll<T>) -> Poll<T> {
        self.slot.activity().is_write_blocked = written.is_pending();
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TrackedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TrackedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.track_write(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, buffers);
        self.track_write(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        if flushed.is_ready() && std::mem::take(&mut self.slot.activity().awaits_flush) {
            context.waker().wake_by_ref();
        }
        self.track_write(flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
