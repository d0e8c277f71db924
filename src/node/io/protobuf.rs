//! The wire format of Protocol Buffers and gRPC's framing, for the few small messages that swarmr
//! exchanges with containers and engines.

use std::num::TryFromIntError;

/// A decoded message. Fields of a fixed size are skipped, because no caller reads them.
#[derive(Debug, Clone, Default)]
pub struct Message<'a>(Vec<(u64, Value<'a>)>);

#[derive(Debug, Clone, Copy)]
enum Value<'a> {
    Integer(u64),
    /// A string, bytes or another message.
    Bytes(&'a [u8]),
}

impl<'a> Message<'a> {
    /// Returns `None` if the bytes are malformed.
    pub fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        let mut fields = Vec::new();
        while !bytes.is_empty() {
            let key = read_varint(&mut bytes)?;
            match key & 7 {
                0 => fields.push((key >> 3, Value::Integer(read_varint(&mut bytes)?))),
                1 => bytes = bytes.get(8..)?,
                2 => {
                    let length = usize::try_from(read_varint(&mut bytes)?).ok()?;
                    fields.push((key >> 3, Value::Bytes(bytes.split_off(..length)?)));
                }
                5 => bytes = bytes.get(4..)?,
                _ => return None,
            }
        }
        Some(Self(fields))
    }

    /// Decodes the body of a gRPC request or response that has one uncompressed message.
    pub fn from_grpc(body: &'a [u8]) -> Option<Self> {
        let (length, message) = body.strip_prefix(&[0])?.split_first_chunk()?;
        if usize::try_from(u32::from_be_bytes(*length)) != Ok(message.len()) {
            return None;
        }
        Self::decode(message)
    }

    /// Returns an integer field, which is 0 if it is absent.
    pub fn integer(&self, number: u64) -> u64 {
        let found = self.0.iter().rev().find_map(|field| match field {
            (own, Value::Integer(value)) if *own == number => Some(*value),
            _ => None,
        });
        found.unwrap_or_default()
    }

    /// Returns all occurrences of a field that holds strings, bytes or messages.
    pub fn repeated(&self, number: u64) -> impl Iterator<Item = &'a [u8]> {
        self.0.iter().filter_map(move |field| match field {
            (own, Value::Bytes(bytes)) if *own == number => Some(*bytes),
            _ => None,
        })
    }

    pub fn bytes(&self, number: u64) -> Option<&'a [u8]> {
        self.repeated(number).last()
    }

    /// Returns a string field, which is empty if it is absent.
    pub fn text(&self, number: u64) -> String {
        String::from_utf8_lossy(self.bytes(number).unwrap_or_default()).into_owned()
    }
}

/// Encodes a field that holds a string, bytes or a message.
pub fn bytes_field(number: u64, bytes: &[u8]) -> Vec<u8> {
    let mut field = Vec::new();
    write_varint(&mut field, number << 3 | 2);
    write_varint(&mut field, bytes.len() as u64);
    field.extend_from_slice(bytes);
    field
}

pub fn integer_field(number: u64, value: u64) -> Vec<u8> {
    let mut field = Vec::new();
    write_varint(&mut field, number << 3);
    write_varint(&mut field, value);
    field
}

/// Encodes the body of a gRPC call: a flag for compression, the message's length, and the message.
pub fn grpc_body(message: &[u8]) -> Result<Vec<u8>, TryFromIntError> {
    let length = u32::try_from(message.len())?.to_be_bytes();
    Ok([&[0][..], &length, message].concat())
}

fn read_varint(bytes: &mut &[u8]) -> Option<u64> {
    let last = bytes.iter().take(10).position(|byte| *byte < 0x80)?;
    let digits = bytes.split_off(..=last)?.iter().rev();
    Some(digits.fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}

fn write_varint(bytes: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
}
