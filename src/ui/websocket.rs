//! The server side of a WebSocket (RFC 6455), as far as browsers use it, without extensions.
//! Performs no I/O.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{BufMut as _, Bytes, BytesMut};
use hyper::header::{
    CONNECTION, HeaderMap, HeaderName, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY,
    SEC_WEBSOCKET_VERSION, UPGRADE,
};

/// The fixed value that a server appends to the client's key, to prove that it speaks WebSocket.
const GUID: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// Maximum size of a message. Pasted text arrives as one message.
const LONGEST_BYTES: usize = 1 << 20;
/// Maximum payload of a control frame, such as a ping or close.
const LONGEST_CONTROL_BYTES: usize = 125;

const TEXT: u8 = 1;
const BINARY: u8 = 2;
const CLOSE: u8 = 8;
const PING: u8 = 9;
const PONG: u8 = 10;
/// The FIN bit, which marks the last frame of a message.
const FINAL: u8 = 0x80;

/// A message in either direction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Message {
    Text(String),
    Binary(Bytes),
    /// Must be answered by a pong with the same payload.
    Ping(Bytes),
    Pong(Bytes),
    Close,
}

/// The error for a frame that no browser would send.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this is no WebSocket's frame")]
pub(crate) struct Garbled;

/// Returns the response headers that accept a WebSocket handshake, or `None` if the request is not
/// one.
pub(crate) fn accept(asked: &HeaderMap) -> Option<HeaderMap> {
    let said = |name: HeaderName| asked.get(name).and_then(|value| value.to_str().ok());
    let is_asked = said(UPGRADE)?.eq_ignore_ascii_case("websocket")
        && said(SEC_WEBSOCKET_VERSION) == Some("13");
    let key = said(SEC_WEBSOCKET_KEY).filter(|_| is_asked)?;
    let answer = digest(&SHA1_FOR_LEGACY_USE_ONLY, format!("{key}{GUID}").as_bytes());
    let answer = HeaderValue::from_str(&STANDARD.encode(answer.as_ref())).ok()?;
    Some(HeaderMap::from_iter([
        (UPGRADE, HeaderValue::from_static("websocket")),
        (CONNECTION, HeaderValue::from_static("Upgrade")),
        (SEC_WEBSOCKET_ACCEPT, answer),
    ]))
}

impl Message {
    pub(crate) fn write(&self) -> Bytes {
        let (kind, payload): (u8, &[u8]) = match self {
            Self::Text(text) => (TEXT, text.as_bytes()),
            Self::Binary(bytes) => (BINARY, bytes),
            Self::Ping(bytes) => (PING, bytes),
            Self::Pong(bytes) => (PONG, bytes),
            Self::Close => (CLOSE, &[]),
        };
        let mut frame = BytesMut::with_capacity(payload.len() + 10);
        frame.put_u8(FINAL | kind);
        match (u8::try_from(payload.len()), u16::try_from(payload.len())) {
            (Ok(length @ 0..=125), _) => frame.put_u8(length),
            (_, Ok(length)) => {
                frame.put_u8(126);
                frame.put_u16(length);
            }
            _ => {
                frame.put_u8(127);
                frame.put_u64(payload.len() as u64);
            }
        }
        frame.extend_from_slice(payload);
        frame.freeze()
    }
}

/// Assembles messages from the bytes that a browser sends.
#[derive(Debug, Default)]
pub(crate) struct Reader {
    pending: BytesMut,
    /// The opcode and partial payload of a fragmented message.
    begun: Option<(u8, BytesMut)>,
}

/// One frame.
struct Frame {
    is_last: bool,
    kind: u8,
    payload: BytesMut,
}

impl Reader {
    pub(crate) fn add(&mut self, bytes: &[u8]) {
        self.pending.extend_from_slice(bytes);
    }

    /// Returns the next complete message, if there is one.
    pub(crate) fn take(&mut self) -> Result<Option<Message>, Garbled> {
        while let Some(frame) = self.frame()? {
            let Frame {
                is_last,
                kind,
                payload,
            } = frame;
            let (kind, payload) = match (kind, self.begun.take()) {
                // Control frames may arrive between the fragments of a message.
                (CLOSE..=PONG, begun) => {
                    self.begun = begun;
                    (kind, payload)
                }
                (TEXT | BINARY, None) => (kind, payload),
                (0, Some((kind, mut begun))) => {
                    begun.extend_from_slice(&payload);
                    (kind, begun)
                }
                _ => return Err(Garbled),
            };
            if payload.len() > LONGEST_BYTES {
                return Err(Garbled);
            }
            if !is_last {
                self.begun = Some((kind, payload));
                continue;
            }
            let payload = payload.freeze();
            return Ok(Some(match kind {
                TEXT => Message::Text(String::from_utf8_lossy(&payload).into_owned()),
                BINARY => Message::Binary(payload),
                PING => Message::Ping(payload),
                PONG => Message::Pong(payload),
                _ => Message::Close,
            }));
        }
        Ok(None)
    }

    fn frame(&mut self) -> Result<Option<Frame>, Garbled> {
        let [first, second, rest @ ..] = &self.pending[..] else {
            return Ok(None);
        };
        let (is_last, kind) = (first & FINAL != 0, first & 0x0f);
        let (is_masked, short) = (second & 0x80 != 0, usize::from(second & 0x7f));
        let is_control = kind >= CLOSE;
        let is_odd = first & 0x70 != 0
            || !is_masked
            || (is_control && (!is_last || short > LONGEST_CONTROL_BYTES));
        if is_odd {
            return Err(Garbled);
        }
        let digits = match short {
            126 => 2,
            127 => 8,
            _ => 0,
        };
        let Some(length) = rest.get(..digits) else {
            return Ok(None);
        };
        let length = length
            .iter()
            .fold(0_u64, |length, digit| length << 8 | u64::from(*digit));
        let length = match digits {
            0 => short,
            _ => usize::try_from(length).unwrap_or(usize::MAX),
        };
        if length > LONGEST_BYTES {
            return Err(Garbled);
        }
        // The four-byte mask is between the length and the payload.
        let begin = 2 + digits + 4;
        if self.pending.len() < begin + length {
            return Ok(None);
        }
        let head = self.pending.split_to(begin);
        let mut payload = self.pending.split_to(length);
        let mask = head.iter().skip(begin - 4).cycle();
        for (byte, mask) in payload.iter_mut().zip(mask) {
            *byte ^= mask;
        }
        Ok(Some(Frame {
            is_last,
            kind,
            payload,
        }))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Builds a masked frame, as browsers send it.
    fn masked(first: u8, payload: &[u8]) -> Vec<u8> {
        let mask = [1, 2, 3, 250];
        let written = Message::Binary(Bytes::copy_from_slice(payload)).write();
        let mut frame = written[..written.len() - payload.len()].to_vec();
        frame[0] = first;
        frame[1] |= 0x80;
        frame.extend(mask);
        let bytes = payload.iter().zip(mask.iter().cycle());
        frame.extend(bytes.map(|(byte, mask)| byte ^ mask));
        frame
    }

    fn read(frames: &[u8], piece: usize) -> Result<Vec<Message>, Garbled> {
        let (mut reader, mut read) = (Reader::default(), Vec::new());
        for piece in frames.chunks(piece) {
            reader.add(piece);
            while let Some(message) = reader.take()? {
                read.push(message);
            }
        }
        Ok(read)
    }

    #[test]
    fn the_answer_proves_that_the_question_was_understood() {
        // The example from RFC 6455.
        let mut asked = HeaderMap::new();
        assert_eq!(accept(&asked), None);
        for (name, value) in [
            (UPGRADE, "WebSocket"),
            (SEC_WEBSOCKET_VERSION, "13"),
            (SEC_WEBSOCKET_KEY, "dGhlIHNhbXBsZSBub25jZQ=="),
        ] {
            asked.insert(name, HeaderValue::from_static(value));
        }
        let answer = accept(&asked).unwrap();
        assert_eq!(answer[SEC_WEBSOCKET_ACCEPT], "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
        asked.insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("8"));
        assert_eq!(accept(&asked), None);
    }

    #[test]
    fn a_message_may_come_in_frames_with_others_between() {
        let frames = [
            masked(TEXT, b"80"),
            masked(FINAL | PING, b"?"),
            masked(FINAL, b"x24"),
            masked(FINAL | CLOSE, b""),
        ];
        let wanted = [
            Message::Ping(Bytes::from_static(b"?")),
            Message::Text("80x24".to_owned()),
            Message::Close,
        ];
        assert_eq!(read(&frames.concat(), 1).unwrap(), wanted);
    }

    #[test]
    fn what_no_browser_sends_ends_the_talk() {
        for frame in [
            // Unmasked, with an extension bit, a stray continuation, an oversized ping, and an
            // excessive length.
            Message::Close.write().to_vec(),
            masked(FINAL | 0x40 | TEXT, b"a"),
            masked(FINAL, b"a"),
            masked(FINAL | PING, &[0; 126]),
            [&[FINAL | BINARY, 0xff][..], &[0xff; 12]].concat(),
        ] {
            assert_eq!(read(&frame, 64), Err(Garbled), "{frame:?}");
        }
    }

    proptest! {
        #[test]
        fn whatever_is_typed_arrives(
            typed in proptest::collection::vec(any::<u8>(), 0..300),
            times in 1_usize..300,
            piece in 1_usize..9_000,
        ) {
            let typed = typed.repeat(times);
            let frame = masked(FINAL | BINARY, &typed);
            let message = Message::Binary(Bytes::from(typed));
            prop_assert_eq!(read(&frame, piece), Ok(vec![message]));
        }
    }
}
