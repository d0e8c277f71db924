//! A connection that is aborted when its client is revoked, whether it carries responses, logs or a
//! shell.
//!
//! Failing its reads and writes is not enough: once a client has half-closed, nothing polls the
//! connection until there is output. So [`Revocable::closer`] closes it from another task.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use swarmr_net::tls::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, DropGuard, WaitForCancellationFutureOwned};

type Revocation = Pin<Box<WaitForCancellationFutureOwned>>;

#[derive(Debug)]
pub struct Revocable<S = Stream> {
    /// `None` once a revocation has closed it.
    stream: Arc<Mutex<Option<S>>>,
    revoked: CancellationToken,
    /// Each direction has its own, because different tasks may wait to read and to write.
    wakes_reader: Revocation,
    wakes_writer: Revocation,
    /// Signals on drop that the connection is closed.
    _close_guard: DropGuard,
}

impl<S: Unpin> Revocable<S> {
    pub(super) fn new(stream: S, revoked: CancellationToken, close_guard: DropGuard) -> Self {
        Self {
            stream: Arc::new(Mutex::new(Some(stream))),
            wakes_reader: Box::pin(revoked.clone().cancelled_owned()),
            wakes_writer: Box::pin(revoked.clone().cancelled_owned()),
            revoked,
            _close_guard: close_guard,
        }
    }

    /// Returns a future that waits for the revocation and then closes the connection.
    pub(super) fn closer(&self) -> impl Future<Output = ()> + use<S> {
        let stream = Arc::downgrade(&self.stream);
        let revoked = self.revoked.clone();
        async move {
            revoked.cancelled().await;
            if let Some(stream) = stream.upgrade() {
                *stream.lock() = None;
            }
        }
    }

    fn unless_revoked<T>(
        &self,
        revocation: Poll<()>,
        operation: impl FnOnce(Pin<&mut S>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match self.stream.lock().as_mut() {
            Some(stream) if revocation.is_pending() => operation(Pin::new(stream)),
            _ => Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into())),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Revocable<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let revocation = self.wakes_reader.as_mut().poll(cx);
        self.unless_revoked(revocation, |stream| stream.poll_read(cx, buffer))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Revocable<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let revocation = self.wakes_writer.as_mut().poll(cx);
        self.unless_revoked(revocation, |stream| stream.poll_write(cx, bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let revocation = self.wakes_writer.as_mut().poll(cx);
        self.unless_revoked(revocation, |stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let revocation = self.wakes_writer.as_mut().poll(cx);
        self.unless_revoked(revocation, |stream| stream.poll_shutdown(cx))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

    use super::*;

    /// Returns both ends of a connection that buffers one byte.
    fn connection(revoked: &CancellationToken) -> (DuplexStream, Revocable<DuplexStream>) {
        let (client, server) = duplex(1);
        let close_guard = CancellationToken::new().drop_guard();
        (client, Revocable::new(server, revoked.clone(), close_guard))
    }

    #[tokio::test]
    async fn a_revocation_closes_a_half_closed_connection_that_nothing_polls() {
        let revoked = CancellationToken::new();
        let (mut client, mut server) = connection(&revoked);
        let mut closer = Box::pin(server.closer());
        client.shutdown().await.unwrap();
        assert_eq!(server.read(&mut [0]).await.unwrap(), 0);
        assert!(closer.as_mut().now_or_never().is_none());
        assert!(client.read_u8().now_or_never().is_none());

        revoked.cancel();
        closer.await;
        let ended = client.read_u8().now_or_never().unwrap();
        assert_eq!(ended.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        drop(server);
    }

    #[tokio::test]
    async fn a_revocation_wakes_a_blocked_reader_and_a_blocked_writer() {
        let revoked = CancellationToken::new();
        let (_client, server) = connection(&revoked);
        let (mut from, mut to) = tokio::io::split(server);
        let reader = tokio::spawn(async move { from.read_u8().await.map(drop) });
        let writer = tokio::spawn(async move { to.write_all(b"output").await });
        tokio::task::yield_now().await;

        revoked.cancel();
        for task in [reader, writer] {
            let error = task.await.unwrap().unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::ConnectionAborted);
        }
    }
}
