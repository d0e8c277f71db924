//! Validation of the OpenAPI schemas in CustomResourceDefinitions, which must be structural.

use serde_json::Value;

use super::cursor::Cursor;
use super::custom::Validator;
use crate::custom::{
    self, EMBEDDED, INT_OR_STRING, LIST_KEYS, LIST_TYPE, PRESERVE_UNKNOWN, pattern,
};
use crate::json::{Path, entries, items, text};
use crate::prune::Pruner;

const TYPES: &[&str] = &["array", "boolean", "integer", "number", "object", "string"];

pub(super) fn root(schema: Cursor<'_, '_>) {
    let kind = schema.get("type");
    if kind.is_set() && kind.value != "object" {
        kind.invalid("must be object at the root");
    }
    schema
        .get("additionalProperties")
        .forbid("must not be used at the root");
    schema
        .get("nullable")
        .forbid("nullable cannot be true at the root");
    for (name, property) in schema.get("properties").entries() {
        let mut fields = entries(&property.value["properties"]);
        if name == "metadata" && fields.any(|(it, _)| it != "name" && it != "generateName") {
            property.forbidden(
                "must not specify anything other than name and generateName, but metadata is \
                 implicitly specified",
            );
        }
    }
    structure(schema, "at the root");
}

/// Checks a schema that describes a value. `place` names its position for messages.
fn structure(schema: Cursor<'_, '_>, place: &str) {
    let kind = schema.get("type");
    if !schema.has(INT_OR_STRING) && schema.value[PRESERVE_UNKNOWN] != true {
        kind.require_with(&format!("must not be empty {place}"));
    }
    keywords(schema);
    if schema.value[PRESERVE_UNKNOWN] == false {
        schema
            .get(PRESERVE_UNKNOWN)
            .invalid("must be true or undefined");
    }
    if schema.has(EMBEDDED) && kind.value != "object" {
        kind.invalid_as(
            kind.text(),
            "must be object if x-kubernetes-embedded-resource is true",
        );
    }
    schema
        .get("x-kubernetes-map-type")
        .one_of(&["atomic", "granular"]);
    list_type(schema);
    let item = schema.get("items");
    let additional = schema.get("additionalProperties");
    if item.value.is_object() {
        structure(item, "for specified array items");
    } else if kind.value == "array" {
        item.require_with("must be specified");
    }
    if schema.has("properties") && additional.value != true {
        additional.forbid("additionalProperties and properties are mutual exclusive");
    }
    if additional.value.is_object() {
        structure(additional, "for specified object fields");
    }
    for (_, property) in schema.get("properties").entries() {
        structure(property, "for specified object fields");
    }
    combinations(schema, schema.has(INT_OR_STRING));
    if let Some(default) = schema.optional("default") {
        default_value(schema.value, default);
    }
}

/// Checks the keywords that every schema may or may not have.
fn keywords(schema: Cursor<'_, '_>) {
    schema.get("type").one_of(TYPES);
    for name in [
        "id",
        "$ref",
        "additionalItems",
        "patternProperties",
        "definitions",
        "dependencies",
    ] {
        if schema.has(name) {
            schema
                .get(name)
                .forbidden(&format!("{name} is not supported"));
        }
    }
    (schema.get("uniqueItems"))
        .forbid("uniqueItems cannot be set to true since the runtime complexity becomes quadratic");
    if schema.value["items"].is_array() {
        schema
            .get("items")
            .forbidden("items must be a schema object and not an array");
    }
    if let Some(source) = schema.optional("pattern")
        && !pattern::is_unsupported(source.text())
        && let Err(error) = pattern::compile(source.text())
    {
        source.invalid(&format!(
            "must be a valid regular expression, but isn't: {error}"
        ));
    }
}

fn combinations(schema: Cursor<'_, '_>, allows_types: bool) {
    for name in ["allOf", "anyOf", "oneOf"] {
        schema
            .get(name)
            .items()
            .for_each(|it| constraint(it, allows_types));
    }
    if let Some(negated) = schema.optional("not") {
        constraint(negated, false);
    }
}

/// Checks a schema inside `allOf`, `anyOf`, `oneOf` or `not`, which may only restrict values.
fn constraint(schema: Cursor<'_, '_>, allows_types: bool) {
    keywords(schema);
    if !allows_types {
        schema.get("type").forbid("must be empty to be structural");
    }
    for name in ["additionalProperties", "default"] {
        schema
            .get(name)
            .forbid("must be undefined to be structural");
    }
    for name in ["nullable", PRESERVE_UNKNOWN, EMBEDDED, INT_OR_STRING] {
        schema.get(name).forbid("must be false to be structural");
    }
    if schema.value["items"].is_object() {
        constraint(schema.get("items"), false);
    }
    for (_, property) in schema.get("properties").entries() {
        constraint(property, false);
    }
    combinations(schema, allows_types);
}

fn list_type(schema: Cursor<'_, '_>) {
    let list_type = schema.get(LIST_TYPE);
    let keys = schema.get(LIST_KEYS);
    list_type.one_of(&["atomic", "set", "map"]);
    if list_type.is_set() && schema.value["type"] != "array" {
        schema
            .get("type")
            .invalid("must be array if x-kubernetes-list-type is specified");
    }
    if list_type.value != "map" {
        if keys.is_set() {
            list_type.required("must be map if x-kubernetes-list-map-keys is non-empty");
        }
        return;
    }
    keys.require_with("must not be empty if x-kubernetes-list-type is map");
    let item = &schema.value["items"];
    for key in items(keys.value) {
        let property = &item["properties"][text(key)];
        if property.is_null() {
            keys.invalid("entries must all be names of item properties");
        } else if matches!(text(&property["type"]), "array" | "object") {
            keys.invalid("entries must all be names of scalar properties");
        } else if property["default"].is_null() && !items(&item["required"]).contains(key) {
            let path = format!("items.properties[{}].default", text(key));
            schema.named(&path, &Value::Null).required(
                "this property is in x-kubernetes-list-map-keys, so it must have a default or be a \
                 required property",
            );
        }
    }
}

fn default_value(schema: &Value, default: Cursor<'_, '_>) {
    let mut value = default.value.clone();
    let mut pruner = Pruner::default();
    if let Err(why) = custom::prune(&mut pruner, schema, &mut value, &Path::Root, false) {
        return default.invalid(&why);
    }
    if !pruner.unknown.is_empty() {
        default.invalid("must not have unknown fields");
    }
    Validator::default().check(schema, default);
}
