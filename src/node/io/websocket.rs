//! The server side of a WebSocket: the handshake on hyper's request, and limits for tungstenite.

use hyper::header::{
    CONNECTION, HeaderMap, HeaderName, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY,
    SEC_WEBSOCKET_VERSION, UPGRADE,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

/// Maximum size of a received message. Pasted text arrives as one message.
const MESSAGE_BYTES_MAX: usize = 1 << 20;
const READ_BUFFER_BYTES: usize = 16 << 10;
/// Limits the pongs that are queued for a client that sends pings but does not read.
const WRITE_BUFFER_BYTES_MAX: usize = 1 << 20;

/// Returns the response headers that accept a WebSocket handshake, or `None` if the request is not
/// one.
pub fn accept(request: &HeaderMap) -> Option<HeaderMap> {
    let header = |name: HeaderName| request.get(name).and_then(|value| value.to_str().ok());
    let is_handshake = header(UPGRADE)?.eq_ignore_ascii_case("websocket")
        && header(SEC_WEBSOCKET_VERSION) == Some("13");
    let key = header(SEC_WEBSOCKET_KEY).filter(|_| is_handshake)?;
    let accept_key = HeaderValue::from_str(&derive_accept_key(key.as_bytes())).ok()?;
    Some(HeaderMap::from_iter([
        (UPGRADE, HeaderValue::from_static("websocket")),
        (CONNECTION, HeaderValue::from_static("Upgrade")),
        (SEC_WEBSOCKET_ACCEPT, accept_key),
    ]))
}

/// Wraps an upgraded connection. Reading from the result also answers pings.
pub async fn wrap<S: AsyncRead + AsyncWrite + Unpin>(stream: S) -> WebSocketStream<S> {
    let config = WebSocketConfig::default()
        .max_message_size(Some(MESSAGE_BYTES_MAX))
        .max_frame_size(Some(MESSAGE_BYTES_MAX))
        .read_buffer_size(READ_BUFFER_BYTES)
        .max_write_buffer_size(WRITE_BUFFER_BYTES_MAX);
    WebSocketStream::from_raw_socket(stream, Role::Server, Some(config)).await
}

#[cfg(test)]
mod tests {
    use futures::{SinkExt as _, StreamExt as _};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
    use tokio_tungstenite::tungstenite::{Error, Message};

    use super::*;

    /// Returns a server that receives `input` and then EOF, and the client's end.
    async fn server(input: &[u8]) -> (WebSocketStream<DuplexStream>, DuplexStream) {
        let (server, mut client) = duplex(2 * MESSAGE_BYTES_MAX);
        client.write_all(input).await.unwrap();
        client.shutdown().await.unwrap();
        (wrap(server).await, client)
    }

    /// Builds a frame of zeros with an all-zero mask.
    fn frame(first_byte: u8, length: usize) -> Vec<u8> {
        let mut frame = vec![first_byte, 0xff];
        frame.extend((length as u64).to_be_bytes());
        frame.resize(frame.len() + 4 + length, 0);
        frame
    }

    #[test]
    fn only_a_version_13_handshake_is_accepted() {
        // The example from RFC 6455.
        let mut request = HeaderMap::new();
        assert_eq!(accept(&request), None);
        for (name, value) in [
            (UPGRADE, "WebSocket"),
            (SEC_WEBSOCKET_VERSION, "13"),
            (SEC_WEBSOCKET_KEY, "dGhlIHNhbXBsZSBub25jZQ=="),
        ] {
            request.insert(name, HeaderValue::from_static(value));
        }
        let key = &accept(&request).unwrap()[SEC_WEBSOCKET_ACCEPT];
        assert_eq!(key, "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
        request.insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("8"));
        assert_eq!(accept(&request), None);
    }

    #[tokio::test]
    async fn messages_are_limited_even_if_they_are_fragmented() {
        let (mut socket, _client) = server(&frame(0x82, MESSAGE_BYTES_MAX)).await;
        let message = socket.next().await.unwrap().unwrap();
        assert_eq!(message.len(), MESSAGE_BYTES_MAX);
        for input in [
            frame(0x82, MESSAGE_BYTES_MAX + 1),
            [frame(0x02, MESSAGE_BYTES_MAX), frame(0x80, 1)].concat(),
        ] {
            let (mut socket, _client) = server(&input).await;
            assert!(matches!(socket.next().await, Some(Err(Error::Capacity(_)))));
        }
    }

    #[tokio::test]
    async fn a_ping_and_a_close_are_answered() {
        let (socket, mut client) = server(b"\x89\x81\0\0\0\0?\x88\x80\0\0\0\0").await;
        let (mut sink, mut stream) = socket.split();
        assert!(matches!(stream.next().await, Some(Ok(Message::Ping(_)))));
        assert!(matches!(stream.next().await, Some(Ok(Message::Close(_)))));
        sink.close().await.unwrap();
        drop((sink, stream));
        let mut output = Vec::new();
        client.read_to_end(&mut output).await.unwrap();
        assert_eq!(output, b"\x8a\x01?\x88\0");
    }
}
