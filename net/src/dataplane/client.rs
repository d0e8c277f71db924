//! Requests to a data plane process, which may be dead or hung.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::net::UnixStream;
use tokio::time::timeout;

use super::message::{GENERATION, PlaneRequest, PlaneResponse, receive, send};

/// Deadline for one response. A process that misses it counts as hung and is replaced.
const DEADLINE: Duration = Duration::from_secs(10);

pub(super) async fn connect_and_handshake(path: &Path) -> io::Result<UnixStream> {
    let mut stream = UnixStream::connect(path).await?;
    match exchange(&mut stream, &PlaneRequest::Hello).await? {
        PlaneResponse::Hello { generation } if generation == GENERATION => Ok(stream),
        other => Err(io::Error::other(format!("{other:?}"))),
    }
}

/// Makes the data plane processes at `sockets` remove their WireGuard tunnels. Only one tunnel can
/// exist on a host, because all use the same device name and port.
pub(super) async fn remove_all_tunnels(sockets: &[PathBuf]) {
    for socket in sockets {
        send_one(socket, &PlaneRequest::Tunnel(None)).await;
    }
}

/// Sends one request to the data plane process at `path`, which may be of another generation.
/// Removes the socket file if the request fails.
pub(super) async fn send_one(path: &Path, plane_request: &PlaneRequest) {
    let request = async {
        let mut stream = UnixStream::connect(path).await?;
        exchange(&mut stream, plane_request).await
    };
    if let Err(error) = request.await {
        tracing::debug!(%error, socket = %path.display(), "cannot notify the data plane process");
        // The socket belongs to a dead process. Nothing else uses the directory.
        let _ = std::fs::remove_file(path);
    }
}

pub(super) async fn exchange(
    stream: &mut UnixStream,
    plane_request: &PlaneRequest,
) -> io::Result<PlaneResponse> {
    let response = timeout(DEADLINE, async {
        send(stream, plane_request).await?;
        receive(stream).await
    });
    response.await.unwrap_or_else(|_| {
        let text = format!("no response within {} s", DEADLINE.as_secs());
        Err(io::Error::new(io::ErrorKind::TimedOut, text))
    })
}
