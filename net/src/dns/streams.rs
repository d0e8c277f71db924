//! DNS over TCP, for responses that do not fit in a datagram.

use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::time::Duration;

use hickory_server::net::xfer::Protocol;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::handler::Handler;

/// Deadline for reading a query, and for writing a response.
const DEADLINE: Duration = Duration::from_secs(5);
/// Maximum query size, in bytes.
const MAX_QUERY_BYTES: usize = 4096;
/// Pause after a failed accept, such as when file descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves all connections to `listener` until `closing` is cancelled.
pub(super) async fn serve(
    listener: TcpListener,
    handler: Handler,
    tracker: TaskTracker,
    closing: CancellationToken,
) {
    loop {
        let accepted = tokio::select! {
            () = closing.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let (stream, from) = match accepted {
            Ok((stream, SocketAddr::V4(from))) => (stream, from),
            Ok(_) => continue,
            Err(error) => {
                tracing::debug!(%error, "cannot accept a DNS connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        // Drop the connection if the connection limit is reached.
        let Some(slot) = handler.shared.connections.take(handler.caller(from)) else {
            continue;
        };
        let handler = handler.clone();
        let closing = closing.clone();
        tracker.spawn(async move {
            let _slot = slot;
            tokio::select! {
                () = closing.cancelled() => {}
                ended = serve_connection(stream, from, &handler) => if let Err(error) = ended {
                    tracing::trace!(%error, "DNS connection closed");
                },
            }
        });
    }
}

/// Answers queries in sequence until the connection is idle for too long.
async fn serve_connection(
    mut stream: TcpStream,
    from: SocketAddrV4,
    handler: &Handler,
) -> io::Result<()> {
    loop {
        let question = timeout(DEADLINE, read(&mut stream)).await??;
        let Some(response) = handler.answer(question, from, Protocol::Tcp).await else {
            return Ok(());
        };
        let length = u16::try_from(response.len()).map_err(io::Error::other)?;
        let mut message = length.to_be_bytes().to_vec();
        message.extend(response);
        timeout(DEADLINE, stream.write_all(&message)).await??;
    }
}

async fn read(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let length = usize::from(stream.read_u16().await?);
    if length > MAX_QUERY_BYTES {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut question = vec![0; length];
    stream.read_exact(&mut question).await?;
    Ok(question)
}
