//! A client's socket, which reports its activity to the connection's state, and repairs what it reads.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::timeout;

use super::Client;
use crate::limits::LINGER_TIMEOUT;
use crate::repair::Repair;

/// How a client with prior knowledge of HTTP/2 begins (RFC 9113, section 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n";
/// Enough for most requests, so that looking for the preface costs no extra read.
const FIRST_READ_BYTES: usize = 2048;

pub(crate) trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Socket for T {}

pub(super) struct ClientStream<'a, T> {
    socket: T,
    client: &'a Client,
    /// Bytes that were read ahead, and are delivered first.
    unread: Bytes,
    /// `Some` while the connection carries HTTP.
    pub(super) repair: Option<Repair>,
    /// The output of `repair` that has not been delivered.
    repaired: Bytes,
    pub(super) is_http1: bool,
}

impl<'a, T: Socket> ClientStream<'a, T> {
    pub(super) fn new(socket: T, client: &'a Client) -> Self {
        Self {
            socket,
            client,
            unread: Bytes::new(),
            repair: None,
            repaired: Bytes::new(),
            is_http1: false,
        }
    }

    /// `first` has the bytes that were read already. `None` if the client leaves before it is clear.
    pub(super) async fn begins_with_preface(&mut self, mut first: Vec<u8>) -> Option<bool> {
        first.reserve(FIRST_READ_BYTES);
        while first.len() < PREFACE.len() && PREFACE.starts_with(&first) {
            let read = self.socket.read_buf(&mut first).await;
            read.ok().filter(|&bytes| bytes > 0)?;
        }
        self.unread = first.into();
        Some(self.unread.starts_with(PREFACE))
    }

    /// Stops interpreting the input. `unparsed` is what hyper has read beyond the last request.
    pub(super) fn begin_tunnel(&mut self, unparsed: Bytes) {
        let repaired = std::mem::take(&mut self.repaired);
        let held = self
            .repair
            .take()
            .map(Repair::into_rest)
            .unwrap_or_default();
        let parts: [&[u8]; 4] = [&unparsed, &repaired, &held, &self.unread];
        self.unread = parts.concat().into();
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
        loop {
            if this.repaired.is_empty()
                && let Some(output) = this.repair.as_mut().and_then(Repair::next_output)
            {
                this.repaired = output;
            }
            if !this.repaired.is_empty() {
                deliver(&mut this.repaired, buf);
                break;
            }
            if this.unread.is_empty() {
                ready!(Pin::new(&mut this.socket).poll_read(cx, buf))?;
            } else {
                deliver(&mut this.unread, buf);
            }
            let read = &buf.filled()[before..];
            let Some(repair) = this.repair.as_mut().filter(|_| !read.is_empty()) else {
                break;
            };
            if this.is_http1 && this.client.idle_ticks().is_some() {
                repair.note_idle();
                if !this.client.is_within_head() {
                    this.client.expect_head(true);
                }
            }
            let passed = repair.feed(read);
            buf.set_filled(before + passed);
            if passed > 0 {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }
}

fn deliver(bytes: &mut Bytes, buf: &mut ReadBuf<'_>) {
    let space = buf.remaining();
    if bytes.len() <= space {
        // Taking them releases their buffer.
        buf.put_slice(&std::mem::take(bytes));
    } else {
        buf.put_slice(&bytes[..space]);
        bytes.advance(space);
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
