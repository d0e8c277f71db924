//! The serializer. It writes to a buffer, so only handing that buffer to a stream can fail.

use std::fmt;
use std::io::{self, Write};

use rmp::encode::{self as primitive, ByteBuf, ValueWriteError};
use serde::Serialize;
use serde::ser;

/// Initial size of the buffer. Growing from one byte would take half of the time.
const INITIAL_BYTES: usize = 256;
/// How much is buffered before it is written to a stream.
const FLUSH_BYTES: usize = 8 << 10;

/// Returns `prefix`, followed by the encoded value.
pub fn to_vec<T: Serialize>(prefix: &[u8], value: &T) -> Result<Vec<u8>, rmp_serde::encode::Error> {
    let mut serializer = Serializer::new(prefix, None);
    serializer.value(value)?;
    Ok(serializer.buffer.into_vec())
}

/// Like [`to_vec`], for a value whose encoding is too large to hold in memory. Flushes `output`.
pub fn to_writer<T: Serialize>(
    prefix: &[u8],
    value: &T,
    output: &mut dyn Write,
) -> Result<(), rmp_serde::encode::Error> {
    let mut serializer = Serializer::new(prefix, Some(&mut *output));
    serializer.value(value)?;
    serializer.write_buffer()?;
    Ok(output.flush().map_err(Error::from)?)
}

/// Boxed, so that the result of each of the many calls fits into a register.
#[derive(Debug)]
struct Error(Box<rmp_serde::encode::Error>);

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Error {}

impl ser::Error for Error {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self(Box::new(ser::Error::custom(message)))
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        ser::Error::custom(error)
    }
}

impl From<Error> for rmp_serde::encode::Error {
    fn from(error: Error) -> Self {
        *error.0
    }
}

/// Discards the result of writing to memory, which cannot fail.
fn written<T>(_: Result<T, ValueWriteError<!>>) {}

struct Serializer<'a> {
    buffer: ByteBuf,
    output: Option<&'a mut dyn Write>,
    /// How many open collections still lack their header. They must stay in the buffer.
    uncounted: usize,
}

#[derive(Clone, Copy)]
enum Kind {
    Array,
    Map,
}

impl<'a> Serializer<'a> {
    fn new(prefix: &[u8], output: Option<&'a mut dyn Write>) -> Self {
        let mut buffer = Vec::with_capacity(INITIAL_BYTES);
        buffer.extend_from_slice(prefix);
        Self {
            buffer: ByteBuf::from_vec(buffer),
            output,
            uncounted: 0,
        }
    }

    #[inline(never)]
    fn value<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(self)
    }

    #[inline(never)]
    fn field<T: ?Sized + Serialize>(&mut self, name: &str, value: &T) -> Result<(), Error> {
        self.text(name);
        self.value(value)
    }

    fn text(&mut self, text: &str) {
        written(primitive::write_str(&mut self.buffer, text));
    }

    fn header(&mut self, kind: Kind, length: usize) -> Result<(), Error> {
        let length = u32::try_from(length).map_err(<Error as ser::Error>::custom)?;
        written(match kind {
            Kind::Array => primitive::write_array_len(&mut self.buffer, length),
            Kind::Map => primitive::write_map_len(&mut self.buffer, length),
        });
        Ok(())
    }

    /// Starts the map from a variant's name to its content.
    fn variant(&mut self, name: &str) {
        written(primitive::write_map_len(&mut self.buffer, 1));
        self.text(name);
    }

    fn open(&mut self, kind: Kind, length: Option<usize>) -> Result<Collection<'_, 'a>, Error> {
        let start = match length {
            Some(length) => {
                self.header(kind, length)?;
                None
            }
            None => {
                self.uncounted += 1;
                Some(self.buffer.as_slice().len())
            }
        };
        Ok(Collection {
            serializer: self,
            start,
            length: 0,
        })
    }

    fn write_buffer(&mut self) -> Result<(), Error> {
        if let Some(output) = &mut self.output {
            output.write_all(self.buffer.as_slice())?;
            self.buffer.as_mut_vec().clear();
        }
        Ok(())
    }
}

/// An array or a map whose length may be known only at its end, as with flattened fields.
struct Collection<'s, 'a> {
    serializer: &'s mut Serializer<'a>,
    /// Where the header belongs, unless it is already written.
    start: Option<usize>,
    length: usize,
}

impl Collection<'_, '_> {
    fn next_entry(&mut self) -> Result<(), Error> {
        self.length += 1;
        let serializer = &mut *self.serializer;
        if serializer.uncounted == 0 && serializer.buffer.as_slice().len() >= FLUSH_BYTES {
            serializer.write_buffer()?;
        }
        Ok(())
    }

    fn close(self, kind: Kind) -> Result<(), Error> {
        let Some(start) = self.start else {
            return Ok(());
        };
        let end = self.serializer.buffer.as_slice().len();
        self.serializer.header(kind, self.length)?;
        let buffer = self.serializer.buffer.as_mut_vec();
        let header_bytes = buffer.len() - end;
        buffer[start..].rotate_right(header_bytes);
        self.serializer.uncounted -= 1;
        Ok(())
    }
}

macro_rules! widen {
    ($wide:ident: $($method:ident($narrow:ty))*) => {$(
        fn $method(self, value: $narrow) -> Result<(), Error> {
            self.$wide(value.into())
        }
    )*};
}

impl<'s, 'a> ser::Serializer for &'s mut Serializer<'a> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Collection<'s, 'a>;
    type SerializeMap = Collection<'s, 'a>;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    fn is_human_readable(&self) -> bool {
        false
    }

    widen!(serialize_i64: serialize_i8(i8) serialize_i16(i16) serialize_i32(i32));
    widen!(serialize_u64: serialize_u8(u8) serialize_u16(u16) serialize_u32(u32));

    fn serialize_bool(self, value: bool) -> Result<(), Error> {
        let Ok(()) = primitive::write_bool(&mut self.buffer, value);
        Ok(())
    }

    fn serialize_i64(self, value: i64) -> Result<(), Error> {
        written(primitive::write_sint(&mut self.buffer, value));
        Ok(())
    }

    fn serialize_u64(self, value: u64) -> Result<(), Error> {
        written(primitive::write_uint(&mut self.buffer, value));
        Ok(())
    }

    fn serialize_i128(self, value: i128) -> Result<(), Error> {
        self.serialize_bytes(&value.to_be_bytes())
    }

    fn serialize_u128(self, value: u128) -> Result<(), Error> {
        self.serialize_bytes(&value.to_be_bytes())
    }

    fn serialize_f32(self, value: f32) -> Result<(), Error> {
        written(primitive::write_f32(&mut self.buffer, value));
        Ok(())
    }

    fn serialize_f64(self, value: f64) -> Result<(), Error> {
        written(primitive::write_f64(&mut self.buffer, value));
        Ok(())
    }

    fn serialize_char(self, value: char) -> Result<(), Error> {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_str(self, value: &str) -> Result<(), Error> {
        self.text(value);
        Ok(())
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<(), Error> {
        written(primitive::write_bin(&mut self.buffer, value));
        Ok(())
    }

    fn serialize_none(self) -> Result<(), Error> {
        self.serialize_unit()
    }

    fn serialize_some<T: ?Sized + Serialize>(self, value: &T) -> Result<(), Error> {
        self.value(value)
    }

    fn serialize_unit(self) -> Result<(), Error> {
        let Ok(()) = primitive::write_nil(&mut self.buffer);
        Ok(())
    }

    fn serialize_unit_struct(self, _name: &'static str) -> Result<(), Error> {
        self.header(Kind::Array, 0)
    }

    fn serialize_unit_variant(
        self,
        _name: &'static str,
        _index: u32,
        variant: &'static str,
    ) -> Result<(), Error> {
        self.serialize_str(variant)
    }

    fn serialize_newtype_struct<T: ?Sized + Serialize>(
        self,
        _name: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        self.value(value)
    }

    fn serialize_newtype_variant<T: ?Sized + Serialize>(
        self,
        _name: &'static str,
        _index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        self.variant(variant);
        self.value(value)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Collection<'s, 'a>, Error> {
        self.open(Kind::Array, length)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Collection<'s, 'a>, Error> {
        self.open(Kind::Map, length)
    }

    fn serialize_tuple(self, length: usize) -> Result<Self, Error> {
        self.header(Kind::Array, length)?;
        Ok(self)
    }

    fn serialize_tuple_struct(self, _name: &'static str, length: usize) -> Result<Self, Error> {
        self.serialize_tuple(length)
    }

    fn serialize_tuple_variant(
        self,
        _name: &'static str,
        _index: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Self, Error> {
        self.variant(variant);
        self.serialize_tuple(length)
    }

    fn serialize_struct(self, _name: &'static str, length: usize) -> Result<Self, Error> {
        self.header(Kind::Map, length)?;
        Ok(self)
    }

    fn serialize_struct_variant(
        self,
        name: &'static str,
        _index: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Self, Error> {
        self.variant(variant);
        self.serialize_struct(name, length)
    }
}

impl ser::SerializeSeq for Collection<'_, '_> {
    type Ok = ();
    type Error = Error;

    fn serialize_element<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<(), Error> {
        self.next_entry()?;
        self.serializer.value(value)
    }

    fn end(self) -> Result<(), Error> {
        self.close(Kind::Array)
    }
}

impl ser::SerializeMap for Collection<'_, '_> {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: ?Sized + Serialize>(&mut self, key: &T) -> Result<(), Error> {
        self.next_entry()?;
        self.serializer.value(key)
    }

    fn serialize_value<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<(), Error> {
        self.serializer.value(value)
    }

    fn end(self) -> Result<(), Error> {
        self.close(Kind::Map)
    }
}

macro_rules! tuples {
    ($($shape:ident::$method:ident)*) => {$(
        impl ser::$shape for &mut Serializer<'_> {
            type Ok = ();
            type Error = Error;

            fn $method<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<(), Error> {
                self.value(value)
            }

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        }
    )*};
}

tuples!(
    SerializeTuple::serialize_element
    SerializeTupleStruct::serialize_field
    SerializeTupleVariant::serialize_field
);

macro_rules! structs {
    ($($shape:ident)*) => {$(
        impl ser::$shape for &mut Serializer<'_> {
            type Ok = ();
            type Error = Error;

            fn serialize_field<T: ?Sized + Serialize>(
                &mut self,
                name: &'static str,
                value: &T,
            ) -> Result<(), Error> {
                self.field(name, value)
            }

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        }
    )*};
}

structs!(SerializeStruct SerializeStructVariant);
