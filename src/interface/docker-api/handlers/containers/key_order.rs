//! Keeps the key order of a JSON document that is edited as a [`Value`], which sorts keys.
//!
//! `docker inspect` prints the response as it arrives, and people and scripts expect the engine's
//! order.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde::{Serialize, Serializer};
use serde_json::Value;

/// The keys of an object, or the elements of an array under empty keys, in document order.
#[derive(Debug, Default)]
pub(super) struct KeyOrder(Vec<(String, Self)>);

/// Serializes a value with its keys in a given order. New keys come last.
pub(super) struct Ordered<'a>(pub(super) &'a Value, pub(super) &'a KeyOrder);

static UNKNOWN: KeyOrder = KeyOrder(Vec::new());

impl Serialize for Ordered<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(value, KeyOrder(order)) = self;
        let child = |index: usize| order.get(index).map_or(&UNKNOWN, |(_, child)| child);
        match value {
            Value::Object(fields) => {
                let index = |key| order.iter().position(|(known, _)| known == key);
                let fields = fields.iter();
                let fields =
                    fields.map(|(key, value)| (index(key).unwrap_or(usize::MAX), key, value));
                let mut fields: Vec<_> = fields.collect();
                fields.sort_by_key(|(index, ..)| *index);
                let fields = fields.into_iter();
                serializer
                    .collect_map(fields.map(|(at, key, value)| (key, Ordered(value, child(at)))))
            }
            Value::Array(items) => {
                let items = items.iter().enumerate();
                serializer.collect_seq(items.map(|(at, item)| Ordered(item, child(at))))
            }
            scalar => scalar.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for KeyOrder {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self::default())
    }
}

macro_rules! scalars {
    ($($method:ident($($type:ty)?))+) => {
        $(fn $method<E>(self $(, _: $type)?) -> Result<Self, E> {
            Ok(self)
        })+
    };
}

impl<'de> Visitor<'de> for KeyOrder {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(entry) = map.next_entry()? {
            self.0.push(entry);
        }
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Self, A::Error> {
        while let Some(item) = items.next_element()? {
            self.0.push((String::new(), item));
        }
        Ok(self)
    }

    scalars!(visit_unit() visit_bool(bool) visit_i64(i64) visit_u64(u64) visit_f64(f64) visit_str(&str));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edited_document_keeps_its_order() {
        let text =
            r#"{"Id":"a","Mounts":[{"Type":null,"RW":true}],"Gone":1.5,"Config":{"z":-1,"b":2}}"#;
        let order: KeyOrder = serde_json::from_str(text).unwrap();
        let mut value: Value = serde_json::from_str(text).unwrap();
        value.as_object_mut().unwrap().remove("Gone");
        value["Config"]["a"] = 3.into();
        assert_eq!(
            serde_json::to_string(&Ordered(&value, &order)).unwrap(),
            r#"{"Id":"a","Mounts":[{"Type":null,"RW":true}],"Config":{"z":-1,"b":2,"a":3}}"#
        );
    }
}
