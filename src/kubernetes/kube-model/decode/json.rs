//! A JSON reader that limits nesting and reports duplicate keys.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::map::Entry;

use super::DecodeError;
use super::{DecodeBudget, Decoded, MAX_DEPTH, MAX_DUPLICATES, too_deep};
use crate::json::{Object, Path, number};

pub(super) fn decode(bytes: &[u8]) -> Result<Decoded, DecodeError> {
    decode_nested(bytes, 0, &DecodeBudget::default())
}

/// Decodes JSON that will be placed `depth` levels down in another value.
pub(super) fn decode_nested(
    bytes: &[u8],
    depth: usize,
    parts: &DecodeBudget,
) -> Result<Decoded, DecodeError> {
    let mut duplicates = Vec::new();
    let mut deserializer = serde_json::Deserializer::from_slice(bytes);
    let reader = Reader {
        path: &Path::Root,
        depth,
        parts,
        duplicates: &mut duplicates,
    };
    let value = (reader.deserialize(&mut deserializer))
        .and_then(|value| deserializer.end().map(|()| value))?;
    Ok(Decoded { value, duplicates })
}

struct Reader<'a> {
    path: &'a Path<'a>,
    depth: usize,
    parts: &'a DecodeBudget,
    duplicates: &'a mut Vec<String>,
}

impl Reader<'_> {
    fn child<'a>(&'a mut self, path: &'a Path<'a>) -> Reader<'a> {
        Reader {
            path,
            depth: self.depth + 1,
            parts: self.parts,
            duplicates: self.duplicates,
        }
    }
}

impl<'de> DeserializeSeed<'de> for Reader<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        if self.depth > MAX_DEPTH {
            return Err(D::Error::custom(too_deep()));
        }
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Reader<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(number(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut access: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        loop {
            let path = Path::Index(self.path, items.len());
            match access.next_element_seed(self.child(&path))? {
                Some(item) => items.push(item),
                None => return Ok(Value::Array(items)),
            }
            self.parts.add_item().map_err(A::Error::custom)?;
        }
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut access: A) -> Result<Value, A::Error> {
        let mut object = Object::new();
        while let Some(key) = access.next_key::<String>()? {
            self.parts
                .add_entry(&key, object.len())
                .map_err(A::Error::custom)?;
            let path = Path::Field(self.path, &key);
            let value = access.next_value_seed(self.child(&path))?;
            match object.entry(key) {
                Entry::Vacant(entry) => {
                    entry.insert(value);
                }
                Entry::Occupied(mut entry) => {
                    if self.duplicates.len() < MAX_DUPLICATES {
                        let path = Path::Field(self.path, entry.key());
                        self.duplicates.push(path.to_string());
                    }
                    entry.insert(value);
                }
            }
        }
        Ok(Value::Object(object))
    }
}
