//! Checking a request, finding its route, and preparing its head for a backend.

use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HOST, LOCATION, TRANSFER_ENCODING};
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode, Uri, Version};
use hyper::body::{Body, Incoming};

use super::forwarded::Origin;
use super::{Exchange, headers};
use crate::access_log::Entry;
use crate::host::Host;
use crate::limits::MAX_HEADERS;
use crate::path::Path;
use crate::refusal::{Refusal, text};
use crate::server::Client;
use crate::table::Route;

const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";

pub(super) enum Admission {
    Respond(Response<Bytes>),
    Forward(Arc<Route>, ProtocolRequirements),
}

/// What forwarding must know about the request as the client sent it.
#[derive(Clone, Copy)]
pub(super) struct ProtocolRequirements {
    pub(super) grpc: bool,
    pub(super) upgrade: bool,
    pub(super) https: bool,
}

pub(super) fn admit(
    exchange: &mut Exchange,
    client: &Client,
    head: &mut Parts,
    body: &Incoming,
) -> Result<Admission, Refusal> {
    let table = client.shared.table.load();
    let origin = Origin::of(client, &head.headers, &table.trusted_proxies);
    if table.access_log {
        exchange.log = Some(Box::new(Entry::new(head, origin.address, origin.https)));
    }
    check_framing(client, head, body)?;
    let authority = authority(head).ok_or(Refusal::BAD_HOST)?;
    let host = Host::parse(authority.as_bytes()).ok_or(Refusal::BAD_HOST)?;

    // An unknown token goes to the route, whose application may order certificates of its own.
    if let Some(token) = head.uri.path().strip_prefix(CHALLENGE_PATH)
        && let Some(key_authorization) = table.challenges.get(token)
    {
        let response = text(StatusCode::OK, key_authorization.clone().into());
        return Ok(Admission::Respond(response));
    }

    let path = Path::parse(head.uri.path()).ok_or(Refusal::BAD_PATH)?;
    let route = table.find(&host.name, &path)?;
    // An HTTP/2 client may reuse a connection for any host that its certificate covers.
    if client.tls && !route.tls {
        return Err(Refusal::NO_TLS);
    }
    if let Some(allow) = &route.allow
        && !origin.address.is_some_and(|ip| allow.contains(ip))
    {
        return Err(Refusal::FORBIDDEN);
    }
    // Before authentication, so that no browser is asked for a password in the clear.
    if route.redirect && !origin.https && !client.tls {
        return redirect(&host, table.https_port, &head.uri).map(Admission::Respond);
    }

    if let Some(mut target) = path.for_backend(&route.prefix, route.strip_prefix) {
        if let Some(query) = head.uri.query() {
            target.push('?');
            target.push_str(query);
        }
        head.uri = target.try_into().map_err(|_| Refusal::BAD_PATH)?;
    }
    let requirements = ProtocolRequirements {
        grpc: head.version == Version::HTTP_2 && headers::is_grpc(&head.headers),
        upgrade: headers::prepare_request(head, origin.is_trusted),
        https: origin.https,
    };
    let stripped = route.strip_prefix.then_some(route.prefix.text.as_str());
    origin.write(&mut head.headers, client, &authority, host.port, stripped);
    head.headers.insert(HOST, authority);
    head.extensions.clear();
    Ok(Admission::Forward(Arc::clone(route), requirements))
}

/// Adds to hyper's checks, so that the proxy and a backend cannot disagree about where a request ends.
fn check_framing(client: &Client, head: &mut Parts, body: &Incoming) -> Result<(), Refusal> {
    if head.method == Method::CONNECT {
        return Err(Refusal::CONNECT);
    }
    let headers = &mut head.headers;
    if head.version == Version::HTTP_2 {
        headers::join_cookies(headers);
        if headers.len() > MAX_HEADERS {
            return Err(Refusal::TOO_MANY_HEADERS);
        }
        if let Some(declared) = headers.get(CONTENT_LENGTH).cloned() {
            let length = declared.to_str().ok().and_then(|text| text.parse().ok());
            if length.is_none()
                || length != body.size_hint().exact()
                || headers
                    .get_all(CONTENT_LENGTH)
                    .iter()
                    .any(|v| v != declared)
            {
                return Err(Refusal::AMBIGUOUS_LENGTH);
            }
            headers.insert(CONTENT_LENGTH, declared);
        }
    } else if !body.is_end_stream() && headers.contains_key(TRANSFER_ENCODING) {
        if client.sent_ambiguous_length() {
            return Err(Refusal::AMBIGUOUS_LENGTH);
        }
        if !headers::is_only_chunked(headers) {
            return Err(Refusal::UNKNOWN_ENCODING);
        }
    }
    Ok(())
}

/// An absolute target or `:authority` takes precedence over `Host` (RFC 9112, section 3.2.2).
fn authority(head: &Parts) -> Option<HeaderValue> {
    let mut hosts = head.headers.get_all(HOST).iter();
    match (head.uri.authority(), hosts.next(), hosts.next()) {
        (_, _, Some(_)) => None,
        (Some(authority), ..) => HeaderValue::from_str(authority.as_str()).ok(),
        (None, host, None) => host.cloned(),
    }
}

fn redirect(host: &Host<'_>, port: u16, uri: &Uri) -> Result<Response<Bytes>, Refusal> {
    let mut location = if host.name.contains(':') {
        format!("https://[{}]", host.name)
    } else {
        format!("https://{}", host.name)
    };
    if port != 443 {
        location.push_str(&format!(":{port}"));
    }
    location.push_str(uri.path());
    if let Some(query) = uri.query() {
        location.push('?');
        location.push_str(query);
    }
    let body = Bytes::from_static(b"This route is served over HTTPS.\n");
    let mut response = text(StatusCode::PERMANENT_REDIRECT, body);
    let location = location.try_into().map_err(|_| Refusal::BAD_PATH)?;
    response.headers_mut().insert(LOCATION, location);
    Ok(response)
}
