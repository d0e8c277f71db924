//! A call of `grpc.health.v1.Health/Check` over HTTP/2 without TLS.

use std::error::Error;
use std::net::SocketAddr;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http2;
use hyper::header::{CONTENT_TYPE, TE, USER_AGENT};
use hyper::{Request, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::task::JoinSet;

use crate::pipe::Pipe;
use crate::protobuf::{Message, bytes_field, grpc_body};

/// Maximum size of a response, which normally has 7 bytes.
const BODY_BYTES_MAX: usize = 4 << 10;
/// The values of `HealthCheckResponse.ServingStatus`.
const STATUSES: [&str; 4] = ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"];
const SERVING: u64 = 1;
/// The numbers of `HealthCheckRequest.service` and `HealthCheckResponse.status`.
const SERVICE_FIELD: u64 = 1;
const STATUS_FIELD: u64 = 1;

/// Passes if the server reports `service` as serving. The empty name stands for the whole server.
pub async fn check(
    stream: Pipe,
    address: SocketAddr,
    service: &str,
    user_agent: &str,
) -> Result<(), String> {
    let body = call(stream, address, service, user_agent).await;
    match serving_status(&body.map_err(|error| error.to_string())?) {
        Some(SERVING) => Ok(()),
        Some(status) => match usize::try_from(status).ok().and_then(|it| STATUSES.get(it)) {
            Some(name) => Err(format!("gRPC health status {name}")),
            None => Err(format!("gRPC health status {status}")),
        },
        None => Err("malformed gRPC response".to_owned()),
    }
}

async fn call(
    stream: Pipe,
    address: SocketAddr,
    service: &str,
    user_agent: &str,
) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
    let request = Request::post(format!("http://{address}/grpc.health.v1.Health/Check"))
        .header(CONTENT_TYPE, "application/grpc")
        .header(TE, "trailers")
        .header(USER_AGENT, user_agent)
        .body(Full::new(Bytes::from(request_body(service)?)))?;
    let (mut sender, connection) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
    // Dropping the set closes the connection, also when the caller's deadline passes.
    let mut background = JoinSet::new();
    background.spawn(connection);
    let (head, body) = sender.send_request(request).await?.into_parts();
    if head.status != StatusCode::OK {
        return Err(format!("HTTP status {}", head.status).into());
    }
    let body = Limited::new(body, BODY_BYTES_MAX).collect().await?;
    // A call that fails at once has its status among the headers.
    let status = body.trailers().unwrap_or(&head.headers).get("grpc-status");
    match status.and_then(|status| status.to_str().ok()?.parse::<u32>().ok()) {
        Some(0) => Ok(body.to_bytes()),
        Some(5) => Err(format!("the gRPC server does not know the service {service:?}").into()),
        Some(12) => Err("the gRPC server does not implement grpc.health.v1.Health".into()),
        Some(code) => Err(format!("gRPC error code {code}").into()),
        None => Err("the response has no gRPC status".into()),
    }
}

pub(super) fn request_body(service: &str) -> Result<Vec<u8>, std::num::TryFromIntError> {
    grpc_body(&bytes_field(SERVICE_FIELD, service.as_bytes()))
}

/// Decodes the status in a response's body, skipping unknown fields.
pub fn serving_status(body: &[u8]) -> Option<u64> {
    Some(Message::from_grpc(body)?.integer(STATUS_FIELD))
}
