//! Adapters for byte streams.

use std::io::{self, Read};

use bytes::{Buf as _, Bytes};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::sync::mpsc::Receiver;

/// A connection that carries bytes both ways.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

pub type Pipe = Box<dyn Duplex>;

const CHUNK_BYTES: usize = 8 << 10;

/// Copies in both directions until both sides have closed. Either side may half-close first.
///
/// If the server stops accepting input, its remaining output is still delivered, because a command
/// may exit before it has read everything.
pub async fn couple(client: impl Duplex, server: impl Duplex) -> io::Result<()> {
    let (from_client, to_client) = split(client);
    let (from_server, to_server) = split(server);
    let input = async { forward(from_client, to_server).await.map(drop) };
    let output = async { forward(from_server, to_client).await? };
    tokio::try_join!(input, output).map(drop)
}

/// Copies up to and including EOF. The outer error is the reader's, and the inner one the writer's.
async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> io::Result<io::Result<()>> {
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let length = from.read(&mut chunk).await?;
        if length == 0 {
            return Ok(to.shutdown().await);
        }
        let written = async {
            to.write_all(&chunk[..length]).await?;
            to.flush().await
        };
        if let Err(error) = written.await {
            return Ok(Err(error));
        }
    }
}

/// Lets a blocking thread read the chunks that an async task sends. Dropping the sender signals EOF.
#[derive(Debug)]
pub struct ChannelReader {
    chunks: Receiver<Bytes>,
    chunk: Bytes,
}

impl ChannelReader {
    pub const fn new(chunks: Receiver<Bytes>) -> Self {
        let chunk = Bytes::new();
        Self { chunks, chunk }
    }
}

impl Read for ChannelReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            match self.chunks.blocking_recv() {
                Some(chunk) => self.chunk = chunk,
                None => return Ok(0),
            }
        }
        let length = buffer.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    #[tokio::test]
    async fn output_is_delivered_after_the_server_has_stopped_reading() {
        let (mut client, near) = duplex(16);
        let (far, mut server) = duplex(1024);
        server.write_all(&[7; 1000]).await.unwrap();
        drop(server);
        client.write_all(b"unread").await.unwrap();
        let mut output = Vec::new();
        let (coupled, read) = tokio::join!(couple(near, far), client.read_to_end(&mut output));
        assert!(coupled.is_ok() && read.is_ok());
        assert_eq!(output, [7; 1000]);
    }
}
