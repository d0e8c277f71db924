//! Buffered requests for handlers, with limits on body size and read time.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::header::HeaderMap;
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode};
use tokio::time::timeout;

use crate::error::ApiError;
use crate::query::{ApiVersion, Query};
use crate::upload::Upload;

/// Deadline for reading a request's body.
pub const DEADLINE: Duration = Duration::from_secs(30);
/// Maximum body size. Fits the largest config in base64, with a margin.
pub const MAX_BYTES: usize = 4 << 20;
/// How many bytes beyond the size limit are read and discarded, so that the client receives the
/// error response.
const MAX_DISCARDED_BYTES: usize = 256 << 20;

/// A request whose body has been read completely. The body is read before responding, because a
/// client that is still writing when the response arrives treats that as a broken connection.
#[derive(Debug, Clone)]
pub struct BufferedRequest {
    pub version: ApiVersion,
    pub method: Method,
    /// Path and query as the client encoded them, without the version prefix.
    pub target: String,
    pub query: Query,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl BufferedRequest {
    pub async fn read(
        version: ApiVersion,
        path: &str,
        request: Request<Upload>,
    ) -> Result<Self, ApiError> {
        Self::read_up_to(MAX_BYTES, version, path, request).await
    }

    /// Like [`Self::read`], with another size limit.
    pub async fn read_up_to(
        max_bytes: usize,
        version: ApiVersion,
        path: &str,
        request: Request<Upload>,
    ) -> Result<Self, ApiError> {
        let (parts, body) = request.into_parts();
        let body = read_within(DEADLINE, body, max_bytes).await?;
        Ok(Self::new(version, path, parts, body))
    }

    /// Creates a request from a body that is already buffered.
    fn new(version: ApiVersion, path: &str, parts: Parts, body: Bytes) -> Self {
        let query = parts.uri.query();
        let target = match query {
            Some(query) => format!("{path}?{query}"),
            None => path.to_owned(),
        };
        Self {
            version,
            target,
            query: Query::parse(query),
            method: parts.method,
            headers: parts.headers,
            body,
        }
    }
}

/// Like [`read_within`], for a whole request and with the usual deadline.
pub async fn read_whole(request: Request<Incoming>, max_bytes: usize) -> Result<Bytes, ApiError> {
    read_within(DEADLINE, Upload::lend(request).0.into_body(), max_bytes).await
}

/// Drains the body of a request that is answered without it. See [`super::upload`].
pub async fn discard_body(request: Request<Incoming>, response: &mut HeaderMap) {
    let (request, unread) = Upload::lend(request);
    drop(request);
    unread.settle(response).await;
}

/// Reads a body of at most `max_bytes` bytes. Fails with 408 after the deadline and 413 if it is larger.
pub async fn read_within(
    deadline: Duration,
    body: Upload,
    max_bytes: usize,
) -> Result<Bytes, ApiError> {
    let read = timeout(deadline, read_body(body, max_bytes)).await;
    read.unwrap_or_else(|_| {
        let seconds = deadline.as_secs();
        Err(ApiError::new(
            StatusCode::REQUEST_TIMEOUT,
            format!("the request body was not received within {seconds} s"),
        ))
    })
}

/// Reads a body into memory. An oversized body is drained, up to a limit, and then rejected.
async fn read_body(mut body: Upload, max_bytes: usize) -> Result<Bytes, ApiError> {
    let mut buffer = BytesMut::new();
    let mut length = 0;
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| {
            ApiError::bad_request(format!("cannot read the request body: {error}"))
        })?;
        let Ok(data) = frame.into_data() else {
            continue;
        };
        length += data.len();
        if length <= max_bytes {
            buffer.extend_from_slice(&data);
        } else if length > max_bytes + MAX_DISCARDED_BYTES {
            break;
        }
    }
    if length > max_bytes {
        return Err(ApiError::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("the request body is larger than {max_bytes} bytes"),
        ));
    }
    Ok(buffer.freeze())
}

/// Delay after a failed accept, which usually means that file descriptors have run out.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
