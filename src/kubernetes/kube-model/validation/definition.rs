//! Validation of CustomResourceDefinitions, apart from their schemas.

use std::collections::BTreeSet;

use serde_json::Value;

use super::cursor::Cursor;
use super::{names, structural, webhook};
use crate::custom::property;
use crate::json::text;
use crate::registry::is_built_in_group;

const APPROVAL: &str = "api-approved.kubernetes.io";

pub(super) fn definition(definition: Cursor<'_, '_>, old: Option<&Value>) {
    let spec = definition.get("spec");
    let name = definition.get("metadata.name");
    let group = spec.get("group");
    if name.text() != format!("{}.{}", spec.get("names.plural").text(), group.text()) {
        name.invalid("must be spec.names.plural+\".\"+spec.group");
    }
    if group.require() {
        group.check(names::subdomain);
        if !group.text().contains('.') {
            group.invalid("should be a domain with at least one dot");
        } else if is_built_in_group(group.text()) {
            // Documents are stored by plural and group, so the two would be mixed up.
            group.invalid("is the group of built-in resources; choose a domain of your own");
        }
    }
    let is_protected = ["k8s.io", "kubernetes.io"].iter().any(|domain| {
        let rest = group.text().strip_suffix(domain);
        rest.is_some_and(|it| it.is_empty() || it.ends_with('.'))
    });
    if is_protected && definition.value["metadata"]["annotations"][APPROVAL].is_null() {
        let path = format!("metadata.annotations[{APPROVAL}]");
        definition.named(&path, &Value::Null).required(&format!(
            "protected groups must have approval annotation \"{APPROVAL}\", see \
             https://github.com/kubernetes/enhancements/pull/1111"
        ));
    }
    if spec.get("scope").require() {
        spec.get("scope").one_of(&["Cluster", "Namespaced"]);
    }
    resource_names(spec.get("names"));
    versions(spec.get("versions"));
    if spec.has("preserveUnknownFields") {
        spec.get("preserveUnknownFields").invalid(
            "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in \
             spec.versions[*].schema instead",
        );
    }
    let strategy = spec.get("conversion.strategy");
    if strategy.value == "Webhook" {
        webhook::conversion(spec.get("conversion.webhook"));
        stored_versions(definition);
    } else if strategy.require() {
        strategy.one_of(&["None", "Webhook"]);
        (spec.get("conversion.webhook"))
            .forbid("should not be set when strategy is not set to Webhook");
    }
    if let Some(old) = old {
        spec.immutable(
            &old["spec"],
            &["scope", "names.kind", "group", "names.plural"],
        );
    }
}

/// Objects that are stored in a version cannot be converted once it is gone.
fn stored_versions(definition: Cursor<'_, '_>) {
    let versions = definition.get("spec.versions");
    for stored in definition.get("status.storedVersions").items() {
        let name = stored.text();
        if !versions.items().any(|it| it.get("name").text() == name) {
            stored.invalid(&format!(
                "missing from spec.versions; {name} was previously a storage version, and must \
                 remain in spec.versions until a storage migration ensures no data remains \
                 persisted in {name} and removes {name} from status.storedVersions"
            ));
        }
    }
}

fn resource_names(all: Cursor<'_, '_>) {
    for name in ["plural", "singular"] {
        all.get(name).check_required(names::dns_1035_label);
    }
    for name in ["kind", "listKind"] {
        all.get(name).check_required(|kind| {
            let problems = names::dns_1035_label(&kind.to_ascii_lowercase());
            let explain = |it| format!("may have mixed case, but should otherwise match: {it}");
            problems.into_iter().map(explain).collect()
        });
    }
    if all.has("listKind") && all.value["kind"] == all.value["listKind"] {
        all.get("listKind")
            .invalid("kind and listKind may not be the same");
    }
    for list in ["shortNames", "categories"] {
        all.get(list)
            .items()
            .for_each(|it| it.check(names::dns_1035_label));
    }
}

fn versions(list: Cursor<'_, '_>) {
    let mut seen = BTreeSet::new();
    for version in list.items() {
        version.get("name").check(names::dns_1035_label);
        seen.insert(version.get("name").text());
        let schema = version.get("schema.openAPIV3Schema");
        if schema.require() {
            structural::root(schema);
        }
        if let Some(scale) = version.optional("subresources.scale") {
            scale_paths(scale);
        }
        version
            .get("additionalPrinterColumns")
            .items()
            .for_each(column);
        let selectable = version.get("selectableFields");
        selectable.at_most_items(8);
        for field in selectable.items() {
            selectable_field(field.get("jsonPath"), schema.value);
        }
        let warning = version.get("deprecationWarning");
        if warning.text().len() > 256 {
            warning.too_long(256);
        } else if warning.text().contains(char::is_control) {
            warning.invalid("must only contain printable UTF-8 characters");
        }
    }
    let names = Vec::from_iter(list.items().map(|it| it.get("name").text()));
    if seen.len() < names.len() {
        list.invalid_as(names.clone(), "must contain unique version names");
    }
    if list
        .items()
        .filter(|it| it.value["storage"] == true)
        .count()
        != 1
    {
        list.invalid_as(
            names,
            "must have exactly one version marked as storage version",
        );
    }
}

fn scale_paths(scale: Cursor<'_, '_>) {
    for (name, parent) in [
        ("specReplicasPath", ".spec"),
        ("statusReplicasPath", ".status"),
    ] {
        let path = scale.get(name);
        if path.require() && !path.text().starts_with(&format!("{parent}.")) {
            path.invalid(&format!("should be a json path under {parent}"));
        }
    }
    if let Some(path) = scale.optional("labelSelectorPath")
        && ![".spec.", ".status."]
            .iter()
            .any(|it| path.text().starts_with(it))
    {
        path.invalid("should be a json path under either .spec or .status");
    }
}

fn column(column: Cursor<'_, '_>) {
    column.get("name").require();
    let kind = column.get("type");
    let types = "boolean,date,integer,number,string";
    if !types.split(',').any(|it| it == kind.text()) {
        kind.invalid(&format!("must be one of {types}"));
    }
    let path = column.get("jsonPath");
    if path.require() && !path.text().starts_with('.') {
        path.invalid("must be a simple json path starting with .");
    }
}

fn selectable_field(path: Cursor<'_, '_>, schema: &Value) {
    let names = path.text().strip_prefix('.').map(|it| it.split('.'));
    match names.and_then(|mut names| names.try_fold(schema, property)) {
        None => path.invalid("is an invalid path: does not refer to a valid field"),
        Some(field) if matches!(text(&field["type"]), "string" | "boolean" | "integer") => {}
        Some(_) => path.invalid(
            "must point to a field of type string, boolean or integer. Enum string fields and \
             strings with formats are allowed.",
        ),
    }
}
