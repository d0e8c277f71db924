//! Splits MessagePack into tokens. Nothing here is generic over the decoded type, so it is compiled
//! once.

use std::io::{self, Read};

use rmp::Marker;
use rmp_serde::decode::Error;

/// A scalar value, or the header of a longer one with its length.
#[derive(Debug, Clone, Copy)]
pub(super) enum Token {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    F32(f32),
    F64(f64),
    Str(u32),
    Bin(u32),
    Array(u32),
    Map(u32),
}

/// The input of a decoder.
pub(super) enum Source<'a> {
    Slice(&'a [u8]),
    Stream(&'a mut dyn Read),
}

pub(super) struct Reader<'a> {
    source: Source<'a>,
    /// Holds the current string of a stream.
    buffer: Vec<u8>,
    peeked: Option<Token>,
    /// How many of the next bytes are the elements of a byte string that is read as an array.
    raw_bytes: u32,
}

impl<'a> Reader<'a> {
    pub(super) const fn new(source: Source<'a>) -> Self {
        Self {
            source,
            buffer: Vec::new(),
            peeked: None,
            raw_bytes: 0,
        }
    }

    pub(super) fn peek(&mut self) -> Result<Token, Error> {
        let token = self.next()?;
        self.peeked = Some(token);
        Ok(token)
    }

    pub(super) fn next(&mut self) -> Result<Token, Error> {
        if let Some(token) = self.peeked.take() {
            return Ok(token);
        }
        if self.raw_bytes > 0 {
            self.raw_bytes -= 1;
            return Ok(Token::Unsigned(u8::from_be_bytes(self.data()?).into()));
        }
        let [marker] = self.read_array().map_err(Error::InvalidMarkerRead)?;
        Ok(match Marker::from_u8(marker) {
            Marker::Null => Token::Nil,
            Marker::True => Token::Bool(true),
            Marker::False => Token::Bool(false),
            Marker::FixPos(value) => Token::Unsigned(value.into()),
            Marker::U8 => Token::Unsigned(u8::from_be_bytes(self.data()?).into()),
            Marker::U16 => Token::Unsigned(u16::from_be_bytes(self.data()?).into()),
            Marker::U32 => Token::Unsigned(u32::from_be_bytes(self.data()?).into()),
            Marker::U64 => Token::Unsigned(u64::from_be_bytes(self.data()?)),
            Marker::FixNeg(value) => Token::Signed(value.into()),
            Marker::I8 => Token::Signed(i8::from_be_bytes(self.data()?).into()),
            Marker::I16 => Token::Signed(i16::from_be_bytes(self.data()?).into()),
            Marker::I32 => Token::Signed(i32::from_be_bytes(self.data()?).into()),
            Marker::I64 => Token::Signed(i64::from_be_bytes(self.data()?)),
            Marker::F32 => Token::F32(f32::from_be_bytes(self.data()?)),
            Marker::F64 => Token::F64(f64::from_be_bytes(self.data()?)),
            Marker::FixStr(length) => Token::Str(length.into()),
            Marker::Str8 => Token::Str(u8::from_be_bytes(self.data()?).into()),
            Marker::Str16 => Token::Str(u16::from_be_bytes(self.data()?).into()),
            Marker::Str32 => Token::Str(u32::from_be_bytes(self.data()?)),
            Marker::Bin8 => Token::Bin(u8::from_be_bytes(self.data()?).into()),
            Marker::Bin16 => Token::Bin(u16::from_be_bytes(self.data()?).into()),
            Marker::Bin32 => Token::Bin(u32::from_be_bytes(self.data()?)),
            Marker::FixArray(length) => Token::Array(length.into()),
            Marker::Array16 => Token::Array(u16::from_be_bytes(self.data()?).into()),
            Marker::Array32 => Token::Array(u32::from_be_bytes(self.data()?)),
            Marker::FixMap(length) => Token::Map(length.into()),
            Marker::Map16 => Token::Map(u16::from_be_bytes(self.data()?).into()),
            Marker::Map32 => Token::Map(u32::from_be_bytes(self.data()?)),
            // No release writes extension types.
            other => return Err(Error::TypeMismatch(other)),
        })
    }

    /// Consumes the next value if it is a string of less than 32 bytes in a slice. Nearly all names
    /// of fields are, and they are half of all tokens.
    pub(super) fn short_str(&mut self) -> Option<&'a str> {
        let Source::Slice(rest) = &mut self.source else {
            return None;
        };
        if self.peeked.is_some() || self.raw_bytes > 0 {
            return None;
        }
        let (&marker, after_marker) = rest.split_first()?;
        let Marker::FixStr(length) = Marker::from_u8(marker) else {
            return None;
        };
        let (content, after) = after_marker.split_at_checked(length.into())?;
        let text = str::from_utf8(content).ok()?;
        *rest = after;
        Some(text)
    }

    /// Returns the content of a byte string as the next `length` tokens.
    pub(super) const fn split_into_bytes(&mut self, length: u32) {
        self.raw_bytes = length;
    }

    /// Reads the content of a string.
    pub(super) fn str(&mut self, length: u32) -> Result<&str, Error> {
        Ok(str::from_utf8(self.bytes(length)?)?)
    }

    /// Reads the content of a byte string.
    pub(super) fn bytes(&mut self, length: u32) -> Result<&[u8], Error> {
        let bytes = match &mut self.source {
            Source::Slice(rest) => rest.split_off(..length as usize),
            Source::Stream(stream) => {
                return read_into(&mut self.buffer, *stream, length as usize)
                    .map_err(Error::InvalidDataRead);
            }
        };
        bytes.ok_or_else(|| Error::InvalidDataRead(io::ErrorKind::UnexpectedEof.into()))
    }

    fn data<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        self.read_array().map_err(Error::InvalidDataRead)
    }

    fn read_array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        match &mut self.source {
            Source::Slice(rest) => {
                let (bytes, after) = rest
                    .split_first_chunk()
                    .ok_or(io::ErrorKind::UnexpectedEof)?;
                *rest = after;
                Ok(*bytes)
            }
            Source::Stream(stream) => {
                let mut bytes = [0; N];
                stream.read_exact(&mut bytes)?;
                Ok(bytes)
            }
        }
    }
}

/// Reads `length` bytes. The buffer grows only with the data, because a corrupt length can be 4 GiB.
fn read_into<'b>(
    buffer: &'b mut Vec<u8>,
    stream: &mut dyn Read,
    length: usize,
) -> io::Result<&'b [u8]> {
    const CHUNK: usize = 64 << 10;
    buffer.clear();
    while buffer.len() < length {
        let start = buffer.len();
        buffer.resize(length.min(start + CHUNK), 0);
        stream.read_exact(&mut buffer[start..])?;
    }
    Ok(buffer)
}
