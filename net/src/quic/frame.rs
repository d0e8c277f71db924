//! Message framing: a four-byte big-endian length, followed by that many bytes. Performs no I/O.
//!
//! A stream whose sender disappears ends as if it had been finished normally. The length prefix
//! lets the receiver distinguish a truncated message from a complete one.

use bytes::{Buf, Bytes, BytesMut};

const HEADER: usize = 4;

/// A message exceeds the size limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TooLarge {
    pub(super) got: usize,
}

/// Encodes the header for a message of `length` bytes, or returns `None` if the length does not fit
/// in four bytes.
pub(super) fn header(length: usize) -> Option<Bytes> {
    let length = u32::try_from(length).ok()?;
    Some(Bytes::copy_from_slice(&length.to_be_bytes()))
}

/// Removes the first message from `buffer` once it is complete. Memory grows with the data
/// received, not with the announced length.
pub(super) fn take(buffer: &mut BytesMut, max: usize) -> Result<Option<Bytes>, TooLarge> {
    let Some(header) = buffer.first_chunk::<HEADER>() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(*header) as usize;
    if length > max {
        return Err(TooLarge { got: length });
    }
    if buffer.len() - HEADER < length {
        return Ok(None);
    }
    buffer.advance(HEADER);
    Ok(Some(buffer.split_to(length).freeze()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_reassembled_and_size_limited() {
        let sent = [&b"one"[..], b"", b"three"];
        let wire: Vec<u8> = sent
            .iter()
            .flat_map(|it| [&header(it.len()).unwrap()[..], *it].concat())
            .collect();
        let mut buffer = BytesMut::new();
        let mut found = Vec::new();
        for byte in &wire {
            buffer.extend_from_slice(&[*byte]);
            found.extend(take(&mut buffer, 5).unwrap());
        }
        assert_eq!(found, sent);
        let mut buffer = BytesMut::from(&wire[..]);
        assert_eq!(take(&mut buffer, 2), Err(TooLarge { got: 3 }));
        assert_eq!(header(1 << 32), None);
    }
}
