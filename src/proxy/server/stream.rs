//! A client's socket, which reports its activity to the connection's state.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::timeout;

use super::Client;
use super::head_scan::HeadScan;
use crate::limits::LINGER_TIMEOUT;

/// How a client with prior knowledge of HTTP/2 begins (RFC 9113, section 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n";
/// Enough for most requests, so that looking for the preface costs no extra read.
const FIRST_READ_BYTES: usize = 2048;

pub(super) trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Socket for T {}

pub(super) struct ClientStream<'a, T> {
    socket: T,
    client: &'a Client,
    /// Bytes that were read ahead, and are delivered first.
    pub(super) unread: Bytes,
    /// `Some` while the connection carries HTTP/1.
    pub(super) scan: Option<HeadScan>,
}

impl<'a, T: Socket> ClientStream<'a, T> {
    pub(super) fn new(socket: T, client: &'a Client) -> Self {
        Self {
            socket,
            client,
            unread: Bytes::new(),
            scan: None,
        }
    }

    /// `None` if the client leaves before that is clear.
    pub(super) async fn begins_with_preface(&mut self) -> Option<bool> {
        let mut first = Vec::with_capacity(FIRST_READ_BYTES);
        while first.len() < PREFACE.len() && PREFACE.starts_with(&first) {
            let read = self.socket.read_buf(&mut first).await;
            read.ok().filter(|&bytes| bytes > 0)?;
        }
        self.unread = first.into();
        Some(self.unread.starts_with(PREFACE))
    }

    /// Closes the sending side, and discards input until the client closes too.
    pub(super) async fn linger(&mut self) {
        let discard = async {
            self.socket.shutdown().await?;
            tokio::io::copy(&mut self.socket, &mut tokio::io::sink()).await
        };
        timeout(LINGER_TIMEOUT, discard).await.ok();
    }

    fn note_write(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            self.client.made_progress();
        }
        written
    }
}

impl<T: Socket> AsyncRead for ClientStream<'_, T> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buf.filled().len();
        if this.unread.is_empty() {
            ready!(Pin::new(&mut this.socket).poll_read(cx, buf))?;
        } else if this.unread.len() <= buf.remaining() {
            buf.put_slice(&std::mem::take(&mut this.unread));
        } else {
            let remaining = buf.remaining();
            buf.put_slice(&this.unread[..remaining]);
            this.unread.advance(remaining);
        }
        if let Some(scan) = &mut this.scan {
            this.client.received(&buf.filled()[before..], scan);
        }
        Poll::Ready(Ok(()))
    }
}

impl<T: Socket> AsyncWrite for ClientStream<'_, T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write(cx, bytes);
        self.note_write(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, slices);
        self.note_write(written)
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
