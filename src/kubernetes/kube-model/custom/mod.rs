//! Custom resources: pruning, defaults and merge rules from the schema in their definition.

pub(crate) mod pattern;

use std::sync::OnceLock;

use serde_json::Value;
use swarmr_spec::budget::{Budget, BudgetExceeded};

use crate::defaults::normalize;
use crate::json::{Object, Path, entries, items, strings, text};
use crate::k8s;
use crate::prune::Pruner;
use crate::registry::group_version;
use crate::schema::{Field, ListType, Node, OBJECT_META, Presence, Schema, Struct, Type};
use crate::webhook::Endpoint;

pub(crate) const PRESERVE_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";
pub(crate) const EMBEDDED: &str = "x-kubernetes-embedded-resource";
pub(crate) const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
pub(crate) const LIST_TYPE: &str = "x-kubernetes-list-type";
pub(crate) const LIST_KEYS: &str = "x-kubernetes-list-map-keys";

/// The settings of one version of a CustomResourceDefinition.
#[derive(Debug)]
pub struct CustomResource {
    pub columns: Vec<PrinterColumn>,
    pub scale: Option<ScalePaths>,
    /// Paths without the leading dot, as field selectors name them.
    pub selectable_fields: Vec<String>,
    /// The warning for requests to this version, if it is deprecated.
    pub deprecation: Option<String>,
    /// The webhook that converts between versions. Without one, they differ only in name.
    pub conversion: Option<Endpoint>,
    pub stored_api_version: String,
    pub(crate) key: String,
    pub(crate) list_kind: String,
    pub(crate) openapi: Value,
    node: OnceLock<Node>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrinterColumn {
    pub name: String,
    /// The column's `type`.
    pub kind: String,
    pub format: String,
    pub description: String,
    pub json_path: String,
    pub priority: i64,
}

/// The fields behind the scale subresource, as in the definition: `.spec.replicas`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScalePaths {
    pub spec_replicas: String,
    pub status_replicas: String,
    pub label_selector: Option<String>,
}

impl CustomResource {
    pub(crate) fn new<'a>(
        definition: k8s::CustomResourceDefinition<'a>,
        version: k8s::CustomResourceDefinitionVersion<'a>,
    ) -> Self {
        let spec = definition.spec();
        let names = definition.spec().names();
        let group = spec.group();
        let mut versions = spec.versions();
        let stored = versions.find(|it| it.storage()).unwrap_or(version);
        let columns = version.additional_printer_columns();
        let selectable = version.selectable_fields();
        let default_deprecation = || {
            let version = version.name();
            let kind = names.kind();
            format!("{group}/{version} {kind} is deprecated")
        };
        Self {
            columns: Vec::from_iter(columns.map(|it| PrinterColumn {
                name: it.name().to_owned(),
                kind: it.type_().to_owned(),
                format: it.format().to_owned(),
                description: it.description().to_owned(),
                json_path: it.json_path().to_owned(),
                priority: it.priority().unwrap_or(0),
            })),
            scale: version
                .subresources()
                .scale()
                .if_set()
                .map(|it| ScalePaths {
                    spec_replicas: it.spec_replicas_path().to_owned(),
                    status_replicas: it.status_replicas_path().to_owned(),
                    label_selector: it.label_selector_path().map(str::to_owned),
                }),
            selectable_fields: Vec::from_iter(
                selectable.map(|it| it.json_path().trim_start_matches('.').to_owned()),
            ),
            deprecation: (version.deprecated()).then(|| {
                let warning = version.deprecation_warning();
                warning.map_or_else(default_deprecation, str::to_owned)
            }),
            conversion: spec
                .conversion()
                .webhook()
                .if_set()
                .map(|it| Endpoint::new(it.client_config(), it.conversion_review_versions())),
            key: format!("{}.{group}", names.plural()),
            list_kind: names.list_kind().to_owned(),
            stored_api_version: group_version(group, stored.name()),
            openapi: version.schema().open_apiv3_schema().json().clone(),
            node: OnceLock::new(),
        }
    }

    pub(crate) fn schema(&self) -> Schema<'_> {
        Schema(self.node.get_or_init(|| node(&self.openapi, true)))
    }
}

/// Returns whether a field of a whole object has a fixed meaning, whatever its schema declares.
fn is_standard(name: &str) -> bool {
    matches!(name, "apiVersion" | "kind" | "metadata")
}

/// Returns the schema of an object's field, whether it is declared by name or for all keys.
pub(crate) fn property<'a>(schema: &'a Value, name: &str) -> Option<&'a Value> {
    let additional = || schema.get("additionalProperties").filter(|it| *it != false);
    schema["properties"].get(name).or_else(additional)
}

fn node(schema: &Value, is_root: bool) -> Node {
    let additional = schema.get("additionalProperties").filter(|it| *it != false);
    let is_resource = is_root || schema[EMBEDDED] == true;
    let mut node = Node::new(match (text(&schema["type"]), additional) {
        ("string", _) => Type::String,
        ("boolean", _) => Type::Bool,
        ("integer", _) => Type::Int64,
        ("number", _) => Type::Double,
        ("array", _) => Type::List(Box::new(node(&schema["items"], false))),
        ("object", Some(values)) if !is_resource && schema["properties"].is_null() => {
            Type::Map(Box::new(node(values, false)))
        }
        ("object", _) => Type::Inline(Box::new(definition(schema, is_resource))),
        _ if is_resource => Type::Inline(Box::new(definition(schema, true))),
        _ if schema[INT_OR_STRING] == true => Type::IntOrString,
        _ => Type::Any,
    });
    node.list_type = match text(&schema[LIST_TYPE]) {
        "set" => ListType::Set,
        "map" => ListType::Keyed(strings(&schema[LIST_KEYS]).into()),
        _ => ListType::Atomic,
    };
    node.is_atomic = Some(schema["x-kubernetes-map-type"] == "atomic");
    node.default = schema.get("default").cloned().map(Box::new);
    node
}

fn definition(schema: &Value, is_resource: bool) -> Struct {
    let field = |name: &str, node| Field {
        name: name.to_owned().into(),
        number: 0,
        embedded_in: 0,
        presence: Presence::Optional,
        is_required: false,
        node,
    };
    let declared = entries(&schema["properties"])
        .filter(|(name, _)| !(is_resource && is_standard(name)))
        .map(|(name, schema)| field(name, node(schema, false)));
    let mut fields = Vec::from_iter(declared);
    if is_resource {
        fields.push(field("apiVersion", Node::new(Type::String)));
        fields.push(field("kind", Node::new(Type::String)));
        fields.push(field("metadata", Node::named(OBJECT_META)));
    }
    fields.sort_by(|a, b| a.name.cmp(&b.name));
    let has_additional = schema.get("additionalProperties");
    Struct {
        is_open: schema[PRESERVE_UNKNOWN] == true || has_additional.is_some_and(|it| it != false),
        fields,
        ..Struct::default()
    }
}

/// Removes the fields that the schema does not declare, and checks the types in metadata.
pub(crate) fn prune(
    pruner: &mut Pruner,
    schema: &Value,
    value: &mut Value,
    path: &Path<'_>,
    is_root: bool,
) -> Result<(), String> {
    let is_open = schema[PRESERVE_UNKNOWN] == true || *schema == true;
    prune_value(pruner, schema, value, path, is_root, is_open)
}

fn prune_value(
    pruner: &mut Pruner,
    schema: &Value,
    value: &mut Value,
    path: &Path<'_>,
    is_root: bool,
    is_open: bool,
) -> Result<(), String> {
    let mut result = Ok(());
    match value {
        Value::Array(list) => {
            // The items of an open list are open too.
            let item = &schema["items"];
            let is_open = is_open || item[PRESERVE_UNKNOWN] == true;
            for (index, it) in list.iter_mut().enumerate() {
                prune_value(pruner, item, it, &Path::Index(path, index), false, is_open)?;
            }
        }
        Value::Object(object) => object.retain(|name, value| {
            let path = Path::Field(path, name);
            let checked = match (name.as_str(), property(schema, name)) {
                _ if result.is_err() => return true,
                ("metadata", _) if is_root || schema[EMBEDDED] == true => {
                    pruner.check(Schema::named(OBJECT_META).0, value, &path, "")
                }
                ("apiVersion" | "kind", _) if is_root || schema[EMBEDDED] == true => Ok(()),
                (_, Some(schema)) => prune(pruner, schema, value, &path, false),
                _ if is_open => Ok(()),
                _ => {
                    pruner.report(&path);
                    return false;
                }
            };
            result = checked;
            true
        }),
        _ => {}
    }
    result
}

/// Removes the nulls that the schema does not allow, and fills in its defaults.
pub(crate) fn complete(
    schema: &Value,
    value: &mut Value,
    is_root: bool,
    budget: &Budget,
) -> Result<(), BudgetExceeded> {
    if value.is_null()
        && schema["nullable"] != true
        && let Some(default) = schema.get("default")
    {
        budget.charge_value(default)?;
        *value = default.clone();
    }
    match value {
        Value::Array(list) => {
            let item = &schema["items"];
            list.iter_mut()
                .try_for_each(|it| complete(item, it, false, budget))
        }
        Value::Object(object) => complete_object(schema, object, is_root, budget),
        _ => Ok(()),
    }
}

fn complete_object(
    schema: &Value,
    object: &mut Object,
    is_root: bool,
    budget: &Budget,
) -> Result<(), BudgetExceeded> {
    for (name, property) in entries(&schema["properties"]) {
        budget.charge_steps(1)?;
        if let Some(default) = property
            .get("default")
            .filter(|_| !object.contains_key(name))
        {
            budget.charge_entry(name, object.len())?;
            budget.charge_value(default)?;
            object.insert(name.clone(), default.clone());
        }
    }
    if is_root {
        object.entry("metadata").or_insert(Value::Null);
    }
    let is_metadata = |name: &str| name == "metadata" && (is_root || schema[EMBEDDED] == true);
    let schema_of = |name: &str| property(schema, name).filter(|it| it.is_object());
    for (name, value) in object.iter_mut() {
        if is_metadata(name) {
            normalize(Schema::named(OBJECT_META).0, value, budget)?;
        } else if let Some(property) = schema_of(name) {
            complete(property, value, false, budget)?;
        }
    }
    object.retain(|name, value| {
        !value.is_null() || schema_of(name).is_none_or(|it| it["nullable"] == true)
    });
    Ok(())
}

/// Returns the schemas directly inside a schema.
fn subschemas(schema: &Value) -> impl Iterator<Item = &Value> {
    let single = ["items", "additionalProperties", "not"].map(|it| &schema[it]);
    let lists = ["allOf", "anyOf", "oneOf"].map(|it| items(&schema[it]));
    (entries(&schema["properties"]).map(|(_, it)| it))
        .chain(single)
        .chain(lists.into_iter().flatten())
        .filter(|it| it.is_object())
}

/// Returns a warning for each kind of check in a CustomResourceDefinition that is not enforced.
pub fn definition_warnings(definition: &Value) -> Vec<String> {
    let mut warnings = Vec::new();
    for (index, version) in k8s::CustomResourceDefinition::new(definition)
        .spec()
        .versions()
        .enumerate()
    {
        let mut pending = vec![version.schema().open_apiv3_schema().json()];
        let mut rules = 0;
        let mut patterns = 0;
        while let Some(schema) = pending.pop() {
            rules += items(&schema["x-kubernetes-validations"]).len();
            patterns += usize::from(pattern::is_unsupported(text(&schema["pattern"])));
            pending.extend(subschemas(schema));
        }
        let path = format!("spec.versions[{index}].schema");
        if rules > 0 {
            warnings.push(format!(
                "{path}: CEL rules (x-kubernetes-validations) are stored but not evaluated; \
                 this version has {rules}"
            ));
        }
        if patterns > 0 {
            warnings.push(format!(
                "{path}: patterns with Unicode classes or \\Q are stored but not checked; \
                 this version has {patterns}"
            ));
        }
    }
    warnings
}
