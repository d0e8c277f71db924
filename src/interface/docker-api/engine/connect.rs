//! Port forwarding: upgrades a request to a connection to a port of a local container. The
//! connection is opened from inside the container's network namespace.

use std::time::Duration;

use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use swarmr_api_types::uri::encode;
use swarmr_engine_client::{Engine, boxed};
use swarmr_http_server::error::{ApiError, engine_message};
use swarmr_http_server::hop::{empty, wants_upgrade};
use swarmr_http_server::query::Query;
use swarmr_http_server::upload::Upload;
use swarmr_net::inside::Inside;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, copy, split};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::HandlerResult;

/// Limits concurrent forwarded connections on this node. More would use up the QUIC streams that a
/// manager needs for its other requests.
static CONNECTION_PERMITS: Semaphore = Semaphore::const_new(128);
/// Deadline for inspecting the container.
const INSPECT_DEADLINE: Duration = Duration::from_secs(10);
/// Deadline for the container to accept the connection.
const CONNECT_DEADLINE: Duration = Duration::from_secs(5);
/// Idle timeout after the client has half-closed, because it may have disconnected entirely.
const HALF_CLOSE_TIMEOUT: Duration = Duration::from_secs(60);
const BUFFER_BYTES: usize = 64 << 10;

/// Connects to the port in the query and upgrades the request to that connection.
pub(crate) async fn connect(
    engine: &Engine,
    container: &str,
    mut request: Request<Upload>,
) -> HandlerResult {
    let query = Query::parse(request.uri().query());
    let port = query.get("port").unwrap_or_default();
    let Some(port) = port.parse::<u16>().ok().filter(|port| *port > 0) else {
        return Err(ApiError::bad_request(format!(
            "invalid port: got {port:?}, expected a number from 1 to 65535"
        )));
    };
    let tries_loopback = query.get("loopback").is_none() || query.strict_flag("loopback")?;
    if !wants_upgrade(request.headers()) {
        return Err(ApiError::bad_request(
            "this endpoint requires the header Upgrade: tcp",
        ));
    }
    let Ok(permit) = CONNECTION_PERMITS.try_acquire() else {
        return Err(ApiError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "too many open connections to containers on this node: close some first",
        ));
    };
    let network = network_of(engine, container).await?;
    let connected = if tries_loopback {
        network.connect(port, CONNECT_DEADLINE).await
    } else {
        network.connect_external(port, CONNECT_DEADLINE).await
    };
    let stream = connected.map_err(|error| {
        ApiError::new(
            StatusCode::BAD_GATEWAY,
            format!("cannot connect to port {port} of container {container}: {error}"),
        )
    })?;
    let client = hyper::upgrade::on(&mut request);
    engine.spawn(async move {
        let relayed = match client.await {
            Ok(client) => relay(TokioIo::new(client), stream).await,
            Err(error) => Err(std::io::Error::other(error)),
        };
        if let Err(error) = relayed {
            tracing::debug!(%error, "container connection closed");
        }
        drop(permit);
    });
    let mut response = Response::new(empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static("tcp"));
    Ok(response)
}

/// Returns whether a container is known to refuse other hosts' connections to a port.
pub(crate) async fn is_refused(engine: &Engine, container: &str, port: u16) -> bool {
    if engine.is_local() {
        let Ok(network) = network_of(engine, container).await else {
            return false;
        };
        let connected = network.connect_external(port, CONNECT_DEADLINE).await;
        return connected.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused);
    }
    let uri = format!(
        "/containers/{}/connect?port={port}&loopback=false",
        encode(container)
    );
    let headers = HeaderMap::from_iter([
        (header::CONNECTION, HeaderValue::from_static("Upgrade")),
        (header::UPGRADE, HeaderValue::from_static("tcp")),
    ]);
    let refusal = async {
        let request = engine.request(Method::POST, &uri, headers, empty()).ok()?;
        let response = engine.send(request).await.ok()?;
        if response.status() != StatusCode::BAD_GATEWAY {
            return None;
        }
        let (_, body) = engine.read(boxed(response)).await.ok()?;
        // Nodes report the cause only as text.
        Some(body["message"].as_str()?.contains("Connection refused"))
    };
    refusal.await.unwrap_or(false)
}

/// Opens the network namespace of a running container.
async fn network_of(engine: &Engine, container: &str) -> Result<Inside, ApiError> {
    let stopped = || {
        ApiError::new(
            StatusCode::CONFLICT,
            format!("container {container} is not running"),
        )
    };
    let pid = pid_of(engine, container).await?.ok_or_else(stopped)?;
    let network = Inside::of_process(pid).map_err(|_| stopped())?;
    // If the container has exited in the meantime, its PID may have been reused.
    if pid_of(engine, container).await? == Some(pid) {
        Ok(network)
    } else {
        Err(stopped())
    }
}

async fn pid_of(engine: &Engine, container: &str) -> Result<Option<i64>, ApiError> {
    let path = format!("/containers/{}/json", encode(container));
    let req = engine.ask(Method::GET, &path, HeaderMap::new(), INSPECT_DEADLINE);
    let (status, found) = req.await?;
    if !status.is_success() {
        return Err(engine_message(status, &found));
    }
    Ok(found["State"]["Pid"].as_i64().filter(|pid| *pid > 0))
}

/// Copies in both directions until both sides have closed.
async fn relay(client: impl AsyncRead + AsyncWrite, container: TcpStream) -> std::io::Result<()> {
    let (mut from_client, mut to_client) = split(client);
    let (mut from_container, mut to_container) = container.into_split();
    let client_ended = CancellationToken::new();
    let upstream = async {
        copy(&mut from_client, &mut to_container).await?;
        to_container.shutdown().await?;
        client_ended.cancel();
        Ok(())
    };
    let downstream = async {
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let length = if client_ended.is_cancelled() {
                let read = timeout(HALF_CLOSE_TIMEOUT, from_container.read(&mut buffer)).await;
                read.map_err(|_| std::io::Error::from(std::io::ErrorKind::TimedOut))??
            } else {
                tokio::select! {
                    read = from_container.read(&mut buffer) => read?,
                    () = client_ended.cancelled() => continue,
                }
            };
            if length == 0 {
                return to_client.shutdown().await;
            }
            to_client.write_all(&buffer[..length]).await?;
            to_client.flush().await?;
        }
    };
    tokio::try_join!(upstream, downstream).map(|((), ())| ())
}
