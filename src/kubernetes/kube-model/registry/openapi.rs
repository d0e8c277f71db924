//! OpenAPI v3 documents with what clients read: the schemas, and the paths that name each kind.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{Registry, Resource};
use crate::json::{Object, object_at, set};
use crate::schema::{ListType, Node, OBJECT_META, Schema, Struct, Type};

impl Registry {
    /// Returns the index at `/openapi/v3`, or the document of a group version below it.
    pub fn openapi(&self, path: &str) -> Option<Value> {
        let prefix = path.strip_prefix("/openapi/v3")?.trim_matches('/');
        if prefix.is_empty() {
            let prefixes = BTreeSet::from_iter(self.resources().map(Resource::prefix));
            let paths = Object::from_iter(prefixes.into_iter().map(|prefix| {
                let entry = json!({"serverRelativeURL": format!("/openapi/v3/{prefix}")});
                (prefix, entry)
            }));
            return Some(json!({"paths": paths}));
        }
        let mut paths = Object::new();
        let mut schemas = Object::new();
        for resource in self.resources().filter(|it| it.prefix() == prefix) {
            let name = add_kind(&mut schemas, resource);
            add_paths(&mut paths, resource, &name);
        }
        if paths.is_empty() {
            return None;
        }
        let mut document = json!({
            "openapi": "3.0.0",
            "info": {"title": "swarmr", "version": crate::VERSION},
        });
        document["paths"] = paths.into();
        document["components"]["schemas"] = schemas.into();
        Some(document)
    }
}

const KIND: &str = "x-kubernetes-group-version-kind";

fn kind(resource: &Resource) -> Value {
    json!({"group": resource.group, "version": resource.version, "kind": resource.kind_name})
}

fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

fn add_paths(paths: &mut Object, resource: &Resource, schema: &str) {
    let scope = if resource.namespaced {
        "/namespaces/{namespace}"
    } else {
        ""
    };
    let collection = format!("/{}{scope}/{}", resource.prefix(), resource.plural);
    let single = format!("{collection}/{{name}}");
    let mut patches = vec![
        "application/apply-patch+yaml",
        "application/json-patch+json",
        "application/merge-patch+json",
    ];
    if resource.custom.is_none() {
        patches.push("application/strategic-merge-patch+json");
    }
    let json = &["application/json"][..];
    for (verb, path, method, bodies) in [
        ("list", &collection, "get", &[][..]),
        ("create", &collection, "post", json),
        ("get", &single, "get", &[]),
        ("update", &single, "put", json),
        ("patch", &single, "patch", &patches),
        ("delete", &single, "delete", &[]),
    ] {
        if !resource.verbs.contains(&verb) {
            continue;
        }
        let mut operation = json!({
            KIND: kind(resource),
            "x-kubernetes-action": if verb == "list" { verb } else { method },
            "responses": {"200": {"description": "OK"}},
        });
        for media in bodies {
            operation["requestBody"]["content"][*media]["schema"] = match verb {
                "patch" => json!({}),
                _ => reference(schema),
            };
        }
        if !bodies.is_empty() {
            let parameter = |it| json!({"name": it, "in": "query", "schema": {"type": "string"}});
            let names = ["dryRun", "fieldManager", "fieldValidation"];
            operation["parameters"] = names.into_iter().map(parameter).collect();
        }
        paths.entry(path).or_insert(Value::Null)[method] = operation;
    }
}

/// Adds the schema of a kind with all that it refers to, and returns its name.
fn add_kind(schemas: &mut Object, resource: &Resource) -> String {
    let name = if let Some(custom) = &resource.custom {
        let group = Vec::from_iter(resource.group.rsplit('.')).join(".");
        let name = format!("{group}.{}.{}", resource.version, resource.kind_name);
        let mut schema = custom.openapi.as_object().cloned().unwrap_or_default();
        if let Some(properties) = object_at(&mut schema, "properties") {
            set(properties, "apiVersion", json!({"type": "string"}));
            set(properties, "kind", json!({"type": "string"}));
            let metadata = describe(schemas, Schema::named(OBJECT_META).0);
            set(properties, "metadata", metadata);
        }
        set(schemas, &name, schema);
        name
    } else {
        let schema = resource.schema();
        describe(schemas, schema.0);
        schema.type_name().to_owned()
    };
    schemas.entry(&name).or_insert(Value::Null)[KIND] = json!([kind(resource)]);
    name
}

fn add_struct(schemas: &mut Object, definition: &Struct) {
    if schemas.contains_key(definition.name) {
        return;
    }
    // Reserved first, because a schema can contain itself.
    set(schemas, definition.name, Value::Null);
    let mut schema = json!({"type": "object"});
    for field in &definition.fields {
        schema["properties"][&*field.name] = describe(schemas, &field.node);
    }
    let required = definition.fields.iter().filter(|it| it.is_required);
    let required = Vec::from_iter(required.map(|it| &*it.name));
    if !required.is_empty() {
        schema["required"] = required.into();
    }
    if definition.is_atomic {
        schema["x-kubernetes-map-type"] = "atomic".into();
    }
    set(schemas, definition.name, schema);
}

fn describe(schemas: &mut Object, node: &Node) -> Value {
    let mut scalar = |name: &str, schema: Value| {
        let name = format!("io.k8s.apimachinery.pkg.{name}");
        set(schemas, &name, schema);
        json!({"allOf": [reference(&name)]})
    };
    let string_or = |other: &str| json!({"oneOf": [{"type": other}, {"type": "string"}]});
    let mut schema = match &node.value_type {
        Type::String => json!({"type": "string"}),
        Type::Bytes => json!({"type": "string", "format": "byte"}),
        Type::Bool => json!({"type": "boolean"}),
        Type::Int32 => json!({"type": "integer", "format": "int32"}),
        Type::Int64 => json!({"type": "integer", "format": "int64"}),
        Type::Double => json!({"type": "number", "format": "double"}),
        Type::Time | Type::MicroTime => json!({"type": "string", "format": "date-time"}),
        Type::Quantity => scalar("api.resource.Quantity", string_or("number")),
        Type::IntOrString => scalar("util.intstr.IntOrString", string_or("integer")),
        Type::Any | Type::SchemaOr(_) => json!({"x-kubernetes-preserve-unknown-fields": true}),
        Type::Map(values) => {
            json!({"type": "object", "additionalProperties": describe(schemas, values)})
        }
        Type::List(items) => {
            let mut list = json!({"type": "array", "items": describe(schemas, items)});
            list["x-kubernetes-list-type"] = match &node.list_type {
                ListType::Atomic => "atomic".into(),
                ListType::Set => "set".into(),
                ListType::Keyed(keys) => {
                    list["x-kubernetes-list-map-keys"] = json!(keys);
                    "map".into()
                }
            };
            list
        }
        Type::Named(_) | Type::Inline(_) => node.definition().map_or(json!({}), |definition| {
            add_struct(schemas, definition);
            json!({"allOf": [reference(definition.name)]})
        }),
    };
    let strategy = match (node.merges, node.retains_keys) {
        (true, true) => Some("merge,retainKeys"),
        (true, false) => Some("merge"),
        (false, true) => Some("retainKeys"),
        (false, false) => None,
    };
    let map_type = node
        .is_atomic
        .map(|it| if it { "atomic" } else { "granular" });
    for (name, value) in [
        ("x-kubernetes-patch-strategy", strategy),
        ("x-kubernetes-patch-merge-key", node.merge_key),
        ("x-kubernetes-map-type", map_type),
    ] {
        if let Some(value) = value {
            schema[name] = value.into();
        }
    }
    if let Some(default) = &node.default {
        schema["default"] = Value::clone(default);
    }
    if let Some(choices) = node.choices {
        schema["enum"] = choices.split(',').collect();
    }
    schema
}
