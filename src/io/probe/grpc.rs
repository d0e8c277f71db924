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

/// Maximum size of a response, which normally has 7 bytes.
const BODY_BYTES_MAX: usize = 4 << 10;
/// The values of `HealthCheckResponse.ServingStatus`.
const STATUSES: [&str; 4] = ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"];
const SERVING: u64 = 1;
/// The keys of `HealthCheckRequest.service` and `HealthCheckResponse.status`: field 1 with the wire
/// types for a string and for an integer.
const SERVICE_KEY: u8 = 1 << 3 | 2;
const STATUS_KEY: u64 = 1 << 3;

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

/// Encodes the request: a flag for compression, the message's length, and the message.
pub(super) fn request_body(service: &str) -> Result<Vec<u8>, std::num::TryFromIntError> {
    let mut message = vec![SERVICE_KEY];
    let mut length = service.len();
    while length >= 0x80 {
        message.push(length as u8 | 0x80);
        length >>= 7;
    }
    message.push(length as u8);
    message.extend_from_slice(service.as_bytes());
    let length = u32::try_from(message.len())?.to_be_bytes();
    Ok([&[0][..], &length, &message].concat())
}

/// Decodes the status in a response's body, skipping unknown fields.
pub fn serving_status(body: &[u8]) -> Option<u64> {
    let (length, mut message) = body.strip_prefix(&[0])?.split_first_chunk()?;
    if usize::try_from(u32::from_be_bytes(*length)) != Ok(message.len()) {
        return None;
    }
    let mut status = 0;
    while !message.is_empty() {
        let key = varint(&mut message)?;
        let skipped = match key & 7 {
            0 => {
                let value = varint(&mut message)?;
                status = if key == STATUS_KEY { value } else { status };
                0
            }
            1 => 8,
            2 => usize::try_from(varint(&mut message)?).ok()?,
            5 => 4,
            _ => return None,
        };
        message = message.get(skipped..)?;
    }
    Some(status)
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let last = bytes.iter().take(10).position(|byte| *byte < 0x80)?;
    let digits = bytes.split_off(..=last)?.iter().rev();
    Some(digits.fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}
