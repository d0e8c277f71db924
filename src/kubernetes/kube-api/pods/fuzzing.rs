//! The fuzzing entry point of the SPDY decoder.

use super::spdy::Decoder;

/// Decodes the frames of a client, which arrive in small pieces.
pub fn spdy(bytes: &[u8]) -> Option<()> {
    let mut decoder = Decoder::new();
    for piece in bytes.chunks(61) {
        decoder.add(piece);
        while decoder.next_frame().ok()?.is_some() {}
    }
    Some(())
}
