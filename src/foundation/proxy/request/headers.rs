//! The headers that belong to one connection, and the differences between HTTP/1.1 and HTTP/2.
//! Messages are changed in place.

use http::header::{
    CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, EXPECT, HOST, TE, TRANSFER_ENCODING, UPGRADE,
};
use http::request::Parts;
use http::uri::{Authority, Scheme};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, Uri, Version};
use hyper::body::Body;

use super::{Upload, forwarded};
use crate::refusal::Refusal;

/// The items of a comma-separated header, across all of its lines.
pub(super) fn items<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl DoubleEndedIterator<Item = &'a [u8]> + use<'a> {
    let lines = headers.get_all(name).into_iter();
    let items = lines.flat_map(|line| line.as_bytes().split(|&byte| byte == b','));
    items.map(<[u8]>::trim_ascii)
}

pub(super) fn has_list_item(headers: &HeaderMap, name: &HeaderName, item: &str) -> bool {
    items(headers, name).any(|found| found.eq_ignore_ascii_case(item.as_bytes()))
}

pub(super) fn is_only_chunked(headers: &HeaderMap) -> bool {
    let mut codings = items(headers, &TRANSFER_ENCODING);
    let first = codings.next();
    first.is_some_and(|coding| coding.eq_ignore_ascii_case(b"chunked")) && codings.next().is_none()
}

/// gRPC-Web does not count, because it is meant for HTTP/1.1.
pub(super) fn is_grpc(headers: &HeaderMap) -> bool {
    let media_type = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    let rest = media_type.and_then(|value| value.strip_prefix(b"application/grpc"));
    matches!(rest, Some([] | [b'+' | b';', ..]))
}

/// HTTP/2 may send each cookie on its own line, but HTTP/1.1 allows only one (RFC 9113, section 8.2.3).
pub(super) fn join_cookies(headers: &mut HeaderMap) {
    let lines = headers.get_all(COOKIE);
    if lines.iter().nth(1).is_some() {
        let lines: Vec<&[u8]> = lines.iter().map(HeaderValue::as_bytes).collect();
        if let Ok(joined) = HeaderValue::try_from(lines.join(&b"; "[..])) {
            headers.insert(COOKIE, joined);
        }
    }
}

/// RFC 9110, section 7.6.1.
fn is_hop_by_hop(name: &HeaderName) -> bool {
    matches!(
        name.as_str(),
        "connection"
            | "keep-alive"
            | "proxy-connection"
            | "proxy-authenticate"
            | "proxy-authorization"
            | "te"
            | "transfer-encoding"
            | "upgrade"
            | "http2-settings"
    )
}

/// Removes the headers that `is_unwanted` selects, and those that `Connection` names.
fn remove(headers: &mut HeaderMap, is_unwanted: impl Fn(&HeaderName) -> bool) {
    let named = items(headers, &CONNECTION)
        .filter(|name| !name.eq_ignore_ascii_case(b"keep-alive"))
        .filter_map(|name| HeaderName::from_bytes(name).ok());
    let unwanted = headers.keys().filter(|name| is_unwanted(name)).cloned();
    let names: Vec<HeaderName> = named.chain(unwanted).collect();
    for name in names {
        headers.remove(name);
    }
}

fn set_upgrade(headers: &mut HeaderMap, protocols: HeaderValue) {
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, protocols);
}

/// Removes what a backend must not see. Returns whether the request asks for an upgrade.
pub(super) fn prepare_request(head: &mut Parts, is_trusted: bool) -> bool {
    let headers = &mut head.headers;
    let upgrade = headers.get(UPGRADE).cloned().filter(|_| {
        // A tunnel that carries HTTP would let further requests bypass the routes' rules.
        let carries_http = items(headers, &UPGRADE).any(|protocol| {
            let name = protocol.split(|&byte| byte == b'/').next();
            let name = name.unwrap_or_default().to_ascii_lowercase();
            matches!(&name[..], b"h2c" | b"h2" | b"http" | b"tls")
        });
        head.version == Version::HTTP_11
            && has_list_item(headers, &CONNECTION, "upgrade")
            && !carries_http
    });
    let accepts_trailers = has_list_item(headers, &TE, "trailers");
    // hyper sends `100 Continue` when the body is first read, which is once a backend is connected.
    remove(headers, |name| {
        is_hop_by_hop(name) || name == EXPECT || forwarded::is_forged(name, is_trusted)
    });
    if accepts_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    upgrade.map(|to| set_upgrade(headers, to)).is_some()
}

/// Puts the host and the framing where a backend's version of HTTP expects them. A request that was
/// not sent can be converted again.
pub(super) fn convert(request: &mut Request<Upload>, http2: bool, tls: bool) -> Option<()> {
    let absolute = request.uri().authority();
    if let Some(authority) = absolute.filter(|_| !request.headers().contains_key(HOST)) {
        let host = HeaderValue::from_str(authority.as_str()).ok()?;
        request.headers_mut().insert(HOST, host);
    }
    if http2 {
        let host = request.headers_mut().remove(HOST)?;
        let mut parts = std::mem::take(request.uri_mut()).into_parts();
        parts.scheme = Some(if tls { Scheme::HTTPS } else { Scheme::HTTP });
        parts.authority = Some(Authority::try_from(host.as_bytes()).ok()?);
        *request.uri_mut() = Uri::from_parts(parts).ok()?;
        *request.version_mut() = Version::HTTP_2;
        return Some(());
    }
    if request.uri().authority().is_some() {
        let target = request.uri().path_and_query()?;
        *request.uri_mut() = if target.as_str().starts_with('/') {
            target.clone().into()
        } else {
            format!("/{}", target.as_str()).try_into().ok()?
        };
    }
    // Without this, hyper would drop the body of a GET.
    if request.body().size_hint().exact().is_none() {
        let chunked = HeaderValue::from_static("chunked");
        request.headers_mut().insert(TRANSFER_ENCODING, chunked);
    }
    *request.version_mut() = Version::HTTP_11;
    Some(())
}

/// Removes what a client must not see. `upgrade` tells whether the request asked for one.
pub(super) fn prepare_response<B>(
    response: &mut Response<B>,
    upgrade: bool,
) -> Result<(), Refusal> {
    let switches = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    let has_no_content = response.status() == StatusCode::NO_CONTENT;
    let headers = response.headers_mut();
    let protocols = if switches {
        let protocols = headers.get(UPGRADE).filter(|_| upgrade);
        Some(protocols.ok_or(Refusal::BAD_RESPONSE)?.clone())
    } else {
        None
    };
    if headers.contains_key(TRANSFER_ENCODING) {
        if !is_only_chunked(headers) {
            return Err(Refusal::BAD_RESPONSE);
        }
        headers.remove(CONTENT_LENGTH);
    }
    // HTTP/2 clients reject a length on a 204 and a repeated one, which HTTP/1 clients tolerate.
    if has_no_content {
        headers.remove(CONTENT_LENGTH);
    } else if let Some(length) = headers.get(CONTENT_LENGTH).cloned() {
        headers.insert(CONTENT_LENGTH, length);
    }
    remove(headers, is_hop_by_hop);
    if let Some(protocols) = protocols {
        set_upgrade(headers, protocols);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_has_only_a_length_that_http2_allows() {
        for (status, lengths) in [(200, 1), (204, 0)] {
            let builder = Response::builder().status(status);
            let builder = builder.header(CONTENT_LENGTH, 2).header(CONTENT_LENGTH, 2);
            let mut response = builder.body(()).unwrap();
            assert!(prepare_response(&mut response, false).is_ok());
            let found = response.headers().get_all(CONTENT_LENGTH);
            assert_eq!(found.iter().count(), lengths);
        }
    }
}
