//! Strategic merge patch: a merge patch that merges lists by the keys in the schema, and has directives.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use swarmr_spec::budget::Budget;

use super::order::{arrange, identities, identity};
use crate::Status;
use crate::json::Object;
use crate::schema::Schema;

/// The steps that merging takes for each stored item of a list.
const STEPS_PER_ITEM: usize = 32;
const DIRECTIVE: &str = "$patch";
const RETAIN_KEYS: &str = "$retainKeys";
const SET_ORDER: &str = "$setElementOrder/";
const DELETE_FROM_LIST: &str = "$deleteFromPrimitiveList/";

/// `schema` is `None` within an unknown field, which is pruned later.
pub(super) fn merge_map(
    object: &mut Object,
    patch: &Object,
    schema: Option<Schema<'_>>,
    budget: &Budget,
) -> Result<(), Status> {
    // A patch can name one item many times, and each time its lists and maps are rebuilt.
    let sizes = patch
        .keys()
        .filter_map(|key| object.get(key.rsplit('/').next()?)?.as_array());
    budget.charge_steps(object.len() + STEPS_PER_ITEM * sizes.map(Vec::len).sum::<usize>())?;
    if let Some(directive) = patch.get(DIRECTIVE) {
        *object = match directive.as_str() {
            Some("replace") => patch.clone(),
            Some("delete") => Object::new(),
            _ => return Err(unknown_directive(directive)),
        };
        object.remove(DIRECTIVE);
        return Ok(());
    }
    retain_keys(object, patch)?;
    let schema_of = |name: &str| schema.and_then(|it| it.field(name));
    for (key, order) in patch {
        if let Some(name) = key.strip_prefix(SET_ORDER) {
            merge_in_order(
                object,
                name,
                patch.get(name),
                order,
                schema_of(name),
                budget,
            )?;
        }
    }
    for (name, value) in patch {
        if is_directive(name) || patch.contains_key(&format!("{SET_ORDER}{name}")) {
            continue;
        }
        match (object.get_mut(name), value) {
            (_, Value::Null) => drop(object.remove(name)),
            (Some(Value::Object(stored)), Value::Object(patch)) if !is_replaced(schema, name) => {
                merge_map(stored, patch, schema_of(name), budget)?;
            }
            (Some(Value::Array(stored)), Value::Array(patch)) => {
                merge_list(stored, patch, schema_of(name), budget)?;
            }
            _ => match as_new(value) {
                Some(value) => drop(object.insert(name.clone(), value)),
                None => drop(object.remove(name)),
            },
        }
    }
    for (key, deleted) in patch {
        let list = key.strip_prefix(DELETE_FROM_LIST);
        if let Some(Value::Array(stored)) = list.and_then(|name| object.get_mut(name)) {
            let deleted = deleted.as_array().ok_or_else(|| malformed(key))?;
            let deleted = BTreeSet::from_iter(identities(deleted, None)?);
            stored.retain(|it| !deleted.contains(&it.to_string()));
        }
    }
    Ok(())
}

fn is_directive(key: &str) -> bool {
    key == RETAIN_KEYS || key.starts_with(SET_ORDER) || key.starts_with(DELETE_FROM_LIST)
}

/// Only one field of the served kinds has the patch strategy `replace`.
fn is_replaced(parent: Option<Schema<'_>>, name: &str) -> bool {
    name == "selector"
        && parent.is_some_and(|it| it.type_name().ends_with(".PodDisruptionBudgetSpec"))
}

/// Returns the value that a patch gives a field that has none yet: without nulls, and without the
/// objects that have a `$patch` directive.
fn as_new(patch: &Value) -> Option<Value> {
    match patch {
        Value::Object(fields) if fields.contains_key(DIRECTIVE) => None,
        Value::Object(fields) => {
            let kept = (fields.iter()).filter(|(key, it)| !it.is_null() && !is_directive(key));
            let kept = kept.filter_map(|(key, it)| Some((key.clone(), as_new(it)?)));
            Some(Value::Object(kept.collect()))
        }
        Value::Array(items) => Some(items.iter().filter_map(as_new).collect()),
        scalar => Some(scalar.clone()),
    }
}

fn retain_keys(object: &mut Object, patch: &Object) -> Result<(), Status> {
    let Some(listed) = patch.get(RETAIN_KEYS) else {
        return Ok(());
    };
    let invalid = || Status::bad_request("invalid patch format of retainKeys");
    let listed = listed.as_array().ok_or_else(invalid)?.iter();
    let listed: BTreeSet<&str> = listed.filter_map(Value::as_str).collect();
    let mut set = (patch.iter()).filter(|(key, it)| !it.is_null() && !is_directive(key));
    if set.any(|(key, _)| !listed.contains(key.as_str())) {
        return Err(invalid());
    }
    object.retain(|key, _| listed.contains(key.as_str()));
    Ok(())
}

/// Merges a list that has a `$setElementOrder` directive.
fn merge_in_order(
    object: &mut Object,
    name: &str,
    patch: Option<&Value>,
    order: &Value,
    schema: Option<Schema<'_>>,
    budget: &Budget,
) -> Result<(), Status> {
    let merge_key = schema.and_then(Schema::merge_key);
    let order = order.as_array();
    let order = order.ok_or_else(|| malformed(&format!("{SET_ORDER}{name}")))?;
    let order = identities(order, merge_key)?;
    let patch = patch.map(|it| it.as_array().ok_or_else(|| malformed(name)));
    let patch = patch.transpose()?;
    let plain = (patch.into_iter().flatten()).filter(|it| it.get(DIRECTIVE).is_none());
    let mut remaining = order.iter();
    let mut patched = identities(plain, merge_key)?.into_iter();
    if !order.is_empty() && !patched.all(|item| remaining.any(|it| *it == item)) {
        return Err(Status::bad_request(format!(
            "the order of the items of {name} in the patch does not match {SET_ORDER}{name}"
        )));
    }
    let (items, stored_order) = match (object.remove(name), patch) {
        (Some(Value::Array(mut stored)), Some(patch)) => {
            let stored_order = merge_list(&mut stored, patch, schema, budget)?;
            (stored, stored_order)
        }
        (Some(Value::Array(stored)), None) => {
            let stored_order = identities(&stored, merge_key)?;
            (stored, stored_order)
        }
        (None | Some(Value::Null), Some(patch)) => {
            (patch.iter().filter_map(as_new).collect(), Vec::new())
        }
        (None | Some(Value::Null), None) => return Ok(()),
        (Some(_), _) => return Err(malformed(name)),
    };
    let items = arrange(items, merge_key, &order, &stored_order)?;
    object.insert(name.to_owned(), Value::Array(items));
    Ok(())
}

/// Merges or replaces a list. Returns the stored order to which `$setElementOrder` refers.
fn merge_list(
    list: &mut Vec<Value>,
    patch: &[Value],
    schema: Option<Schema<'_>>,
    budget: &Budget,
) -> Result<Vec<String>, Status> {
    if !schema.is_some_and(Schema::merges) {
        *list = patch.to_vec();
        return Ok(Vec::new());
    }
    let merge_key = schema.and_then(Schema::merge_key);
    let (directives, plain): (Vec<_>, Vec<_>) =
        patch.iter().partition(|it| it.get(DIRECTIVE).is_some());
    let mut deleted = BTreeSet::new();
    let mut replaces = false;
    for item in directives {
        match item[DIRECTIVE].as_str() {
            Some("delete") => drop(deleted.insert(identity(item, merge_key)?)),
            Some("replace") => replaces = true,
            _ => return Err(unknown_directive(&item[DIRECTIVE])),
        }
    }
    if replaces {
        *list = plain.into_iter().cloned().collect();
        return Ok(Vec::new());
    }
    let length = list.len();
    let mut items = Vec::new();
    let mut order = Vec::new();
    let mut first = BTreeMap::new();
    for item in std::mem::take(list) {
        let identity = identity(&item, merge_key).unwrap_or_default();
        let is_duplicate = merge_key.is_none() && first.contains_key(&identity);
        if !deleted.contains(&identity) && !is_duplicate {
            first.entry(identity.clone()).or_insert(items.len());
            order.push(identity);
            items.push(item);
        }
    }
    let kept = items.len();
    let patch_order = identities(plain.iter().copied(), merge_key)?;
    for (item, identity) in plain.into_iter().zip(&patch_order) {
        match (first.get(identity).map(|it| &mut items[*it]), item) {
            (Some(Value::Object(stored)), Value::Object(patch)) => {
                merge_map(stored, patch, schema.and_then(Schema::items), budget)?;
            }
            (Some(_), _) => {}
            (None, _) => {
                first.insert(identity.clone(), items.len());
                order.push(identity.clone());
                items.push(item.clone());
            }
        }
    }
    *list = arrange(items, merge_key, &patch_order, &order[..kept])?;
    // In Kubernetes, as many new items as were deleted count as stored at the end of the list.
    order.truncate(length);
    Ok(order)
}

fn unknown_directive(directive: &Value) -> Status {
    Status::bad_request(format!(
        "unknown patch type: {DIRECTIVE} must be \"replace\" or \"delete\", not {directive}"
    ))
}

fn malformed(key: &str) -> Status {
    Status::bad_request(format!("invalid patch format: {key} must be a list"))
}
