//! Docker's stream format, which multiplexes a container's stdout and stderr.

use bytes::BytesMut;
use swarmr_client::ClientError;

use super::failure::{Exit, Failure};

/// Size of a frame header: the stream number, three zero bytes and a big-endian length.
const HEADER_BYTES: usize = 8;
/// Maximum frame size. No line is longer, so a larger length means that the stream is malformed.
const MAX_FRAME_BYTES: usize = 64 << 20;

/// Removes one complete frame from the buffer, and returns its stream number and payload.
pub(crate) fn next_frame(buffer: &mut BytesMut) -> Result<Option<(u8, BytesMut)>, ClientError> {
    let Some(header) = buffer.get(..HEADER_BYTES) else {
        return Ok(None);
    };
    let length = u32::from_be_bytes([header[4], header[5], header[6], header[7]]) as usize;
    if header[0] > 3 || header[1..4] != [0, 0, 0] || length > MAX_FRAME_BYTES {
        return Err(ClientError::Broken {
            socket: std::path::PathBuf::from("the container's output"),
            may_have_happened: false,
            source: std::io::Error::other("invalid frame header in Docker's multiplexed stream"),
        });
    }
    if buffer.len() < HEADER_BYTES + length {
        return Ok(None);
    }
    let mut frame = buffer.split_to(HEADER_BYTES + length);
    let kind = frame[0];
    Ok(Some((kind, frame.split_off(HEADER_BYTES))))
}

/// Writes a frame's payload to this process's stdout or stderr, according to its stream number.
pub(crate) fn write(kind: u8, bytes: &[u8]) -> Result<(), Failure> {
    use std::io::Write as _;
    let written = match kind {
        2 | 3 => std::io::stderr().write_all(bytes),
        _ => {
            let mut out = std::io::stdout().lock();
            out.write_all(bytes).and_then(|()| out.flush())
        }
    };
    written.map_err(|error| match error.kind() {
        std::io::ErrorKind::BrokenPipe => Failure::new(Exit::Done, ""),
        _ => Failure::error(format!("cannot write output: {error}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_frames_are_returned() {
        let mut buffer = BytesMut::from(&b"\x01\0\0\0\0\0\0\x03abc\x02\0\0\0\0\0\0\x02d"[..]);
        let (kind, payload) = next_frame(&mut buffer).unwrap().unwrap();
        assert_eq!((kind, &payload[..]), (1, &b"abc"[..]));
        assert!(next_frame(&mut buffer).unwrap().is_none());
        buffer.extend_from_slice(b"e");
        let (kind, payload) = next_frame(&mut buffer).unwrap().unwrap();
        assert_eq!((kind, &payload[..]), (2, &b"de"[..]));
        assert!(next_frame(&mut buffer).unwrap().is_none());
        let error = next_frame(&mut BytesMut::from(&b"plain text"[..])).unwrap_err();
        assert!(matches!(error, ClientError::Broken { .. }), "{error}");
    }
}
