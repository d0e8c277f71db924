//! The responses that the proxy makes itself.

use bytes::Bytes;
use http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderName, HeaderValue, Response, StatusCode};

/// Tells these errors from an application's own (RFC 9209).
pub(crate) const PROXY_STATUS: HeaderName = HeaderName::from_static("proxy-status");

/// Why a request got no response from a backend. The texts are constant, so they reveal no address
/// and repeat nothing that the client sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
    proxy_status: &'static str,
    text: &'static str,
}

macro_rules! refusals {
    ($($name:ident: $status:ident, $error:literal, $text:literal;)*) => {
        impl Refusal {
            $(pub(crate) const $name: Self = Self {
                status: StatusCode::$status,
                proxy_status: concat!("swarmr; error=", $error),
                text: concat!($text, "\n"),
            };)*
        }
    };
}

refusals! {
    BAD_HOST: BAD_REQUEST, "http_request_error", "The request must have exactly one valid Host header.";
    BAD_PATH: BAD_REQUEST, "http_request_error", "The path must start with a slash, and have valid percent-encoding without %00.";
    AMBIGUOUS_PATH: BAD_REQUEST, "http_request_error", "The path is ambiguous: with another case, or with %2F, a backslash or a semicolon as a separator, it belongs to another route.";
    AMBIGUOUS_LENGTH: BAD_REQUEST, "http_request_error", "The request's Content-Length conflicts with another Content-Length or with Transfer-Encoding.";
    BROKEN_BODY: BAD_REQUEST, "http_request_error", "The request's body is malformed or incomplete.";
    UNAUTHORIZED: UNAUTHORIZED, "http_request_denied", "This route needs a valid user name and password.";
    FORBIDDEN: FORBIDDEN, "http_request_denied", "Your address is not on this route's allow-list.";
    NO_ROUTE: NOT_FOUND, "destination_not_found", "No route matches this host and path.";
    BODY_TIMEOUT: REQUEST_TIMEOUT, "http_request_error", "The request's body stopped arriving.";
    BODY_TOO_LARGE: PAYLOAD_TOO_LARGE, "http_request_error", "The request's body is larger than this route allows.";
    NO_TLS: MISDIRECTED_REQUEST, "destination_not_found", "This route is not served over TLS. Use http://.";
    TOO_MANY_PASSWORDS: TOO_MANY_REQUESTS, "http_request_error", "Too many passwords are being checked. Try again shortly.";
    RATE_LIMITED: TOO_MANY_REQUESTS, "http_request_error", "Your address has exceeded this route's rate limit. Try again later.";
    TOO_MANY_HEADERS: REQUEST_HEADER_FIELDS_TOO_LARGE, "http_request_error", "The request has too many headers.";
    CONNECT: NOT_IMPLEMENTED, "http_request_error", "The CONNECT method is not supported.";
    UNKNOWN_ENCODING: NOT_IMPLEMENTED, "http_request_error", "The only supported Transfer-Encoding is chunked.";
    CONNECT_FAILED: BAD_GATEWAY, "connection_refused", "The service does not accept connections on the route's port.";
    CONNECTION_LOST: BAD_GATEWAY, "connection_terminated", "The service closed the connection without a response.";
    BAD_RESPONSE: BAD_GATEWAY, "http_protocol_error", "The service's response is not valid HTTP.";
    BACKEND_HANDSHAKE: BAD_GATEWAY, "tls_protocol_error", "The TLS handshake with the service failed. Check that the route's port serves TLS 1.2 or 1.3.";
    BACKEND_CERTIFICATE: BAD_GATEWAY, "tls_certificate_error", "The service's certificate has expired, is not from the route's CA, or does not cover the route's backend name.";
    AUTH_UNAVAILABLE: SERVICE_UNAVAILABLE, "destination_unavailable", "This route's authentication service has no ready task, or did not respond.";
    NO_BACKEND: SERVICE_UNAVAILABLE, "destination_unavailable", "The service has no task that is ready for requests.";
    TOO_MANY_HELD: SERVICE_UNAVAILABLE, "destination_unavailable", "The service is starting, and too many requests are waiting for it.";
    NOT_AWAKE: SERVICE_UNAVAILABLE, "destination_unavailable", "The service did not start in time. Try again shortly.";
    CONNECT_TIMEOUT: GATEWAY_TIMEOUT, "connection_timeout", "Connecting to the service timed out.";
    RESPONSE_TIMEOUT: GATEWAY_TIMEOUT, "http_response_timeout", "The service did not respond within the route's timeout.";
}

impl Refusal {
    pub(crate) fn response(self) -> Response<Bytes> {
        let mut response = text(self.status, Bytes::from_static(self.text.as_bytes()));
        let headers = response.headers_mut();
        headers.insert(PROXY_STATUS, HeaderValue::from_static(self.proxy_status));
        if self.status == StatusCode::UNAUTHORIZED {
            let challenge = r#"Basic realm="restricted", charset="UTF-8""#;
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
        }
        response
    }
}

pub(crate) fn text(status: StatusCode, body: Bytes) -> Response<Bytes> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, plain);
    response
}
