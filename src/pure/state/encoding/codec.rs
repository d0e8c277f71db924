//! Binary encoding of commands, replies and snapshots: a version byte, then MessagePack with named
//! fields, which is compatible in both directions between adjacent releases.

use std::io::{BufReader, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The first byte of everything encoded here.
const VERSION: u8 = 1;

/// An error from encoding.
pub type EncodeError = rmp_serde::encode::Error;

/// An error from decoding.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    #[error("the message or file to decode is empty; it may have been truncated")]
    Empty,
    #[error("unsupported format version {got} (expected {VERSION}): upgrade this node")]
    Version { got: u8 },
    #[error("the data is corrupt, or was written by an incompatible version of swarmr")]
    Malformed(#[from] rmp_serde::decode::Error),
}

/// Encodes a value. Fails only for types that MessagePack cannot represent, which this crate does
/// not use.
pub fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, EncodeError> {
    swarmr_msgpack::to_vec(&[VERSION], value)
}

/// Like [`encode`], for a value whose encoding is too large to hold in memory.
pub(crate) fn encode_into<T: Serialize>(
    value: &T,
    output: &mut dyn Write,
) -> Result<(), EncodeError> {
    swarmr_msgpack::to_writer(&[VERSION], value, output)
}

/// Like [`decode`], from a stream.
pub(crate) fn decode_from<T: DeserializeOwned>(input: &mut dyn Read) -> Result<T, DecodeError> {
    let mut input = BufReader::new(input);
    let version = input.by_ref().bytes().next().ok_or(DecodeError::Empty)?;
    check_version(version.map_err(rmp_serde::decode::Error::InvalidMarkerRead)?)?;
    read_value(&mut input)
}

/// Checks the first byte of an encoded value.
pub(crate) const fn check_version(got: u8) -> Result<(), DecodeError> {
    match got {
        VERSION => Ok(()),
        _ => Err(DecodeError::Version { got }),
    }
}

/// Reads one MessagePack value, and nothing after it.
pub(crate) fn read_value<T: DeserializeOwned>(input: &mut dyn Read) -> Result<T, DecodeError> {
    Ok(swarmr_msgpack::from_reader(input)?)
}

/// Decodes what [`encode`] wrote.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    match bytes.split_first() {
        None => Err(DecodeError::Empty),
        Some((&VERSION, body)) => Ok(swarmr_msgpack::from_slice(body)?),
        Some((&got, _)) => Err(DecodeError::Version { got }),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// Returns arrays nested to the given depth.
    fn nested(levels: usize) -> Value {
        (0..levels).fold(Value::Null, |inner, _| Value::Array(vec![inner]))
    }

    #[test]
    fn nesting_limit_is_just_above_that_of_json() {
        for (levels, is_read) in [(150, true), (600, false)] {
            let read = decode::<Value>(&encode(&nested(levels)).unwrap());
            assert_eq!(read.is_ok(), is_read, "{levels} levels");
        }
    }
}
