//! A single `GET` over an existing connection.

use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::{Request, header};
use tokio_util::task::AbortOnDropHandle;

use crate::http1;
use crate::pipe::Pipe;

/// The part of an error response that is shown to users.
#[derive(serde::Deserialize)]
struct ErrorBody {
    #[serde(default)]
    message: String,
}

/// Fetches `target` and returns its body. Fails on an error status or a body larger than
/// `bytes_max`. There is no deadline, because only the caller knows how long the response is
/// useful.
pub async fn fetch(from: Pipe, target: &str, bytes_max: usize) -> Result<Bytes, String> {
    let request = Request::get(target)
        .header(header::HOST, "localhost")
        .body(Empty::<Bytes>::new())
        .map_err(|error| error.to_string())?;
    let spawn = |connection| AbortOnDropHandle::new(tokio::spawn(connection));
    let sent = http1::send(from, request, spawn).await;
    let (response, _connection) = sent.map_err(|error| error.to_string())?;
    let status = response.status();
    let body = Limited::new(response.into_body(), bytes_max)
        .collect()
        .await;
    let body = body.map_err(|error| error.to_string())?.to_bytes();
    if status.is_success() {
        return Ok(body);
    }
    let error = serde_json::from_slice::<ErrorBody>(&body);
    Err(error.map_or_else(|_| status.to_string(), |error| error.message))
}
