//! An upgraded connection of a client, as two bounded queues of messages.

use std::pin::pin;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::{Sink, SinkExt as _, StreamExt as _};
use swarmr_io::pipe::Duplex;
use swarmr_io::websocket;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, split};
use tokio::sync::mpsc::{self, Receiver, Sender};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, timeout};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Data, OpCode};

pub(super) const CHUNK_BYTES: usize = 32 << 10;
/// Capacity of a queue, in messages.
pub(super) const QUEUE: usize = 4;
/// A longer message is fragmented, because a WebSocket's write buffer is limited.
const FRAGMENT_BYTES: usize = 512 << 10;
/// A client's pings wait behind input that a container has not read, and the client would give up
/// if it received nothing. A keepalive also reveals a client that is gone.
const KEEPALIVE: Duration = Duration::from_secs(15);
/// How long a client may take to close its side. Closing first, with input still arriving, would
/// reset the connection and discard the output that is on its way.
const LINGER: Duration = Duration::from_secs(60);

/// One end of a connection. Dropping it closes the connection, after the queued output.
pub(super) struct Link {
    pub(super) input: Receiver<Bytes>,
    pub(super) output: Sender<Bytes>,
}

/// The form of a session's messages in a WebSocket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Binary,
    Text,
    Base64,
    /// The channel as a character, counted from `0`, and then the data in base64.
    Base64Channels,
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

pub(super) fn keepalive() -> Interval {
    let mut interval = interval_at(Instant::now() + KEEPALIVE, KEEPALIVE);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

impl Encoding {
    fn encode(self, message: Bytes) -> Bytes {
        match (self, message.split_first()) {
            (Self::Base64, _) => STANDARD.encode(&message).into(),
            (Self::Base64Channels, Some((channel, data))) => {
                let mut text = String::from(char::from(channel.wrapping_add(b'0')));
                STANDARD.encode_string(data, &mut text);
                text.into()
            }
            _ => message,
        }
    }

    /// Returns `None` for a malformed message. Kubernetes skips those, and some clients send them
    /// as keepalives.
    fn decode(self, message: Bytes) -> Option<Bytes> {
        if self != Self::Base64Channels {
            return Some(message);
        }
        let mut text = std::str::from_utf8(&message).ok()?.chars();
        let channel = u8::try_from(text.next()?).ok()?.wrapping_sub(b'0');
        // Some encoders wrap their lines.
        let data = STANDARD.decode(text.as_str().replace(['\r', '\n'], ""));
        Some(in_channel(channel, &data.ok()?))
    }

    async fn send(self, sink: &mut (impl Sink<Message> + Unpin), message: Bytes) -> Option<()> {
        let mut rest = self.encode(message);
        let mut kind = match self {
            Self::Binary => Data::Binary,
            Self::Text | Self::Base64 | Self::Base64Channels => Data::Text,
        };
        loop {
            let fragment = rest.split_to(rest.len().min(FRAGMENT_BYTES));
            let frame = Frame::message(fragment, OpCode::Data(kind), rest.is_empty());
            sink.send(Message::Frame(frame)).await.ok()?;
            if rest.is_empty() {
                return Some(());
            }
            kind = Data::Continue;
        }
    }
}

/// Connects a link to a WebSocket.
pub(super) async fn relay_messages(stream: impl Duplex, link: Link, encoding: Encoding) {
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
                    if let Some(message) = encoding.decode(message.into_data()) {
                        drop(to_session.send(message).await);
                    }
                }
                Message::Ping(_) | Message::Pong(_) | Message::Frame(_) => {}
            }
        }
    });
    let send = async {
        let mut keepalive = keepalive();
        loop {
            tokio::select! {
                message = from_session.recv() => match message {
                    Some(message) => encoding.send(&mut sink, message).await?,
                    None => return Some(()),
                },
                _ = keepalive.tick() => sink.send(Message::Pong(Bytes::new())).await.ok()?,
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

/// Connects a link to a stream of bytes, in which messages have no boundaries.
pub(super) async fn relay_bytes(stream: impl Duplex, link: Link) {
    let (mut from_client, mut to_client) = split(stream);
    let Link { mut input, output } = link;
    let mut receive = pin!(async {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Some(chunk) = read_chunk(&mut from_client, &mut buffer).await {
            drop(output.send(Bytes::copy_from_slice(chunk)).await);
        }
    });
    let send = async {
        while let Some(data) = input.recv().await {
            to_client.write_all(&data).await?;
            to_client.flush().await?;
        }
        to_client.shutdown().await
    };
    tokio::select! {
        () = &mut receive => {}
        sent = send => if sent.is_ok() {
            drop(timeout(LINGER, receive).await);
        },
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;
    use tokio_tungstenite::WebSocketStream;
    use tokio_tungstenite::tungstenite::protocol::Role;

    use super::*;

    #[test]
    fn base64_channels_start_with_a_digit() {
        let channels = Encoding::Base64Channels;
        assert_eq!(channels.encode(in_channel(1, b"\n")), "1Cg==");
        assert_eq!(channels.encode(in_channel(3, b"")), "3");
        let decode = |text: &'static str| channels.decode(text.into());
        assert_eq!(decode("0Zm9v\nCg==\n"), Some(in_channel(0, b"foo\n")));
        assert_eq!([decode(""), decode("0?")], [None, None]);
        let high = in_channel(198, b"x");
        assert_eq!(channels.decode(channels.encode(high.clone())), Some(high));
    }

    #[tokio::test]
    async fn a_message_may_be_longer_than_the_write_buffer() {
        let (server, client) = duplex(CHUNK_BYTES);
        let (session, far) = Link::pair();
        let text = "€".repeat(1 << 20);
        session.output.send(text.clone().into()).await.unwrap();
        let mut client = WebSocketStream::from_raw_socket(client, Role::Client, None).await;
        let client = async move { client.next().await.unwrap().unwrap() };
        let ((), received) = tokio::join!(relay_messages(server, far, Encoding::Text), client);
        assert!(received == Message::text(text));
    }

    #[tokio::test]
    async fn bytes_are_read_until_the_client_closes() {
        let (server, mut client) = duplex(64);
        let (session, far) = Link::pair();
        session.output.send("last".into()).await.unwrap();
        drop(session);
        let client = async move {
            let mut received = String::new();
            client.read_to_string(&mut received).await.unwrap();
            client.write_all(&[0; 1000]).await.unwrap();
            received
        };
        let ((), received) = tokio::join!(relay_bytes(server, far), client);
        assert_eq!(received, "last");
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
        let ((), received) = tokio::join!(relay_messages(server, far, Encoding::Binary), client);
        assert_eq!(&received, b"\x82\x03\x01hi\x88\x02\x03\xe8");
    }
}
