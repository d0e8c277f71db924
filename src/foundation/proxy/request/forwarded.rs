//! Where a request came from, and the headers that tell the backend (RFC 7239 and `X-Forwarded-*`).

use std::net::{IpAddr, SocketAddr};

use http::header::FORWARDED;
use http::{HeaderMap, HeaderName, HeaderValue};

use super::headers::items;
use crate::server::Client;
use crate::table::Networks;

const FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

pub(super) struct Origin {
    /// `None` if a trusted proxy names the client in a form that is not an address.
    pub(super) address: Option<IpAddr>,
    pub(super) https: bool,
    /// Whether the peer is a trusted proxy.
    pub(super) is_trusted: bool,
}

impl Origin {
    pub(super) fn of(client: &Client, headers: &HeaderMap, trusted: &Networks) -> Self {
        if !trusted.contains(client.peer().address) {
            return Self {
                address: Some(client.peer().address),
                https: client.tls,
                is_trusted: false,
            };
        }
        let standard = || parameter(items(headers, &FORWARDED).next()?, "proto");
        let scheme = items(headers, &PROTO).next().or_else(standard);
        Self {
            address: client_behind(client.peer().address, headers, trusted),
            https: scheme.map_or(client.tls, |scheme| scheme.eq_ignore_ascii_case(b"https")),
            is_trusted: true,
        }
    }

    /// Adds this hop to what a trusted proxy sent. Anyone else's headers must have been removed.
    pub(super) fn write(
        &self,
        headers: &mut HeaderMap,
        client: &Client,
        authority: &HeaderValue,
        port: Option<u16>,
        stripped_prefix: Option<&str>,
    ) {
        let scheme = |https| if https { "https" } else { "http" };
        let port = match port {
            Some(port) if !self.is_trusted || !headers.contains_key(HOST) => port.into(),
            _ => HeaderValue::from_static(if self.https { "443" } else { "80" }),
        };
        headers.reserve(7);
        let proto = HeaderValue::from_static(scheme(self.https));
        headers.entry(PROTO).or_insert(proto);
        headers.entry(HOST).or_insert_with(|| authority.clone());
        headers.entry(PORT).or_insert(port);

        let real_ip = match self.address {
            Some(address) if address == client.peer().address => Some(client.peer().text.clone()),
            other => other.and_then(|address| address.to_string().try_into().ok()),
        };
        match real_ip {
            Some(address) => headers.insert(REAL_IP, address),
            None => headers.remove(REAL_IP),
        };
        self.extend(headers, FOR, ", ", client.peer().text.clone());

        // A value with a colon must be quoted.
        let is_ipv6 = client.peer().address.is_ipv6();
        let (open, close) = if is_ipv6 { ("\"[", "]\"") } else { ("", "") };
        let has_colon = authority.as_bytes().contains(&b':');
        let quote = if has_colon { "\"" } else { "" };
        let element = [
            b"for=",
            open.as_bytes(),
            client.peer().text.as_bytes(),
            close.as_bytes(),
            b";host=",
            quote.as_bytes(),
            authority.as_bytes(),
            quote.as_bytes(),
            b";proto=",
            scheme(client.tls).as_bytes(),
        ];
        if let Ok(element) = element.concat().try_into() {
            self.extend(headers, FORWARDED, ", ", element);
        }
        if let Some(Ok(prefix)) = stripped_prefix.map(HeaderValue::from_str) {
            self.extend(headers, PREFIX, "", prefix);
        }
    }

    /// Appends to a header on a single line, because many applications read only one.
    fn extend(
        &self,
        headers: &mut HeaderMap,
        name: HeaderName,
        separator: &str,
        last: HeaderValue,
    ) {
        let mut value = last;
        if self.is_trusted && headers.contains_key(&name) {
            let lines = headers.get_all(&name).into_iter().chain([&value]);
            let lines: Vec<&[u8]> = lines.map(HeaderValue::as_bytes).collect();
            let joined = lines.join(separator.as_bytes());
            value = joined.try_into().unwrap_or(value);
        }
        headers.insert(name, value);
    }
}

/// Whether a header claims to describe the request's origin, and must not be believed.
///
/// CGI and its descendants do not distinguish `_` from `-`. A trusted proxy would pass such a
/// spelling on from its client without recognising it.
pub(super) fn is_forged(name: &HeaderName, is_trusted: bool) -> bool {
    let name = name.as_str().as_bytes();
    let starts_with = |start: &[u8]| {
        let same = |(&found, &expected)| found == expected || (found, expected) == (b'_', b'-');
        name.len() >= start.len() && name.iter().zip(start).all(same)
    };
    let is_ours = name == b"forwarded"
        || starts_with(b"x-forwarded-")
        || (name.len() == REAL_IP.as_str().len() && starts_with(b"x-real-ip"));
    is_ours && (!is_trusted || name.contains(&b'_'))
}

/// The nearest hop that is not a trusted proxy. Anything before it is only that hop's claim.
pub(crate) fn client_behind(
    peer: IpAddr,
    headers: &HeaderMap,
    trusted: &Networks,
) -> Option<IpAddr> {
    let names = [FOR, FORWARDED, REAL_IP];
    let Some(name) = names.iter().find(|&name| headers.contains_key(name)) else {
        return Some(peer);
    };
    let mut client = peer;
    for mut hop in items(headers, name).rev() {
        if name == FORWARDED {
            hop = parameter(hop, "for")?;
        }
        client = address(hop)?;
        if !trusted.contains(client) {
            break;
        }
    }
    Some(client)
}

/// A parameter of one element of `Forwarded`.
fn parameter<'a>(element: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let mut values = element.split(|&byte| byte == b';').filter_map(|pair| {
        let (key, value) = str::from_utf8(pair).ok()?.trim().split_once('=')?;
        key.eq_ignore_ascii_case(name)
            .then(|| value.trim_matches('"').as_bytes())
    });
    // A second one could come from a quoted `host`, which the client chooses.
    values.next().filter(|_| values.next().is_none())
}

fn address(hop: &[u8]) -> Option<IpAddr> {
    let hop = str::from_utf8(hop).ok()?;
    let with_port = hop.parse::<SocketAddr>().map(|address| address.ip());
    let address = with_port.or_else(|_| hop.trim_matches(['[', ']']).parse());
    address.ok().map(|address| address.to_canonical())
}
