//! A backup's plaintext: the encoding of [`Backup`], written and read as a stream.
//!
//! The snapshot is the last field. Only the bytes before it, the header, are handled here, so that
//! the snapshot is never in memory as a whole.

use std::io::{self, Read, Take, Write};

use bytes::Bytes;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::Backup;
use crate::State;
use crate::encoding::codec;
use swarmr_spec::Timestamp;

/// MessagePack's markers of a byte string with a length of one, two and four bytes.
const BIN_8: u8 = 0xc4;
const BIN_16: u8 = 0xc5;
const BIN_32: u8 = 0xc6;
/// MessagePack's marker of a map with up to 15 entries, whose number is in the low bits.
const FIXMAP: u8 = 0x80;

/// Encodes the header. It ends with the snapshot's length, which takes a pass over the state.
pub(super) fn header(state: &State, term: u64, taken_at: Timestamp) -> io::Result<Vec<u8>> {
    let mut length = ByteCounter(0);
    state
        .write_snapshot(&mut length)
        .map_err(io::Error::other)?;
    let empty = Backup {
        taken_at,
        term,
        state: Bytes::new(),
    };
    let mut header = codec::encode(&empty).map_err(io::Error::other)?;
    header.truncate(header.len() - bin_header(0)?.len());
    header.extend(bin_header(length.0)?);
    Ok(header)
}

fn bin_header(length: u64) -> io::Result<Vec<u8>> {
    let (marker, width) = match length {
        0..=0xff => (BIN_8, 1),
        0x100..=0xffff => (BIN_16, 2),
        0x1_0000..=0xffff_ffff => (BIN_32, 4),
        _ => {
            return Err(io::Error::other(format!(
                "the cluster state has {} MiB, and the limit of a backup is 4 GiB: remove unused configs and secrets",
                length >> 20
            )));
        }
    };
    Ok([&[marker], &length.to_be_bytes()[8 - width..]].concat())
}

/// Reads the header. Returns its fields, with an empty `state`, and the reader of the snapshot.
pub(super) fn read_header(plain: &mut dyn Read) -> io::Result<(Backup, Take<&mut dyn Read>)> {
    codec::check_version(byte(plain)?).map_err(io::Error::other)?;
    let marker = byte(plain)?;
    let fields = match marker & 0xf0 {
        FIXMAP => marker & 0x0f,
        _ => 0,
    };
    let mut taken_at = None;
    let mut term = None;
    for _ in 0..fields {
        match (value::<String>(plain)?.as_str(), taken_at, term) {
            ("taken_at", ..) => taken_at = Some(value(plain)?),
            ("term", ..) => term = Some(value(plain)?),
            ("state", Some(taken_at), Some(term)) => {
                let backup = Backup {
                    taken_at,
                    term,
                    state: Bytes::new(),
                };
                let length = bin_length(plain)?;
                return Ok((backup, plain.take(length)));
            }
            _ => _ = value::<IgnoredAny>(plain)?,
        }
    }
    Err(io::Error::other("its header is incomplete"))
}

fn bin_length(plain: &mut dyn Read) -> io::Result<u64> {
    let width = match byte(plain)? {
        BIN_8 => 1,
        BIN_16 => 2,
        BIN_32 => 4,
        _ => return Err(io::Error::other("its state is not a byte string")),
    };
    let mut length = [0; 8];
    plain.read_exact(&mut length[8 - width..])?;
    Ok(u64::from_be_bytes(length))
}

fn byte(plain: &mut dyn Read) -> io::Result<u8> {
    let mut byte = [0];
    plain.read_exact(&mut byte)?;
    Ok(byte[0])
}

fn value<T: DeserializeOwned>(plain: &mut dyn Read) -> io::Result<T> {
    codec::read_value(plain).map_err(io::Error::other)
}

struct ByteCounter(u64);

impl Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_are_encoded_as_the_codec_encodes_them() {
        for length in [0, 0xff, 0x100, 0xffff, 0x1_0000] {
            let encoded = codec::encode(&Bytes::from(vec![0; length])).unwrap();
            let header = bin_header(length as u64).unwrap();
            assert_eq!(encoded[1..encoded.len() - length], header);
            assert_eq!(bin_length(&mut &header[..]).unwrap(), length as u64);
        }
    }

    #[test]
    fn state_over_4_gib_is_rejected() {
        let largest = bin_header(u32::MAX.into()).unwrap();
        assert_eq!(bin_length(&mut &largest[..]).unwrap(), u64::from(u32::MAX));
        let error = bin_header(1 << 32).unwrap_err().to_string();
        assert!(error.contains("limit of a backup is 4 GiB"), "{error}");
    }
}
