//! The canonical form of an object: what decoding it into typed structs, defaulting it and encoding
//! it again would give, without the nulls.

mod other;
mod pod;
mod webhook;
mod workload;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use swarmr_spec::budget::{Budget, BudgetExceeded, OBJECT_BYTES};

use crate::json::{Object, is_zero, object_at, set, text};
use crate::prune::decode_base64;
use crate::quantity::Quantity;
use crate::schema::{Field, Node, Presence, Schema, Struct, Type};
use crate::{Kind, Resource, custom, time};

/// Brings a pruned object into its canonical form and fills in defaults. It is idempotent.
pub fn complete(resource: &Resource, object: &mut Value, current: Option<&Value>) {
    // An unlimited budget is never exceeded.
    let _ = complete_within(resource, object, current, &Budget::unlimited());
}

/// Like [`complete`], and charges `budget` for the defaults.
pub fn complete_within(
    resource: &Resource,
    object: &mut Value,
    current: Option<&Value>,
    budget: &Budget,
) -> Result<(), BudgetExceeded> {
    match &resource.custom {
        Some(custom) => custom::complete(&custom.openapi, object, true, budget)?,
        None => normalize(resource.schema().0, object, budget)?,
    }
    let Some(object) = object.as_object_mut() else {
        return Ok(());
    };
    if let (Kind::Service, Some(current)) = (resource.kind, current)
        && let Some(spec) = object_at(object, "spec")
    {
        other::drop_fields_of_previous_type(spec, &current["spec"]);
    }
    set(object, "apiVersion", resource.api_version());
    set(object, "kind", resource.kind_name.as_str());
    Ok(())
}

pub(crate) fn normalize(
    node: &Node,
    value: &mut Value,
    budget: &Budget,
) -> Result<(), BudgetExceeded> {
    if value.is_null() {
        *value = zero(node);
    }
    match (&node.value_type, &mut *value) {
        (Type::Quantity, _) => {
            if let Some(quantity) = Quantity::from_json(value) {
                *value = quantity.to_string().into();
            }
        }
        (Type::Time | Type::MicroTime, Value::String(text)) => {
            if let Some(instant) = time::parse(text) {
                *text = match node.value_type {
                    Type::Time => time::format(instant),
                    _ => time::format_micros(instant),
                };
            }
        }
        // Readers of stored documents can then use a strict decoder.
        (Type::Bytes, Value::String(text))
            if text.ends_with('=') || text.contains(['\r', '\n']) =>
        {
            if let Ok(bytes) = decode_base64(text) {
                *text = STANDARD.encode(bytes);
            }
        }
        (Type::SchemaOr(_), Value::Object(_)) => normalize(Schema::json_schema().0, value, budget)?,
        (Type::List(item), Value::Array(items)) => {
            items
                .iter_mut()
                .try_for_each(|it| normalize(item, it, budget))?;
        }
        (Type::Map(values), Value::Object(entries)) => {
            for entry in entries.values_mut() {
                if let Type::Quantity = values.value_type
                    && let Some(quantity) = Quantity::from_json(entry)
                {
                    *entry = quantity.rounded_to_milli().to_string().into();
                } else {
                    normalize(values, entry, budget)?;
                }
            }
        }
        (_, Value::Object(object)) => {
            if let Some(definition) = node.definition() {
                normalize_struct(definition, object, budget)?;
            }
        }
        _ => {}
    }
    Ok(())
}

fn normalize_struct(
    definition: &Struct,
    object: &mut Object,
    budget: &Budget,
) -> Result<(), BudgetExceeded> {
    let was_empty = object.is_empty();
    object.retain(|name, value| {
        let Some(field) = definition.field(name) else {
            return true;
        };
        let is_unset = match field.node.value_type {
            Type::Time | Type::MicroTime => text(value).starts_with("0001-01-01T00:00:00"),
            _ => field.presence != Presence::Optional && is_zero(value),
        };
        if is_unset || value.is_null() {
            return false;
        }
        // A failed charge is found below.
        let _ = normalize(&field.node, value, budget);
        true
    });
    budget.check()?;
    for field in &definition.fields {
        let has_fallback = field.presence == Presence::Always || field.node.default.is_some();
        if has_fallback
            && !object.contains_key(&*field.name)
            && let Some(value) = fallback(field)
        {
            budget.charge_value(&value)?;
            set(object, &field.name, value);
        }
    }
    let name = definition.name;
    if name.contains(".admissionregistration.") || name.ends_with(".ServiceReference") {
        webhook::apply(name, object);
    } else if let Some(name) = name.strip_prefix("io.k8s.api.") {
        pod::apply(name, object);
        workload::apply(name, object);
        other::apply(name, object);
    } else if name.ends_with(".CustomResourceDefinitionSpec") {
        other::definition(object);
    }
    budget.charge_bytes(if was_empty && !object.is_empty() {
        OBJECT_BYTES
    } else {
        0
    })
}

/// Returns the value of a field that is absent.
fn fallback(field: &Field) -> Option<Value> {
    match field.node.default.as_deref() {
        Some(default) if field.presence == Presence::OmitEmpty && is_zero(default) => None,
        Some(default) => Some(default.clone()),
        None => {
            let mut value = Value::Null;
            normalize(&field.node, &mut value, &Budget::unlimited()).ok()?;
            Some(value)
        }
    }
}

fn zero(node: &Node) -> Value {
    match node.value_type {
        Type::String | Type::Bytes => "".into(),
        Type::Bool => false.into(),
        Type::Int32 | Type::Int64 | Type::Double | Type::IntOrString => 0.into(),
        Type::Quantity => "0".into(),
        Type::List(_) => Value::Array(Vec::new()),
        Type::Map(_) | Type::Named(_) | Type::Inline(_) => Object::new().into(),
        Type::Time | Type::MicroTime | Type::Any | Type::SchemaOr(_) => Value::Null,
    }
}

/// Sets a string field unless it has a value other than "".
fn set_text(object: &mut Object, name: &str, value: &str) {
    if object.get(name).is_none_or(|it| it == "") {
        set(object, name, value);
    }
}
