//! The fields in which two versions of an object differ.

use std::collections::BTreeSet;

use serde_json::Value;

use super::field_set::{FieldSet, field_element};
use super::structure::{field_schema, granular_map, index, is_granular_list, item_schema};
use crate::json::items;
use crate::schema::Schema;

#[derive(Debug, Default)]
pub(super) struct Difference {
    /// The fields that were added or have another value.
    pub(super) changed: FieldSet,
    pub(super) removed: FieldSet,
}

impl Difference {
    fn insert(&mut self, element: impl Fn() -> String, child: Self) {
        for (set, child) in [
            (&mut self.changed, child.changed),
            (&mut self.removed, child.removed),
        ] {
            if !child.is_empty() {
                set.insert(element(), child);
            }
        }
    }
}

/// `None` is a missing field.
pub(super) fn compare(old: Option<&Value>, new: Option<&Value>, schema: Schema<'_>) -> Difference {
    let mut difference = Difference::default();
    if old == new {
        return difference;
    }
    let [old_map, new_map] = [old, new].map(|it| it.and_then(|it| granular_map(it, schema)));
    let [old_list, new_list] = [old, new].map(|it| it.unwrap_or(&Value::Null));
    let has_items = !items(old_list).is_empty() || !items(new_list).is_empty();
    let is_modified = if old_map.into_iter().chain(new_map).any(|it| !it.is_empty()) {
        for (name, value) in new_map.into_iter().flatten() {
            let old = old_map.and_then(|it| it.get(name));
            let child = compare(old, Some(value), field_schema(schema, name));
            difference.insert(|| field_element(name), child);
        }
        for (name, value) in old_map.into_iter().flatten() {
            if !new_map.is_some_and(|it| it.contains_key(name)) {
                let child = compare(Some(value), None, field_schema(schema, name));
                difference.insert(|| field_element(name), child);
            }
        }
        // A field without a type can change between a map and another kind of value.
        (old.into_iter().chain(new)).any(|it| !it.is_object() && !it.is_null())
    } else if has_items && is_granular_list(schema) {
        let old = index(old_list, schema);
        let new = index(new_list, schema);
        for element in BTreeSet::from_iter(old.keys().chain(new.keys())) {
            let [old, new] = [&old, &new].map(|it| it.get(element).map_or(&[][..], Vec::as_slice));
            let child = compare_items(old, new, item_schema(schema));
            difference.insert(|| element.clone(), child);
        }
        false
    } else {
        true
    };
    difference.changed.is_member = new.is_some() && (old.is_none() || is_modified);
    difference.removed.is_member = new.is_none();
    difference
}

/// Compares the items that have one key. Duplicates are owned together, as one value.
fn compare_items(old: &[&Value], new: &[&Value], schema: Schema<'_>) -> Difference {
    let [old_item, new_item] = [old, new].map(|it| it.first().copied().filter(|_| it.len() == 1));
    let mut difference = compare(old_item, new_item, schema);
    difference.changed.is_member |= new.len() > 1 && old != new;
    difference.removed.is_member |= old.len() > 1 && new.len() <= 1;
    difference
}
