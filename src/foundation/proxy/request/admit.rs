//! Checking a request, finding its route, and preparing its head for a backend.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, HOST, RETRY_AFTER, TRANSFER_ENCODING};
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode, Version};
use hyper::body::{Body, Incoming};

use super::auth::Resource;
use super::exchange::ResponseOptions;
use super::forwarded::Origin;
use super::redirect::{self, Requested, with_query};
use super::{Exchange, compress, headers, ui_cookies};
use crate::access_log::Entry;
use crate::host::Host;
use crate::limits::MAX_HEADERS;
use crate::path::Path;
use crate::path_stats::path_key;
use crate::refusal::{Refusal, text};
use crate::repair::{AMBIGUOUS_LENGTH, SentTarget};
use crate::server::Client;
use crate::table::Route;

const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";

pub(super) enum Admission {
    Respond(Response<Bytes>),
    Forward(Admitted),
}

pub(super) struct Admitted {
    pub(super) route: Arc<Route>,
    pub(super) requirements: ProtocolRequirements,
    /// `Some` if the route has forward authentication.
    pub(super) resource: Option<Box<Resource>>,
}

/// What forwarding must know about the request as the client sent it.
#[derive(Default)]
pub(super) struct ProtocolRequirements {
    pub(super) grpc: bool,
    pub(super) upgrade: bool,
    pub(super) https: bool,
    /// The target for an HTTP/1 backend, if a `Uri` cannot hold it.
    pub(super) sent_target: Option<Bytes>,
}

pub(super) fn admit(
    exchange: &mut Exchange,
    client: &Client,
    head: &mut Parts,
    body: &Incoming,
) -> Result<Admission, Refusal> {
    let table = client.shared.table.load();
    let origin = Origin::of(client, &head.headers, &table.trusted_proxies);
    let sent_target = SentTarget::restore(head);
    if table.access_log {
        exchange.log = Some(Box::new(Entry::new(head, origin.address, origin.https)));
    }
    check_framing(head, body)?;
    let sent_target = sent_target?;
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
    let options = route.options.as_ref();
    exchange.response_options = options.map(|options| ResponseOptions {
        options: Arc::clone(options),
        https: origin.https,
        accepts_gzip: options.compress && compress::is_accepted(head),
    });
    if let Some(allow) = &route.allow
        && !origin.address.is_some_and(|ip| allow.contains(ip))
    {
        return Err(Refusal::FORBIDDEN);
    }
    if let Some(rate) = options.and_then(|it| it.rate.as_ref()) {
        let address = origin.address.unwrap_or(client.peer().address);
        if let Err(wait) = client
            .shared
            .rate_limiter
            .admit(rate, address, exchange.started)
        {
            return Ok(Admission::Respond(retry_after(wait)));
        }
    }
    let requested = Requested {
        https: origin.https,
        host: &host,
        uri: &head.uri,
        path: &path,
    };
    // Before authentication, so that no browser is asked for a password in the clear.
    if route.redirect && !origin.https && !client.tls {
        return redirect::to_https(&requested, table.https_port).map(Admission::Respond);
    }
    if let Some(target) = options.and_then(|it| it.redirect_to.as_ref()) {
        return redirect::to_target(&requested, target, &route.prefix).map(Admission::Respond);
    }
    let resource = match route.auth() {
        Some(_) => Some(Box::new(Resource::of(&requested, &route.prefix)?)),
        None => None,
    };

    exchange.path_key = path_key(head.method.as_str(), head.uri.path());
    ui_cookies::remove(head.uri.path(), &mut head.headers);
    if let Some(path) = path.for_backend(&route.prefix, route.strip_prefix) {
        let target = with_query(path, &head.uri);
        head.uri = target.try_into().map_err(|_| Refusal::BAD_PATH)?;
    }
    let requirements = ProtocolRequirements {
        grpc: head.version == Version::HTTP_2 && headers::is_grpc(&head.headers),
        upgrade: headers::prepare_request(head, origin.is_trusted),
        https: origin.https,
        sent_target: sent_target.map(|it| it.for_backend(head.uri.path())),
    };
    let stripped = route.strip_prefix.then_some(route.prefix.text.as_str());
    origin.write(&mut head.headers, client, &authority, host.port, stripped);
    head.headers.insert(HOST, authority);
    head.extensions.clear();
    Ok(Admission::Forward(Admitted {
        route: Arc::clone(route),
        requirements,
        resource,
    }))
}

fn retry_after(wait: Duration) -> Response<Bytes> {
    let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
    let mut response = Refusal::RATE_LIMITED.response();
    response.headers_mut().insert(RETRY_AFTER, seconds.into());
    response
}

/// Adds to hyper's checks, so that the proxy and a backend cannot disagree about where a request ends.
fn check_framing(head: &mut Parts, body: &Incoming) -> Result<(), Refusal> {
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
        if headers.contains_key(AMBIGUOUS_LENGTH) {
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
        // HTTP/1.0 needs no host, and the health checks of load balancers often send none.
        (None, None, None) if head.version == Version::HTTP_10 => {
            Some(HeaderValue::from_static("localhost"))
        }
        (None, host, None) => host.cloned(),
    }
}
