//! Validation of metadata, labels and label selectors.

use std::collections::BTreeSet;

use serde_json::Value;

use super::cursor::Cursor;
use super::names::{self, Rule};
use crate::json::{entries, items, text};
use crate::{Kind, Resource};

const MAX_ANNOTATION_BYTES: usize = 256 << 10;

fn name_rule(resource: &Resource) -> Rule {
    match resource.kind {
        Kind::Namespace | Kind::StatefulSet => names::dns_label,
        Kind::Service => names::dns_1035_label,
        Kind::Role | Kind::RoleBinding | Kind::ClusterRole | Kind::ClusterRoleBinding => {
            names::path_segment
        }
        Kind::Event if resource.group.is_empty() => names::path_segment,
        Kind::PodDisruptionBudget => names::path_segment,
        _ => names::subdomain,
    }
}

pub(super) fn object_meta(meta: Cursor<'_, '_>, resource: &Resource, current: Option<&Value>) {
    let old = current.map(|it| &it["metadata"]);
    if old.is_none() {
        let rule = name_rule(resource);
        let prefix = meta.get("generateName");
        let name = meta.get("name");
        if prefix.is_set() {
            // A suffix follows, so the prefix may end with a hyphen.
            let shortened = prefix.text().strip_suffix('-').map(|it| format!("{it}a"));
            for problem in rule(shortened.as_deref().unwrap_or(prefix.text())) {
                prefix.invalid(&problem);
            }
        }
        if name.require_with("name or generateName is required") {
            name.check(rule);
            // Kubernetes leaves these names to the limits of its store.
            if name.text().len() > 253 && rule(name.text()).is_empty() {
                name.too_long(253);
            }
        }
        meta.get("namespace").check_if_set(names::dns_label);
    }
    labels(meta.get("labels"));
    annotations(meta.get("annotations"));
    owners(meta.get("ownerReferences"));
    finalizers(meta.get("finalizers"), resource, old);
}

pub(super) fn labels(labels: Cursor<'_, '_>) {
    for (key, value) in entries(labels.value) {
        labels.check_text(key, names::qualified_name);
        labels.check_text(text(value), names::label_value);
    }
}

pub(super) fn annotations(annotations: Cursor<'_, '_>) {
    let mut size = 0;
    for (key, value) in entries(annotations.value) {
        annotations.check_text(key, |key| names::qualified_name(&key.to_ascii_lowercase()));
        size += key.len() + text(value).len();
    }
    if size > MAX_ANNOTATION_BYTES {
        annotations.too_long(MAX_ANNOTATION_BYTES);
    }
}

fn owners(owners: Cursor<'_, '_>) {
    let mut controller = None;
    for owner in items(owners.value) {
        let at = owners.with(owner);
        if at.get("apiVersion").text().is_empty() {
            at.get("apiVersion").invalid("version must not be empty");
        }
        for field in ["kind", "name", "uid"].map(|it| at.get(it)) {
            if field.text().is_empty() {
                field.invalid("must not be empty");
            }
        }
        if owner["controller"] == true {
            let name = format!("{}/{}", text(&owner["kind"]), text(&owner["name"]));
            match &controller {
                Some(first) => owners.invalid(&format!(
                    "Only one reference can have Controller set to true. Found \"true\" in \
                     references for {first} and {name}"
                )),
                None => controller = Some(name),
            }
        }
    }
}

fn finalizers(list: Cursor<'_, '_>, resource: &Resource, old: Option<&Value>) {
    let has = |name: &str| items(list.value).iter().any(|it| it == name);
    let is_strict = !matches!(resource.kind, Kind::Custom | Kind::CustomResourceDefinition);
    for finalizer in list.items() {
        list.check_text(finalizer.text(), names::qualified_name);
        let is_standard =
            ["kubernetes", "orphan", "foregroundDeletion"].contains(&finalizer.text());
        if is_strict && !is_standard && !finalizer.text().contains('/') {
            finalizer
                .invalid("name is neither a standard finalizer name nor is it fully qualified");
        }
    }
    if has("orphan") && has("foregroundDeletion") {
        list.invalid("finalizer orphan and foregroundDeletion cannot be both set");
    }
    if let Some(old) = old.filter(|it| !it["deletionTimestamp"].is_null()) {
        let known = BTreeSet::from_iter(items(&old["finalizers"]).iter().map(text));
        let added = list.items().filter(|it| !known.contains(it.text()));
        let added = Vec::from_iter(added.map(|it| it.value.to_string()));
        if !added.is_empty() {
            list.forbidden(&format!(
                "no new finalizers can be added if the object is being deleted, found new \
                 finalizers []string{{{}}}",
                added.join(", ")
            ));
        }
    }
}

pub(super) fn selector(selector: Cursor<'_, '_>) {
    labels(selector.get("matchLabels"));
    for expression in selector.get("matchExpressions").items() {
        let operator = expression.get("operator");
        let values = expression.get("values");
        if !set_operator(operator.text(), values) {
            operator.invalid("not a valid selector operator");
        }
        expression.get("key").check(names::qualified_name);
        values.items().for_each(|it| it.check(names::label_value));
    }
}

/// Checks the values of `In`, `NotIn`, `Exists` and `DoesNotExist`. Returns false for other operators.
pub(super) fn set_operator(operator: &str, values: Cursor<'_, '_>) -> bool {
    match operator {
        "In" | "NotIn" => {
            values.require_with("must be specified when `operator` is 'In' or 'NotIn'");
        }
        "Exists" | "DoesNotExist" => {
            values.forbid("may not be specified when `operator` is 'Exists' or 'DoesNotExist'");
        }
        _ => return false,
    }
    true
}
