//! Handling one request: the route's rules, then a backend.

mod admit;
mod download;
mod exchange;
mod forward;
pub(crate) mod forwarded;
mod headers;
mod upload;

use std::convert::Infallible;
use std::sync::Arc;

use admit::{Admission, admit};
use bytes::Bytes;
use download::{Download, ResponseBody, Source};
pub(crate) use exchange::Exchange;
use http::header::{AUTHORIZATION, CONNECTION};
use http::{HeaderValue, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
pub(crate) use upload::Upload;

use crate::refusal::Refusal;
use crate::server::tunnel::{Tunnel, TunnelSlot};

enum Reply {
    Generated(Bytes),
    Backend(Download),
    Upgrade(Box<Tunnel>),
}

/// `tunnel` receives the backend's side of an upgraded connection. HTTP/2 has no upgrades.
pub(crate) async fn handle(
    mut exchange: Exchange,
    request: Request<Incoming>,
    tunnel: Option<&TunnelSlot>,
) -> Result<Response<ResponseBody>, Infallible> {
    let version = request.version();
    let response = respond(&mut exchange, request).await;
    let response = response.unwrap_or_else(|refusal| refusal.response().map(Reply::Generated));
    let (mut head, reply) = response.into_parts();
    exchange.record_response(head.status);

    // The backend's version says nothing about the client's connection.
    head.version = Version::HTTP_11;
    if version != Version::HTTP_2
        && head.status != StatusCode::SWITCHING_PROTOCOLS
        && exchange.client.is_stopping()
    {
        head.version = version;
        let close = HeaderValue::from_static("close");
        head.headers.insert(CONNECTION, close);
    }
    let body = match reply {
        Reply::Generated(text) => ResponseBody::new(Source::Text(text), exchange),
        Reply::Backend(download) => ResponseBody::new(Source::Backend(download), exchange),
        Reply::Upgrade(backend) => {
            if let Some(slot) = tunnel {
                *slot.lock() = Some((backend, exchange));
            }
            ResponseBody::empty()
        }
    };
    Ok(Response::from_parts(head, body))
}

async fn respond(
    exchange: &mut Exchange,
    request: Request<Incoming>,
) -> Result<Response<Reply>, Refusal> {
    let client = Arc::clone(&exchange.client);
    let (mut head, body) = request.into_parts();
    let (route, requirements) = match admit(exchange, &client, &mut head, &body)? {
        Admission::Respond(response) => return Ok(response.map(Reply::Generated)),
        Admission::Forward(route, requirements) => (route, requirements),
    };
    if let Some(passwords) = &route.passwords {
        let header = head.headers.get(AUTHORIZATION);
        // Boxed, like the other uncommon steps, to keep every connection's future small.
        Box::pin(client.shared.verifier.verify(passwords, header)).await?;
    }
    let request = Request::from_parts(head, Upload::new(body, route.max_body_bytes)?);
    forward::forward(&client.shared, exchange, route, request, requirements).await
}
