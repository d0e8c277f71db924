//! Logs and watches over a WebSocket, on which only the server sends.

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use http_body_util::BodyExt as _;
use hyper::Request;
use hyper::body::Incoming;
use swarmr_http_server::InProcessClient;
use swarmr_kube_model::Status;

use super::BodyError;
use super::handshake::{Handshake, WEBSOCKET_BYTES, upgrade_required};
use super::link::Link;
use crate::Response;

pub(crate) fn is_websocket<B>(request: &Request<B>) -> bool {
    swarmr_io::websocket::accept(request.headers()).is_some()
}

/// Sends the body of a response as bytes, after an empty message that confirms the connection.
pub(super) fn bytes_over_websocket(
    docker: &InProcessClient,
    request: Request<Incoming>,
    response: Response,
) -> Result<Response, Status> {
    let handshake = Handshake::websocket(request.headers(), WEBSOCKET_BYTES);
    let handshake = handshake.ok_or_else(|| upgrade_required(WEBSOCKET_BYTES, &[]))?;
    let messages = stream::iter([Ok(Bytes::new())]).chain(response.into_data_stream());
    handshake.upgrade(docker, request, |link| send_all(link, messages.boxed()))
}

/// Sends each line of a response as a text message. Each frame of its body must have whole lines.
pub(crate) fn lines_over_websocket(
    docker: &InProcessClient,
    request: Request<Incoming>,
    response: Response,
) -> Result<Response, Status> {
    let handshake = Handshake::text(request.headers());
    let handshake = handshake.ok_or_else(|| Status::bad_request("invalid WebSocket request"))?;
    let messages = response.into_data_stream().map_ok(|text| {
        let lines = text.split_inclusive(|it| *it == b'\n');
        stream::iter(Vec::from_iter(lines.map(|it| text.slice_ref(it)))).map(Ok::<_, BodyError>)
    });
    handshake.upgrade(docker, request, |link| {
        send_all(link, messages.try_flatten().boxed())
    })
}

/// Returns at the end of the messages or their first error, or when the client has left.
async fn send_all(link: Link, mut messages: BoxStream<'static, Result<Bytes, BodyError>>) {
    let Link { mut input, output } = link;
    let send = async {
        while let Some(Ok(message)) = messages.next().await {
            if output.send(message).await.is_err() {
                break;
            }
        }
    };
    let discard = async { while input.recv().await.is_some() {} };
    tokio::select! {
        () = send => {}
        () = discard => {}
    }
}
