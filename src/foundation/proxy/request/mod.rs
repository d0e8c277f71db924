//! Handling one request: the route's rules, then a backend.

mod admit;
mod auth;
pub(crate) mod compress;
mod download;
mod exchange;
mod forward;
pub(crate) mod forwarded;
mod headers;
mod maintenance;
mod redirect;
mod ui_cookies;
mod upload;

use std::sync::Arc;

use admit::{Admission, Admitted, admit};
use bytes::Bytes;
use download::{Download, ResponseBody, Source};
pub(crate) use exchange::Exchange;
use http::header::{AUTHORIZATION, CONNECTION, STRICT_TRANSPORT_SECURITY};
use http::{HeaderValue, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
pub(crate) use upload::Upload;

use crate::refusal::Refusal;
use crate::server::tunnel::{Tunnel, TunnelSlot};

enum Reply {
    Generated(Bytes),
    Maintenance,
    Backend(Download),
    Upgrade(Box<Tunnel>),
}

/// `tunnel` receives the backend's side of an upgraded connection. HTTP/2 has no upgrades.
pub(crate) async fn handle(
    mut exchange: Exchange,
    request: Request<Incoming>,
    tunnel: Option<&TunnelSlot>,
) -> Result<Response<ResponseBody>, !> {
    let version = request.version();
    let response = respond(&mut exchange, request).await;
    let response = response.unwrap_or_else(|refusal| refusal.response().map(Reply::Generated));
    let (mut head, reply) = response.into_parts();
    exchange.record_response(head.status);
    auth::add_cookies(
        std::mem::take(&mut exchange.auth_cookies),
        &mut head.headers,
    );

    // This includes the proxy's own responses, which are the first that many clients get.
    let response_options = exchange.response_options.take();
    if let Some(it) = &response_options {
        it.options.response_headers.apply(&mut head.headers);
        if let Some(hsts) = it.options.hsts.clone().filter(|_| it.https) {
            head.headers.insert(STRICT_TRANSPORT_SECURITY, hsts);
        }
    }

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
        Reply::Maintenance => {
            maintenance::set_headers(&mut head.headers);
            let page = Bytes::from_static(maintenance::PAGE.as_bytes());
            ResponseBody::new(Source::Text(page), exchange)
        }
        Reply::Backend(download) => {
            let source = match response_options.filter(|it| it.options.compress) {
                Some(it) => {
                    let slots = &exchange.client.shared.compressions;
                    compress::compress(&mut head, download, it.accepts_gzip, slots)
                }
                None => Source::Backend(download),
            };
            ResponseBody::new(source, exchange)
        }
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
    let Admitted {
        route,
        requirements,
        resource,
    } = match admit(exchange, &client, &mut head, &body)? {
        Admission::Respond(response) => return Ok(response.map(Reply::Generated)),
        Admission::Forward(admitted) => admitted,
    };
    if let Some(passwords) = &route.passwords {
        let header = head.headers.get(AUTHORIZATION);
        // Boxed, like the other uncommon steps, to keep every connection's future small.
        Box::pin(client.shared.verifier.verify(passwords, header)).await?;
    }
    if let Some(options) = &route.options {
        if let Some(auth) = &options.auth {
            let resource = *resource.ok_or(Refusal::AUTH_UNAVAILABLE)?;
            let denial = auth::denial(&client.shared, exchange, auth, resource, &mut head);
            match Box::pin(denial).await {
                Ok(Some(response)) => return Ok(response),
                Ok(None) => {}
                // The authentication service may be stopped with its stack.
                Err(refusal) if route.maintenance && refusal.status.is_server_error() => {}
                Err(refusal) => return Err(refusal),
            }
        }
        // After authentication, so that a route can hide the credentials from its backends.
        options.request_headers.apply(&mut head.headers);
    }
    if route.maintenance {
        return Ok(maintenance::response());
    }
    let request = Request::from_parts(head, Upload::new(body, route.max_body_bytes)?);
    forward::forward(&client.shared, exchange, route, request, requirements).await
}
