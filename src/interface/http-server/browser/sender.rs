//! Protection against cross-site requests. A browser sends its user's certificate and cookies with
//! any site's requests, but identifies that site in headers that scripts cannot set.

use std::net::IpAddr;

use hyper::header::{HOST, HeaderMap, HeaderName, ORIGIN};
use hyper::{Method, StatusCode};
use swarmr_api_types::{ErrorCode, host_of};
use swarmr_control::request::RequestContext;

use crate::error::ApiError;

const SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Why another site may have made a browser send a request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ForeignRequest {
    #[error("cross-origin request rejected")]
    CrossOrigin,
    #[error(
        "unknown host name {0:?}: use the manager's IP address, or allow the name with \"swarmr update --api-name\""
    )]
    UnknownHost(String),
}

/// Returns whether another site, rather than the user or the web UI, initiated the request.
pub fn is_of_another_page(method: &Method, headers: &HeaderMap) -> bool {
    if let Some(origin) = text(headers, &ORIGIN) {
        let from = origin.split_once("://").map(|(_, from)| from);
        return from.is_none() || from != text(headers, &HOST);
    }
    // Reads are allowed, because any site may link here.
    let reads = matches!(*method, Method::GET | Method::HEAD);
    !reads && matches!(text(headers, &SITE), Some("cross-site" | "same-site"))
}

/// Rejects requests that a browser sends with its user's certificate but without the user's intent.
/// Clients other than browsers send none of these headers.
pub fn check_sender(
    api: &RequestContext,
    method: &Method,
    headers: &HeaderMap,
) -> Result<(), ApiError> {
    check_site(method, headers, |host| is_allowed_host(api, host)).map_err(|why| {
        let mut error = ApiError::new(StatusCode::FORBIDDEN, why.to_string());
        error.body.code = Some(ErrorCode::Denied);
        error
    })
}

/// Rejects a sign-in that another site makes a browser send, to guess passwords or to plant its own
/// session. No site can claim the name `localhost`, by which users reach a tunnel.
pub(super) fn check_sign_in(
    api: &RequestContext,
    method: &Method,
    headers: &HeaderMap,
) -> Result<(), ForeignRequest> {
    check_site(method, headers, |host| {
        host.eq_ignore_ascii_case("localhost") || is_allowed_host(api, host)
    })
}

fn check_site(
    method: &Method,
    headers: &HeaderMap,
    is_allowed: impl Fn(&str) -> bool,
) -> Result<(), ForeignRequest> {
    if is_of_another_page(method, headers) {
        return Err(ForeignRequest::CrossOrigin);
    }
    let host = host_of(text(headers, &HOST).unwrap_or_default());
    if is_from_browser(headers) && !is_allowed(host) {
        return Err(ForeignRequest::UnknownHost(host.to_owned()));
    }
    Ok(())
}

/// Returns whether the request came from a browser. `Origin` counts too, because some browsers omit
/// `Sec-Fetch-Site` from WebSocket requests.
fn is_from_browser(headers: &HeaderMap) -> bool {
    headers.contains_key(&SITE) || headers.contains_key(&ORIGIN)
}

/// Returns whether the host is an IP address or a configured name. This prevents DNS rebinding, in
/// which a site points its own name at a manager.
fn is_allowed_host(api: &RequestContext, host: &str) -> bool {
    let state = api.control.local_state();
    let remote = state.cluster().and_then(|it| it.spec.remote_api());
    let names = remote.iter().flat_map(|remote| &remote.names);
    let mut names = names.map(String::as_str).chain(state.ui_host());
    host.parse::<IpAddr>().is_ok() || names.any(|name| name.eq_ignore_ascii_case(host))
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;

    use super::*;

    #[test]
    fn only_cross_origin_browser_requests_are_rejected() {
        let host = "10.0.0.1:2376";
        for (method, origin, site, is_foreign) in [
            // The CLI, curl, Docker's client.
            (Method::POST, None, None, false),
            (Method::POST, Some("https://10.0.0.1:2376"), None, false),
            (
                Method::POST,
                Some("https://10.0.0.1:2376"),
                Some("same-origin"),
                false,
            ),
            (
                Method::POST,
                Some("https://evil.example"),
                Some("cross-site"),
                true,
            ),
            (Method::GET, Some("https://10.0.0.1"), None, true),
            (Method::POST, Some("null"), None, true),
            (Method::POST, None, Some("cross-site"), true),
            (Method::DELETE, None, Some("same-site"), true),
            (Method::GET, None, Some("cross-site"), false),
            (Method::GET, None, Some("none"), false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(HOST, HeaderValue::from_static(host));
            if let Some(origin) = origin {
                headers.insert(ORIGIN, HeaderValue::from_static(origin));
            }
            if let Some(site) = site {
                headers.insert(SITE, HeaderValue::from_static(site));
            }
            assert_eq!(
                is_of_another_page(&method, &headers),
                is_foreign,
                "{method} {origin:?} {site:?}"
            );
            let has_browser_header = origin.is_some() || site.is_some();
            assert_eq!(is_from_browser(&headers), has_browser_header);
        }
    }
}
