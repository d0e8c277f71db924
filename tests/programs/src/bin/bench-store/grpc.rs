//! A minimal gRPC client: sequential calls on a persistent connection.
//!
//! etcd is called in its native protocol, because its JSON gateway adds an internal call.

use anyhow::{Result, bail, ensure};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};

/// The HTTP/2 connection preface.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The window increment that, with the initial 64 KiB, gives the maximum connection window.
const WINDOW_INCREMENT: u32 = (1 << 31) - (1 << 16);
/// The default maximum frame size, which this client does not raise.
const FRAME_BYTES_MAX: usize = 16 << 10;

/// Frame types (RFC 9113).
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GO_AWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

/// The `END_STREAM` flag, which on `SETTINGS` and `PING` frames means `ACK`.
const END: u8 = 1;
const END_HEADERS: u8 = 4;

/// A connection.
pub(crate) struct Grpc<S> {
    stream: BufReader<S>,
    /// The headers of every call.
    headers: Vec<u8>,
    /// Stream ID of the next call. A client's are odd.
    next: u32,
}

struct Frame {
    kind: u8,
    flags: u8,
    /// The stream ID, or 0 for the connection itself.
    call: u32,
    payload: Vec<u8>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Grpc<S> {
    /// Starts a connection for calls to the method at `path`.
    pub(crate) async fn begin(stream: S, path: &str) -> Result<Self> {
        let mut greeting = PREFACE.to_vec();
        put_frame(&mut greeting, SETTINGS, 0, 0, &[]);
        put_frame(
            &mut greeting,
            WINDOW_UPDATE,
            0,
            0,
            &WINDOW_INCREMENT.to_be_bytes(),
        );
        let mut stream = BufReader::new(stream);
        stream.write_all(&greeting).await?;
        stream.flush().await?;
        Ok(Self {
            stream,
            headers: headers(path),
            next: 1,
        })
    }

    /// Makes one call. Fails if the response has no message, which is how failed calls are
    /// answered.
    pub(crate) async fn call(&mut self, message: &[u8]) -> Result<()> {
        let call = self.next;
        self.next += 2;
        // The gRPC prefix: an "uncompressed" flag and the length.
        let mut data = vec![0];
        data.extend_from_slice(&u32::try_from(message.len())?.to_be_bytes());
        data.extend_from_slice(message);
        let mut request = Vec::with_capacity(data.len() + self.headers.len() + 32);
        put_frame(&mut request, HEADERS, END_HEADERS, call, &self.headers);
        put_frame(&mut request, DATA, END, call, &data);
        self.send(&request).await?;
        let mut is_answered = false;
        loop {
            let frame = self.receive().await?;
            match frame.kind {
                DATA | HEADERS if frame.call == call => {
                    is_answered |= frame.kind == DATA && !frame.payload.is_empty();
                    if frame.flags & END != 0 {
                        ensure!(is_answered, "the call failed");
                        return Ok(());
                    }
                }
                SETTINGS | PING if frame.flags & END == 0 => {
                    let output: &[u8] = match frame.kind {
                        PING => &frame.payload,
                        _ => &[],
                    };
                    let mut response = Vec::new();
                    put_frame(&mut response, frame.kind, END, 0, output);
                    self.send(&response).await?;
                }
                RESET | GO_AWAY => bail!("the call was ended by a frame of kind {}", frame.kind),
                _ => {}
            }
        }
    }

    async fn send(&mut self, bytes: &[u8]) -> Result<()> {
        self.stream.write_all(bytes).await?;
        Ok(self.stream.flush().await?)
    }

    async fn receive(&mut self) -> Result<Frame> {
        let mut head = [0; 9];
        self.stream.read_exact(&mut head).await?;
        let [a, b, c, kind, flags, call @ ..] = head;
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        ensure!(length <= FRAME_BYTES_MAX, "a frame of {length} bytes");
        let mut payload = vec![0; length];
        self.stream.read_exact(&mut payload).await?;
        Ok(Frame {
            kind,
            flags,
            call: u32::from_be_bytes(call),
            payload,
        })
    }
}

fn put_frame(out: &mut Vec<u8>, kind: u8, flags: u8, call: u32, payload: &[u8]) {
    // The length field has three bytes, and the payloads here are far smaller.
    let length = (payload.len() as u32).to_be_bytes();
    out.extend_from_slice(&length[1..]);
    out.extend_from_slice(&[kind, flags]);
    out.extend_from_slice(&call.to_be_bytes());
    out.extend_from_slice(payload);
}

/// Encodes the headers as HPACK literals without indexing, so that every call has the same bytes.
fn headers(path: &str) -> Vec<u8> {
    // `:method: POST` and `:scheme: http` are in the static table.
    let mut block = vec![0x83, 0x86];
    let named = [
        (":path", path),
        (":authority", "etcd"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ];
    for (name, value) in named {
        block.push(0);
        for text in [name, value] {
            // All strings are shorter than 127 bytes, so each length takes one byte.
            block.push(text.len() as u8);
            block.extend_from_slice(text.as_bytes());
        }
    }
    block
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    fn frame(kind: u8, flags: u8, call: u32, payload: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        put_frame(&mut bytes, kind, flags, call, payload);
        bytes
    }

    /// Makes a call that gets `response`, and returns its result and everything that the client sent.
    async fn call_with_response(response: &[Vec<u8>]) -> (Result<()>, Vec<u8>) {
        let (ours, mut theirs) = duplex(1 << 16);
        theirs.write_all(&response.concat()).await.unwrap();
        let mut client = Grpc::begin(ours, "/a/b").await.unwrap();
        let outcome = client.call(b"hi").await;
        drop(client);
        let mut sent = Vec::new();
        theirs.read_to_end(&mut sent).await.unwrap();
        (outcome, sent)
    }

    #[tokio::test]
    async fn call_completes_and_acks_settings_and_ping() {
        let response = [
            frame(SETTINGS, 0, 0, &[0, 3, 0, 0, 0, 9]),
            frame(PING, 0, 0, b"are you?"),
            frame(HEADERS, END_HEADERS, 1, b"x"),
            frame(DATA, 0, 1, &[0, 0, 0, 0, 1, 7]),
            frame(HEADERS, END_HEADERS | END, 1, b"x"),
        ];
        let (outcome, sent) = call_with_response(&response).await;
        outcome.unwrap();
        let request = frame(DATA, END, 1, b"\0\0\0\0\x02hi");
        let acks = [
            frame(SETTINGS, END, 0, b""),
            frame(PING, END, 0, b"are you?"),
        ];
        assert!(sent.starts_with(PREFACE));
        assert!(sent.ends_with(&[request, acks.concat()].concat()));
    }

    #[tokio::test]
    async fn response_without_message_fails_call() {
        let failed = frame(HEADERS, END_HEADERS | END, 1, b"x");
        assert!(call_with_response(&[failed]).await.0.is_err());
        assert!(
            call_with_response(&[frame(GO_AWAY, 0, 0, &[0; 8])])
                .await
                .0
                .is_err()
        );
    }
}
