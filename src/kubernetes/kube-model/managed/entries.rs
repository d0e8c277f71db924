//! The entries of `metadata.managedFields`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::Manager;
use super::compare::Difference;
use super::field_set::FieldSet;
use super::structure::collapse_atomic;
use crate::json::{Object, object_at, set, text};
use crate::k8s;
use crate::status::{MAX_CAUSES, MAX_PATH_BYTES, shortened};
use crate::{Resource, Status, time};

/// The number of `Update` entries that are kept apart. Older ones are merged.
const UPDATERS_MAX: usize = 10;
const OLD_UPDATERS: &str = "ancient-changes";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Operation {
    Apply,
    Update,
}

/// The identity of an entry.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Owner {
    name: String,
    operation: Operation,
    /// Empty for `Apply`, because an applier has one entry for all versions.
    api_version: String,
    subresource: String,
}

impl Owner {
    fn new(name: &str, operation: Operation, api_version: &str, subresource: &str) -> Self {
        let is_update = operation == Operation::Update;
        Self {
            name: name.to_owned(),
            operation,
            api_version: if is_update { api_version } else { "" }.to_owned(),
            subresource: subresource.to_owned(),
        }
    }

    pub(super) fn of(manager: &Manager<'_>, operation: Operation, resource: &Resource) -> Self {
        let name = Some(manager.name).filter(|it| !it.is_empty());
        let name = name.unwrap_or("unknown");
        let version = resource.api_version();
        Self::new(name, operation, &version, manager.subresource)
    }

    fn describe(&self) -> String {
        let mut text = format!("{:?}", self.name);
        if !self.subresource.is_empty() {
            text += &format!(" with subresource {:?}", self.subresource);
        }
        if self.operation == Operation::Update {
            text += &format!(" using {}", self.api_version);
        }
        text
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Entry {
    pub(super) api_version: String,
    /// When the manager last changed the object. Empty if it never did.
    pub(super) time: String,
    pub(super) fields: FieldSet,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Entries(pub(super) BTreeMap<Owner, Entry>);

impl Entries {
    /// Returns an object's entries, or none if any is malformed.
    pub(super) fn of(object: &Value, resource: &Resource) -> Self {
        let parse = |entry: k8s::ManagedFieldsEntry<'_>| {
            let operation = match entry.operation() {
                "Apply" => Operation::Apply,
                "Update" => Operation::Update,
                _ => return None,
            };
            let version = Some(entry.api_version()).filter(|it| !it.is_empty());
            let version = version.filter(|_| entry.fields_type() == "FieldsV1")?;
            let mut fields = match entry.fields_v1() {
                Value::Null => FieldSet::default(),
                fields => FieldSet::from_json(fields)?,
            };
            collapse_atomic(&mut fields, resource.schema());
            let name = entry.manager();
            let subresource = entry.subresource();
            let entry = Entry {
                api_version: version.to_owned(),
                time: entry.time().map(time::format).unwrap_or_default(),
                fields,
            };
            Some((Owner::new(name, operation, version, subresource), entry))
        };
        let stored = k8s::metadata(object).managed_fields();
        Self(stored.map(parse).collect::<Option<_>>().unwrap_or_default())
    }

    pub(super) fn store_in(self, object: &mut Value) {
        let fields = object.as_object_mut();
        let Some(metadata) = fields.and_then(|it| object_at(it, "metadata")) else {
            return;
        };
        let mut entries = Vec::from_iter(self.0.into_iter().filter(|it| !it.1.fields.is_empty()));
        entries.sort_by(|a, b| (a.0.operation, &a.1.time).cmp(&(b.0.operation, &b.1.time)));
        let encode = |(owner, entry): (Owner, Entry)| {
            let texts = [
                ("manager", owner.name),
                ("operation", format!("{:?}", owner.operation)),
                ("apiVersion", entry.api_version),
                ("time", entry.time),
                ("fieldsType", "FieldsV1".to_owned()),
                ("subresource", owner.subresource),
            ];
            let mut encoded = Object::new();
            for (name, text) in texts.into_iter().filter(|it| !it.1.is_empty()) {
                set(&mut encoded, name, text);
            }
            set(&mut encoded, "fieldsV1", entry.fields.into_json());
            Value::Object(encoded)
        };
        if entries.is_empty() {
            metadata.remove("managedFields");
        } else {
            let entries = Value::from_iter(entries.into_iter().map(encode));
            set(metadata, "managedFields", entries);
        }
    }

    /// Takes the fields that a write changes or removes from their owners.
    pub(super) fn release(&mut self, difference: &Difference) {
        self.0.retain(|_, entry| {
            entry.fields.subtract(&difference.changed);
            entry.fields.subtract(&difference.removed);
            !entry.fields.is_empty()
        });
    }

    /// Makes an updating manager the only owner of the fields that it changed.
    pub(super) fn update(&mut self, resource: &Resource, difference: Difference, by: &Manager<'_>) {
        self.release(&difference);
        let mut fields = difference.changed;
        if fields.is_empty() {
            return;
        }
        let owner = Owner::of(by, Operation::Update, resource);
        if let Some(previous) = self.0.get(&owner) {
            fields.add(&previous.fields);
        }
        let entry = Entry {
            api_version: resource.api_version(),
            time: time::format(by.now),
            fields,
        };
        self.0.insert(owner, entry);
        self.merge_old_updaters();
    }

    fn merge_old_updaters(&mut self) {
        let updaters = self.0.iter();
        let updaters = updaters.filter(|it| it.0.operation == Operation::Update);
        let mut updaters = Vec::from_iter(updaters.map(|it| (it.1.time.clone(), it.0.clone())));
        let mut excess = updaters.len().saturating_sub(UPDATERS_MAX);
        updaters.sort();
        // The oldest entry of each version absorbs the next ones.
        let mut oldest: BTreeMap<String, Owner> = BTreeMap::new();
        for (_, owner) in updaters {
            if excess == 0 {
                break;
            }
            let bucket = Owner::new(OLD_UPDATERS, Operation::Update, &owner.api_version, "");
            let Some(first) = oldest.insert(owner.api_version.clone(), bucket.clone()) else {
                oldest.insert(owner.api_version.clone(), owner);
                continue;
            };
            let mut merged = self.0.remove(&owner).unwrap_or_default();
            for other in [&first, &bucket]
                .map(|it| self.0.remove(it))
                .iter()
                .flatten()
            {
                merged.fields.add(&other.fields);
            }
            self.0.insert(bucket, merged);
            excess -= 1;
        }
    }

    /// Fails if any of the changed fields has an owner.
    pub(super) fn check_conflicts(&self, changed: &FieldSet) -> Result<(), Status> {
        let mut lines = Vec::new();
        let mut causes = Vec::new();
        let mut count = 0;
        for (owner, entry) in &self.0 {
            let conflicts = entry.fields.intersection(changed);
            count += conflicts.count();
            let paths = conflicts.paths(MAX_CAUSES - causes.len());
            let owner = shortened(owner.describe(), MAX_PATH_BYTES);
            if !paths.is_empty() {
                lines.push(format!("conflicts with {owner}:"));
            }
            for path in paths {
                lines.push(format!("- {path}"));
                let message = format!("conflict with {owner}");
                causes.push(
                    json!({"reason": "FieldManagerConflict", "message": message, "field": path}),
                );
            }
        }
        if count > causes.len() {
            lines.push(format!("and {} more", count - causes.len()));
        }
        let message = match causes.as_slice() {
            [] => return Ok(()),
            [only] => format!(
                "Apply failed with 1 conflict: {}: {}",
                text(&only["message"]),
                text(&only["field"])
            ),
            _ => format!("Apply failed with {count} conflicts: {}", lines.join("\n")),
        };
        Err(Status {
            details: json!({"causes": causes}),
            ..Status::new(409, "Conflict", message)
        })
    }
}
