//! A connection that is aborted when its client is revoked, whether it carries responses, logs or a
//! shell.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use swarmr_net::tls::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, DropGuard, WaitForCancellationFutureOwned};

#[derive(Debug)]
pub struct Revocable {
    stream: Stream,
    revoked: CancellationToken,
    /// Completes when `revoked` is cancelled, which wakes a pending read.
    wait: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Signals on drop that the connection is closed.
    _close_guard: DropGuard,
}

impl Revocable {
    pub(super) fn new(stream: Stream, revoked: CancellationToken, close_guard: DropGuard) -> Self {
        Self {
            stream,
            wait: Box::pin(revoked.clone().cancelled_owned()),
            revoked,
            _close_guard: close_guard,
        }
    }

    fn check(&self) -> io::Result<()> {
        if self.revoked.is_cancelled() {
            Err(io::ErrorKind::ConnectionAborted.into())
        } else {
            Ok(())
        }
    }
}

impl AsyncRead for Revocable {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.wait.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Revocable {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check()?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
