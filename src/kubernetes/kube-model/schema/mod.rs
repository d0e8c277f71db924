//! The structure of objects: field names, types, and the way that lists and maps are merged.

mod table;

use std::borrow::Cow;

use serde_json::Value;

use self::table::TABLE;

pub(crate) const OBJECT_META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";
const JSON_SCHEMA: &str =
    "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps";

/// The type of a value, with the merge rules of the field that holds it.
#[derive(Debug, Clone, Copy)]
pub struct Schema<'a>(pub(crate) &'a Node);

/// The structure of a value, as server-side apply sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape<'a> {
    Scalar,
    Struct {
        atomic: bool,
    },
    Map {
        atomic: bool,
    },
    AtomicList,
    Set,
    /// A list of objects that these fields identify.
    KeyedList(&'a [String]),
    /// Any JSON value. Its fields and items are `Any` too.
    Any,
}

#[derive(Debug)]
pub(crate) struct Node {
    pub value_type: Type,
    pub list_type: ListType,
    /// Overrides the setting of a struct's own definition.
    pub is_atomic: Option<bool>,
    pub merges: bool,
    pub retains_keys: bool,
    pub merge_key: Option<&'static str>,
    /// The values of an enumeration, separated by commas.
    pub choices: Option<&'static str>,
    pub default: Option<Box<Value>>,
}

#[derive(Debug)]
pub(crate) enum Type {
    String,
    Bytes,
    Bool,
    Int32,
    Int64,
    Double,
    Quantity,
    IntOrString,
    Time,
    MicroTime,
    Any,
    /// In a CustomResourceDefinition, either a JSON schema or another value.
    SchemaOr(Alternative),
    List(Box<Node>),
    Map(Box<Node>),
    /// An index into the table of built-in structs.
    Named(usize),
    Inline(Box<Struct>),
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Alternative {
    Schemas,
    Bool,
    Strings,
}

#[derive(Debug)]
pub(crate) enum ListType {
    Atomic,
    Set,
    Keyed(Box<[String]>),
}

#[derive(Debug, Default)]
pub(crate) struct Struct {
    pub name: &'static str,
    pub is_atomic: bool,
    /// Whether fields other than the declared ones are kept.
    pub is_open: bool,
    /// Sorted by name.
    pub fields: Vec<Field>,
}

#[derive(Debug)]
pub(crate) struct Field {
    pub name: Cow<'static, str>,
    /// The protobuf field number, or 0.
    pub number: u16,
    /// The number of the message that holds the field in protobuf but not in JSON, or 0.
    pub embedded_in: u16,
    pub presence: Presence,
    pub is_required: bool,
    pub node: Node,
}

/// The treatment of a field's zero value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    /// The zero value is the same as no value, and is left out.
    OmitEmpty,
    /// The zero value differs from no value, as in `replicas: 0`.
    Optional,
    /// A missing value is the zero value, and is written.
    Always,
}

static ANY: Node = Node::new(Type::Any);

impl Node {
    pub(crate) const fn new(value_type: Type) -> Self {
        Self {
            value_type,
            list_type: ListType::Atomic,
            is_atomic: None,
            merges: false,
            retains_keys: false,
            merge_key: None,
            choices: None,
            default: None,
        }
    }

    /// Returns a new node for a built-in struct.
    pub(crate) fn named(name: &str) -> Self {
        Self::new(TABLE.index(name).map_or(Type::Any, Type::Named))
    }

    pub(crate) fn definition(&self) -> Option<&Struct> {
        match &self.value_type {
            Type::Named(index) => TABLE.structs.get(*index),
            Type::Inline(definition) => Some(definition),
            _ => None,
        }
    }
}

impl Struct {
    pub(crate) fn field(&self, name: &str) -> Option<&Field> {
        let index = self.fields.binary_search_by(|it| (*it.name).cmp(name));
        self.fields.get(index.ok()?)
    }

    /// Returns the name without its package.
    pub(crate) fn short_name(&self) -> &'static str {
        self.name.rsplit('.').next().unwrap_or_default()
    }
}

impl Schema<'static> {
    pub(crate) fn named(name: &str) -> Self {
        let node = TABLE.index(name).and_then(|it| TABLE.roots.get(it));
        Self(node.unwrap_or(&ANY))
    }

    /// Returns the schema of a built-in kind, or one of any value.
    pub(crate) fn of_kind(group: &str, version: &str, kind: &str) -> Self {
        // Every group has the same options.
        let (group, version) = match kind {
            "DeleteOptions" => ("", "v1"),
            _ => (group, version),
        };
        let index = TABLE.kind_index(group, version, kind);
        Self(index.and_then(|it| TABLE.roots.get(it)).unwrap_or(&ANY))
    }

    pub(crate) fn json_schema() -> Self {
        Self::named(JSON_SCHEMA)
    }
}

impl<'a> Schema<'a> {
    pub fn shape(self) -> Shape<'a> {
        let node = self.0;
        match (&node.value_type, &node.list_type) {
            (Type::Any | Type::SchemaOr(_), _) => Shape::Any,
            (Type::List(_), ListType::Atomic) => Shape::AtomicList,
            (Type::List(_), ListType::Set) => Shape::Set,
            (Type::List(_), ListType::Keyed(keys)) => Shape::KeyedList(keys),
            (Type::Map(_), _) => Shape::Map {
                atomic: node.is_atomic.unwrap_or(false),
            },
            _ => node.definition().map_or(Shape::Scalar, |it| Shape::Struct {
                atomic: node.is_atomic.unwrap_or(it.is_atomic),
            }),
        }
    }

    /// Returns the schema of a struct's field, or of a map's values.
    pub fn field(self, name: &str) -> Option<Self> {
        match &self.0.value_type {
            Type::Any | Type::SchemaOr(_) => Some(Self(&ANY)),
            Type::Map(values) => Some(Self(values)),
            _ => {
                let definition = self.0.definition()?;
                let declared = definition.field(name).map(|it| Self(&it.node));
                declared.or_else(|| definition.is_open.then_some(Self(&ANY)))
            }
        }
    }

    /// Returns the declared fields of a struct, sorted.
    pub fn field_names(self) -> Vec<&'a str> {
        let fields = self.0.definition().into_iter().flat_map(|it| &it.fields);
        fields.map(|it| &*it.name).collect()
    }

    pub fn items(self) -> Option<Self> {
        match &self.0.value_type {
            Type::Any | Type::SchemaOr(_) => Some(Self(&ANY)),
            Type::List(items) => Some(Self(items)),
            _ => None,
        }
    }

    /// Returns the name of a built-in struct, such as `io.k8s.api.core.v1.PodSpec`, or "".
    pub fn type_name(self) -> &'a str {
        self.0.definition().map_or("", |it| it.name)
    }

    /// Returns the field by which a strategic merge patch identifies the items of this list.
    pub fn merge_key(self) -> Option<&'a str> {
        self.0.merge_key
    }

    /// Returns whether a strategic merge patch merges this list instead of replacing it.
    pub fn merges(self) -> bool {
        self.0.merges
    }

    pub fn retains_keys(self) -> bool {
        self.0.retains_keys
    }

    /// Returns the default that the schema declares. `complete` knows many more.
    pub fn default(self) -> Option<&'a Value> {
        self.0.default.as_deref()
    }
}
