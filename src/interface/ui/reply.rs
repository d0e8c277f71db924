//! Responses to browsers. All carry a content security policy that restricts loading and embedding.

use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderName, HeaderValue, LOCATION,
    REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use hyper::{Response, StatusCode};
use maud::Html;
use swarmr_http_server::{Body, whole};

/// Forbids external resources, inline scripts and styles, and framing.
const POLICY: &str = "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'; \
    object-src 'none'";

pub(crate) fn html(status: StatusCode, markup: Html) -> Response<Body> {
    let mut response = plain("text/html; charset=utf-8", whole(markup.into_string()));
    *response.status_mut() = status;
    response
}

/// Like `html`, but allows injected styles that carry `nonce`, and `style` attributes.
pub(crate) fn html_with_styles(markup: Html, nonce: &str) -> Response<Body> {
    let mut response = html(StatusCode::OK, markup);
    let policy =
        format!("{POLICY}; style-src 'self' 'nonce-{nonce}'; style-src-attr 'unsafe-inline'");
    if let Ok(policy) = HeaderValue::from_str(&policy) {
        response
            .headers_mut()
            .insert(CONTENT_SECURITY_POLICY, policy);
    }
    response
}

/// Redirects with status 303, so that the browser fetches the next page with `GET`.
pub(crate) fn redirect(to: &str) -> Response<Body> {
    let mut response = plain("text/plain; charset=utf-8", whole(""));
    *response.status_mut() = StatusCode::SEE_OTHER;
    // Targets are always percent-encoded paths, so this cannot fail.
    if let Ok(to) = HeaderValue::from_str(to) {
        response.headers_mut().insert(LOCATION, to);
    }
    response
}

/// Returns an uncacheable response with the security headers.
pub(crate) fn plain(kind: &'static str, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    let headers: [(HeaderName, &str); 5] = [
        (CONTENT_TYPE, kind),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // Not `no-referrer`, because the UI's own forms must still send their `Origin` header.
        (REFERRER_POLICY, "same-origin"),
        (CACHE_CONTROL, "no-store"),
    ];
    for (name, value) in headers {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}
