//! Support for clients that half-close the connection after sending a request, as `nc -N` and
//! `socat` do. The HTTP server would treat that as a disconnect and drop the request.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::Response;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use crate::Body;
use crate::chunked::Chunked;

/// Time allowed for responding after a half-close. It is short, because the client may have
/// disconnected entirely.
const WAIT_LIMIT: Duration = Duration::from_secs(5);

/// Tracks whether a connection's request is being handled.
#[derive(Debug, Clone, Default)]
pub struct InFlight(Arc<AtomicBool>);

impl InFlight {
    /// Marks the request as being handled until its response has been produced. A stream counts as
    /// produced at once, so that it ends as soon as its client disconnects.
    pub fn during(
        self,
        response_future: impl Future<Output = Response<Body>>,
    ) -> impl Future<Output = Response<Body>> {
        self.0.store(true, Ordering::Relaxed);
        let handling = Handling(self);
        async move {
            let response = response_future.await;
            if response.extensions().get::<Chunked>().is_none() {
                return response;
            }
            let keep_handling = move |error| {
                let _held = &handling;
                error
            };
            response.map(|body| body.map_err(keep_handling).boxed_unsync())
        }
    }
}

/// Clears the flag when it is dropped.
struct Handling(InFlight);

impl Drop for Handling {
    fn drop(&mut self) {
        self.0.0.store(false, Ordering::Relaxed);
    }
}

/// A stream that delays EOF until the client has its response.
#[derive(Debug)]
pub struct HalfCloseStream<S> {
    stream: S,
    in_flight: InFlight,
    /// Set while a write is blocked because the client has not read yet.
    is_write_blocked: bool,
    /// Timer that starts at the client's EOF.
    eof_timer: Option<Pin<Box<Sleep>>>,
}

impl<S> HalfCloseStream<S> {
    pub const fn new(stream: S, in_flight: InFlight) -> Self {
        Self {
            stream,
            in_flight,
            is_write_blocked: false,
            eof_timer: None,
        }
    }

    fn track_write<T>(&mut self, written: Poll<T>) -> Poll<T> {
        self.is_write_blocked = written.is_pending();
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for HalfCloseStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let before = buffer.filled().len();
        let read = Pin::new(&mut this.stream).poll_read(context, buffer);
        let has_ended = matches!(read, Poll::Ready(Ok(())))
            && buffer.filled().len() == before
            && buffer.remaining() > 0;
        let waits = this.is_write_blocked || this.in_flight.0.load(Ordering::Relaxed);
        if !has_ended || !waits {
            return read;
        }
        let time_limit = this
            .eof_timer
            .get_or_insert_with(|| Box::pin(sleep(WAIT_LIMIT)));
        // No other waker is needed, because this same task produces the response.
        time_limit.as_mut().poll(context).map(Ok)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for HalfCloseStream<S> {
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
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, pieces);
        self.track_write(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
