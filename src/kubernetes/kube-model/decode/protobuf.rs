//! A table-driven decoder of Kubernetes' protobuf encoding, which yields the object's JSON form.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use swarmr_spec::Timestamp;

use super::{DecodeBudget, Decoded, MAX_DEPTH, json, too_deep};
use super::{DecodeError, malformed};
use crate::json::{Object, Path, is_zero, number, set};
use crate::schema::{Alternative, Node, Presence, Schema, Struct, Type};
use crate::time;

const MAGIC: &[u8] = b"k8s\0";
/// The seconds of Go's zero time, which means no time.
const ZERO_TIME: i64 = -62_135_596_800;

type Result<T> = std::result::Result<T, DecodeError>;

/// A field's value as it is transmitted.
#[derive(Debug, Clone, Copy)]
enum Wire<'a> {
    Varint(u64),
    Fixed(&'a [u8]),
    Delimited(&'a [u8]),
}

impl<'a> Wire<'a> {
    fn integer(self) -> Result<i64> {
        match self {
            Self::Varint(bits) => Ok(bits.cast_signed()),
            _ => Err(malformed("expected an integer")),
        }
    }

    fn bytes(self) -> Result<&'a [u8]> {
        match self {
            Self::Delimited(bytes) => Ok(bytes),
            _ => Err(malformed("expected a string or a message")),
        }
    }

    fn text(self) -> Result<String> {
        Ok(String::from_utf8_lossy(self.bytes()?).into_owned())
    }

    /// Returns the last occurrence of a field in a message.
    fn field(self, wanted: u64) -> Result<Option<Self>> {
        let mut input = Input(self.bytes()?);
        let mut found = None;
        while let Some((number, wire)) = input.field()? {
            if number == wanted {
                found = Some(wire);
            }
        }
        Ok(found)
    }

    fn integer_field(self, number: u64) -> Result<i64> {
        self.field(number)?.map_or(Ok(0), Self::integer)
    }

    /// Returns a string or message field, or an empty one.
    fn delimited_field(self, number: u64) -> Result<Self> {
        Ok(self.field(number)?.unwrap_or(Self::Delimited(&[])))
    }
}

struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, length: u64) -> Result<&'a [u8]> {
        let length = usize::try_from(length).ok();
        let (taken, rest) = (length.and_then(|it| self.0.split_at_checked(it)))
            .ok_or_else(|| malformed("the message ends in the middle of a field"))?;
        self.0 = rest;
        Ok(taken)
    }

    fn varint(&mut self) -> Result<u64> {
        let mut bits = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.take(1)?[0];
            bits |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(bits);
            }
        }
        Err(malformed("an integer is longer than 10 bytes"))
    }

    fn field(&mut self) -> Result<Option<(u64, Wire<'a>)>> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let tag = self.varint()?;
        let wire = match tag & 7 {
            _ if tag >> 3 == 0 => return Err(malformed("a field has the number 0")),
            0 => Wire::Varint(self.varint()?),
            1 => Wire::Fixed(self.take(8)?),
            2 => {
                let length = self.varint()?;
                Wire::Delimited(self.take(length)?)
            }
            5 => Wire::Fixed(self.take(4)?),
            other => return Err(malformed(format!("the wire type {other} is not supported"))),
        };
        Ok(Some((tag >> 3, wire)))
    }
}

pub(super) fn decode(bytes: &[u8]) -> Result<Decoded> {
    let envelope = bytes.strip_prefix(MAGIC);
    let envelope =
        Wire::Delimited(envelope.ok_or_else(|| malformed("it does not start with \"k8s\\0\""))?);
    let type_meta = envelope.delimited_field(1)?;
    let api_version = type_meta.delimited_field(1)?.text()?;
    let kind = type_meta.delimited_field(2)?.text()?;
    if !envelope.delimited_field(3)?.bytes()?.is_empty() {
        return Err(malformed("compressed objects are not supported"));
    }
    let (group, version) = api_version.split_once('/').unwrap_or(("", &api_version));
    let definition = (Schema::of_kind(group, version, &kind).0.definition()).ok_or_else(|| {
        malformed(format!(
            "no kind {kind:?} is registered for version {api_version:?}"
        ))
    })?;
    let mut object = Object::new();
    let context = DecodeContext {
        path: &Path::Root,
        depth: 0,
        parts: &DecodeBudget::default(),
    };
    context.read_fields(definition, 0, envelope.delimited_field(2)?, &mut object)?;
    set(&mut object, "apiVersion", api_version);
    set(&mut object, "kind", kind);
    Ok(Decoded {
        value: object.into(),
        duplicates: Vec::new(),
    })
}

/// The position of the value that is being read.
#[derive(Clone, Copy)]
struct DecodeContext<'a> {
    path: &'a Path<'a>,
    depth: usize,
    parts: &'a DecodeBudget,
}

impl<'p> DecodeContext<'p> {
    fn child<'a>(self, path: &'a Path<'a>) -> DecodeContext<'a>
    where
        'p: 'a,
    {
        DecodeContext {
            path,
            depth: self.depth + 1,
            parts: self.parts,
        }
    }

    fn locate<T>(self, result: Result<T>) -> Result<T> {
        result.map_err(|why| match self.path {
            Path::Root => why,
            path => malformed(format!("{path}: {why}")),
        })
    }

    /// Reads a struct's own message, or the one that is embedded in it under the number `embedding`.
    fn read_fields(
        self,
        definition: &Struct,
        embedding: u64,
        message: Wire<'_>,
        object: &mut Object,
    ) -> Result<()> {
        let mut input = Input(self.locate(message.bytes())?);
        while let Some((number, wire)) = self.locate(input.field())? {
            let mut fields = definition.fields.iter();
            let Some(field) = fields.clone().find(|it| {
                u64::from(it.number) == number && u64::from(it.embedded_in) == embedding
            }) else {
                if embedding == 0 && fields.any(|it| u64::from(it.embedded_in) == number) {
                    self.read_fields(definition, number, wire, object)?;
                }
                // Otherwise it is a field of a newer client, which sends zero values too.
                continue;
            };
            if !object.contains_key(&*field.name) {
                self.parts.add_entry(&field.name, object.len())?;
            }
            let path = Path::Field(self.path, &field.name);
            let context = self.child(&path);
            let node = &field.node;
            if let Type::List(_) | Type::Map(_) = node.value_type {
                let collection = object.entry(&*field.name).or_insert(Value::Null);
                context.append(node, wire, collection)?;
                continue;
            }
            let value = context.read(node, wire)?;
            let is_unset = field.presence == Presence::OmitEmpty && is_zero(&value);
            if !is_unset && !value.is_null() {
                set(object, &field.name, value);
            }
        }
        Ok(())
    }

    /// Adds one occurrence of a repeated field to a list or map.
    fn append(self, node: &Node, wire: Wire<'_>, collection: &mut Value) -> Result<()> {
        match &node.value_type {
            Type::Map(values) => {
                let key = self.locate(wire.delimited_field(1).and_then(Wire::text))?;
                let value = self.locate(wire.delimited_field(2))?;
                let value = self
                    .child(&Path::Key(self.path, &key))
                    .read(values, value)?;
                self.parts
                    .add_entry(&key, collection.as_object().map_or(0, Object::len))?;
                collection[key] = value;
            }
            Type::List(items) => self.push(items, wire, collection)?,
            _ => {}
        }
        Ok(())
    }

    fn push(self, item: &Node, wire: Wire<'_>, list: &mut Value) -> Result<()> {
        let mut items = match list.take() {
            Value::Array(items) => items,
            _ => Vec::new(),
        };
        let path = Path::Index(self.path, items.len());
        let context = self.child(&path);
        match (&item.value_type, wire) {
            (Type::Int32 | Type::Int64, Wire::Delimited(packed)) => {
                let mut input = Input(packed);
                while !input.0.is_empty() {
                    self.parts.add_item()?;
                    items.push(context.read(item, Wire::Varint(context.locate(input.varint())?))?);
                }
            }
            _ => items.push(context.read(item, wire)?),
        }
        *list = Value::Array(items);
        Ok(self.parts.add_item()?)
    }

    /// Reads all occurrences of one field of a message as a list.
    fn read_repeated(self, item: &Node, message: Wire<'_>, wanted: u64) -> Result<Value> {
        let mut list = Value::Array(Vec::new());
        let mut input = Input(self.locate(message.bytes())?);
        while let Some((number, wire)) = self.locate(input.field())? {
            if number == wanted {
                self.push(item, wire, &mut list)?;
            }
        }
        Ok(list)
    }

    fn read(self, node: &Node, wire: Wire<'_>) -> Result<Value> {
        if self.depth > MAX_DEPTH {
            return Err(malformed(too_deep()));
        }
        if let Some(definition) = node.definition() {
            let mut object = Object::new();
            self.read_fields(definition, 0, wire, &mut object)?;
            return Ok(object.into());
        }
        match &node.value_type {
            // A list that is a map's value is wrapped in a message.
            Type::List(items) => self.read_repeated(items, wire, 1),
            Type::SchemaOr(alternative) => self.read_schema_or(*alternative, wire),
            scalar => self.locate(read_scalar(scalar, wire, self)),
        }
    }

    fn read_schema_or(self, alternative: Alternative, wire: Wire<'_>) -> Result<Value> {
        let schema = Schema::json_schema().0;
        let number = match alternative {
            Alternative::Bool => 2,
            Alternative::Schemas | Alternative::Strings => 1,
        };
        if let Some(message) = self.locate(wire.field(number))? {
            return self.read(schema, message);
        }
        match alternative {
            Alternative::Bool => Ok((self.locate(wire.integer_field(1))? != 0).into()),
            Alternative::Schemas => self.read_repeated(schema, wire, 2),
            Alternative::Strings => self.read_repeated(&Node::new(Type::String), wire, 2),
        }
    }
}

fn read_scalar(scalar: &Type, wire: Wire<'_>, context: DecodeContext<'_>) -> Result<Value> {
    Ok(match scalar {
        Type::Bool => (wire.integer()? != 0).into(),
        Type::Int32 => (wire.integer()? as i32).into(),
        Type::Int64 => wire.integer()?.into(),
        Type::Bytes => STANDARD.encode(wire.bytes()?).into(),
        Type::Double => match wire {
            Wire::Fixed(bytes) => bytes.try_into().ok().map(f64::from_le_bytes),
            _ => None,
        }
        .map(number)
        .ok_or_else(|| malformed("expected a floating-point number"))?,
        Type::Quantity => match wire.field(1)? {
            Some(text) => text.text()?.into(),
            None => "0".into(),
        },
        Type::IntOrString => match wire.integer_field(1)? {
            0 => (wire.integer_field(2)? as i32).into(),
            _ => wire.delimited_field(3)?.text()?.into(),
        },
        Type::Time | Type::MicroTime => {
            let seconds = wire.integer_field(1)?;
            if wire.bytes()?.is_empty() || seconds == ZERO_TIME {
                return Ok(Value::Null);
            }
            let nanos = wire.integer_field(2)?;
            let nanos = (seconds.checked_mul(1_000_000_000)).and_then(|it| it.checked_add(nanos));
            let instant = Timestamp(
                nanos
                    .filter(|it| *it >= 0)
                    .ok_or_else(|| malformed("the time is out of range"))?,
            );
            match scalar {
                Type::Time => time::format(instant).into(),
                _ => time::format_micros(instant).into(),
            }
        }
        Type::Any => match wire.delimited_field(1)?.bytes()? {
            [] => Value::Null,
            raw => json::decode_nested(raw, context.depth, context.parts)?.value,
        },
        _ => wire.text()?.into(),
    })
}
