//! Merges an applied configuration into an object, and removes the fields that it no longer has.

use std::collections::BTreeSet;

use serde_json::Value;

use super::field_set::{FieldSet, field_element};
use super::structure::{
    field_schema, fields_of, granular_map, index, is_granular_list, item_element, item_schema,
    with_parents,
};
use crate::json::{Object, items};
use crate::schema::Schema;

pub(super) fn merge(live: &Value, applied: &Value, schema: Schema<'_>) -> Value {
    let stored = granular_map(live, schema).filter(|it| !it.is_empty());
    match (stored, applied) {
        (Some(stored), Value::Object(applied)) => {
            let kept = stored.iter().filter(|it| !applied.contains_key(it.0));
            let kept = kept.map(|(name, value)| (name.clone(), value.clone()));
            let merged = applied.iter().map(|(name, value)| {
                let value = merge(&live[name], value, field_schema(schema, name));
                (name.clone(), value)
            });
            Value::Object(kept.chain(merged).collect())
        }
        (Some(_), Value::Null) => live.clone(),
        _ if is_granular_list(schema) && !items(live).is_empty() => {
            merge_items(live, items(applied), schema)
        }
        _ => applied.clone(),
    }
}

/// The applied items come in the configuration's order. Each other item stays behind the applied item
/// that it followed, as far as that order allows.
fn merge_items(live: &Value, applied: &[Value], schema: Schema<'_>) -> Value {
    let elements = |list: &[Value]| Vec::from_iter(list.iter().map(|it| item_element(it, schema)));
    let live_order = elements(items(live));
    let applied_order = elements(applied);
    let stored = index(live, schema);
    let is_applied = BTreeSet::from_iter(&applied_order);
    let shared = applied_order.iter().filter(|it| stored.contains_key(*it));
    let mut shared = shared.peekable();
    let mut rest = live_order.iter().zip(items(live)).peekable();
    let mut merged = Vec::new();
    for (element, item) in applied_order.iter().zip(applied) {
        let next_shared = shared.peek().copied();
        while let Some((other, value)) = rest.next_if(|it| Some(it.0) != next_shared) {
            if !is_applied.contains(other) {
                merged.push(value.clone());
            }
        }
        if shared.next_if_eq(&element).is_some() {
            rest.next();
        }
        merged.push(match stored.get(element).map(Vec::as_slice) {
            Some([live]) => merge(live, item, item_schema(schema)),
            _ => item.clone(),
        });
    }
    let others = rest.filter(|(element, _)| !is_applied.contains(element));
    merged.extend(others.map(|(_, value)| value.clone()));
    Value::Array(merged)
}

/// Removes what a manager applied `before`, unless it is still `owned` by any manager.
pub(super) fn prune(
    merged: &Value,
    before: FieldSet,
    owned: FieldSet,
    schema: Schema<'_>,
) -> Value {
    let present = |value: &Value| with_parents(fields_of(value, schema), schema);
    let all = present(merged);
    let before = with_parents(before, schema);
    let mut abandoned = all.clone();
    abandoned.subtract(&present(&without(merged, &before, schema)));
    abandoned.subtract(&with_parents(owned, schema));
    // That also names the fields that no manager owns, such as defaults. They stay unless their
    // parent is removed.
    let mut removed = all;
    removed.subtract(&present(&without(merged, &abandoned, schema)));
    without(merged, &removed.intersection(&before), schema)
}

/// Returns a value without the members of a set. A map or list that loses all its content becomes null.
fn without(value: &Value, removed: &FieldSet, schema: Schema<'_>) -> Value {
    let keep = |value: &Value, element: String, schema| match removed.children.get(&element) {
        Some(child) if child.is_member => None,
        Some(child) => Some(without(value, child, schema)),
        None => Some(value.clone()),
    };
    if let Some(fields) = granular_map(value, schema) {
        let kept = fields.iter().filter_map(|(name, value)| {
            let value = keep(value, field_element(name), field_schema(schema, name))?;
            Some((name.clone(), value))
        });
        let kept = Some(Object::from_iter(kept)).filter(|it| !it.is_empty());
        kept.map_or(Value::Null, Value::Object)
    } else if is_granular_list(schema) {
        let kept = items(value).iter();
        let kept = kept.filter_map(|it| keep(it, item_element(it, schema), item_schema(schema)));
        let kept = Some(Vec::from_iter(kept)).filter(|it| !it.is_empty());
        kept.map_or(Value::Null, Value::Array)
    } else {
        value.clone()
    }
}
