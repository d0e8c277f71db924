//! Sets of field paths, and their encoding as `FieldsV1`.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::json::{Object, entries};
use crate::status::{MAX_PATH_BYTES, shortened};

/// A tree of path elements. An element is `f:NAME` for a field, `k:KEYS` for an item of a keyed list,
/// or `v:VALUE` for an item of a set, where keys and values are canonical JSON. No child is empty.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct FieldSet {
    /// Whether the path that leads here is itself in the set.
    pub(super) is_member: bool,
    pub(super) children: BTreeMap<String, Self>,
}

/// Returns the path element of a field.
pub(super) fn field_element(name: &str) -> String {
    ["f:", name].concat()
}

impl FieldSet {
    pub(super) const fn member(is_member: bool) -> Self {
        Self {
            is_member,
            children: BTreeMap::new(),
        }
    }

    /// Returns the set of one path of fields.
    pub(super) fn of_path<'a>(names: impl DoubleEndedIterator<Item = &'a str>) -> Self {
        names.rfold(Self::member(true), |child, name| {
            let mut parent = Self::default();
            parent.insert(field_element(name), child);
            parent
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.is_member && self.children.is_empty()
    }

    pub(super) fn insert(&mut self, element: String, child: Self) {
        if !child.is_empty() {
            self.children.insert(element, child);
        }
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.is_member |= other.is_member;
        for (element, child) in &other.children {
            self.children.entry(element.clone()).or_default().add(child);
        }
    }

    /// Removes the other's members, but not the paths below them.
    pub(super) fn subtract(&mut self, other: &Self) {
        self.is_member &= !other.is_member;
        self.children.retain(|element, child| {
            if let Some(other) = other.children.get(element) {
                child.subtract(other);
            }
            !child.is_empty()
        });
    }

    pub(super) fn intersection(&self, other: &Self) -> Self {
        let mut common = Self::member(self.is_member && other.is_member);
        for (element, child) in &self.children {
            if let Some(other) = other.children.get(element) {
                common.insert(element.clone(), child.intersection(other));
            }
        }
        common
    }

    /// Returns `None` if the value is not `FieldsV1`.
    pub(super) fn from_json(fields: &Value) -> Option<Self> {
        let mut set = Self::default();
        for (element, value) in fields.as_object()? {
            let element = match element.split_once(':') {
                None if element == "." => {
                    set.is_member = true;
                    continue;
                }
                Some(("f", _)) => element.clone(),
                Some((kind @ ("k" | "v"), json)) => {
                    format!("{kind}:{}", serde_json::from_str::<Value>(json).ok()?)
                }
                _ => return None,
            };
            let mut child = Self::from_json(value)?;
            child.is_member |= child.children.is_empty();
            set.insert(element, child);
        }
        Some(set)
    }

    pub(super) fn into_json(self) -> Value {
        let own = (self.is_member && !self.children.is_empty()).then(|| ".".to_owned());
        let own = own.map(|element| (element, Value::Object(Object::new())));
        let children = self.children.into_iter();
        let children = children.map(|(element, child)| (element, child.into_json()));
        Value::Object(own.into_iter().chain(children).collect())
    }

    /// Returns the number of paths below this one that are members.
    pub(super) fn count(&self) -> usize {
        let children = self.children.values();
        children
            .map(|child| usize::from(child.is_member) + child.count())
            .sum()
    }

    /// Returns up to `limit` members as conflict messages name them, such as
    /// `.spec.containers[name="a"].image`.
    pub(super) fn paths(&self, limit: usize) -> Vec<String> {
        let mut paths = Vec::new();
        self.collect_paths("", limit, &mut paths);
        paths
    }

    fn collect_paths(&self, prefix: &str, limit: usize, paths: &mut Vec<String>) {
        let path =
            |element: &str| shortened(format!("{prefix}{}", describe(element)), MAX_PATH_BYTES);
        let members = self.children.iter().filter(|(_, child)| child.is_member);
        paths.extend(
            members
                .take(limit - paths.len())
                .map(|(element, _)| path(element)),
        );
        for (element, child) in self.children.iter().filter(|it| !it.1.children.is_empty()) {
            if paths.len() < limit {
                child.collect_paths(&path(element), limit, paths);
            }
        }
    }
}

/// Returns a path element as messages show it.
pub(super) fn describe(element: &str) -> String {
    match element.split_once(':').unwrap_or_default() {
        ("k", keys) => {
            let keys: Value = serde_json::from_str(keys).unwrap_or_default();
            let keys = entries(&keys).map(|(name, value)| format!("{name}={value}"));
            format!("[{}]", Vec::from_iter(keys).join(","))
        }
        ("v", value) => format!("[={value}]"),
        (_, name) => format!(".{name}"),
    }
}
