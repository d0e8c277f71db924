//! The negotiation of a stream's protocol, over WebSocket or SPDY, and the upgrade of its connection.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{
    AUTHORIZATION, CONNECTION, HeaderMap, HeaderName, HeaderValue, SEC_WEBSOCKET_PROTOCOL, UPGRADE,
};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use swarmr_http_server::{InProcessClient, is_of_another_page, whole};
use swarmr_io::websocket;
use swarmr_kube_model::Status;
use tokio::time::timeout;

use super::StreamGuard;
use super::link::{Encoding, Link, relay_bytes, relay_messages};
use crate::Response;
use crate::auth::{TOKEN_PROTOCOL, websocket_token};

/// The protocol of a client that offers none.
pub(super) const NO_PROTOCOL: &str = "";
pub(super) const CHANNELS_V1: &str = "channel.k8s.io";
pub(super) const CHANNELS_V2: &str = "v2.channel.k8s.io";
pub(super) const CHANNELS_V3: &str = "v3.channel.k8s.io";
pub(super) const CHANNELS_V4: &str = "v4.channel.k8s.io";
pub(super) const CHANNELS_V5: &str = "v5.channel.k8s.io";
const BASE64_CHANNELS_V1: &str = "base64.channel.k8s.io";
pub(super) const BASE64_CHANNELS_V4: &str = "v4.base64.channel.k8s.io";
const BASE64_BYTES: &str = "base64.binary.k8s.io";
/// The protocols with channels that `exec`, `attach` and `portforward` have in common.
pub(super) const WEBSOCKET_CHANNELS: &[&str] = &[
    CHANNELS_V4,
    BASE64_CHANNELS_V4,
    CHANNELS_V1,
    BASE64_CHANNELS_V1,
    NO_PROTOCOL,
];
/// The protocols for a single stream of bytes to the client.
pub(super) const WEBSOCKET_BYTES: &[&str] = &["binary.k8s.io", BASE64_BYTES, NO_PROTOCOL];

const SPDY: &str = "SPDY/3.1";
const STREAM_PROTOCOL: HeaderName = HeaderName::from_static("x-stream-protocol-version");
/// How long a session may take to deliver the last input of a client that has left.
const LAST_INPUT_TIMEOUT: Duration = Duration::from_secs(5);

/// An accepted request for an upgrade.
pub(super) struct Handshake {
    pub(super) protocol: &'static str,
    /// Those of the response.
    headers: HeaderMap,
    /// `None` for SPDY.
    encoding: Option<Encoding>,
}

/// Returns the items of a header's list. A token is not a protocol, and must not be sent back.
fn offered<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Vec<&'a str> {
    let values = headers.get_all(name).iter();
    let values = values.filter_map(|value| value.to_str().ok());
    let items = values.flat_map(|value| value.split(',')).map(str::trim);
    let items = items.filter(|it| !it.is_empty() && !it.starts_with(TOKEN_PROTOCOL));
    items.collect()
}

/// Returns the client's first protocol that is supported.
fn negotiate(offered: &[&str], supported: &[&'static str]) -> Option<&'static str> {
    let find = |name: &&str| supported.iter().find(|it| it.eq_ignore_ascii_case(name));
    match offered {
        [] => find(&NO_PROTOCOL).copied(),
        _ => offered.iter().find_map(find).copied(),
    }
}

/// Returns the error for a request that offers none of these protocols.
pub(super) fn upgrade_required(websocket: &[&str], spdy: &[&str]) -> Status {
    let list = |names: &[&str]| {
        let names = names.iter().copied().filter(|it| *it != NO_PROTOCOL);
        Vec::from_iter(names).join(", ")
    };
    let mut message = format!(
        "Upgrade request required: use a WebSocket with no protocol or one of {}",
        list(websocket)
    );
    if !spdy.is_empty() {
        message = format!("{message}; or {SPDY} with {}", list(spdy));
    }
    Status::bad_request(message)
}

impl Handshake {
    /// Accepts a request for a WebSocket that offers one of these protocols.
    pub(super) fn websocket(request: &HeaderMap, supported: &[&'static str]) -> Option<Self> {
        let mut headers = websocket::accept(request)?;
        let protocol = negotiate(&offered(request, &SEC_WEBSOCKET_PROTOCOL), supported)?;
        if protocol != NO_PROTOCOL {
            headers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(protocol));
        }
        let encoding = match protocol {
            BASE64_CHANNELS_V1 | BASE64_CHANNELS_V4 => Encoding::Base64Channels,
            BASE64_BYTES => Encoding::Base64,
            _ => Encoding::Binary,
        };
        Some(Self {
            protocol,
            headers,
            encoding: Some(encoding),
        })
    }

    /// Accepts any request for a WebSocket, to send it text. A browser fails unless one of its
    /// protocols is confirmed.
    pub(super) fn text(request: &HeaderMap) -> Option<Self> {
        let mut headers = websocket::accept(request)?;
        if let Some(first) = offered(request, &SEC_WEBSOCKET_PROTOCOL).first() {
            headers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_str(first).ok()?);
        }
        Some(Self {
            protocol: NO_PROTOCOL,
            headers,
            encoding: Some(Encoding::Text),
        })
    }

    /// Accepts a request for SPDY that offers one of these protocols.
    pub(super) fn spdy(request: &HeaderMap, supported: &[&'static str]) -> Option<Self> {
        let upgrade = negotiate(&offered(request, &UPGRADE), &[SPDY])?;
        let protocol = negotiate(&offered(request, &STREAM_PROTOCOL), supported)?;
        let headers = [
            (CONNECTION, "Upgrade"),
            (UPGRADE, upgrade),
            (STREAM_PROTOCOL, protocol),
        ];
        let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
        Some(Self {
            protocol,
            headers: HeaderMap::from_iter(headers),
            encoding: None,
        })
    }

    pub(super) const fn is_spdy(&self) -> bool {
        self.encoding.is_none()
    }

    /// Returns the response, and runs `session` once the connection is upgraded.
    pub(super) fn upgrade<F: Future<Output = ()> + Send + 'static>(
        self,
        docker: &InProcessClient,
        mut request: Request<Incoming>,
        session: impl FnOnce(Link) -> F,
    ) -> Result<Response, Status> {
        // A browser presents its user's certificate with a WebSocket request from any site.
        let headers = request.headers();
        let has_token = headers.contains_key(AUTHORIZATION) || websocket_token(headers).is_some();
        if !has_token && is_of_another_page(request.method(), headers) {
            let message = "a web page of another origin cannot open a WebSocket without a token";
            return Err(Status::new(403, "Forbidden", message));
        }
        let (near, far) = Link::pair();
        let session = session(near);
        let encoding = self.encoding;
        let upgrade = hyper::upgrade::on(&mut request);
        StreamGuard::of(&request).spawn(docker, async move {
            let Ok(stream) = upgrade.await.map(TokioIo::new) else {
                return;
            };
            let mut session = pin!(session);
            let mut connection = pin!(async move {
                match encoding {
                    Some(encoding) => relay_messages(stream, far, encoding).await,
                    None => relay_bytes(stream, far).await,
                }
            });
            tokio::select! {
                () = &mut session => connection.await,
                () = &mut connection => timeout(LAST_INPUT_TIMEOUT, session).await.unwrap_or(()),
            }
        });
        let mut response = Response::new(whole(Bytes::new()));
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        *response.headers_mut() = self.headers;
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use hyper::header::{SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION};

    use super::*;

    fn request(upgrade: &'static str, name: HeaderName, protocols: &[&'static str]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(UPGRADE, HeaderValue::from_static(upgrade));
        headers.insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
        headers.insert(SEC_WEBSOCKET_KEY, HeaderValue::from_static("a"));
        for &protocol in protocols {
            headers.append(name.clone(), HeaderValue::from_static(protocol));
        }
        headers
    }

    fn websocket(protocols: &[&'static str]) -> Option<Handshake> {
        let request = request("websocket", SEC_WEBSOCKET_PROTOCOL, protocols);
        Handshake::websocket(&request, WEBSOCKET_CHANNELS)
    }

    #[test]
    fn the_first_supported_protocol_of_a_websocket_is_confirmed() {
        let accepted = websocket(&["other, base64.channel.k8s.io", CHANNELS_V4]).unwrap();
        assert_eq!(accepted.headers[SEC_WEBSOCKET_PROTOCOL], BASE64_CHANNELS_V1);
        assert_eq!(accepted.encoding, Some(Encoding::Base64Channels));
        assert!(websocket(&["other"]).is_none());
    }

    #[test]
    fn a_websocket_without_a_protocol_has_binary_channels() {
        let accepted = websocket(&[]).unwrap();
        assert!(!accepted.headers.contains_key(SEC_WEBSOCKET_PROTOCOL));
        assert_eq!(accepted.encoding, Some(Encoding::Binary));
    }

    #[test]
    fn a_token_is_not_sent_back_as_the_protocol() {
        let protocols = ["base64url.bearer.authorization.k8s.io.YQ, chat"];
        let request = request("websocket", SEC_WEBSOCKET_PROTOCOL, &protocols);
        let accepted = Handshake::text(&request).unwrap();
        assert_eq!(accepted.headers[SEC_WEBSOCKET_PROTOCOL], "chat");
    }

    #[test]
    fn spdy_needs_its_upgrade_and_a_protocol() {
        let accept = |upgrade, protocols: &[&'static str]| {
            let request = request(upgrade, STREAM_PROTOCOL, protocols);
            Handshake::spdy(&request, &[CHANNELS_V4, CHANNELS_V2]).map(|it| it.protocol)
        };
        let offered = [CHANNELS_V3, CHANNELS_V2, CHANNELS_V4];
        assert_eq!(accept(SPDY, &offered), Some(CHANNELS_V2));
        assert_eq!(accept(SPDY, &[]), None);
        assert_eq!(accept("websocket", &offered), None);
    }
}
