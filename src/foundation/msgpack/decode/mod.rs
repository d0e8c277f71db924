//! The deserializer. To generate little code for each type, it reads only what the serializer writes:
//! structs must be maps, and their keys strings.

mod reader;

use std::io::Read;

use rmp_serde::decode::Error;
use serde::de::{self, DeserializeOwned, DeserializeSeed, Error as _, Unexpected, Visitor};

use self::reader::{Reader, Source, Token};

/// Maximum nesting depth. Specs hold JSON of up to 128 levels and are themselves nested a few levels
/// deep. Each level uses stack space, even in fields that are ignored.
pub(crate) const MAX_DEPTH: usize = 192;

/// Decodes the value at the start of `bytes`.
pub fn from_slice<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    T::deserialize(&mut Deserializer::new(Source::Slice(bytes)))
}

/// Reads one value, and nothing after it.
pub fn from_reader<T: DeserializeOwned>(input: &mut dyn Read) -> Result<T, Error> {
    T::deserialize(&mut Deserializer::new(Source::Stream(input)))
}

struct Deserializer<'a> {
    reader: Reader<'a>,
    /// How many more arrays, maps and enums may be nested.
    depth_left: usize,
}

impl<'a> Deserializer<'a> {
    const fn new(source: Source<'a>) -> Self {
        Self {
            reader: Reader::new(source),
            depth_left: MAX_DEPTH,
        }
    }

    fn enter(&mut self, length: u32) -> Result<Collection<'_, 'a>, Error> {
        let depth_left = self.depth_left.checked_sub(1);
        self.depth_left = depth_left.ok_or(Error::DepthLimitExceeded)?;
        Ok(Collection {
            deserializer: self,
            length,
            unread: length,
        })
    }

    fn enter_map(&mut self) -> Result<Collection<'_, 'a>, Error> {
        match self.reader.next()? {
            Token::Map(length) => self.enter(length),
            other => Err(mismatch(other, "a map")),
        }
    }

    fn enter_array(&mut self) -> Result<Collection<'_, 'a>, Error> {
        match self.reader.next()? {
            Token::Array(length) => self.enter(length),
            Token::Bin(length) => {
                self.reader.split_into_bytes(length);
                self.enter(length)
            }
            other => Err(mismatch(other, "an array")),
        }
    }

    /// An enum is the name of a unit variant, or a map from a variant's name to its content.
    fn enter_enum(&mut self) -> Result<Collection<'_, 'a>, Error> {
        match self.reader.peek()? {
            Token::Map(1) => self.enter_map(),
            Token::Map(length) => Err(Error::LengthMismatch(length)),
            _ => self.enter(0),
        }
    }

    fn read_name(&mut self) -> Result<&str, Error> {
        if let Some(name) = self.reader.short_str() {
            return Ok(name);
        }
        match self.reader.next()? {
            Token::Str(length) => self.reader.str(length),
            other => Err(mismatch(other, "the name of a field or variant")),
        }
    }

    /// Consumes the next value if it is nil.
    fn skip_nil(&mut self) -> Result<bool, Error> {
        let is_nil = matches!(self.reader.peek()?, Token::Nil);
        if is_nil {
            self.reader.next()?;
        }
        Ok(is_nil)
    }

    /// 128-bit integers are written as byte strings.
    fn read_128_bits(&mut self) -> Result<[u8; 16], Error> {
        match self.reader.next()? {
            Token::Unsigned(value) => Ok(u128::from(value).to_be_bytes()),
            Token::Signed(value) => Ok(i128::from(value).to_be_bytes()),
            Token::Bin(length) => {
                let bytes = self.reader.bytes(length)?;
                bytes.try_into().map_err(|_| Error::LengthMismatch(16))
            }
            other => Err(mismatch(other, "a 128-bit integer")),
        }
    }
}

fn mismatch(token: Token, expected: &str) -> Error {
    let found = match token {
        Token::Nil => Unexpected::Unit,
        Token::Bool(value) => Unexpected::Bool(value),
        Token::Unsigned(value) => Unexpected::Unsigned(value),
        Token::Signed(value) => Unexpected::Signed(value),
        Token::F32(value) => Unexpected::Float(value.into()),
        Token::F64(value) => Unexpected::Float(value),
        Token::Str(_) => Unexpected::Other("string"),
        Token::Bin(_) => Unexpected::Other("byte string"),
        Token::Array(_) => Unexpected::Seq,
        Token::Map(_) => Unexpected::Map,
    };
    Error::invalid_type(found, &expected)
}

impl<'de> de::Deserializer<'de> for &mut Deserializer<'_> {
    type Error = Error;

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.reader.next()? {
            Token::Nil => visitor.visit_unit(),
            Token::Bool(value) => visitor.visit_bool(value),
            Token::Unsigned(value) => visitor.visit_u64(value),
            Token::Signed(value) => visitor.visit_i64(value),
            Token::F32(value) => visitor.visit_f32(value),
            Token::F64(value) => visitor.visit_f64(value),
            Token::Str(length) => visitor.visit_str(self.reader.str(length)?),
            Token::Bin(length) => visitor.visit_bytes(self.reader.bytes(length)?),
            Token::Array(length) => self.enter(length)?.visit_as_seq(visitor),
            Token::Map(length) => self.enter(length)?.visit_as_map(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.skip_nil()? {
            visitor.visit_none()
        } else {
            visitor.visit_some(self)
        }
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_str(self.read_name()?)
    }

    #[inline(never)]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.enter_array()?.visit_as_seq(visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        _length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    #[inline(never)]
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.enter_map()?.visit_as_map(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_map(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.reader.next()? {
            Token::Nil | Token::Array(0) => visitor.visit_unit(),
            other => Err(mismatch(other, "an empty array")),
        }
    }

    #[inline(never)]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let mut variant = self.enter_enum()?;
        let value = visitor.visit_enum(&mut variant)?;
        variant.finish()?;
        Ok(value)
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_i128(i128::from_be_bytes(self.read_128_bits()?))
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u128(u128::from_be_bytes(self.read_128_bits()?))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit ignored_any
    }
}

/// The elements of an array, the entries of a map, or the content of an enum's variant.
struct Collection<'d, 'a> {
    deserializer: &'d mut Deserializer<'a>,
    length: u32,
    unread: u32,
}

impl<'a> Collection<'_, 'a> {
    fn visit_as_seq<'de, V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        let value = visitor.visit_seq(&mut self)?;
        self.finish()?;
        Ok(value)
    }

    fn visit_as_map<'de, V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        let value = visitor.visit_map(&mut self)?;
        self.finish()?;
        Ok(value)
    }

    /// Moves to the next element, and returns the deserializer that reads it.
    fn advance(&mut self) -> Option<&mut Deserializer<'a>> {
        self.unread = self.unread.checked_sub(1)?;
        Some(self.deserializer)
    }

    fn variant_content(&mut self) -> Result<&mut Deserializer<'a>, Error> {
        self.advance()
            .ok_or_else(|| Error::invalid_type(Unexpected::UnitVariant, &"a variant with content"))
    }

    const fn finish(&mut self) -> Result<(), Error> {
        if self.unread > 0 {
            return Err(Error::LengthMismatch(self.length - self.unread));
        }
        self.deserializer.depth_left += 1;
        Ok(())
    }
}

impl<'de> de::SeqAccess<'de> for &mut Collection<'_, '_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        match self.advance() {
            Some(element) => Ok(Some(seed.deserialize(element)?)),
            None => Ok(None),
        }
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.unread as usize)
    }
}

impl<'de> de::MapAccess<'de> for &mut Collection<'_, '_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        de::SeqAccess::next_element_seed(self, seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        seed.deserialize(&mut *self.deserializer)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.unread as usize)
    }
}

impl<'de> de::EnumAccess<'de> for &mut Collection<'_, '_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), Error> {
        let variant = seed.deserialize(&mut *self.deserializer)?;
        Ok((variant, self))
    }
}

impl<'de> de::VariantAccess<'de> for &mut Collection<'_, '_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        match self.advance() {
            Some(content) => de::Deserialize::deserialize(content),
            None => Ok(()),
        }
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self.variant_content()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _length: usize, visitor: V) -> Result<V::Value, Error> {
        de::Deserializer::deserialize_seq(self.variant_content()?, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        de::Deserializer::deserialize_map(self.variant_content()?, visitor)
    }
}
