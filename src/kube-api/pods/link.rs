//! An upgraded connection of a client, as two bounded queues of messages.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::{SinkExt as _, StreamExt as _};
use hyper::body::Incoming;
use hyper::header::{
    AUTHORIZATION, CONNECTION, HeaderMap, HeaderName, HeaderValue, SEC_WEBSOCKET_PROTOCOL, UPGRADE,
};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use swarmr_http_server::{InProcessClient, is_of_another_page, whole};
use swarmr_io::pipe::Duplex;
use swarmr_io::websocket;
use swarmr_kube_model::Status;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, split};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;

use super::StreamGuard;
use crate::Response;

pub(super) const CHANNELS_V4: &str = "v4.channel.k8s.io";
pub(super) const CHUNK_BYTES: usize = 32 << 10;
/// Capacity of a queue, in messages.
pub(super) const QUEUE: usize = 4;
const SPDY: &str = "SPDY/3.1";
const STREAM_PROTOCOL: HeaderName = HeaderName::from_static("x-stream-protocol-version");
/// Interval between unsolicited pongs. A client's pings wait behind input that a container has not
/// read, and the client would give up without them. They also reveal a client that is gone.
const KEEPALIVE: Duration = Duration::from_secs(15);
/// How long a client may take to close its side. Closing first, with input still arriving, would
/// reset the connection and discard the output that is on its way.
const LINGER: Duration = Duration::from_secs(60);
/// How long a session may take to deliver the last input of a client that has left.
const LAST_INPUT_TIMEOUT: Duration = Duration::from_secs(5);

/// One end of a connection. Dropping it closes the connection, after the queued output.
pub(super) struct Link {
    pub(super) input: Receiver<Bytes>,
    pub(super) output: Sender<Bytes>,
}

/// An accepted request for an upgrade.
pub(super) struct Handshake {
    /// Those of the response.
    headers: HeaderMap,
    is_websocket: bool,
}

impl Link {
    pub(super) fn pair() -> (Self, Self) {
        let (output, far_input) = mpsc::channel(QUEUE);
        let (far_output, input) = mpsc::channel(QUEUE);
        let far = Self {
            input: far_input,
            output: far_output,
        };
        (Self { input, output }, far)
    }
}

/// Returns the message that carries `data` in a channel.
pub(super) fn in_channel(channel: u8, data: &[u8]) -> Bytes {
    [&[channel][..], data].concat().into()
}

/// Reads the next chunk. An error counts as the end.
pub(super) async fn read_chunk<'a>(
    from: &mut (impl AsyncRead + Unpin),
    buffer: &'a mut [u8],
) -> Option<&'a [u8]> {
    let length = from.read(buffer).await.ok()?;
    (length > 0).then_some(&buffer[..length])
}

fn offers(headers: &HeaderMap, name: &HeaderName, protocol: &str) -> bool {
    let values = headers.get_all(name).iter();
    let values = values.filter_map(|value| value.to_str().ok());
    let mut offered = values.flat_map(|value| value.split(','));
    offered.any(|it| it.trim().eq_ignore_ascii_case(protocol))
}

impl Handshake {
    /// Accepts a request for a WebSocket that offers `protocol`.
    pub(super) fn websocket(request: &HeaderMap, protocol: &'static str) -> Option<Self> {
        let is_offered = offers(request, &SEC_WEBSOCKET_PROTOCOL, protocol);
        let mut headers = websocket::accept(request).filter(|_| is_offered)?;
        headers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(protocol));
        Some(Self {
            headers,
            is_websocket: true,
        })
    }

    /// Accepts a request for SPDY that offers `protocol`.
    pub(super) fn spdy(request: &HeaderMap, protocol: &'static str) -> Option<Self> {
        let headers = [
            (CONNECTION, "Upgrade"),
            (UPGRADE, SPDY),
            (STREAM_PROTOCOL, protocol),
        ];
        let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
        let is_offered =
            offers(request, &UPGRADE, SPDY) && offers(request, &STREAM_PROTOCOL, protocol);
        is_offered.then(|| Self {
            headers: HeaderMap::from_iter(headers),
            is_websocket: false,
        })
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
        if !headers.contains_key(AUTHORIZATION) && is_of_another_page(request.method(), headers) {
            let message = "a web page of another origin cannot open a stream to a pod";
            return Err(Status::new(403, "Forbidden", message));
        }
        let (near, far) = Link::pair();
        let session = session(near);
        let is_websocket = self.is_websocket;
        let upgrade = hyper::upgrade::on(&mut request);
        StreamGuard::of(&request).spawn(docker, async move {
            let Ok(stream) = upgrade.await.map(TokioIo::new) else {
                return;
            };
            let mut session = pin!(session);
            let mut connection = pin!(async move {
                if is_websocket {
                    relay_messages(stream, far).await
                } else {
                    relay_bytes(stream, far).await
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

async fn relay_messages(stream: impl Duplex, link: Link) {
    let (mut sink, mut source) = websocket::wrap(stream).await.split();
    let Link {
        input: mut from_session,
        output: to_session,
    } = link;
    let mut receive = pin!(async move {
        while let Some(Ok(message)) = source.next().await {
            match message {
                Message::Close(_) => break,
                // Input for a session that has ended is discarded.
                Message::Binary(_) | Message::Text(_) => {
                    drop(to_session.send(message.into_data()).await);
                }
                Message::Ping(_) | Message::Pong(_) | Message::Frame(_) => {}
            }
        }
    });
    let send = async {
        let mut keepalive = interval_at(Instant::now() + KEEPALIVE, KEEPALIVE);
        keepalive.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let message = tokio::select! {
                data = from_session.recv() => data.map(Message::Binary),
                _ = keepalive.tick() => Some(Message::Pong(Bytes::new())),
            };
            match message {
                Some(message) => sink.send(message).await.ok()?,
                None => return Some(()),
            }
        }
    };
    let has_finished = tokio::select! {
        () = &mut receive => false,
        sent = send => sent.is_some(),
    };
    drop(from_session);
    let close = async {
        if has_finished {
            // kubectl takes a close without this code for an error.
            let normal = CloseFrame {
                code: CloseCode::Normal,
                reason: "".into(),
            };
            sink.send(Message::Close(Some(normal))).await?;
            receive.await;
        }
        sink.close().await
    };
    drop(timeout(LINGER, close).await);
}

async fn relay_bytes(stream: impl Duplex, link: Link) {
    let (mut from_client, mut to_client) = split(stream);
    let Link { mut input, output } = link;
    let receive = async {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Some(chunk) = read_chunk(&mut from_client, &mut buffer).await {
            drop(output.send(Bytes::copy_from_slice(chunk)).await);
        }
    };
    let send = async {
        while let Some(data) = input.recv().await {
            to_client.write_all(&data).await?;
            to_client.flush().await?;
        }
        to_client.shutdown().await
    };
    tokio::select! {
        () = receive => {}
        _ = send => {}
    }
}

#[cfg(test)]
mod tests {
    use hyper::header::{SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION};
    use tokio::io::duplex;

    use super::*;

    #[test]
    fn only_an_offered_protocol_is_accepted() {
        let request = [
            (UPGRADE, "websocket"),
            (SEC_WEBSOCKET_VERSION, "13"),
            (SEC_WEBSOCKET_KEY, "a"),
            (SEC_WEBSOCKET_PROTOCOL, "other, v4.channel.k8s.io"),
        ];
        let request = request.map(|(name, value)| (name, HeaderValue::from_static(value)));
        let request = HeaderMap::from_iter(request);
        let accepted = Handshake::websocket(&request, CHANNELS_V4).unwrap();
        assert_eq!(accepted.headers[SEC_WEBSOCKET_PROTOCOL], CHANNELS_V4);
        assert!(Handshake::websocket(&request, "channel.k8s.io").is_none());
        assert!(Handshake::spdy(&request, CHANNELS_V4).is_none());
    }

    #[tokio::test]
    async fn queued_output_precedes_a_normal_close() {
        let (server, mut client) = duplex(64);
        let (session, far) = Link::pair();
        session.output.send(in_channel(1, b"hi")).await.unwrap();
        drop(session);
        let client = async move {
            let mut received = [0; 9];
            client.read_exact(&mut received).await.unwrap();
            received
        };
        let ((), received) = tokio::join!(relay_messages(server, far), client);
        assert_eq!(&received, b"\x82\x03\x01hi\x88\x02\x03\xe8");
    }
}
