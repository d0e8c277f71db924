//! Helpers for building responses.

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use serde::Serialize;

use crate::error::ApiError;
use crate::{Body, HandlerResult};

/// Returns a body from bytes in memory.
pub fn whole(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into())
        .map_err(|never| match never {})
        .boxed_unsync()
}

/// Returns a JSON response.
pub fn json(status: StatusCode, value: &impl Serialize) -> HandlerResult {
    let mut response = encoded(serde_json::to_vec(value).map_err(unencodable)?.into());
    *response.status_mut() = status;
    Ok(response)
}

/// Returns a response with status 200 whose body is already JSON.
pub fn encoded(json: Bytes) -> Response<Body> {
    let mut response = Response::new(whole(json));
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

pub fn unencodable(error: serde_json::Error) -> ApiError {
    ApiError::new(
        StatusCode::INTERNAL_SERVER_ERROR,
        format!("cannot encode the response as JSON: {error}"),
    )
}

/// Returns a JSON response with status 200.
pub fn ok(value: &impl Serialize) -> HandlerResult {
    json(StatusCode::OK, value)
}

/// Returns a response without a body.
pub fn empty(status: StatusCode) -> HandlerResult {
    let mut response = Response::new(whole(Bytes::new()));
    *response.status_mut() = status;
    Ok(response)
}
