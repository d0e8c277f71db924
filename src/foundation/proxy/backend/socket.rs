//! The socket of a connection to a backend, with or without TLS.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::server::Socket;

pub(crate) struct BackendSocket {
    socket: Box<dyn Socket>,
    /// Replaces the target of the first request, for a target that hyper cannot write.
    pub(super) first_target: Option<Bytes>,
    /// What is still to be written in place of hyper's first `replaced` bytes.
    replacement: Bytes,
    replaced: usize,
}

impl BackendSocket {
    pub(super) fn new(socket: Box<dyn Socket>) -> Self {
        Self {
            socket,
            first_target: None,
            replacement: Bytes::new(),
            replaced: 0,
        }
    }
}

/// hyper's first write has the request's whole head.
fn with_target(head: &[u8], target: &[u8]) -> Option<Bytes> {
    let mut words = head.splitn(3, |&byte| byte == b' ');
    let method = words.next()?;
    let rest = words.nth(1)?;
    Some([method, target, rest].join(&b' ').into())
}

impl AsyncRead for BackendSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match ready!(Pin::new(&mut self.socket).poll_read(cx, buf)) {
            // Many servers close without TLS's notification. HTTP's framing still reveals a truncated body.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            result => Poll::Ready(result),
        }
    }
}

impl AsyncWrite for BackendSocket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if let Some(target) = this.first_target.take() {
            this.replacement = with_target(bytes, &target).ok_or(io::ErrorKind::InvalidInput)?;
            this.replaced = bytes.len();
        }
        if this.replaced == 0 {
            return Pin::new(&mut this.socket).poll_write(cx, bytes);
        }
        while !this.replacement.is_empty() {
            match ready!(Pin::new(&mut this.socket).poll_write(cx, &this.replacement))? {
                0 => return Poll::Ready(Ok(0)),
                written => this.replacement.advance(written),
            }
        }
        this.replacement = Bytes::new();
        Poll::Ready(Ok(std::mem::take(&mut this.replaced)))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if (self.first_target.is_some() || self.replaced > 0)
            && let Some(first) = slices.iter().find(|slice| !slice.is_empty())
        {
            return self.poll_write(cx, first);
        }
        Pin::new(&mut self.socket).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
