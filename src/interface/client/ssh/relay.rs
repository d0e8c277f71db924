//! Both ends of the relay, which carries many connections over the standard input and output of one
//! remote command.
//!
//! The server writes [`GREETING`] on a line. Then both speak HTTP/2, where each connection is a `CONNECT`
//! stream with its own flow control and half-close. Clients and hosts of different releases meet here.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http2::SendRequest;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use swarmr_io::pipe::{Pipe, couple};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpStream, UnixStream};

pub(super) const GREETING: &str = "swarmr-relay/1";
/// The target of `CONNECT` for the daemon's socket. Any other target is an IP address with a port.
pub(super) const DAEMON: &str = "daemon:0";

const MAX_STREAMS: u32 = 256;
const STREAM_WINDOW: u32 = 2 << 20;
/// Streams that are not being read never hold up another one.
const CONNECTION_WINDOW: u32 = MAX_STREAMS * STREAM_WINDOW;
const MAX_ERROR_BYTES: usize = 4096;

/// Serves one client on `stdio` until it disconnects.
pub async fn serve_relay(mut stdio: Pipe, socket: &Path) -> io::Result<()> {
    stdio.write_all(format!("{GREETING}\n").as_bytes()).await?;
    stdio.flush().await?;
    let socket = socket.to_owned();
    let service = service_fn(move |request| respond(request, socket.clone()));
    // The client is trusted, and resets a stream whenever it abandons a request.
    let connection = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
        .max_concurrent_streams(MAX_STREAMS)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_pending_accept_reset_streams(MAX_STREAMS as usize)
        .max_local_error_reset_streams(None)
        .serve_connection(TokioIo::new(stdio), service);
    // A client leaves by ending its ssh, which is an error for HTTP/2.
    drop(connection.await);
    Ok(())
}

async fn respond(request: Request<Incoming>, socket: PathBuf) -> Result<Response<Full<Bytes>>, !> {
    let target = request.uri().authority().map_or("", |it| it.as_str());
    let error = match connect(target, &socket).await {
        Ok(server) => {
            tokio::spawn(async move {
                if let Ok(client) = hyper::upgrade::on(request).await {
                    // Both sides notice an error, because their connections close.
                    drop(couple(TokioIo::new(client), server).await);
                }
            });
            return Ok(Response::default());
        }
        Err(error) => error,
    };
    let mut response = Response::new(Full::from(error.to_string()));
    *response.status_mut() = match error.kind() {
        io::ErrorKind::PermissionDenied => StatusCode::FORBIDDEN,
        io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused => StatusCode::NOT_FOUND,
        _ => StatusCode::BAD_GATEWAY,
    };
    Ok(response)
}

async fn connect(target: &str, socket: &Path) -> io::Result<Pipe> {
    if target == DAEMON {
        return Ok(Box::new(UnixStream::connect(socket).await?));
    }
    let address: SocketAddr = target.parse().map_err(io::Error::other)?;
    Ok(Box::new(TcpStream::connect(address).await?))
}

/// The client's end of a relay.
#[derive(Debug, Clone)]
pub(super) struct Relay(SendRequest<Full<Bytes>>);

impl Relay {
    /// Starts the protocol on a pipe from which the greeting has been read.
    pub(super) async fn start(stdio: Pipe) -> io::Result<Self> {
        let handshake = hyper::client::conn::http2::Builder::new(TokioExecutor::new())
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .max_local_error_reset_streams(None)
            .handshake(TokioIo::new(stdio));
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        // Its errors also reach the streams.
        tokio::spawn(async move { drop(connection.await) });
        Ok(Self(sender))
    }

    pub(super) fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    /// Opens a connection on the host. The error is `ConnectionRefused` if nothing listens there.
    pub(super) async fn connect(&self, target: &str) -> io::Result<Pipe> {
        let request = Request::connect(target).body(Full::default());
        let request = request.map_err(io::Error::other)?;
        let response = self.0.clone().send_request(request).await;
        let response = response.map_err(io::Error::other)?;
        let kind = match response.status() {
            StatusCode::OK => {
                let stream = hyper::upgrade::on(response).await;
                return Ok(Box::new(TokioIo::new(stream.map_err(io::Error::other)?)));
            }
            StatusCode::FORBIDDEN => io::ErrorKind::PermissionDenied,
            StatusCode::NOT_FOUND => io::ErrorKind::ConnectionRefused,
            _ => io::ErrorKind::Other,
        };
        let body = Limited::new(response.into_body(), MAX_ERROR_BYTES);
        let reason = body.collect().await.map_err(io::Error::other)?.to_bytes();
        let reason = String::from_utf8_lossy(&reason).into_owned();
        Err(io::Error::new(kind, reason))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, duplex};
    use tokio::net::{TcpListener, UnixListener};

    use super::*;

    async fn relay(socket: &Path) -> Relay {
        let (mut near, far) = duplex(64 << 10);
        let socket = socket.to_owned();
        tokio::spawn(async move { serve_relay(Box::new(far), &socket).await });
        let mut greeting = [0; 15];
        near.read_exact(&mut greeting).await.unwrap();
        assert_eq!(&greeting, b"swarmr-relay/1\n");
        Relay::start(Box::new(near)).await.unwrap()
    }

    #[tokio::test]
    async fn half_closed_stream_passes_one_that_is_not_read() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("socket");
        let daemon = UnixListener::bind(&socket).unwrap();
        let relay = relay(&socket).await;

        let _stalled = relay.connect(DAEMON).await.unwrap();
        let (mut flooding, _) = daemon.accept().await.unwrap();
        let window = vec![0; STREAM_WINDOW as usize];
        flooding.write_all(&window).await.unwrap();

        let mut client = relay.connect(DAEMON).await.unwrap();
        let (mut server, _) = daemon.accept().await.unwrap();
        client.write_all(b"question").await.unwrap();
        client.shutdown().await.unwrap();
        let mut received = String::new();
        server.read_to_string(&mut received).await.unwrap();
        server.write_all(b"answer").await.unwrap();
        drop(server);
        client.read_to_string(&mut received).await.unwrap();
        assert_eq!(received, "questionanswer");
    }

    #[tokio::test]
    async fn missing_socket_is_refused_and_ports_are_still_reached() {
        let directory = tempfile::tempdir().unwrap();
        let relay = relay(&directory.path().join("socket")).await;
        let error = relay.connect(DAEMON).await.err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        assert!(error.to_string().contains("No such file"), "{error}");

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let mut client = relay.connect(&address).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        server.write_u8(7).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), 7);
    }
}
