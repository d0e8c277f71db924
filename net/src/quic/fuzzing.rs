//! Fuzz target for message framing on a stream that arrives in chunks.

use bytes::BytesMut;

use super::frame;

const MAX_FRAME_BYTES: usize = 1 << 20;

/// Decodes frames from a stream that is split into chunks, whose size is the first input byte. For
/// any chunk size, re-encoding the frames must reproduce the stream.
pub fn frames(bytes: &[u8]) -> Option<()> {
    let (pieces, stream) = bytes.split_first()?;
    let mut buffer = BytesMut::new();
    let mut read = Vec::new();
    for piece in stream.chunks(usize::from(*pieces).max(1)) {
        buffer.extend_from_slice(piece);
        while let Some(message) = frame::take(&mut buffer, MAX_FRAME_BYTES).ok()? {
            read.extend_from_slice(&frame::header(message.len())?);
            read.extend_from_slice(&message);
        }
    }
    assert_eq!([&read[..], &buffer[..]].concat(), stream);
    (!read.is_empty()).then_some(())
}
