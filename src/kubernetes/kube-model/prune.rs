//! Type checks, and the removal of fields that a schema does not have.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::json::{Object, Path};
use crate::quantity::Quantity;
use crate::schema::{Alternative, Node, Schema, Struct, Type};
use crate::{Resource, Status, custom, time};

/// The number of unknown fields that are reported.
const MAX_UNKNOWN: usize = 100;

/// Removes unknown fields and returns their paths. A value of the wrong type is an error, except in
/// a custom resource, where `validate` finds it. Nulls are allowed everywhere and stay.
pub fn prune(resource: &Resource, object: &mut Value) -> Result<Vec<String>, Status> {
    let mut pruner = Pruner::default();
    let result = match &resource.custom {
        _ if !object.is_object() => Err(format!("expected an object, got {}", json_type(object))),
        Some(custom) => custom::prune(&mut pruner, &custom.openapi, object, &Path::Root, true),
        None => pruner.check(resource.schema().0, object, &Path::Root, ""),
    };
    let kind = &resource.kind_name;
    let version = &resource.version;
    result.map(|()| pruner.unknown).map_err(|why| {
        Status::bad_request(format!(
            "{kind} in version {version:?} cannot be handled as a {kind}: {why}"
        ))
    })
}

#[derive(Default)]
pub(crate) struct Pruner {
    pub unknown: Vec<String>,
}

impl Pruner {
    pub(crate) fn report(&mut self, path: &Path<'_>) {
        if self.unknown.len() < MAX_UNKNOWN {
            self.unknown.push(path.to_string());
        }
    }

    /// `owner` is the name of the struct that has the field, for the message.
    pub(crate) fn check(
        &mut self,
        node: &Node,
        value: &mut Value,
        path: &Path<'_>,
        owner: &str,
    ) -> Result<(), String> {
        let is_int32 = |value: &Value| value.as_i64().is_some_and(|it| i32::try_from(it).is_ok());
        let fits = match (&node.value_type, &mut *value) {
            (Type::Any, _)
            | (_, Value::Null)
            | (Type::String | Type::IntOrString, Value::String(_))
            | (Type::Bool | Type::SchemaOr(Alternative::Bool), Value::Bool(_))
            | (Type::Double, Value::Number(_)) => true,
            (Type::Int32 | Type::IntOrString, value) => is_int32(value),
            (Type::Int64, value) => value.is_i64(),
            (Type::Bytes, Value::String(text)) => {
                let checked = decode_base64(text).map(drop);
                return checked.map_err(|why| format!("{path}: illegal base64 data: {why}"));
            }
            (Type::Quantity, value) => {
                let checked = Quantity::parse_json(value).map(drop);
                return checked.map_err(|why| format!("{path}: {why}"));
            }
            (Type::Time | Type::MicroTime, Value::String(text)) => {
                let why = || format!("{path}: cannot parse {text:?} as an RFC 3339 time");
                return time::parse(text).map(drop).ok_or_else(why);
            }
            (Type::SchemaOr(_), Value::Object(_)) => {
                return self.check(Schema::json_schema().0, value, path, owner);
            }
            (Type::SchemaOr(Alternative::Schemas), Value::Array(items)) => {
                return self.check_items(Schema::json_schema().0, items, path, owner);
            }
            (Type::SchemaOr(Alternative::Strings), Value::Array(items)) => {
                items.iter().all(Value::is_string)
            }
            (Type::List(item), Value::Array(items)) => {
                return self.check_items(item, items, path, owner);
            }
            (Type::Map(values), Value::Object(entries)) => {
                return entries.iter_mut().try_for_each(|(key, value)| {
                    self.check(values, value, &Path::Field(path, key), owner)
                });
            }
            (_, Value::Object(entries)) => match node.definition() {
                Some(definition) => return self.check_struct(definition, entries, path),
                None => false,
            },
            _ => false,
        };
        if fits {
            return Ok(());
        }
        let found = match (&node.value_type, &*value) {
            (Type::Int32 | Type::Int64 | Type::IntOrString, Value::Number(it)) => {
                format!("number {it}")
            }
            _ => json_type(value).to_owned(),
        };
        Err(format!(
            "json: cannot unmarshal {found} into Go struct field {owner}.{path} of type {}",
            go_type(node)
        ))
    }

    fn check_items(
        &mut self,
        item: &Node,
        items: &mut [Value],
        path: &Path<'_>,
        owner: &str,
    ) -> Result<(), String> {
        let mut items = items.iter_mut().enumerate();
        items.try_for_each(|(index, it)| self.check(item, it, &Path::Index(path, index), owner))
    }

    fn check_struct(
        &mut self,
        definition: &Struct,
        entries: &mut Object,
        path: &Path<'_>,
    ) -> Result<(), String> {
        let owner = definition.short_name();
        let mut result = Ok(());
        entries.retain(|name, value| {
            let path = Path::Field(path, name);
            let field = definition.field(name);
            match field {
                Some(_) if result.is_err() => {}
                Some(field) => result = self.check(&field.node, value, &path, owner),
                None => self.report(&path),
            }
            field.is_some()
        });
        result
    }
}

/// Decodes base64 that may have line breaks, as the output of the `base64` command has.
pub(crate) fn decode_base64(text: &str) -> Result<Vec<u8>, base64::DecodeError> {
    STANDARD.decode(text).or_else(|_| {
        let config = base64::engine::general_purpose::PAD.with_decode_allow_trailing_bits(true);
        let lenient = base64::engine::GeneralPurpose::new(&base64::alphabet::STANDARD, config);
        lenient.decode(text.replace(['\r', '\n'], ""))
    })
}

fn json_type(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

/// Names a type as the reference does, so that users can search for the message.
fn go_type(node: &Node) -> String {
    match &node.value_type {
        Type::String | Type::Time | Type::MicroTime | Type::Quantity => "string".to_owned(),
        Type::Bytes => "[]uint8".to_owned(),
        Type::Bool => "bool".to_owned(),
        Type::Int32 | Type::IntOrString => "int32".to_owned(),
        Type::Int64 => "int64".to_owned(),
        Type::Double => "float64".to_owned(),
        Type::List(items) => format!("[]{}", go_type(items)),
        Type::Map(values) => format!("map[string]{}", go_type(values)),
        _ => {
            let definition = node.definition();
            let name = definition.map_or("JSONSchemaProps", Struct::short_name);
            format!("v1.{name}")
        }
    }
}
