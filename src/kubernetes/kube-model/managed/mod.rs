//! Server-side apply, and the record of which manager owns which field (`metadata.managedFields`).
//!
//! An update takes the fields that it changes from their owners. An apply owns the fields that its
//! configuration has, fails if it would change one that another manager owns, and removes those that
//! it no longer has unless another manager shares them.

mod compare;
mod entries;
mod field_set;
mod last_applied;
mod merge;
mod structure;
#[cfg(test)]
mod tests;

use serde_json::{Value, json};
use swarmr_spec::Timestamp;

use self::compare::{Difference, compare};
use self::entries::{Entries, Entry, Operation, Owner};
use self::field_set::FieldSet;
use self::structure::{check_keys, fields_of, find_undeclared, zero_value};
use crate::json::{Object, same_except};
use crate::k8s;
use crate::{Kind, Resource, Status, time};

/// The fields of `metadata` that identify an object or that only the server sets.
const UNOWNED_METADATA: [&str; 8] = [
    "f:creationTimestamp",
    "f:generation",
    "f:managedFields",
    "f:name",
    "f:namespace",
    "f:resourceVersion",
    "f:selfLink",
    "f:uid",
];

/// The author of a write.
#[derive(Debug, Clone, Copy)]
pub struct Manager<'a> {
    pub name: &'a str,
    /// Empty for the object itself.
    pub subresource: &'a str,
    pub now: Timestamp,
}

/// Records a create, an update or a patch other than apply in the object's `managedFields`.
pub fn record_update(
    resource: &Resource,
    current: Option<&Value>,
    object: &mut Value,
    manager: &Manager<'_>,
) {
    // A client may rewrite the entries, or clear them with one empty entry.
    let sent = k8s::metadata(object).managed_fields().json();
    let is_direct = manager.subresource.is_empty();
    let clears = is_direct && (*sent == json!([{}]) || *sent == json!([]));
    let mut entries = if is_direct {
        Entries::of(object, resource)
    } else {
        Entries::default()
    };
    if let Some(current) = current.filter(|_| entries.0.is_empty() && !clears) {
        entries = Entries::of(current, resource);
    }
    // An object without entries is not tracked until it is applied.
    if current.is_none() || !entries.0.is_empty() {
        let difference = match current {
            Some(current) => difference(resource, current, object, manager),
            None => difference(resource, &empty(resource), object, manager),
        };
        entries.update(resource, difference, manager);
    }
    entries.store_in(object);
}

/// Returns the object that results from applying a configuration, with its `managedFields`. `force`
/// takes conflicting fields from their owners.
pub fn apply(
    resource: &Resource,
    current: Option<&Value>,
    configuration: &Value,
    manager: &Manager<'_>,
    force: bool,
) -> Result<Value, Status> {
    check_configuration(resource, configuration)?;
    let schema = resource.schema();
    let nothing = Value::Object(Object::new());
    let live = current.unwrap_or(&nothing);
    let mut entries = Entries::of(live, resource);
    if current.is_some() && entries.0.is_empty() {
        let unknown = Manager {
            name: "before-first-apply",
            ..*manager
        };
        let difference = difference(resource, &empty(resource), live, &unknown);
        entries.update(resource, difference, &unknown);
    }
    let owner = Owner::of(manager, Operation::Apply, resource);
    let previous = entries.0.remove(&owner).unwrap_or_default();
    let mut fields = fields_of(configuration, schema);
    let mut object = merge::merge(live, configuration, schema);
    if !previous.fields.is_empty() {
        let mut owned = fields.clone();
        entries.0.values().for_each(|it| owned.add(&it.fields));
        object = merge::prune(&object, previous.fields, owned, schema);
    }
    let difference = difference(resource, live, &object, manager);
    let is_kubectl = manager.name == last_applied::MANAGER;
    if !force && entries.check_conflicts(&difference.changed).is_err() {
        let mut contested = difference.changed.clone();
        if is_kubectl {
            contested.subtract(&last_applied::unchanged_fields(live, schema));
        }
        entries.check_conflicts(&contested)?;
    }
    keep_ownable(&mut fields, resource, manager);
    let entry = Entry {
        api_version: resource.api_version(),
        time: if object == *live {
            previous.time
        } else {
            time::format(manager.now)
        },
        fields,
    };
    entries.release(&difference);
    entries.0.insert(owner, entry);
    entries.store_in(&mut object);
    if is_kubectl {
        last_applied::refresh(&mut object, configuration);
    }
    Ok(object)
}

/// Returns whether two objects differ in nothing but the times of their `managedFields`.
pub fn same_except_times(a: &Value, b: &Value) -> bool {
    // Entries are sorted by time, so their order can differ too.
    let entries = |object: &Value| {
        let entries = k8s::metadata(object).managed_fields();
        let mut texts = Vec::from_iter(entries.map(|entry| {
            let fields = crate::json::entries(entry.json()).filter(|(name, _)| *name != "time");
            serde_json::to_string(&Vec::from_iter(fields)).unwrap_or_default()
        }));
        texts.sort_unstable();
        texts
    };
    same_except(a, b, &["metadata"])
        && same_except(
            k8s::metadata(a).json(),
            k8s::metadata(b).json(),
            &["managedFields"],
        )
        && entries(a) == entries(b)
}

/// Records that a write to the `scale` subresource has changed the number of replicas of `parent`.
pub fn record_scale(resource: &Resource, parent: &mut Value, manager: &Manager<'_>) {
    let paths = resource.custom.as_ref().and_then(|it| it.scale.as_ref());
    let path = paths.map_or("spec.replicas", |it| it.spec_replicas.as_str());
    let changed = FieldSet::of_path(path.trim_start_matches('.').split('.'));
    let mut entries = Entries::of(parent, resource);
    // A Scale has only the entries that own this field, and is not tracked if there are none.
    let owns = |entry: &Entry| !entry.fields.intersection(&changed).is_empty();
    if entries.0.values().any(owns) {
        let difference = Difference {
            changed,
            removed: FieldSet::default(),
        };
        entries.update(resource, difference, manager);
        // Kubernetes records no time for this subresource.
        let owner = Owner::of(manager, Operation::Update, resource);
        entries.0.entry(owner).and_modify(|it| it.time.clear());
        entries.store_in(parent);
    }
}

/// Checks a configuration before it is pruned. Whatever the request's `fieldValidation`, an apply
/// cannot have unknown fields.
pub fn check_declared(resource: &Resource, configuration: &Value) -> Result<(), Status> {
    check_type(resource, configuration)?;
    match find_undeclared(configuration, resource.schema()) {
        Some(path) => {
            let problem = format!("{path}: field not declared in schema");
            Err(malformed(resource, configuration, &problem))
        }
        None => Ok(()),
    }
}

fn check_type(resource: &Resource, configuration: &Value) -> Result<(), Status> {
    let configuration = k8s::Object::new(configuration);
    let version = configuration.api_version();
    let kind = configuration.kind();
    if version == resource.api_version() && kind == resource.kind_name {
        return Ok(());
    }
    let group = if version.contains('/') { "" } else { "/" };
    Err(Status::bad_request(format!(
        "invalid object type: {group}{version}, Kind={kind}"
    )))
}

fn check_configuration(resource: &Resource, configuration: &Value) -> Result<(), Status> {
    check_type(resource, configuration)?;
    let metadata = k8s::metadata(configuration);
    if !metadata.managed_fields().json().is_null() {
        return Err(Status::bad_request("metadata.managedFields must be nil"));
    }
    check_keys(configuration, resource.schema())
        .map_err(|problem| malformed(resource, configuration, &problem))
}

fn malformed(resource: &Resource, configuration: &Value, problem: &str) -> Status {
    let metadata = k8s::metadata(configuration);
    Status::bad_request(format!(
        "failed to create typed patch object ({}/{}; {}/{}, Kind={}): {problem}",
        metadata.namespace(),
        metadata.name(),
        resource.group,
        resource.version,
        resource.kind_name
    ))
}

fn empty(resource: &Resource) -> Value {
    match resource.kind {
        Kind::Custom => Value::Object(Object::new()),
        _ => zero_value(resource.schema()),
    }
}

fn difference(resource: &Resource, old: &Value, new: &Value, manager: &Manager<'_>) -> Difference {
    let mut difference = compare(Some(old), Some(new), resource.schema());
    keep_ownable(&mut difference.changed, resource, manager);
    keep_ownable(&mut difference.removed, resource, manager);
    difference
}

/// Removes the fields that have no owner, and those that the manager's endpoint does not write.
fn keep_ownable(fields: &mut FieldSet, resource: &Resource, manager: &Manager<'_>) {
    let has_own_status = resource.has_subresource("status") || resource.has_computed_status();
    fields.is_member = false;
    fields
        .children
        .retain(|element, child| match element.as_str() {
            _ if matches!(manager.subresource, "status" | "approval") => element == "f:status",
            "f:apiVersion" | "f:kind" => false,
            "f:metadata" => {
                child.is_member = false;
                (child.children).retain(|it, _| !UNOWNED_METADATA.contains(&it.as_str()));
                !child.is_empty()
            }
            _ => element != "f:status" || !has_own_status,
        });
}
