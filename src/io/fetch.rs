//! A single `GET` over an existing connection.

use std::pin::pin;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::client::conn::http1;
use hyper::{Request, header};
use hyper_util::rt::TokioIo;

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
    let describe = |error: hyper::Error| error.to_string();
    let (mut sender, connection) = http1::handshake::<_, Empty<Bytes>>(TokioIo::new(from))
        .await
        .map_err(describe)?;
    let request = Request::get(target)
        .header(header::HOST, "localhost")
        .body(Empty::new())
        .map_err(|error| error.to_string())?;
    let exchange = async {
        let response = sender.send_request(request).await.map_err(describe)?;
        let status = response.status();
        let body = Limited::new(response.into_body(), bytes_max)
            .collect()
            .await;
        let body = body.map_err(|error| error.to_string())?;
        Ok::<_, String>((status, body.to_bytes()))
    };
    let mut exchange = pin!(exchange);
    let connection = pin!(connection);
    let (status, body) = tokio::select! {
        result = exchange.as_mut() => result,
        // The connection has delivered everything, but the body may not have been read yet.
        _ = connection => exchange.await,
    }?;
    if status.is_success() {
        return Ok(body);
    }
    let error = serde_json::from_slice::<ErrorBody>(&body);
    Err(error.map_or_else(|_| status.to_string(), |error| error.message))
}
