//! The maintenance page. It is constant, so it names nothing of the cluster and repeats nothing that the
//! client sent.

use http::header::{CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Response, StatusCode};

use super::Reply;
use crate::refusal::PROXY_STATUS;

pub(super) const PAGE: &str = r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>Down for maintenance</title>
<body style="font-family: system-ui, sans-serif; text-align: center; margin: 20vh 1em">
<h1>Down for maintenance</h1>
<p>This site will be back soon. Please try again in a few minutes.</p>
"#;

pub(super) fn response() -> Response<Reply> {
    let mut response = Response::new(Reply::Maintenance);
    *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    response
}

/// Must follow the route's own headers, which may allow caching.
pub(super) fn set_headers(headers: &mut HeaderMap) {
    for (name, value) in [
        (CONTENT_TYPE, "text/html; charset=utf-8"),
        (CACHE_CONTROL, "no-store"),
        (RETRY_AFTER, "30"),
        (
            PROXY_STATUS,
            r#"swarmr; error=destination_unavailable; details="maintenance""#,
        ),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}
