//! A QUIC stream as a plain byte stream, for protocols designed for TCP.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use quinn::{RecvStream, SendStream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::connection::{Connection, ConnectionLost};

/// A bidirectional byte stream that either side can half-close. It keeps its connection open.
/// Dropping it closes whatever is still open.
#[derive(Debug)]
pub struct Duplex {
    send: SendStream,
    receive: RecvStream,
    /// The sending half was shut down. Shutting it down again is not an error.
    ended: bool,
    _connection: Connection,
}

impl Connection {
    /// Opens a stream. The peer sees it only once data is sent on it.
    pub async fn open_duplex(&self) -> Result<Duplex, ConnectionLost> {
        let streams = self.open_bi().await?;
        Ok(Duplex::new(self, streams))
    }

    /// Accepts the next stream from the peer. Cancel-safe.
    pub async fn accept_duplex(&self) -> Result<Duplex, ConnectionLost> {
        let streams = self.accept_bi().await?;
        Ok(Duplex::new(self, streams))
    }
}

impl Duplex {
    fn new(connection: &Connection, (send, receive): (SendStream, RecvStream)) -> Self {
        Self {
            send,
            receive,
            ended: false,
            _connection: connection.clone(),
        }
    }
}

impl AsyncRead for Duplex {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        AsyncRead::poll_read(Pin::new(&mut self.receive), context, buffer)
    }
}

impl AsyncWrite for Duplex {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        AsyncWrite::poll_write(Pin::new(&mut self.send), context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        AsyncWrite::poll_flush(Pin::new(&mut self.send), context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.ended {
            return Poll::Ready(Ok(()));
        }
        self.ended = true;
        AsyncWrite::poll_shutdown(Pin::new(&mut self.send), context)
    }
}
