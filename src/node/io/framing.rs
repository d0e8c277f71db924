//! Length-prefixed messages on a byte stream between nodes: a four-byte length, then the message in
//! the codec that the cluster state uses.
//!
//! Nothing is read ahead, so the stream can carry another protocol after a message.

use std::io;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use swarmr_state::encoding::codec;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// Timeout for a connected peer that makes no progress. It is long, because flushing a large volume
/// takes minutes. The transport detects a dead peer within seconds.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);

pub async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    message: &(impl Serialize + Sync),
) -> io::Result<()> {
    let bytes = codec::encode(message).map_err(io::Error::other)?;
    unless_stalled(async {
        stream.write_u32(check_length(bytes.len())? as u32).await?;
        stream.write_all(&bytes).await?;
        stream.flush().await
    })
    .await
}

pub async fn receive<T: DeserializeOwned>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    let bytes = unless_stalled(async {
        let mut bytes = vec![0; check_length(stream.read_u32().await? as usize)?];
        stream.read_exact(&mut bytes).await?;
        Ok(bytes)
    });
    // Do not pass on `UnexpectedEof`, because callers would mistake a closed stream for the end of
    // the data that the messages carry.
    let bytes = bytes.await.map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => io::Error::other("the other node closed the stream"),
        _ => error,
    })?;
    codec::decode(&bytes).map_err(io::Error::other)
}

pub async fn unless_stalled<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(STALL_TIMEOUT, work).await.unwrap_or_else(|_| {
        let message = format!(
            "the other side made no progress for {} s",
            STALL_TIMEOUT.as_secs()
        );
        Err(io::Error::new(io::ErrorKind::TimedOut, message))
    })
}

fn check_length(length: usize) -> io::Result<usize> {
    if length <= MESSAGE_BYTES_MAX {
        Ok(length)
    } else {
        Err(io::Error::other(format!(
            "a message has {length} bytes; the limit is {MESSAGE_BYTES_MAX}"
        )))
    }
}
