//! Session cookies. They are restricted to the web UI's path, hidden from scripts, and not sent with
//! cross-site requests. The proxy keeps them from routed services by that path and the prefix `swarmr-`.

use hyper::Response;
use hyper::header::{HeaderValue, SET_COOKIE};
use swarmr_http_server::{Body, PAGE, UiRequest};
use swarmr_spec::Nanos;

pub(crate) fn set(
    response: Response<Body>,
    ui_request: &UiRequest,
    name: &str,
    secret: &str,
    lifetime: Nanos,
) -> Response<Body> {
    append(response, ui_request, (name, secret), lifetime, "Strict")
}

/// Sets a cookie that the browser also sends when another site redirects it here.
pub(super) fn set_for_return(
    response: Response<Body>,
    ui_request: &UiRequest,
    name: &str,
    secret: &str,
    lifetime: Nanos,
) -> Response<Body> {
    append(response, ui_request, (name, secret), lifetime, "Lax")
}

fn append(
    mut response: Response<Body>,
    ui_request: &UiRequest,
    (name, secret): (&str, &str),
    lifetime: Nanos,
    same_site: &str,
) -> Response<Body> {
    let seconds = lifetime.to_std().as_secs();
    let secure = if ui_request.came.is_secure {
        "; Secure"
    } else {
        ""
    };
    let cookie = format!(
        "{name}={secret}; Path={PAGE}; Max-Age={seconds}; HttpOnly; SameSite={same_site}{secure}"
    );
    if let Ok(cookie) = HeaderValue::from_str(&cookie) {
        response.headers_mut().append(SET_COOKIE, cookie);
    }
    response
}

pub(crate) fn clear(
    response: Response<Body>,
    ui_request: &UiRequest,
    name: &str,
) -> Response<Body> {
    set(response, ui_request, name, "", Nanos::ZERO)
}
