//! The parts of a value that can be owned separately, according to its schema.

use std::collections::BTreeMap;

use serde_json::Value;

use super::field_set::{FieldSet, describe, field_element};
use crate::json::{Object, entries, items};
use crate::schema::{Presence, Schema, Shape, Type};

/// Returns the fields of a value, unless it is a list or is owned as a whole.
pub(super) fn granular_map<'a>(value: &'a Value, schema: Schema<'_>) -> Option<&'a Object> {
    let is_granular = matches!(
        schema.shape(),
        Shape::Any | Shape::Struct { atomic: false } | Shape::Map { atomic: false }
    );
    value.as_object().filter(|_| is_granular)
}

pub(super) fn is_granular_list(schema: Schema<'_>) -> bool {
    matches!(schema.shape(), Shape::Set | Shape::KeyedList(_))
}

pub(super) fn field_schema<'a>(schema: Schema<'a>, name: &str) -> Schema<'a> {
    schema.field(name).unwrap_or_else(|| Schema::named(""))
}

pub(super) fn item_schema(schema: Schema<'_>) -> Schema<'_> {
    schema.items().unwrap_or_else(|| Schema::named(""))
}

fn is_declared(schema: Schema<'_>, name: &str) -> bool {
    (schema.0.definition()).is_some_and(|it| it.field(name).is_some())
}

/// Returns the path element of an item of a granular list. A missing key has its default.
pub(super) fn item_element(item: &Value, list: Schema<'_>) -> String {
    let Shape::KeyedList(names) = list.shape() else {
        return format!("v:{item}");
    };
    let keys = names.iter().filter_map(|name| {
        let default = || field_schema(item_schema(list), name).default();
        Some((name.clone(), item.get(name).or_else(default)?.clone()))
    });
    format!("k:{}", Value::Object(keys.collect()))
}

/// Groups the items of a granular list by path element. Only an update can store duplicates.
pub(super) fn index<'a>(list: &'a Value, schema: Schema<'_>) -> BTreeMap<String, Vec<&'a Value>> {
    let mut index: BTreeMap<String, Vec<&Value>> = BTreeMap::new();
    for item in items(list) {
        let entry = index.entry(item_element(item, schema));
        entry.or_default().push(item);
    }
    index
}

/// Returns the fields that applying a value makes its manager own.
pub(super) fn fields_of(value: &Value, schema: Schema<'_>) -> FieldSet {
    let mut set = FieldSet::default();
    if let Some(fields) = granular_map(value, schema) {
        for (name, value) in fields {
            let mut child = fields_of(value, field_schema(schema, name));
            let is_empty = value.is_null() || value.as_object().is_some_and(Object::is_empty);
            child.is_member |= is_empty || !is_declared(schema, name);
            set.insert(field_element(name), child);
        }
    } else if is_granular_list(schema) {
        for (element, items) in index(value, schema) {
            let mut child = match items.as_slice() {
                [item] => fields_of(item, item_schema(schema)),
                _ => FieldSet::default(),
            };
            child.is_member = true;
            set.insert(element, child);
        }
    } else {
        set.is_member = true;
    }
    set
}

/// Adds the declared fields that lead to a set's members. Such a field has no owner of its own, and
/// is removed with the last of its content.
pub(super) fn with_parents(mut set: FieldSet, schema: Schema<'_>) -> FieldSet {
    for (element, child) in &mut set.children {
        let name = element.strip_prefix("f:");
        let inner = name.map_or_else(|| item_schema(schema), |it| field_schema(schema, it));
        *child = with_parents(std::mem::take(child), inner);
        child.is_member |= name.is_some_and(|it| is_declared(schema, it));
    }
    set
}

/// Converts a set that was recorded before a schema made some of its parents atomic.
pub(super) fn collapse_atomic(set: &mut FieldSet, schema: Schema<'_>) {
    let is_atomic = matches!(
        schema.shape(),
        Shape::AtomicList | Shape::Struct { atomic: true } | Shape::Map { atomic: true }
    );
    if is_atomic {
        *set = FieldSet::member(true);
    }
    for (element, child) in &mut set.children {
        let name = element.strip_prefix("f:");
        let inner = name.map_or_else(|| item_schema(schema), |it| field_schema(schema, it));
        collapse_atomic(child, inner);
    }
}

/// Checks that the items of each granular list in a configuration can be told apart. The error starts
/// with the list's path.
pub(super) fn check_keys(value: &Value, schema: Schema<'_>) -> Result<(), String> {
    for (name, value) in granular_map(value, schema).into_iter().flatten() {
        check_keys(value, field_schema(schema, name)).map_err(|it| format!(".{name}{it}"))?;
    }
    if !is_granular_list(schema) {
        return Ok(());
    }
    for (element, items) in index(value, schema) {
        match items.as_slice() {
            _ if matches!(element.as_str(), "k:{}" | "v:null") => {
                return Err(": associative list has an element that omits its key".to_owned());
            }
            [item] => check_keys(item, item_schema(schema))
                .map_err(|it| format!("{}{it}", describe(&element)))?,
            _ => {
                return Err(format!(
                    ": duplicate entries for key {}",
                    describe(&element)
                ));
            }
        }
    }
    Ok(())
}

/// Returns the path of a field that the schema does not declare. An object whose schema declares no
/// fields may have any.
pub(super) fn find_undeclared(value: &Value, schema: Schema<'_>) -> Option<String> {
    if schema.shape() == Shape::Any {
        return None;
    }
    let in_items = items(value).iter().enumerate().find_map(|(index, item)| {
        let path = find_undeclared(item, schema.items()?)?;
        Some(if is_granular_list(schema) {
            format!("{}{path}", describe(&item_element(item, schema)))
        } else {
            format!("[{index}]{path}")
        })
    });
    let has_fields = (schema.0.definition()).is_some_and(|it| !it.fields.is_empty());
    in_items.or_else(|| {
        entries(value).find_map(|(name, value)| {
            let path = match schema.field(name) {
                Some(field) => find_undeclared(value, field)?,
                None => has_fields.then(String::new)?,
            };
            Some(format!(".{name}{path}"))
        })
    })
}

/// Returns what an empty object of a built-in type is encoded as. A creator owns only what differs
/// from it.
pub(super) fn zero_value(schema: Schema<'_>) -> Value {
    match (&schema.0.value_type, schema.0.definition()) {
        (_, Some(definition)) => {
            let fields = definition.fields.iter().filter_map(|it| {
                let value = match it.presence {
                    Presence::Always => zero_value(Schema(&it.node)),
                    _ => it.is_required.then_some(Value::Null)?,
                };
                Some((it.name.to_string(), value))
            });
            Value::Object(fields.collect())
        }
        (Type::String, _) => "".into(),
        (Type::Bool, _) => false.into(),
        (Type::Int32 | Type::Int64 | Type::IntOrString, _) => 0.into(),
        _ => Value::Null,
    }
}
