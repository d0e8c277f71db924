//! Forward authentication: another service decides about each request before it is forwarded.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use http::header::{CONNECTION, CONTENT_LENGTH, SET_COOKIE, TE, TRAILER, UPGRADE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use tokio::time::timeout;

use super::admit::ProtocolRequirements;
use super::forward::forward;
use super::redirect::{Requested, with_query};
use super::{Exchange, Reply, Upload};
use crate::path::Prefix;
use crate::proxy::Shared;
use crate::refusal::Refusal;
use crate::table::{ForwardAuth, remove_all_spellings};

const METHOD: HeaderName = HeaderName::from_static("x-forwarded-method");
const HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const URI: HeaderName = HeaderName::from_static("x-forwarded-uri");
/// Services that are set up for nginx take the request from these two.
const ORIGINAL_METHOD: HeaderName = HeaderName::from_static("x-original-method");
const ORIGINAL_URL: HeaderName = HeaderName::from_static("x-original-url");
/// The headers in which services expect the proxy's statements, never a client's.
static RESERVED: [HeaderName; 7] = [
    METHOD,
    HOST,
    URI,
    ORIGINAL_METHOD,
    ORIGINAL_URL,
    HeaderName::from_static("x-original-uri"),
    HeaderName::from_static("x-auth-request-redirect"),
];
/// How long the body of an approval is read, so that its connection can be used again.
const DISCARD_TIMEOUT: Duration = Duration::from_millis(50);

/// The host and target that the service decides about. They are those that chose the route, whatever
/// a trusted proxy claims, because many pass such claims on from their clients.
pub(super) struct Resource {
    host: HeaderValue,
    target: HeaderValue,
    url: HeaderValue,
}

impl Resource {
    pub(super) fn of(requested: &Requested<'_>, prefix: &Prefix) -> Result<Self, Refusal> {
        // The service may have rules for paths, which the application could read differently.
        if requested.path.hides_dot_segment {
            return Err(Refusal::AMBIGUOUS_PATH);
        }
        let path = requested.path.for_backend(prefix, false);
        let path = path.unwrap_or_else(|| requested.uri.path().to_owned());
        let target = with_query(path, requested.uri);
        let host = requested.host.with_port(requested.host.port);
        let url = format!("{}://{host}{target}", requested.scheme());
        Ok(Self {
            url: url.try_into().map_err(|_| Refusal::BAD_PATH)?,
            host: host.try_into().map_err(|_| Refusal::BAD_HOST)?,
            target: target.try_into().map_err(|_| Refusal::BAD_PATH)?,
        })
    }
}

/// Returns the service's response if it denies the request. Otherwise copies its listed headers to `head`,
/// except `Set-Cookie`, which is meant for the client.
pub(super) async fn denial(
    shared: &Shared,
    exchange: &mut Exchange,
    auth: &ForwardAuth,
    resource: Resource,
    head: &mut Parts,
) -> Result<Option<Response<Reply>>, Refusal> {
    let request = subrequest(auth, resource, head)?;
    let route = Arc::clone(&auth.route);
    let requirements = ProtocolRequirements::default();
    let response = forward(shared, exchange, route, request, requirements).await;
    let response = response.map_err(|_| Refusal::AUTH_UNAVAILABLE)?;
    if !response.status().is_success() {
        return Ok(Some(response));
    }
    remove_all_spellings(&mut head.headers, &auth.headers);
    for name in &auth.headers {
        for value in response.headers().get_all(name) {
            if *name == SET_COOKIE {
                exchange.auth_cookies.push(value.clone());
            } else {
                head.headers.append(name, value.clone());
            }
        }
    }
    if let Reply::Backend(mut body) = response.into_body() {
        let discard = async { while let Some(Ok(_)) = poll_fn(|cx| body.poll_frame(cx)).await {} };
        timeout(DISCARD_TIMEOUT, discard).await.ok();
    }
    Ok(None)
}

/// Puts the service's cookies before the backend's, so that a renewed session does not undo a sign-out.
pub(super) fn add_cookies(mut cookies: Vec<HeaderValue>, response: &mut HeaderMap) {
    if cookies.is_empty() {
        return;
    }
    cookies.extend(response.get_all(SET_COOKIE).iter().cloned());
    response.remove(SET_COOKIE);
    for cookie in cookies {
        response.append(SET_COOKIE, cookie);
    }
}

/// A GET request with the client's headers, and without its body.
fn subrequest(
    auth: &ForwardAuth,
    resource: Resource,
    head: &Parts,
) -> Result<Request<Upload>, Refusal> {
    let mut request = Request::new(Upload::default());
    *request.uri_mut() = auth.uri.clone();
    let headers = request.headers_mut();
    headers.clone_from(&head.headers);
    for name in [CONNECTION, CONTENT_LENGTH, TE, TRAILER, UPGRADE] {
        headers.remove(name);
    }
    remove_all_spellings(headers, &RESERVED);
    let method = HeaderValue::from_str(head.method.as_str());
    let method = method.map_err(|_| Refusal::AUTH_UNAVAILABLE)?;
    headers.insert(ORIGINAL_METHOD, method.clone());
    headers.insert(ORIGINAL_URL, resource.url);
    headers.insert(METHOD, method);
    headers.insert(HOST, resource.host);
    headers.insert(URI, resource.target);
    Ok(request)
}
