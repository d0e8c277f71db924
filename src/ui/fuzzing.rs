//! Fuzzing entry points for browser input.

use crate::websocket::Reader;

/// Parses the WebSocket frames of a shell's input.
pub fn websocket(bytes: &[u8]) -> Option<()> {
    let mut reader = Reader::default();
    let mut messages = 0;
    for piece in bytes.chunks(700) {
        reader.add(piece);
        while let Some(message) = reader.take().ok()? {
            // Invalid UTF-8 expands when it is replaced.
            assert!(message.write().len() <= 3 * bytes.len() + 10);
            messages += 1;
        }
    }
    (messages > 0).then_some(())
}
