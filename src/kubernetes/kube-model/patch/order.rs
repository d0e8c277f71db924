//! The identity and the order of list items in a strategic merge patch.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::Status;

/// Returns what identifies an item: the value of the merge key, or without one the item itself.
pub(super) fn identity(item: &Value, merge_key: Option<&str>) -> Result<String, Status> {
    let Some(key) = merge_key else {
        return Ok(item.to_string());
    };
    item.get(key).map(Value::to_string).ok_or_else(|| {
        Status::bad_request(format!(
            "a list item does not contain declared merge key: {key}"
        ))
    })
}

pub(super) fn identities<'a>(
    items: impl IntoIterator<Item = &'a Value>,
    merge_key: Option<&str>,
) -> Result<Vec<String>, Status> {
    let items = items.into_iter();
    items.map(|it| identity(it, merge_key)).collect()
}

/// Returns the first position of each identity.
pub(super) fn positions(order: &[String]) -> BTreeMap<&str, usize> {
    let mut positions = BTreeMap::new();
    for (position, identity) in order.iter().enumerate() {
        positions.entry(identity.as_str()).or_insert(position);
    }
    positions
}

/// Sorts the items that the patch names into its order. Each other item stays before the named items
/// that it preceded in the stored list.
pub(super) fn arrange(
    items: Vec<Value>,
    merge_key: Option<&str>,
    patch_order: &[String],
    stored_order: &[String],
) -> Result<Vec<Value>, Status> {
    let in_patch = positions(patch_order);
    let in_stored = positions(stored_order);
    let mut named = Vec::new();
    let mut others = Vec::new();
    for item in items {
        let identity = identity(&item, merge_key)?;
        let stored = in_stored.get(identity.as_str()).copied();
        match in_patch.get(identity.as_str()) {
            Some(position) => named.push((*position, stored, item)),
            None => others.push((stored.unwrap_or(usize::MAX), item)),
        }
    }
    named.sort_by_key(|it| it.0);
    others.sort_by_key(|it| it.0);
    let mut others = others.into_iter().peekable();
    let mut arranged = Vec::new();
    for (_, stored, item) in named {
        while let Some((_, other)) = others.next_if(|it| Some(it.0) < stored) {
            arranged.push(other);
        }
        arranged.push(item);
    }
    arranged.extend(others.map(|it| it.1));
    Ok(arranged)
}
